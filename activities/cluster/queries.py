"""Ask members, nodes or API servers: all at the same time, or one after another until one answers.

An error becomes a NoAnswer, so that a silent one hides no other answer.
"""

import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future, wait
from contextlib import AbstractContextManager
from dataclasses import replace

from activities.attempt import AttemptThreads
from activities.engine.audited import AuditedHosts
from quorate.errors import NoAnswer, QuorateError, Unreachable
from quorate.etcd.members import EtcdTarget
from quorate.etcd.transactions import ABSENT, GuardedWrite, StoredRecord
from quorate.ports import (
    EtcdClient,
    RemoteNodes,
)
from quorate.remote.command import Command, Node

WRITE_ATTEMPTS = 5

PARALLEL = 32


def ask_all[T](
    names: Iterable[str], ask: Callable[[str], T], within_s: float | None = None
) -> dict[str, T | NoAnswer]:
    """Ask all at the same time, and return every answer."""
    pool = AttemptThreads(PARALLEL)
    asked = {name: pool.submit(try_asking, ask, name) for name in names}
    pool.shutdown(wait=False)
    return collect_answers(asked, time.monotonic(), within_s)


def collect_answers[T](
    asked: Mapping[str, Future[T | NoAnswer]], began: float, within_s: float | None, instead: str = ""
) -> dict[str, T | NoAnswer]:
    """Return the answers that arrive in time. The others count as silent, and are not waited for."""
    wait(asked.values(), None if within_s is None else max(0.0, began + within_s - time.monotonic()))
    late = f"did not answer within {within_s or 0:g} s"
    return {
        name: each.result() if each.done() else NoAnswer(instead or f"{name} {late}", late=True)
        for name, each in asked.items()
    }


def try_asking[T](ask: Callable[..., T], *about: object) -> T | NoAnswer:
    try:
        return ask(*about)
    except QuorateError as error:
        return NoAnswer(str(error), error.kind, late=isinstance(error, Unreachable) and error.late)


def ask_any_member[T](
    at: Callable[[EtcdTarget], AbstractContextManager[EtcdClient]],
    targets: Iterable[EtcdTarget],
    ask: Callable[[EtcdClient], T],
) -> T:
    """Return the first answer. If there is none, Unreachable quotes the errors of all members."""
    said: list[str] = []
    for target in targets:
        try:
            with at(target) as etcd:
                return ask(etcd)
        except QuorateError as error:
            said.append(str(error))
    raise Unreachable("; ".join(said))


def write_absent_records(
    etcd: EtcdClient, batch: Mapping[bytes, StoredRecord], read_guards: Callable[[], dict[bytes, int]] = dict
) -> None:
    """Write those records of a batch whose keys are absent, in one transaction."""
    for _ in range(WRITE_ATTEMPTS):
        if not batch or etcd.commit_write(GuardedWrite(read_guards() | dict.fromkeys(batch, ABSENT), batch)):
            return
        present = etcd.read_records(batch)
        batch = {key: record for key, record in batch.items() if key not in present}
    raise Unreachable("other clients keep writing the same keys")


def read_secret(hosts: RemoteNodes | AuditedHosts, node: Node, command: Command) -> bytes:
    """Return output that has keys or tokens. Refusal if sudo would record it without the inventory's consent."""
    return b"".join(hosts.read(node, replace(command, is_secret=True)))
