"""Remove backups that the retention rules release: look, decide, remove, look again."""

import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from activities.continuous.change_log import ChangeLog
from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from quorate.backup.catalogue import (
    MANIFEST_FILE,
    SNAPSHOT_FILE,
    Manifest,
    get_snapshot_id,
    read_small_object,
    strip_revision,
)
from quorate.backup.marks import Mark, MarkKind, list_mark_names, write_mark
from quorate.backup.retention import RetentionContext, RetentionDecision, decide_signed_retention
from quorate.backup.signatures import find_mark_problem
from quorate.backup.store_listing import list_hidden_objects
from quorate.backup_runbooks.prune import (
    PruneDecision,
    PruneRequest,
    PruneResult,
    PruneStepInput,
    StrayDirectory,
    build_prune_decision,
    build_prune_result,
    find_stray_directories,
    list_stray_times,
    order_removal,
)
from quorate.common.advice import advise
from quorate.common.errors import Denied, Failed, Missing, QuorateError, Unreachable
from quorate.continuous.log_retention import find_backups_for_moments
from quorate.engine.operation_records import find_published_snapshots, find_used_snapshots
from quorate.ports import ObjectStore
from quorate.remote.command import Ticket

DAY_S = 86400.0  # a snapshot is named after the time of its upload, which is later than the start of its backup


