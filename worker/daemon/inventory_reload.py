"""The inventory that is in force in the daemon, and how the daemon follows edits of the file."""

import asyncio
import math
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import asdict, replace
from datetime import UTC, datetime
from functools import partial
from typing import Protocol

import structlog

from quorate.admission.inventory_edits import (
    find_removals,
    find_removals_in_text,
    keep_start_fields,
    list_changed_fields,
    list_people,
    list_weakening_edits,
    merge_protections,
)
from quorate.inventory.assembly import assemble_inventory
from worker.daemon.process.task_threads import poll_in_thread
from worker.inventory_file import FileVersions, Settings, WatchedFiles, load_settings, read_included
from worker.runtime.inventory_status import (
    APPLIED,
    BROKEN,
    FAILED,
    STATUS_FILE,
    UNCHANGED,
    WAITING,
    InventoryStatus,
    append_reload_record,
    read_reload_request,
    write_inventory_status,
)
from worker.service.console.authentication import end_sessions_of_removed_keys
from worker.state.removed_members import RemovedMemberNotes

POLL_S = 0.5
QUIET_POLLS = 2  # without a further change, so that an editor has finished writing
WHOLE_FILE_S = 600.0  # an inventory that has been in force this long is not a half-saved file
FILES_PER_POLL = 100  # on average: the daemon looks at 1,000 files every 5 s
log = structlog.get_logger("quorate.daemon")


class SettingsHolder(Protocol):
    settings: Settings


