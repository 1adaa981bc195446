"""Write the change log to all stores of a cluster at the same time, and remember from where on one of them lacks it.

A write ends as soon as one store has it. So the outbox and the spool fill only while no store works.
"""

import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future, as_completed
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from activities.continuous.change_log import ChangeLog
from activities.continuous.log_upkeep import LogCopying, LogPlace, UpkeepResult, require_answer
from activities.engine.store_group import start_call
from activities.engine.unsent_objects import UndeliveredFiles
from quorate.backup.store_listing import UndeliveredLog
from quorate.common.errors import Failed, QuorateError, Unreachable
from quorate.continuous.log_records import LogRecord
from quorate.continuous.segment import EncodedSegment, parse_segment_key

WRITES_MAX = 8  # under way to one store; a store that is slower gets the rest later
RETRY_PAUSES_S = (0.0, 120.0, 300.0, 900.0)  # after rounds in a row that have listed the log and then failed


@dataclass(eq=False, slots=True)
class LogMirror:
    """The log of one cluster in one store, and what it may lack."""

    cluster: str
    store: str
    open_log: Callable[[], ChangeLog]
    files: UndeliveredFiles
    owed: LogPlace | None = None  # something after it may be missing
    reached: LogPlace | None = None  # the end of the newest write that any store has taken
    pending: list[LogPlace] = field(default_factory=list)  # where the writes under way begin
    failure_count: int = 0
    failed_rounds: int = 0
    retry_at: float = 0.0  # by `time.monotonic()`
    since: float = 0.0
    error: str = ""
    saved: UndeliveredLog | None = None
    lock: threading.RLock = field(default_factory=threading.RLock)

    def __post_init__(self) -> None:
        """Go on from the record of an earlier daemon, which may have been killed between two stores."""
        for each in self.files.list_logs(self.cluster):
            if each.store == self.store:
                self.saved, self.owed, self.since, self.error = (
                    each,
                    (each.chain, each.revision),
                    each.since,
                    each.error,
                )

    def start_write(self, start: LogPlace, write: Callable[[ChangeLog], None]) -> Future[None]:
        with self.lock:
            self.pending.append(start)
            if self.saved is None or start < (self.saved.chain, self.saved.revision):
                self._save_record()
            if len(self.pending) <= WRITES_MAX:
                return start_call(lambda: write(self.open_log()))
        refused = Future[None]()
        refused.set_exception(Unreachable(f"{self.store} is slower than the change log"))
        return refused

    def end_write(self, start: LogPlace, end: LogPlace | None, write: Future[None]) -> None:
        """Note how a write has ended. `end` is None if no store has taken it, so that it will be repeated."""
        with self.lock:
            self.pending.remove(start)
            if end is None:
                return
            self.reached = max(self.reached or end, end)
            if error := write.exception():
                self.failure_count += 1
                self.owed = min(self.owed or start, start)
                self._note_error(self.error or str(error))

    def catch_up(self, sources: Iterable[LogMirror]) -> tuple[str, ...]:
        """Copy from the other stores what this one may lack. Return why some segments can never be copied."""
        with self.lock:
            owed, failure_count = self.owed, self.failure_count
        if owed and not self._is_ready():
            return ()
        findings, is_complete, unread_count, read_count = list[str](), True, 0, 0
        for source in sources if owed else ():
            assert owed
            try:
                copying = LogCopying(log := source.open_log(), UpkeepResult(), (), log.read_index())
            except QuorateError:
                is_complete, unread_count = False, unread_count + 1
                continue
            read_count += 1
            try:
                is_complete &= copying.copy_after(self.open_log(), self.store, owed)
            except QuorateError as error:
                with self.lock:
                    if self.error or copying.has_found_gap:
                        self._note_error(str(error))
                self._postpone_round()
                return ()
            findings += copying.findings
        if read_count and unread_count:
            self._postpone_round()
        else:
            self.failed_rounds = 0
        with self.lock:
            if is_complete and failure_count == self.failure_count:
                self.owed, self.since, self.error = None, 0.0, ""
            self._save_record()
        return tuple(findings)

    def _is_ready(self) -> bool:
        """Tell whether a round is worth its listings of the whole log."""
        try:
            require_answer(self.open_log())
        except QuorateError as error:
            with self.lock:
                if self.error:
                    self._note_error(str(error))
            return False
        return time.monotonic() >= self.retry_at

    def _postpone_round(self) -> None:
        self.retry_at = time.monotonic() + RETRY_PAUSES_S[min(self.failed_rounds, len(RETRY_PAUSES_S) - 1)]
        self.failed_rounds += 1

    def _note_error(self, error: str) -> None:
        self.since, self.error = self.since or time.time(), error
        self._save_record()

    def _save_record(self) -> None:
        if place := min(filter(None, (self.owed, self.reached, *self.pending)), default=None):
            record = UndeliveredLog(self.cluster, self.store, *place, self.since, self.error)
        elif self.saved:
            record = UndeliveredLog(self.cluster, self.store, self.saved.chain, self.saved.revision)
        else:
            return
        if record != self.saved:
            with suppress(Failed):  # a full state disk must not stop the log, and the older record covers more
                self.files.write_record(record)
                self.saved = record


@dataclass(frozen=True)
class MirroredLog(ChangeLog):
    """A log whose `store` reads from all stores, and whose writes go to each of `mirrors`."""

    mirrors: tuple[LogMirror, ...] = ()

    def store_segment(self, segment: EncodedSegment) -> None:
        name = parse_segment_key(segment.key)
        assert name, "an encoded segment has a valid key"
        self._write_to_all(
            (name.chain, name.first - 1), (name.chain, name.last), lambda log: log.store_segment(segment)
        )
        self.recent_keys.append(segment.key)

    def store_record(self, record: LogRecord) -> None:
        place = (record.chain, record.last)
        self._write_to_all(place, place, lambda log: log.store_record(record))
        self.recent_keys.append(record.key)

    def _write_to_all(self, start: LogPlace, end: LogPlace, write: Callable[[ChangeLog], None]) -> None:
        """Return when one store has the object. A failure counts only then, so a later copy finds the object."""
        writes = {each.start_write(start, write): each for each in self.mirrors}
        is_stored = any(not each.exception() for each in as_completed(writes))
        for each, mirror in writes.items():
            each.add_done_callback(partial(mirror.end_write, start, end if is_stored else None))
        if not is_stored:
            next(iter(writes)).result()
