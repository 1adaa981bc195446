"""Two backups of one cluster, and what verifies them."""

from dataclasses import replace

from temporalio.testing import ActivityEnvironment

from activities.attempt import report_progress
from activities.backup.backup_verification import VerifyActivities
from quorate.backup.catalogue import BackupIndex, load_backup_index
from quorate.backup_runbooks.verify import VerifyRequest, VerifyResult, VerifyStepInput
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.backup_steps import STORE_SETTINGS, BackupRun, filled_cluster
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services

DAY_S = 86400.0


class TwoBackups:
    """Two backups of one cluster, an hour apart, and what verifies them."""

    def __init__(self) -> None:
        self.store = MemoryStore()
        backup_run = BackupRun(filled_cluster(), self.store)
        self.first = backup_run.carry_out().snapshot
        self.cluster_id = backup_run.manifest().cluster_id
        later = replace(backup_run, clock=replace(backup_run.clock, now=backup_run.clock.now + 3600))
        self.second = later.carry_out().snapshot
        self.clock = replace(later.clock, now=later.clock.now + 30 * DAY_S)
        stores = MemoryStores(self.store)
        self.verifying = VerifyActivities(
            memory_services(lambda _: MemoryJournal(), stores=stores, clock=self.clock, tick=report_progress)
        )
        self.request = VerifyRequest("verify-1", "prod", STORE_SETTINGS, "ada", verify_within_s=7 * DAY_S)

    def run(self) -> VerifyResult:
        environment = ActivityEnvironment()
        task = VerifyStepInput(self.request, "choose", 1)
        task = replace(task, due=environment.run(self.verifying.due, task), step="verify", turn=2)
        return environment.run(self.verifying.verify, task)

    @property
    def index(self) -> BackupIndex:
        return load_backup_index(self.store, "prod")

    def break_(self, snapshot: str) -> None:
        key = next(each.key for each in self.index.manifests if each.id == snapshot)
        data = self.store.objects[key]
        self.store.objects[key] = data[:-9] + bytes([data[-9] ^ 1]) + data[-8:]