@dataclass(frozen=True)
class PruneActivities:
    """Activities that remove backups. `operations` is the local directory of operation records."""

    services: Services
    operations: Path

    @define_step("snapshots.judge", has_receipt=False)
    def judge(self, step: StepContext[PruneStepInput]) -> PruneDecision:
        """Decide which backups to remove; change nothing."""
        store = self.services.stores.at(step.task.request.store, step.ticket)
        return build_prune_decision(step.task.request, *self.look(store, step.task.request))

    @define_step("snapshots.prune", has_receipt=False)
    def prune(self, step: StepContext[PruneStepInput]) -> PruneResult:
        """Decide again, then remove.

        A backup that has become the newest, protected or used stays. A retry continues.
        """
        task = step.task
        store = self.services.stores.at(task.request.store, step.ticket)
        rows, others, _ = self.look(store, task.request)
        may_go = {row.manifest.directory for row in rows if not row.stays}
        may_go |= {each.directory for each in others if not each.stays}
        removed: list[str] = []
        stay: list[str] = []
        notes: list[str] = []
        for directory in (*task.judgement.goes, *task.judgement.strays):
            step.tick(f"removing {directory}")
            keys = list_keys(store, directory)
            if not keys:
                removed.append(directory)  # an earlier attempt has removed it
            elif directory not in may_go:
                stay.append(f"{directory} was not removed after all: it is needed again")
            elif why := self._in_use(store, task.request.cluster, directory) or find_lock(store, keys):
                stay.append(why)
            else:
                notes += self._remove(store, directory, keys, step.ticket)
                removed.append(directory)
        return build_prune_result(task, tuple(removed), tuple(stay), tuple(notes))

    def look(
        self, store: ObjectStore, request: PruneRequest
    ) -> tuple[tuple[RetentionDecision, ...], tuple[StrayDirectory, ...], tuple[str, ...]]:
        """Return the decision for every snapshot, stray directories, and keys that only have hidden versions."""
        index = self.services.read_backup_index(store, request.store, request.cluster)
        hidden = self._list_hidden_keys(store, request.cluster)
        now = self.services.read_utc_time()
        doubted = self.services.find_untrusted(index.manifests, request.cluster, request.trust)
        around = RetentionContext(
            doubted=doubted,
            used=self._find_backups_in_use(store, request.cluster),
            now=now,
            needed=self._find_backups_for_moments(store, request, index.sound(doubted)),
        )
        rows = decide_signed_retention(index, request.retention, around)
        if not all(row.stays for row in rows) and (held := self._find_protected_elsewhere(request)):
            rows = decide_signed_retention(
                index, request.retention, replace(around, needed={**held, **around.needed})
            )
        times = list_stray_times(index, now, attended=request.shown is not None)
        known = find_published_snapshots(store, request.cluster, min(times) - DAY_S, max(times)) if times else {}
        return rows, find_stray_directories(index, known, hidden, now, attended=request.shown is not None), hidden

    def _find_backups_for_moments(
        self, store: ObjectStore, request: PruneRequest, sound: tuple[Manifest, ...]
    ) -> Mapping[str, str]:
        """Say by id why the change log needs a backup."""
        if not request.keep_s:
            return {}
        signers = self.services.find_signers(request.cluster)
        index = ChangeLog(store, request.cluster, self.services.cipher, signers, self.services.load_key).read_index()
        counting = [each for each in sound if each.counts]
        return find_backups_for_moments(index, counting, request.keep_s, self.services.clock.time())

    def _find_protected_elsewhere(self, request: PruneRequest) -> Mapping[str, str]:
        """Say by id why a backup stays whose mark may not have reached this store."""
        services, cluster, held = self.services, request.cluster, dict[str, str]()
        for name, settings in services.list_stores(cluster).items():
            if settings.place == request.store.place:
                records = services.undelivered.list_backups(cluster) if services.undelivered else ()
                owed = (each.snapshot for each in records if each.store == name and each.is_protected)
                held |= dict.fromkeys(owed, "it is protected, and its mark is not delivered yet")
                continue
            with suppress(QuorateError):
                index = services.read_backup_index(services.stores.stores.at(settings), settings, cluster)
                protected = (each.id for each in index.manifests if index.standing(each).protected)
                held |= dict.fromkeys(protected, f"it is protected in the store {name}")
        return held

    def _list_hidden_keys(self, store: ObjectStore, cluster: str) -> tuple[str, ...]:
        """List keys with hidden versions; empty if the store lists no versions, which prevents no removal."""
        try:
            return list_hidden_objects(store, cluster)
        except QuorateError:
            return ()

    def _find_backups_in_use(self, store: ObjectStore, cluster: str) -> Mapping[str, str]:
        return {**find_used_snapshots(store, cluster), **find_snapshots_in_use(self.operations, cluster)}

    def _in_use(self, store: ObjectStore, cluster: str, directory: str) -> str:
        """Return the restore that has been planned with this snapshot since the decision, or an empty text."""
        mine = strip_revision(get_snapshot_id(directory))
        uses = (
            (id_, operation)
            for id_, operation in self._find_backups_in_use(store, cluster).items()
            if strip_revision(id_) == mine
        )
        return next((f"{operation} uses {id_}" for id_, operation in uses), "")

    def _remove(self, store: ObjectStore, directory: str, keys: tuple[str, ...], ticket: Ticket) -> tuple[str, ...]:
        """Remove a snapshot. The mark comes first, so that the remaining objects are known as Quorate's own work.

        A full store takes no mark, and is pruned without one. A snapshot that is held gets its manifest back.
        """
        signers = self.services.find_signers(directory.partition("/")[0])
        begun = (each for each in list_mark_names(keys) if each.kind is MarkKind.PRUNED)
        mark = next((each.key for each in begun if not find_mark_problem(store, each, signers)), "")
        mark = mark or self._try_marking(store, directory, ticket)
        stuck, manifest_key = [], f"{directory}/{MANIFEST_FILE}"
        manifest = read_small_object(store, manifest_key) if manifest_key in keys else b""
        # List again, because a mark may have been added meanwhile.
        for key in order_removal(list_keys(store, directory), mark):
            try:
                with suppress(Missing):
                    store.remove(key)
            except QuorateError as error:
                if manifest and SNAPSHOT_FILE in key and isinstance(error, Denied):
                    store.put(manifest_key, (manifest,), self.services.tick)
                if is_data(key):
                    mark = mark or self._try_marking(store, directory, ticket)
                    raise
                stuck.append(
                    f"{key} stays until {'its lock ends' if isinstance(error, Denied) else 'later'}: {error}"
                )
        if left := [key for key in list_keys(store, directory) if is_data(key)]:
            raise Failed(f"{', '.join(left)} was removed but still exists", next=advise("snapshots ls"))
        return tuple(stuck)

    def _try_marking(self, store: ObjectStore, directory: str, ticket: Ticket) -> str:
        """Return the key of the new mark; "" if the store does not take it."""
        at = self.services.read_utc_time()
        mark = Mark(directory, MarkKind.PRUNED, at, ticket.actor, ticket.operation)
        try:
            write_mark(store, mark, self.services.load_key())
        except Unreachable:
            return ""
        return mark.key


def list_keys(store: ObjectStore, directory: str) -> tuple[str, ...]:
    return tuple(each.key for each in store.ls(f"{directory}/"))


def is_data(key: str) -> bool:
    """Whether the object is data, not a mark."""
    return "/marks/" not in key


def find_lock(store: ObjectStore, keys: tuple[str, ...]) -> str:
    """Return the lock that prevents a removal, or an empty text: half a snapshot would be worse than a whole one.

    Without the right to read locks, none is seen, and the store's answer to the removal decides.
    """
    data = sorted(filter(is_data, keys), key=lambda key: not key.endswith(MANIFEST_FILE))
    held = ((key, store.describe_lock(key)) for key in data)
    return next((f"{key} is {why}" for key, why in held if why), "")


def find_snapshots_in_use(operations: Path, cluster: str) -> Mapping[str, str]:
    """Find snapshots used by open operations, whose records may not be in the store yet."""
    found = {}
    for plan in operations.glob("restore-*/plan.json"):
        if not list(plan.parent.glob("outcome*.json")):
            chosen = json.loads(plan.read_text())["chosen"]
            if chosen["cluster"] == cluster:
                found[str(chosen["snapshot"]["id"])] = plan.parent.name
    return found
