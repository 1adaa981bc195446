"""Clients outside, one a member and one an API server, that write all the time and remember every acknowledgement."""

import itertools
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from deploy.lab.clients import connect_etcd
from deploy.lab.https import NoAnswerError
from deploy.lab.load import encode_base64
from deploy.lab.quorate_yaml import edit_cluster
from tests.tools.robustness.acknowledged import hash_value, value_of
from tests.tools.robustness.configmaps import build_client, prepare_namespace
from tests.tools.robustness.readings import Write

if TYPE_CHECKING:
    from deploy.lab.clients import EtcdCaller
    from deploy.lab.lab import Lab

PREFIX = "/quorate-robustness/"
LOAD = "/quorate-load/"
KEYS, VALUE_BYTES, KEYS_A_REQUEST = 200, 16 * 1024, 40
PAUSE_S = 0.05
ANSWER_S = 1.0


@dataclass(slots=True)
class Writers:
    """What they wrote so far."""

    lab: Lab
    run: str
    writes: list[Write] = field(default_factory=list)
    objects: list[Write] = field(default_factory=list)
    pause_s: float = PAUSE_S
    over: threading.Event = field(default_factory=threading.Event)

    def clients(self) -> Iterator[tuple[Callable[[int], Write], list[Write]]]:
        """What each does again and again, and where it is remembered."""
        for node in self.lab.nodes:
            etcd = connect_etcd(self.lab, node.client_url, ANSWER_S)
            yield partial(self.put, etcd, node.name), self.writes
            if self.lab.kubeconfig:
                yield build_client(self.lab, node, self.run).write, self.objects

    def hammer(self, write: Callable[[int], Write], written: list[Write]) -> None:
        for number in itertools.count():
            if self.over.wait(self.pause_s):
                return
            written.append(write(number))

    def put(self, etcd: EtcdCaller, through: str, number: int) -> Write:
        """A key is never written twice, so that an answer that was lost leaves no doubt about another."""
        key, began = f"{PREFIX}{self.run}/{through}/{number:06d}", time.monotonic()
        try:
            answer = etcd.call(
                "POST", "/v3/kv/put", {"key": encode_base64(key.encode()), "value": encode_base64(value_of(key))}
            )
            header = answer["header"]
        except NoAnswerError, ValueError, KeyError, TypeError:
            return Write(key, through, began, time.monotonic())
        return Write(key, through, began, time.monotonic(), str(header["cluster_id"]), int(header["revision"]))

    def since(self, moment: float) -> set[str]:
        """Through whom a write was acknowledged that began after it, by the API server too where there is one."""
        kinds = (self.writes, self.objects) if self.lab.kubeconfig else (self.writes,)
        return set.intersection(
            *({each.through for each in tuple(kind) if each.revision and each.began > moment} for kind in kinds)
        )


@contextmanager
def run_writers(lab: Lab, run: str, earlier: Writers | None = None, *, pause_s: float = PAUSE_S) -> Iterator[Writers]:
    """Write until the block ends; the result can be judged only afterwards."""
    writers = Writers(lab, run, list(earlier.writes), list(earlier.objects)) if earlier else Writers(lab, run)
    writers.pause_s = pause_s
    threads = [threading.Thread(target=writers.hammer, args=each, daemon=True) for each in writers.clients()]
    for thread in threads:
        thread.start()
    try:
        yield writers
    finally:
        writers.over.set()
        for thread in threads:
            thread.join()


def load_base_keys(lab: Lab) -> dict[str, str]:
    """A few MiB that every backup holds; the keys and the sha256 of each value."""
    etcd = connect_etcd(lab, lab.etcd.endpoints[0])
    values = {f"{LOAD}{number:06d}": f"{number:06d} ".encode() * (VALUE_BYTES // 7) for number in range(KEYS)}
    for names in split_batches(list(values)):
        puts = [
            {"requestPut": {"key": encode_base64(name.encode()), "value": encode_base64(values[name])}}
            for name in names
        ]
        etcd.call("POST", "/v3/kv/txn", {"success": puts})
    return {name: hash_value(value) for name, value in values.items()}


def split_batches(names: list[str]) -> Iterator[list[str]]:
    for at in range(0, len(names), KEYS_A_REQUEST):
        yield names[at : at + KEYS_A_REQUEST]


def allow_deleted_writes(lab: Lab) -> None:
    """After a slow run, `delete_earlier_writes` deletes most keys. That would make the next backup suspect."""
    with edit_cluster(lab) as cluster:
        cluster["backup"]["shrink_percent"] = 100


def delete_earlier_writes(lab: Lab) -> None:
    """Delete what the writers of earlier runs wrote."""
    if lab.kubeconfig:
        prepare_namespace(lab)
    start, end = PREFIX.encode(), PREFIX[:-1].encode() + b"0"
    connect_etcd(lab, lab.etcd.endpoints[0]).call(
        "POST", "/v3/kv/deleterange", {"key": encode_base64(start), "range_end": encode_base64(end)}
    )
