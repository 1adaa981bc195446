"""Find the clusters that the daemon is to protect, but of which no backup counts."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from worker.inventory_file import Settings
from worker.runtime.first_backup_status import FirstBackup

if TYPE_CHECKING:
    from worker.runtime.wiring import Wiring

CLUSTERS_MAX = 10  # a person waits for the answer


def find_missing_backups(
    settings: Settings, build_wiring: Callable[[], "Wiring"], first_backups: Sequence[FirstBackup]
) -> dict[str, str]:
    """Return a sentence for each cluster with scheduled backups that is not known to have one that counts.

    The stores of a large fleet are not read. There, only the first backups tell.
    """
    names = [name for name, cluster in settings.inventory.clusters.items() if cluster.backup.schedule]
    if not names or len(names) > CLUSTERS_MAX:
        return {each.cluster: describe_missing_backup(each.cluster) for each in first_backups if not each.snapshot}
    from activities.cluster.queries import ask_all  # these load the adapters
    from quorate.errors import NoAnswer
    from worker.service.backups.lookup import list_counting_backups

    wiring = build_wiring()
    answers = ask_all(names, lambda name: list_counting_backups(wiring, name))
    return {
        name: f"it is unknown whether {name} has a backup: {answer}" if answer else describe_missing_backup(name)
        for name, answer in answers.items()
        if isinstance(answer, NoAnswer) or not answer
    }


def describe_missing_backup(cluster: str) -> str:
    return f"{cluster} has no backup that counts"
