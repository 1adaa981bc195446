"""The intervals of the monitoring, and all other settings that depend on the size of the fleet.

Other files of the daemon read a field of `Pacing`, and do not ask for the size of the fleet.
"""

from collections.abc import Collection
from dataclasses import dataclass, field, replace

from quorate.etcd.revision_clock import SAMPLE_EVERY_S
from quorate.inventory.daemon_settings import LARGE_FLEET_ABOVE
from quorate.inventory.models import Inventory
from quorate.monitoring.metrics import list_kinds_with_zeros, list_outcomes
from worker.runtime.temporal_connection import AT_ONCE
from worker.service.diagnosis.fleet import FEW_CLUSTERS

DESCRIPTORS_A_MEMBER = 4  # one for its polls; more for a tunnel, a change log, or while it is slow
CONSOLE_DESCRIPTORS = 1200  # the connections that its two listeners accept


@dataclass(frozen=True, slots=True)
class Pacing:
    """The defaults are those of a few clusters. A time without a comment is the interval of a check."""

    # Members and nodes
    poll_s: float = SAMPLE_EVERY_S
    polls_per_sample: int = 2  # those between two samples only look for an outage
    poll_stale_s: float = 45.0  # an older poll no longer counts
    polls_in_child_process: bool = False
    left_out_s: float = 1.0
    no_left_out_s: float = 1.0  # while no node is left out
    credentials_s: float = 3600.0
    late_starts_s: float = 60.0
    idle_ssh_s: float = 2.0  # after this time, an idle connection is closed
    idle_ssh_kept: int = 9  # the connections of a backup of three nodes
    shares_ssh_connections: bool = False

    # Surveys. That of one member takes about 40 ms of the processor.
    survey_s: float = 300.0
    findings_survey_s: float = 300.0  # of a cluster with findings
    first_survey_delay_s: float = 0.0  # leaves the processor to the other work of a start
    urgent_member_s: float = 1.0  # on average, one member is surveyed in this time after a change or a request
    findings_member_s: float = 2.4  # the same, because of findings
    routine_member_s: float = 1.2  # the same, without a reason
    surveys_in_detail: bool = True  # also those that no person has requested

    # Remedies
    remedies_s: float = 20.0
    fault_survey_s: float = 55.0  # while something is wrong
    reported_survey_s: float = 300.0  # after every fault has been reported
    healthy_survey_s: float = 6 * 3600.0  # only a survey sees certificates

    # Stores
    catalogue_s: float = 60.0
    catalogue_retry_s: float = 10.0  # after a failure, and before the first answer
    hidden_objects_s: float = 600.0  # the store has to list every version for it
    unsent_objects_s: float = 15.0
    log_proof_s: float = 60.0  # between two looks whether the daily proof is due
    keeps_manifests: bool = True

    # The state directory
    records_s: float = 15.0
    record_removal_s: float = 3600.0
    save_ticks_s: float = 0.5
    save_samples_s: float = 2.0
    thin_clock_s: float = 3600.0

    # Temporal
    operations_s: float = 10.0
    schedules_s: float = 30.0
    schedules_in_turns: bool = False  # whether schedules that seem unchanged are skipped
    schedules_wait_s: float | None = None  # of a start or a reload, until the server has all schedules
    schedule_queries: int = AT_ONCE
    scheduled_backups: int = 2  # that make progress at once
    scheduled_stream_slots: int = 4

    # First backups
    first_backup_poll_s: float = 1.0
    first_backup_retry_s: float = 30.0
    first_backup_write_s: float = 0.1  # changes within this time are written together
    first_backup_pause_s: float = 0.0  # between two of them; with 0 they begin together

    # What `quorate`, the console, webhooks and Prometheus get
    publishes_fleet: bool = False
    fleet_s: float = 0.5
    fleet_file_s: float = 5.0
    summary_s: float = 60.0  # a summary is built again at this age, even if nothing has changed
    queue_s: float = 0.25  # between two looks at the requested surveys and queries
    obstacles_s: float = 5.0
    causes_s: float = 0.25
    notifications_s: float = 5.0
    deadman_s: float = 60.0
    kinds_with_zeros: Collection[str] = field(default_factory=list_outcomes)  # exported before they have occurred
    bypasses_metrics_library: bool = False

    # The process
    start_spread: float = 0.0  # after a start, the checks of a cluster begin within so many of their intervals
    garbage_s: float | None = None  # None leaves the collections to Python
    descriptors: int = 0  # that members and console need

    @property
    def catalogue_stale_s(self) -> float:
        return 3 * self.catalogue_s

    @property
    def survey_stale_s(self) -> float:
        return 3 * self.survey_s


