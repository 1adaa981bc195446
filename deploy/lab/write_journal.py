"""A client of a lab's etcd that notes each acknowledged write, and later asks the members for them."""

import itertools
import threading
import time
from base64 import b64decode
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from deploy.lab.errors import LabError
from deploy.lab.https import NoAnswerError
from deploy.lab.lab import Lab, Node
from deploy.lab.load import encode_base64
from deploy.lab.printed_figures import PrintedLoss, judge_loss, judge_outage
from deploy.lab.process import poll_until
from deploy.lab.ready import connect_etcd

PREFIX, PREFIX_END = b"/journal/", b"/journal0"
VALUE_PREFIX = b"a value of the journal "
PAUSE_S = 0.02
WRITE_TIMEOUT_S, WRITES_S = 1, 120


@dataclass(frozen=True, slots=True)
class Write:
    key: bytes
    value: bytes
    revision: int
    acknowledged_at: float  # by the monotonic clock


@dataclass
class WriteJournal:
    """Each key is written once. So a write is kept exactly if a member has its value at its revision."""

    lab: Lab
    writes: list[Write] = field(default_factory=list)
    numbers: Iterator[int] = field(default_factory=itertools.count)
    pause_s: float = PAUSE_S  # between two writes
    is_paused: bool = False  # a running writer writes nothing meanwhile

    @contextmanager
    def keep_writing(self) -> Iterator[None]:
        """Write through all members in turn until the block ends, whether they answer or not."""
        stop = threading.Event()
        writer = threading.Thread(target=self._write_until, args=(stop,))
        writer.start()
        try:
            yield
        finally:
            stop.set()
            writer.join()

    def wait_for_writes(self, count: int = 20) -> Write:
        """Wait until the running writer has made so many more writes, and return the last of them."""
        wanted = len(self.writes) + count
        if not poll_until(lambda: len(self.writes) >= wanted, WRITES_S, PAUSE_S):
            raise LabError(f"{self.lab.name} has not taken {count} writes in {WRITES_S} s")
        return self.writes[wanted - 1]

    def write_keys(self) -> Write:
        """Make some writes, and return the last."""
        with self.keep_writing():
            self.wait_for_writes()
        return self.writes[-1]

    def take_lost_writes(self, nodes: Sequence[Node] = ()) -> list[Write]:
        """Return the writes that the members lack, and forget them. All members must lack the same."""
        first, *others = (self._list_lost_writes(node) for node in nodes or self.lab.nodes)
        assert all(each == first for each in others), "the members have different data"
        lost = set(first)
        self.writes[:] = [write for write in self.writes if write not in lost]
        return first

    def judge_figures(
        self, result: Mapping[str, Any], lost: Sequence[Write], *, has_log: bool, printed: Sequence[PrintedLoss] = ()
    ) -> list[str]:
        """List what is wrong with the figures of a restore, during which the client has kept writing."""
        kept_times, lost_times = ([each.acknowledged_at for each in writes] for writes in (self.writes, lost))
        first_after = min(each.acknowledged_at for each in self.writes if each.revision >= result["served_revision"])
        last_before = max(each for each in (*kept_times, *lost_times) if each < first_after)
        return [
            *judge_loss(result, kept=kept_times, lost=lost_times, has_log=has_log),
            *(flaw for each in printed for flaw in each.judge_bounds(kept=kept_times, lost=lost_times)),
            *judge_outage(result, last_before=last_before, first_after=first_after),
        ]

    def list_held_writes(self, node: Node) -> list[Write]:
        """List the writes that a member has applied. It needs no quorum for that."""
        stored = self._read_keys(node, serializable=True)
        return [write for write in self.writes if write.key in stored]

    def _read_keys(self, node: Node, *, serializable: bool) -> dict[bytes, tuple[bytes, int]]:
        request = {"key": encode_base64(PREFIX), "range_end": encode_base64(PREFIX_END), "serializable": serializable}
        pairs = connect_etcd(self.lab, node.client_url).call("POST", "/v3/kv/range", request).get("kvs", ())
        return {b64decode(each["key"]): (b64decode(each["value"]), int(each["mod_revision"])) for each in pairs}

    def _list_lost_writes(self, node: Node) -> list[Write]:
        stored = self._read_keys(node, serializable=False)
        changed = [each for each in self.writes if stored.get(each.key) not in {None, (each.value, each.revision)}]
        assert changed == [], f"{node.name} has these keys with another value or revision"
        return [write for write in self.writes if write.key not in stored]

    def _write_until(self, stop: threading.Event) -> None:
        members = itertools.cycle(
            [connect_etcd(self.lab, each.client_url, WRITE_TIMEOUT_S) for each in self.lab.nodes]
        )
        while not stop.wait(self.pause_s):
            if self.is_paused:
                continue
            number = b"%d" % next(self.numbers)
            key, value = PREFIX + number, VALUE_PREFIX + number
            request = {"key": encode_base64(key), "value": encode_base64(value)}
            with suppress(NoAnswerError):
                revision = int(next(members).call("POST", "/v3/kv/put", request)["header"]["revision"])
                self.writes.append(Write(key, value, revision, time.monotonic()))
