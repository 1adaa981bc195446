"""Find the clusters that the daemon is to protect, but of which no backup counts."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from worker.inventory_file import Settings
from worker.runtime.first_backup_status import FirstBackup

if TYPE_CHECKING:
    from worker.runtime.wiring import Wiring

CLUSTERS_MAX, ANSWER_S = 10, 30.0  # a person waits for the answer


def find_missing_backups(
    settings: Settings, build_wiring: Callable[[], Wiring], first_backups: Sequence[FirstBackup]
) -> dict[str, str]:
    """Return a sentence for each cluster with scheduled backups that is not known to have one that counts.

    The stores of a large fleet are not read. There, only the first backups tell.
    """
    clusters = settings.inventory.clusters
    names = [name for name, cluster in clusters.items() if cluster.backup.schedule]
    if not names or len(names) > CLUSTERS_MAX:
        return {each.cluster: describe_missing_backup(each.cluster) for each in first_backups if not each.snapshot}
    from activities.cluster.queries import ask_all  # these load the adapters
    from worker.service.backups.lookup import find_discount_reasons

    wiring = build_wiring()

    def has_backup(name: str) -> bool:
        """The new machines of a lost site have the backups of the cluster that they replace."""
        owners = (name, clusters[name].backup.restore_from)
        for owner in filter(None, owners):
            index = wiring.read_joined_index(settings.get_store(name), owner)
            discounted = find_discount_reasons(wiring, name, index)
            if any(each.counts and each.id not in discounted for each in index.manifests):
                return True
        return False

    return {
        name: describe_missing_backup(name) if answer is False else f"the backups of {name} are unknown: {answer}"
        for name, answer in ask_all(names, has_backup, ANSWER_S).items()
        if answer is not True
    }


def describe_missing_backup(cluster: str) -> str:
    return f"{cluster} has no backup that counts"
