"""What the stores of a cluster lack, as the daemon of this machine has recorded it."""

from activities.engine.unsent_objects import UndeliveredFiles
from quorate.backup.store_listing import StoreGap
from worker.inventory_file import Settings


def read_store_gaps(settings: Settings, cluster: str) -> tuple[StoreGap, ...]:
    """Read the gaps of the stores that the inventory names now. A single store has no other to be completed from."""
    entry = settings.inventory.clusters.get(cluster)
    if not (entry and entry.backup.copies):
        return ()
    return UndeliveredFiles(settings.state).list_gaps(
        cluster, entry.backup.stores, has_log=bool(entry.backup.continuous)
    )
