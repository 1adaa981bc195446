"""Take a backup when a cluster without a change log is behind its newest backup.

Only a backup records that in the store. By the next scheduled one, the cluster may have passed the old revision.
"""

from contextlib import suppress
from dataclasses import dataclass

from quorate.backup.catalogue import Manifest
from quorate.continuous.log_index import BACKUP_TIME_ERROR_S
from quorate.errors import Busy
from quorate.etcd.revision_clock import RevisionSample
from quorate.schedule.due_runs import SCHEDULE_ACTOR
from worker.daemon.extra_backup import start_extra_backup
from worker.daemon.monitoring.cluster_monitor import ClusterMonitor
from worker.daemon.monitoring.remedy_watch import LoopRunner
from worker.runtime.operations_client import OperationsClient


@dataclass(slots=True)
class SetbackWatch:
    monitor: ClusterMonitor
    operations: OperationsClient
    run_in_loop: LoopRunner
    compared_backup: str = ""  # behind which the last backup was taken

    def back_up_if_behind(self) -> None:
        backup, sample = self.monitor.measured_backup, self.monitor.last_tick
        if backup and sample and backup.id != self.compared_backup and is_behind_backup(sample, backup):
            with suppress(Busy):
                self.run_in_loop(start_extra_backup(self.operations, self.monitor.name, SCHEDULE_ACTOR))
                self.compared_backup = backup.id


def is_behind_backup(sample: RevisionSample, backup: Manifest) -> bool:
    ended_at = backup.created_at.timestamp() + backup.duration_s + BACKUP_TIME_ERROR_S
    return sample.led and not backup.is_imported and sample.asked > ended_at and sample.revision < backup.revision
