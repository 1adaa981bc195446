"""A store that hangs is named within seconds, whoever waits."""

import threading
import time
from collections.abc import Iterator

import pytest

from activities.engine.store_wrappers import TimeLimitedStore
from quorate.common.errors import Missing, Unreachable
from quorate.ports import StoredObject
from tests.fakes.store import MemoryStore


class Hung(MemoryStore):
    """It takes every question and answers none before the test is over."""

    def __init__(self) -> None:
        super().__init__()
        self.over = threading.Event()

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        self.over.wait(30)
        return ()

    def get(self, key: str) -> Iterator[bytes]:
        self.over.wait(30)
        yield b""


def test_hanging_store_is_named_within_time_limit() -> None:
    hung = Hung()
    store = TimeLimitedStore(hung, "s3://backups", timeout_s=0.2)
    began = time.monotonic()
    try:
        for ask in (lambda: store.ls("demo/"), lambda: store.get("demo/x")):
            with pytest.raises(Unreachable, match="s3://backups did not answer for 0.2 s"):
                ask()
    finally:
        hung.over.set()
    assert time.monotonic() - began < 10


def test_store_that_hung_once_fails_next_request_at_once() -> None:
    hung, since = Hung(), dict[str, float]()
    try:
        with pytest.raises(Unreachable):
            TimeLimitedStore(hung, "here", timeout_s=0.2, hung_at=since).ls("demo/")
        began = time.monotonic()
        with pytest.raises(Unreachable, match="here did not answer"):
            TimeLimitedStore(hung, "here", timeout_s=20, hung_at=since).ls("demo/")
        assert time.monotonic() - began < 10
    finally:
        hung.over.set()


def test_time_limited_store_passes_on_answers_and_errors() -> None:
    inner = MemoryStore()
    store = TimeLimitedStore(inner, "here")
    store.put("demo/x", iter([b"one", b"two"]), lambda *_: None)
    assert b"".join(store.get("demo/x")) == b"onetwo"
    assert [each.key for each in store.ls("demo/")] == ["demo/x"]
    with pytest.raises(Missing):
        store.get("demo/y")
