"""The services of one survey among many: SSH connections of its own, which end with it."""

import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace

from quorate.errors import Unreachable
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore
from worker.runtime.wiring import CLI_CHAIN, ConfiguredStores, Wiring


@dataclass(frozen=True)
class SurveyStores(ConfiguredStores):
    """The stores of another wiring, with their clients."""

    shared: ConfiguredStores | None = None  # None if the store is known to fail
    error: str = ""

    def _open_adapter(self, settings: Store) -> ObjectStore:
        if self.shared is None:  # a dead file server would keep one thread of every survey
            raise Unreachable(self.error)
        return self.shared._open_adapter(settings)  # noqa: SLF001 - of the same class


@contextmanager
def open_survey_wiring(shared: Wiring, store_error: str = "") -> Iterator[Wiring]:
    """Yield services with the short time limits of a command. With `store_error` the store is not asked.

    Each SSH connection has a thread, so thousands cannot stay open. Those of `shared` may serve an operation.
    """
    wiring = Wiring(shared.settings, CLI_CHAIN, timeout_s=shared.timeout_s)
    wiring.store_cache = shared.store_cache
    wiring.revision_samples, wiring.left_out_records = shared.revision_samples, shared.left_out_records
    wiring.stores = SurveyStores(
        shared.secrets,
        shared.store_cache,
        shared.settings.state,
        is_interactive=True,
        hung_at=shared.stores.hung_at,
        shared=None if store_error else shared.stores,
        error=store_error,
    )
    wiring.hosts = hosts = replace(shared.hosts, pool={}, locks={}, failed={}, used_at={})
    weakref.finalize(hosts, replace(hosts, failed={}).close)  # a slow login may succeed after the survey has ended
    try:
        yield wiring
    finally:
        hosts.close()
