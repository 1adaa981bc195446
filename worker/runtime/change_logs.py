"""The change logs of an inventory: find the one that a request names, and maintain those of a cluster."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from activities.continuous.change_log import ChangeLog
from activities.continuous.log_upkeep import LogUpkeep, UpkeepResult
from quorate.engine.operation import OperationRequest
from quorate.errors import QuorateError
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore
from worker.inventory_file import Settings


@dataclass(frozen=True, slots=True)
class ChangeLogs:
    get_settings: Callable[[], Settings]
    open_log: Callable[[str, str], ChangeLog]  # by the names of cluster and store; "" is the first store
    open_without_spool: Callable[[Store], ObjectStore]
    upkeeps: dict[str, LogUpkeep] = field(default_factory=dict)  # by cluster

    def open_requested_log(self, request: OperationRequest) -> ChangeLog:
        settings = self.get_settings()
        names = (
            name
            for name in settings.get_cluster(request.cluster).backup.stores
            if settings.inventory.stores[name].place == request.store.place
        )
        return self.open_log(request.cluster, next(names, ""))

    def maintain_log(self, cluster: str) -> UpkeepResult:
        """Copy, merge and shorten the change log of a cluster, as far as that is due. A failure is a finding."""
        try:
            policy = self.get_settings().get_cluster(cluster).backup
            log = self._open_stored_log(cluster, "")
            copies = {name: self._open_stored_log(cluster, name) for name in policy.copies}
        except QuorateError as error:
            return UpkeepResult(findings=(f"the change log was not copied, merged or shortened: {error}",))
        if policy.continuous is None:
            return UpkeepResult()
        upkeep = self.upkeeps.setdefault(cluster, LogUpkeep())
        return upkeep.maintain_log(log, copies, keep_s=policy.continuous.keep, now=time.time())

    def _open_stored_log(self, cluster: str, store: str) -> ChangeLog:
        objects = self.open_without_spool(self.get_settings().get_store(cluster, store))
        return replace(self.open_log(cluster, store), store=objects)
