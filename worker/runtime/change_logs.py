"""The change logs of an inventory: find the one that a request names, and maintain those of a cluster."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field, fields, replace
from functools import partial

from activities.continuous.change_log import ChangeLog
from activities.continuous.log_mirrors import LogMirror, MirroredLog
from activities.continuous.log_upkeep import LogUpkeep, UpkeepResult
from activities.engine.store_group import StoreGroup
from activities.engine.unsent_objects import UndeliveredFiles
from quorate.common.errors import QuorateError
from quorate.engine.operation import OperationRequest
from quorate.engine.operation_records import find_used_snapshots
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore
from worker.inventory_file import Settings
lazy from activities.backup.backup_removal import find_snapshots_in_use


@dataclass(frozen=True, slots=True)
class ChangeLogs:
    get_settings: Callable[[], Settings]
    open_log: Callable[[str, str], ChangeLog]  # by the names of cluster and store; "" reads all stores
    open_without_spool: Callable[[Store], ObjectStore]
    upkeeps: dict[tuple[str, str], LogUpkeep] = field(default_factory=dict)  # by cluster and the store that leads
    mirrors: dict[tuple[str, str], LogMirror] = field(default_factory=dict)  # by cluster and store

    def open_requested_log(self, request: OperationRequest) -> ChangeLog:
        settings = self.get_settings()
        names = (
            name
            for name in settings.get_cluster(request.cluster).backup.copies
            if settings.inventory.stores[name].place == request.store.place
        )
        return self.open_log(request.cluster, next(names, ""))

    def open_for_follower(self, cluster: str, earlier: ChangeLog | None = None) -> ChangeLog:
        """Open the log for its writer, with the present credentials. `earlier` is the result of an earlier call."""
        settings = self.get_settings()
        stores = {name: settings.get_store(cluster, name) for name in settings.get_cluster(cluster).backup.stores}
        if len(stores) == 1:
            log = earlier or self.open_log(cluster, next(iter(stores)))
            return replace(log, store=self.open_without_spool(settings.get_store(cluster)))
        if earlier:
            return earlier  # it opens a store for each call
        openers = {name: partial(self.open_without_spool, each) for name, each in stores.items()}
        log = replace(self.open_log(cluster, ""), store=StoreGroup(lambda _key: openers, ignores_silent=True))
        values = {each.name: getattr(log, each.name) for each in fields(log)}
        return MirroredLog(**values, mirrors=self._list_mirrors(cluster))

    def maintain_log(self, cluster: str) -> UpkeepResult:
        """Complete, merge and shorten the change log of a cluster, as far as that is due. A failure is a finding.

        While the first store lacks a part, the next one that lacks nothing is maintained by itself.
        """
        try:
            policy = self.get_settings().get_cluster(cluster).backup
            if policy.continuous is None:
                return UpkeepResult()
            mirrors = self._list_mirrors(cluster) if policy.copies else ()
            findings = [why for each in mirrors for why in each.catch_up(one for one in mirrors if one is not each)]
            leader, *others = [each.store for each in mirrors if not each.error] or [policy.store]
            log = self._open_stored_log(cluster, leader)
            copies = {name: self._open_stored_log(cluster, name) for name in others if leader == policy.store}
        except QuorateError as error:
            return UpkeepResult(findings=(f"the change log was not copied, merged or shortened: {error}",))
        upkeep = self.upkeeps.setdefault((cluster, leader), LogUpkeep(partial(self._find_used_backups, cluster)))
        result = upkeep.maintain_log(log, copies, keep_s=policy.continuous.keep, now=time.time())
        return replace(result, findings=tuple(dict.fromkeys((*findings, *result.findings))))

    def _find_used_backups(self, cluster: str) -> set[str]:
        """Find the backups of open restores. A restore reads all stores, but its plan is in one, or only here."""
        settings = self.get_settings()
        if not settings.get_cluster(cluster).backup.copies:
            return set()
        stored = find_used_snapshots(self.open_log(cluster, "").store, cluster)
        return {*stored, *find_snapshots_in_use(settings.operations, cluster)}

    def _list_mirrors(self, cluster: str) -> tuple[LogMirror, ...]:
        settings = self.get_settings()
        names, files = settings.get_cluster(cluster).backup.stores, UndeliveredFiles(settings.state)
        for name in names:
            if (cluster, name) not in self.mirrors:
                mirror = LogMirror(cluster, name, partial(self._open_stored_log, cluster, name), files)
                self.mirrors.setdefault((cluster, name), mirror)
        return tuple(self.mirrors[cluster, name] for name in names)

    def _open_stored_log(self, cluster: str, store: str) -> ChangeLog:
        objects = self.open_without_spool(self.get_settings().get_store(cluster, store))
        return replace(self.open_log(cluster, store), store=objects)
