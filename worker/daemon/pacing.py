"""Stretch the intervals of background work, so that its cost stops growing with the number of clusters."""

from quorate.monitoring.metrics import FEW_CLUSTERS
from worker.inventory_file import Settings


def is_large_fleet(settings: Settings) -> bool:
    return len(settings.inventory.clusters) > FEW_CLUSTERS


def stretch_interval(every_s: float, cluster_count: int) -> float:
    """Return the interval at which a check of every cluster costs no more than it does for FEW_CLUSTERS."""
    return every_s * max(1.0, cluster_count / FEW_CLUSTERS)