class InventoryInForce:
    """The daemon's settings. Any thread may reload them; operations that run have their own copy."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.source = settings.source or settings.path
        self.status = InventoryStatus(str(self.source), UNCHANGED)
        self.files = WatchedFiles(self.source, settings.include)  # also those of an edit that is not in force
        self.loaded_version: FileVersions | None = None
        self._protections = settings.inventory  # what an edit must not weaken without a person
        self._holders: dict[int, SettingsHolder] = {}
        self._lock = threading.Lock()

    @contextmanager
    def keep_current(self, holder: SettingsHolder) -> Iterator[None]:
        """Give `holder` the present settings and all later ones, until the block ends."""
        with self._lock:
            holder.settings = self.settings
            self._holders[id(holder)] = holder
        try:
            yield
        finally:
            with self._lock:
                del self._holders[id(holder)]

    def reload(self, cause: str, *, confirmed: bool = False, actor: str = "") -> None:
        """Read the file and put it in force, unless it is broken, or weakens a protection and is not `confirmed`."""
        with self._lock:
            previous_status = self.status
            self.loaded_version, sha256 = self.files.read_versions(), self.files.hash_contents()
            if sha256 and sha256 == previous_status.sha256 and not confirmed:
                return
            if (files := self.files.follow_include()) != self.files:
                self.files, self.loaded_version, sha256 = files, files.read_versions(), files.hash_contents()
            status = self._apply_file(confirmed=confirmed)
            removals = self._list_waiting_removals() if status.outcome in {BROKEN, WAITING} else ()
            self.status = replace(status, sha256=sha256, waiting_removals=removals)
            has_changed = self.status.outcome != UNCHANGED or self.status.problem != previous_status.problem
            if confirmed or (has_changed and self.status != previous_status):
                self._record_reload(self.status, cause, actor)

    def record_start(self) -> None:
        self._record_reload(InventoryStatus(str(self.source), APPLIED, self.files.hash_contents()), "start")
        self._end_removed_sessions()

    def _record_reload(self, status: InventoryStatus, cause: str, actor: str = "") -> None:
        """Add a reading of the file to the log and to the history of reloads."""
        fields = {name: value for name, value in asdict(status).items() if value} | {"cause": cause, "actor": actor}
        (log.warning if status.problem else log.info)("inventory", **fields)
        for warning in self.settings.warnings if status.outcome == APPLIED else ():
            log.warning("doubtful setting", warning=warning)
        try:
            timestamp = datetime.now(UTC).isoformat(timespec="seconds")
            append_reload_record(self.settings.state, {"at": timestamp, **fields})
        except OSError as error:
            log.warning("a reload is recorded only in this log", error=str(error))

    def _apply_file(self, *, confirmed: bool) -> InventoryStatus:
        current_inventory = self.settings.inventory
        try:
            if self.source.is_fifo():  # reading it again could block for ever
                return InventoryStatus(str(self.source), BROKEN, error="a pipe can be read only once")
            edited_settings = load_settings(self.source)
        except Exception as error:  # noqa: BLE001 - no defect of a file may stop the daemon or refuse a restore
            return InventoryStatus(str(self.source), BROKEN, error=str(error))
        inventory, needs_restart = keep_start_fields(current_inventory, edited_settings.inventory)
        status = InventoryStatus(
            config=str(self.source),
            outcome=APPLIED,
            changed=list_changed_fields(current_inventory, inventory),
            weakening=list_weakening_edits(self._protections, inventory),
            needs_restart=needs_restart,
        )
        if status.weakening and not confirmed:
            return replace(status, outcome=WAITING)
        self._protections = inventory if confirmed else merge_protections(self._protections, inventory)
        if not status.changed:
            return replace(status, outcome=UNCHANGED)
        self.settings = replace(edited_settings, inventory=inventory)
        for holder in self._holders.values():
            holder.settings = self.settings
        self._end_removed_sessions()
        return status

    def _end_removed_sessions(self) -> None:
        try:
            end_sessions_of_removed_keys(self.settings)
        except OSError as error:
            log.warning("the sessions of a removed key work again if the key is added again", error=str(error))

    def _list_waiting_removals(self) -> tuple[str, ...]:
        """Describe the people and keys that are in force, but no longer in the files."""
        in_force = self.settings.inventory
        if not any(list_people(in_force)) or not (texts := self.files.read_texts()):
            return ()
        try:
            edited = assemble_inventory(texts[0], str(self.source), partial(read_included, self.source))
            removals = find_removals(in_force, edited.data)
        except Exception:  # noqa: BLE001 - no defect of a file may stop the daemon or refuse a restore
            removals = find_removals_in_text(in_force, "\n".join(texts))
        return tuple(dict.fromkeys(removals))


async def apply_nothing() -> None:
    """Do nothing after a reload: no schedule and no monitor runs at the moment."""


class InventoryWatch:
    """Looks for edits of the file, for `quorate reload` and for SIGHUP, and brings the daemon's work up to date."""

    def __init__(self, inventory: InventoryInForce) -> None:
        self.inventory = inventory
        self._state_dir = inventory.settings.state
        self._apply_settings: Callable[[], Awaitable[None]] = apply_nothing
        self._apply_lock = asyncio.Lock()
        self._applied_settings: Settings | None = inventory.settings  # None while applying has not succeeded
        self._forget_at = (
            0.0  # when to drop the notes of removed members that the inventory lacks; at once after a start
        )
        self._published_status: InventoryStatus | None = None
        self._answered_request_id = read_reload_request(self._state_dir).id  # an old request confirms nothing
        self._has_signal = False
        self._polled_version: FileVersions = ()
        self._quiet_polls = 0
        self._skipped_polls = 0

    def note_signal(self) -> None:
        self._has_signal = True

    @asynccontextmanager
    async def run_in_background(self) -> AsyncIterator[None]:
        """Record the inventory of the start, and poll until the block ends."""
        self.inventory.record_start()
        task = asyncio.create_task(self._poll_forever())
        try:
            yield
        finally:
            task.cancel()
            (self._state_dir / STATUS_FILE).unlink(missing_ok=True)

    @asynccontextmanager
    async def keep_applied(self, apply: Callable[[], Awaitable[None]]) -> AsyncIterator[None]:
        """Call `apply` now, and after every reload until the block ends."""
        async with self._apply_lock:
            await apply()
            self._apply_settings = apply
        try:
            yield
        finally:
            async with self._apply_lock:
                self._apply_settings = apply_nothing

    async def _poll_forever(self) -> None:
        """Poll until cancelled. A failure is tried again, and is logged only once."""
        failure = ""
        while True:
            try:
                await self.poll()
                failure = ""
                await poll_in_thread(self._has_work, POLL_S)
            except Exception as error:
                if failure != (failure := repr(error)):
                    log.exception("the inventory is not followed")
                await asyncio.sleep(POLL_S)

    def _has_work(self) -> bool:
        """Tell whether `poll` has something to reload, to apply or to publish. Other threads reload too."""
        return (
            self._has_signal
            or read_reload_request(self._state_dir).id not in {"", self._answered_request_id}
            or self.inventory.settings is not self._applied_settings
            or replace(self.inventory.status, request=self._answered_request_id) != self._published_status
            or self._is_time_to_forget(self.inventory.status)
            or self._has_finished_edit()
        )

    def _is_time_to_forget(self, status: InventoryStatus) -> bool:
        return status.outcome in {APPLIED, UNCHANGED} and time.monotonic() >= self._forget_at

    async def poll(self) -> None:
        """Reload if there is a reason. Publish success only when the daemon works by the new settings."""
        is_requested = await asyncio.to_thread(self._reload_if_due)
        status, settings = replace(self.inventory.status, request=self._answered_request_id), self.inventory.settings
        if is_requested or settings is not self._applied_settings:
            self._applied_settings = None
            try:
                async with self._apply_lock:
                    await self._apply_settings()
            except Exception as error:
                self._publish_status(status if status.error else replace(status, outcome=FAILED, error=repr(error)))
                raise
            self._applied_settings = settings
            is_confirmed = is_requested and status.outcome != BROKEN
            self._forget_at = time.monotonic() + (0.0 if is_confirmed else WHOLE_FILE_S)
        if self._is_time_to_forget(status):
            self._forget_at = math.inf
            with suppress(OSError):  # a full disk; the note of a member that is not listed has no effect
                RemovedMemberNotes(self._state_dir).forget_unlisted(settings.inventory)
        self._publish_status(status)

    def _publish_status(self, status: InventoryStatus) -> None:
        if status != self._published_status:
            write_inventory_status(self._state_dir, status)
            self._published_status = status

    def _reload_if_due(self) -> bool:
        """Reload after a request, a signal or an edit. Return whether a person has asked for it."""
        request = read_reload_request(self._state_dir)
        if request.id not in {"", self._answered_request_id}:
            self.inventory.reload("quorate reload", confirmed=True, actor=request.actor)
            self._answered_request_id = request.id
            return True
        if self._has_signal:
            self._has_signal = False
            self.inventory.reload("SIGHUP", confirmed=True)
            return True
        if self._has_finished_edit():
            self.inventory.reload("edit")
        return False

    def _has_finished_edit(self) -> bool:
        """Tell whether the files have changed and are quiet again. Many files are looked at less often."""
        is_loaded = self._polled_version == self.inventory.loaded_version
        self._skipped_polls += 1
        if is_loaded and self._skipped_polls < len(self._polled_version) // FILES_PER_POLL:
            return False
        version = self.inventory.files.read_versions()
        self._quiet_polls = self._quiet_polls + 1 if version == self._polled_version else 0
        self._polled_version, self._skipped_polls = version, 0
        return version != self.inventory.loaded_version and self._quiet_polls >= QUIET_POLLS
