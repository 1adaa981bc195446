"""Record it when a cluster without a change log is behind its newest backup.

By the next scheduled backup, the cluster may have passed the old revision. An extra backup records the setback in the
store, and a note in the state directory does so if that backup fails.
"""

from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from activities.cluster.queries import ask_any_member
from quorate.backup.catalogue import Manifest, Setback, age
from quorate.cluster.state import NotedSetback
from quorate.diagnosis.polled_outages import is_behind_backup
from quorate.errors import Busy, QuorateError
from quorate.etcd.members import build_etcd_target
from quorate.etcd.revision_clock import RevisionSample
from quorate.ports import EtcdClient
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
            self._note_if_proved(backup, sample)
            with suppress(Busy):
                self.run_in_loop(start_extra_backup(self.operations, self.monitor.name, SCHEDULE_ACTOR))
                self.compared_backup = backup.id

    def _note_if_proved(self, backup: Manifest, sample: RevisionSample) -> None:
        """Read through the quorum, because a member that has just started may not have applied its log yet."""
        if sample.cluster_id != backup.cluster_id:  # a restore may have made this id, which only a backup can tell
            return
        monitor, cluster = self.monitor, self.monitor.cluster
        targets = (build_etcd_target(cluster, each) for each in cluster.members)
        with suppress(QuorateError):
            if ask_any_member(monitor.wiring.surveyor.etcds.at, targets, partial(is_behind_in_quorum, backup)):
                note = NotedSetback(Setback(backup.cluster_id, backup.revision), backup.cluster_id, age(backup))
                monitor.wiring.noted_setbacks.write(monitor.name, note)


def is_behind_in_quorum(backup: Manifest, etcd: EtcdClient) -> bool:
    return etcd.look().cluster_id == backup.cluster_id and etcd.linearizable_revision() < backup.revision
