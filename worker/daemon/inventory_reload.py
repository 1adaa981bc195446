"""The inventory that is in force in the daemon, and how the daemon follows edits of the file."""

import asyncio
import hashlib
import math
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import asdict, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Protocol

import structlog

from activities.user_files import read_user_file
from quorate.admission.inventory_edits import (
    keep_start_fields,
    list_changed_fields,
    list_weakening_edits,
    merge_protections,
)
from worker.inventory_file import Settings, load_settings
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
from worker.state.removed_members import RemovedMemberNotes

POLL_S = 0.5
QUIET_POLLS = 2  # without a further change, so that an editor has finished writing
WHOLE_FILE_S = 600.0  # an inventory that has been in force this long is not a half-saved file
FileVersion = tuple[int, ...]
log = structlog.get_logger("quorate.daemon")


class SettingsHolder(Protocol):
    settings: Settings


class InventoryInForce:
    """The daemon's settings. Any thread may reload them; operations that run have their own copy."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.source = settings.source or settings.path
        self.status = InventoryStatus(str(self.source), UNCHANGED)
        self.version_read: FileVersion | None = None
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
            before, self.version_read = self.status, read_file_version(self.source)
            sha256 = hash_file(self.source)
            if sha256 and sha256 == before.sha256 and not confirmed:
                return
            self.status = replace(self._apply_file(confirmed=confirmed), sha256=sha256)
            is_news = self.status.outcome != UNCHANGED or self.status.problem != before.problem
            if confirmed or (is_news and self.status != before):
                self._record(self.status, cause, actor)

    def record_start(self) -> None:
        self._record(InventoryStatus(str(self.source), APPLIED, hash_file(self.source)), "start")

    def _record(self, status: InventoryStatus, cause: str, actor: str = "") -> None:
        """Add a reading of the file to the log and to the history of reloads."""
        fields = {name: value for name, value in asdict(status).items() if value} | {"cause": cause, "actor": actor}
        (log.warning if status.problem else log.info)("inventory", **fields)
        for warning in self.settings.warnings if status.outcome == APPLIED else ():
            log.warning("doubtful setting", warning=warning)
        try:
            at = datetime.now(UTC).isoformat(timespec="seconds")
            append_reload_record(self.settings.state, {"at": at, **fields})
        except OSError as error:
            log.warning("a reload is recorded only in this log", error=str(error))

    def _apply_file(self, *, confirmed: bool) -> InventoryStatus:
        running = self.settings.inventory
        try:
            if self.source.is_fifo():  # reading it again could block for ever
                return InventoryStatus(str(self.source), BROKEN, error="a pipe can be read only once")
            edited = load_settings(self.source)
        except Exception as error:  # noqa: BLE001 - no defect of a file may stop the daemon or refuse a restore
            return InventoryStatus(str(self.source), BROKEN, error=str(error))
        inventory, needs_restart = keep_start_fields(running, edited.inventory)
        status = InventoryStatus(
            config=str(self.source),
            outcome=APPLIED,
            changed=list_changed_fields(running, inventory),
            weakening=list_weakening_edits(self._protections, inventory),
            needs_restart=needs_restart,
        )
        if status.weakening and not confirmed:
            return replace(status, outcome=WAITING)
        self._protections = inventory if confirmed else merge_protections(self._protections, inventory)
        if not status.changed:
            return replace(status, outcome=UNCHANGED)
        self.settings = replace(edited, inventory=inventory)
        for holder in self._holders.values():
            holder.settings = self.settings
        return status


async def apply_nothing() -> None:
    """Do nothing after a reload: no schedule and no monitor runs at the moment."""


class InventoryWatch:
    """Looks for edits of the file, for `quorate reload` and for SIGHUP, and brings the daemon's work up to date."""

    def __init__(self, inventory: InventoryInForce) -> None:
        self.inventory = inventory
        self._state = inventory.settings.state
        self._apply: Callable[[], Awaitable[None]] = apply_nothing
        self._applying = asyncio.Lock()
        self._applied: Settings | None = inventory.settings  # None while applying has not succeeded
        self._forget_at = 0.0  # when notes of removed members are compared with the inventory; a start confirms it
        self._published: InventoryStatus | None = None
        self._answered = read_reload_request(self._state).id  # an old request confirms nothing
        self._signalled = False
        self._version_seen: FileVersion | None = None
        self._quiet_polls = 0

    def note_signal(self) -> None:
        self._signalled = True

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Record the inventory of the start, and poll until the block ends."""
        self.inventory.record_start()
        task = asyncio.create_task(self._poll_forever())
        try:
            yield
        finally:
            task.cancel()
            (self._state / STATUS_FILE).unlink(missing_ok=True)

    @asynccontextmanager
    async def keep_applied(self, apply: Callable[[], Awaitable[None]]) -> AsyncIterator[None]:
        """Call `apply` now, and after every reload until the block ends."""
        async with self._applying:
            await apply()
            self._apply = apply
        try:
            yield
        finally:
            async with self._applying:
                self._apply = apply_nothing

    async def _poll_forever(self) -> None:
        """Poll. A failure is tried again, and logged once."""
        failure = ""
        while True:
            try:
                await self.poll()
                failure = ""
            except Exception as error:
                if failure != (failure := repr(error)):
                    log.exception("the inventory is not followed")
            await asyncio.sleep(POLL_S)

    async def poll(self) -> None:
        """Reload if there is a reason. Publish success only when the daemon works by the new settings."""
        confirmed = await asyncio.to_thread(self._reload_if_due)
        status, settings = replace(self.inventory.status, request=self._answered), self.inventory.settings
        if confirmed or settings is not self._applied:
            self._applied = None
            try:
                async with self._applying:
                    await self._apply()
            except Exception as error:
                self._publish(status if status.error else replace(status, outcome=FAILED, error=repr(error)))
                raise
            self._applied = settings
            is_confirmed = confirmed and status.outcome != BROKEN
            self._forget_at = time.monotonic() + (0.0 if is_confirmed else WHOLE_FILE_S)
        if status.outcome in {APPLIED, UNCHANGED} and time.monotonic() >= self._forget_at:
            self._forget_at = math.inf
            with suppress(OSError):  # a full disk; the note of a member that is not listed has no effect
                RemovedMemberNotes(self._state).forget_unlisted(settings.inventory)
        self._publish(status)

    def _publish(self, status: InventoryStatus) -> None:
        if status != self._published:
            write_inventory_status(self._state, status)
            self._published = status

    def _reload_if_due(self) -> bool:
        """Return whether a person has asked for the reload."""
        request, version = read_reload_request(self._state), read_file_version(self.inventory.source)
        self._quiet_polls = self._quiet_polls + 1 if version == self._version_seen else 0
        self._version_seen = version
        if request.id not in {"", self._answered}:
            self.inventory.reload("quorate reload", confirmed=True, actor=request.actor)
            self._answered = request.id
            return True
        if self._signalled:
            self._signalled = False
            self.inventory.reload("SIGHUP", confirmed=True)
            return True
        if version != self.inventory.version_read and self._quiet_polls >= QUIET_POLLS:
            self.inventory.reload("edit")
        return False


def read_file_version(path: Path) -> FileVersion:
    """Return what changes with every write, rename or change of permissions; empty if the file is missing."""
    try:
        found = path.stat()
    except OSError:
        return ()
    return found.st_dev, found.st_ino, found.st_size, found.st_ctime_ns


def hash_file(path: Path) -> str:
    try:
        return hashlib.sha256(read_user_file(path)).hexdigest() if path.is_file() else ""
    except OSError:
        return ""