def compute_pacing(*, cluster_count: int, member_count: int, has_console: bool = False) -> Pacing:
    pacing = Pacing(
        publishes_fleet=has_console or cluster_count > FEW_CLUSTERS,
        surveys_in_detail=cluster_count <= FEW_CLUSTERS,
        kinds_with_zeros=list_kinds_with_zeros(cluster_count),
        descriptors=DESCRIPTORS_A_MEMBER * member_count + (CONSOLE_DESCRIPTORS if has_console else 0),
    )
    pacing = replace(pacing, survey_s=max(pacing.survey_s, member_count * pacing.routine_member_s))
    return adapt_to_large_fleet(pacing, cluster_count) if cluster_count > LARGE_FLEET_ABOVE else pacing


def adapt_to_large_fleet(small: Pacing, cluster_count: int) -> Pacing:
    """Stretch the intervals, so that the checks of all clusters cost no more than in the largest small fleet."""
    stretch = cluster_count / LARGE_FLEET_ABOVE
    return replace(
        small,
        no_left_out_s=stretch * small.no_left_out_s,
        catalogue_s=stretch * small.catalogue_s,
        catalogue_retry_s=stretch * small.catalogue_retry_s,
        hidden_objects_s=stretch * small.hidden_objects_s,
        record_removal_s=stretch * small.record_removal_s,
        save_ticks_s=stretch * small.save_ticks_s,
        save_samples_s=stretch * small.save_samples_s,
        thin_clock_s=stretch * small.thin_clock_s,
        first_backup_poll_s=stretch * small.first_backup_poll_s,
        first_backup_retry_s=stretch * small.first_backup_retry_s,
        first_backup_write_s=stretch * small.first_backup_write_s,
        start_spread=stretch,
        polls_per_sample=1,
        causes_s=1.0,
        polls_in_child_process=True,
        idle_ssh_kept=0,  # the next backup is of another cluster
        shares_ssh_connections=True,  # steps on nodes still have their own
        first_survey_delay_s=300.0,
        keeps_manifests=False,  # those of all backups would fill the memory
        schedules_in_turns=True,
        schedules_wait_s=2.0,  # a restore must not wait
        schedule_queries=3,  # thousands of requests must leave room for the operations
        scheduled_backups=3,
        scheduled_stream_slots=8,  # at any time, some clusters hang
        first_backup_pause_s=10.0,  # so that the scheduled ones need not wait behind them
        bypasses_metrics_library=True,  # it would keep the daemon busy for a second
        garbage_s=60.0,
    )


DEFAULT_PACING = Pacing()
_last_pacing: list[tuple[Inventory | None, Pacing]] = [(None, DEFAULT_PACING)]  # an inventory has no hash for `cache`


def get_pacing(inventory: Inventory) -> Pacing:
    """Return the pacing of an inventory. It is computed again only after a reload."""
    last_inventory, pacing = _last_pacing[0]
    if last_inventory is not inventory:
        pacing = compute_pacing(
            cluster_count=len(inventory.clusters),
            member_count=sum(len(each.members) for each in inventory.clusters.values()),
            has_console=bool(inventory.console),
        )
        _last_pacing[0] = inventory, pacing
    return pacing
