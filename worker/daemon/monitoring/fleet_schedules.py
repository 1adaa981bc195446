"""The findings about schedules, without the differences that the daemon is just removing."""

from dataclasses import dataclass

from quorate.diagnosis.finding import Finding
from quorate.schedule.temporal_names import parse_schedule_cluster
from worker.service.schedules.schedule_status import SchedulesById, find_schedule_findings

DIFFERS = "schedule-differs"
UNCHANGED_S = 90.0


@dataclass(slots=True)
class ScheduleFindings:
    """After a start or a reload the daemon updates one schedule after another.

    A difference is therefore reported only when the set of differing schedules has stopped changing.
    """

    differing: frozenset[str] = frozenset()
    differing_since: float = 0.0
    reported: frozenset[str] = frozenset()

    def collect_by_cluster(self, schedules: SchedulesById, now: float) -> dict[str, tuple[Finding, ...]]:
        findings = [(key, each) for key, pair in schedules.items() for each in find_schedule_findings(key, *pair)]
        differing = frozenset(key for key, each in findings if each.id == DIFFERS)
        if differing != self.differing:
            self.differing, self.differing_since = differing, now
        self.reported = differing if now - self.differing_since >= UNCHANGED_S else differing & self.reported
        by_cluster: dict[str, tuple[Finding, ...]] = {}
        for key, finding in findings:
            if finding.id != DIFFERS or key in self.reported:
                cluster = parse_schedule_cluster(key)
                by_cluster[cluster] = (*by_cluster.get(cluster, ()), finding)
        return by_cluster
