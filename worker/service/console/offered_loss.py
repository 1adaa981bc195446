"""The loss of the restore that a cluster's findings offer.

A way to recover is as old as the last survey, and the loss of a summary is that of the last poll. A page that shows
both takes its figure from here, so that it has only one.
"""

from dataclasses import dataclass

from quorate.cluster.revision_loss import account_backup_loss, account_moment_loss
from quorate.etcd.data_loss import LossEstimate
from quorate.restore.moments import MOMENT_OPTION, find_newer_moment
from quorate.text.age import format_age_limit
from worker.service.health.cluster_health import ClusterHealth


@dataclass(frozen=True, slots=True)
class OfferedLoss:
    source: str
    estimate: LossEstimate

    @property
    def text(self) -> str:
        return f"at most {format_age_limit(self.estimate.most_s)}"


def estimate_offered_loss(health: ClusterHealth) -> OfferedLoss | None:
    """Return None unless a finding offers the newest moment or the newest backup of this cluster."""
    offered = {way.id for finding in health.findings for way in finding.ways}
    seen, newest, now = health.survey, health.context.newest, health.context.now.timestamp()
    if newest is None or health.context.is_newest_unlinked:
        return None
    if MOMENT_OPTION in offered and (moment := find_newer_moment(seen, newest.revision)):
        return OfferedLoss("change log", account_moment_loss(seen, moment).estimate(now))
    if "backup" in offered:
        return OfferedLoss("newest backup", account_backup_loss(seen, newest).estimate(now))
    return None
