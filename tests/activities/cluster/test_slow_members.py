"""Operations and backups ask a slow member again, and wait longer for it."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from activities.cluster.survey import PatientClients
from quorate.backup_runbooks.backup import BackupStepInput
from quorate.common.errors import Unreachable
from quorate.etcd.members import EtcdTarget
from quorate.ports import EtcdClient, EtcdClients
from tests.support.backup.backup_steps import BackupRun, filled_cluster
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.surveyed_cluster import SurveyedCluster


@dataclass
class FailingClients:
    """Clients to which some members give no answer: not in time, or because they refuse the connection."""

    cluster: EtcdClients
    members: str = "abc"
    late: bool = True

    @contextmanager
    def at(self, target: EtcdTarget) -> Iterator[EtcdClient]:
        if target.name in self.members:
            raise Unreachable(f"{target.name} gave no answer", late=self.late)
        with self.cluster.at(target) as etcd:
            yield etcd


@pytest.mark.parametrize(
    ("members", "late", "gone", "answering"),
    [("abc", True, "", "abc"), ("c", True, "", "abc"), ("c", True, "c", "ab"), ("c", False, "", "ab")],
)
def test_survey_of_an_operation_looks_longer_only_after_a_timeout(
    tmp_path: Path, members: str, late: bool, gone: str, answering: str
) -> None:
    surveyor, whole = SurveyedCluster(tmp_path).surveyor(), inventory(tmp_path)
    patient = PatientClients(surveyor.hosts, surveyor.etcds)
    surveyor = replace(surveyor, etcds=FailingClients(surveyor.etcds, members, late), patient=patient)
    seen = surveyor.survey("demo", whole.clusters["demo"], whole.stores["here"], tuple(gone))
    assert "".join(seen.reads) == answering


@pytest.mark.parametrize("when_sick", ["refuse", "degraded"])
def test_second_attempt_of_a_backup_waits_longer(when_sick: str) -> None:
    cluster = filled_cluster()
    run = BackupRun(FailingClients(cluster), when_sick=when_sick)
    steps, task = replace(run.snapshots, patient_etcds=cluster), BackupStepInput(run.request(), "choose", 1)
    with pytest.raises(Unreachable, match="the cluster may only be slow"):
        run.environment.run(steps.choose, task)
    run.environment.info = replace(run.environment.info, attempt=2)
    assert not run.environment.run(steps.choose, task).alone
