"""The services of one survey among many: SSH connections of its own, which end with it."""

import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

from activities.engine.store_wrappers import ANSWER_S
from quorate.errors import Unreachable
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore
from worker.runtime.store_wiring import CLI_CHAIN
from worker.runtime.wiring import Wiring


@contextmanager
def open_survey_wiring(shared: Wiring, store_error: str = "") -> Iterator[Wiring]:
    """Yield services with the short time limits of a command. With `store_error` the store is not asked.

    Each SSH connection has a thread, so thousands cannot stay open. Those of `shared` may serve an operation.
    """
    wiring = Wiring(shared.settings, CLI_CHAIN, timeout_s=shared.timeout_s)
    wiring.store_cache, wiring.links = shared.store_cache, shared.links
    wiring.revision_samples, wiring.left_out_records = shared.revision_samples, shared.left_out_records
    open_adapter = partial(refuse_store, store_error) if store_error else shared.stores.open_adapter
    wiring.stores = replace(shared.stores, open_adapter=open_adapter, answer_s=ANSWER_S)
    wiring.hosts = hosts = replace(shared.hosts, pool={}, locks={}, failed={}, used_at={})
    weakref.finalize(hosts, replace(hosts, failed={}).close)  # a slow login may succeed after the survey has ended
    try:
        yield wiring
    finally:
        hosts.close()


def refuse_store(error: str, _settings: Store) -> ObjectStore:
    """Fail without asking the store: a dead file server would keep one thread of every survey."""
    raise Unreachable(error)
