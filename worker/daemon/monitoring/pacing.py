"""Stretch the intervals of background work, so that its cost stops growing with the number of clusters."""

import ctypes
import gc

from quorate.monitoring.fleet_size import LARGE_FLEET_ABOVE
from worker.inventory_file import Settings
from worker.runtime.concurrent_queries import AT_ONCE

LARGE_FLEET_QUERIES = 3
YOUNG_COLLECTIONS = 1000  # between two full ones that Python starts by itself; its default is 10


def is_large_fleet(settings: Settings) -> bool:
    return len(settings.inventory.clusters) > LARGE_FLEET_ABOVE


def stretch_interval(every_s: float, cluster_count: int) -> float:
    """Return the interval at which a check of every cluster costs no more than in the largest small fleet."""
    return every_s * max(1.0, cluster_count / LARGE_FLEET_ABOVE)


def limit_queries(settings: Settings) -> int:
    """Return how many schedules are asked for at once. Thousands of requests must leave room for the operations."""
    return LARGE_FLEET_QUERIES if is_large_fleet(settings) else AT_ONCE


def collect_garbage() -> None:
    """Make a full collection, and put off those of Python. The answers of polls would cause one every few seconds."""
    gc.set_threshold(*gc.get_threshold()[:2], YOUNG_COLLECTIONS)
    gc.collect()
    ctypes.CDLL(None).malloc_trim(0)  # the buffers of past backups lie between objects that stay
    if not gc.get_freeze_count():
        gc.freeze()  # later collections skip the modules and the first inventory
