"""An in-memory cluster with a backup, and the survey of it."""

from dataclasses import dataclass, field
from pathlib import Path

import pytest

from activities.adapters.crypto.signatures import SshSignatures
from activities.adapters.crypto.x509 import X509Reader
from activities.restore.survey import RestoreSurveyor
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from tests.fakes.machine import FakeHosts, Unit
from tests.fakes.memory import unremembered
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.backup_steps import AGE_CIPHER, BackupRun, filled_cluster
from tests.support.backup.signing import SIGNING_KEY
from tests.support.clock import ManualClock
from tests.support.cluster.demo_cluster import inventory

ETCD_ARGV = ("/usr/bin/etcd", "--quota-backend-bytes=8589934592", "--initial-cluster-state=new")


@dataclass
class SurveyedCluster:
    """One cluster, backed up."""

    root: Path
    store: MemoryStore = field(default_factory=MemoryStore)
    clock: ManualClock = field(default_factory=ManualClock)  # dates the backup

    def __post_init__(self) -> None:
        self.backup_run = BackupRun(filled_cluster(), self.store, name="demo", clock=self.clock)
        self.runs(ETCD_ARGV)
        self.backup_run.carry_out()

    def runs(self, argv: tuple[str, ...], *names: str) -> None:
        for name in names or self.backup_run.machines:
            self.backup_run.machines[name].units["etcd.service"] = Unit(argv=argv)

    def surveyor(self, hosts: FakeHosts | None = None) -> RestoreSurveyor:
        there = hosts or FakeHosts(self.backup_run.machines)
        looks = (there, self.backup_run.cluster, MemoryStores(self.store), X509Reader(), AGE_CIPHER, SshSignatures())
        return RestoreSurveyor(*looks, unremembered, read_own_key=lambda: SIGNING_KEY.public_key)

    def plan(self, *overrides: str, snapshot: str = "latest") -> Plan:
        whole = inventory(self.root)
        overrides = ("quorum-healthy", *overrides)
        return self.surveyor().plan(
            OperationRequest(
                "restore-1",
                "demo",
                whole.clusters["demo"],
                whole.stores["here"],
                "ann",
                RestoreOptions(snapshot=snapshot),
                overrides,
            )
        )


@pytest.fixture
def surveyed(tmp_path: Path) -> SurveyedCluster:
    return SurveyedCluster(tmp_path)
