"""Ports that record every action in the audit trail. Activities receive no others."""

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import zip_longest

from activities.engine.store_wrappers import StoreWrapper
from activities.streams.snapshot_reader import DamageRecorder
from quorate.common.audit import AuditedAct
from quorate.common.converge import ActRun, ActsDone, Clock, Heartbeat
from quorate.common.incomplete_uploads import IncompleteUpload
from quorate.common.link import Link
from quorate.common.times import format_iso_time
from quorate.etcd.key_differences import PAGE_KEYS, KeyRecord
from quorate.etcd.key_ranges import GuardedWrite, StoredRecord
from quorate.etcd.members import EtcdStatus, EtcdTarget, HashKV, KeyValue
from quorate.inventory.fields import LockMode
from quorate.inventory.stores import Store
from quorate.node.facts.probe import NodeState, Probe
from quorate.ports import (
    AuditJournal,
    EtcdClient,
    EtcdClients,
    ObjectStore,
    ObjectStores,
    RemoteNode,
    RemoteNodes,
    StoredObject,
)
from quorate.remote.command import OUTPUT_BYTES_MAX, Command, Node, Ticket

OpenJournal = Callable[[str], AuditJournal]  # opens the journal of an operation


@dataclass(frozen=True, slots=True)
class AuditWriter:
    """Records the actions on one node or store under one ticket."""

    journal: AuditJournal
    ticket: Ticket
    place: str
    clock: Clock

    def record_command(self, argv: tuple[str, ...], act: Callable[[], ActRun]) -> ActRun:
        """Record one command, and run it."""
        result: ActsDone[None] = self.record_commands((argv,), lambda: ActsDone((act(),)))
        return result.ran[0]

    def record_commands[T](self, argvs: tuple[tuple[str, ...], ...], act: Callable[[], ActsDone[T]]) -> ActsDone[T]:
        """Record the intent, then act: without a record there is no action.

        An action that was not reached has no exit code.
        """
        sequences = self.journal.record_intents([self._build_act(argv) for argv in argvs])
        try:
            result = act()
        except BaseException as error:
            self.journal.record_outcomes(dict.fromkeys(sequences, error))
            raise
        runs = (run or ActRun(" ".join(argv), None) for argv, run in zip_longest(argvs, result.ran))
        self.journal.record_outcomes(dict(zip(sequences, runs, strict=True)))
        return result

    def _build_act(self, argv: tuple[str, ...]) -> AuditedAct:
        ticket = self.ticket
        return AuditedAct(ticket.operation, ticket.step, self.place, argv, ticket.actor, ticket.turn, ticket.attempt)

    def record_run(self, argv: tuple[str, ...], run: Callable[[], tuple[int, str]]) -> None:
        """Record and time work of this process, which returns its exit code and its output."""

        def act() -> ActRun:
            started_at = self.clock.time()
            exit_code, output = run()
            return ActRun(argv[0], exit_code, output, started_at, self.clock.time() - started_at)

        self.record_command(argv, act)

    def record_call[T](self, argv: tuple[str, ...], call: Callable[[], T]) -> T:
        """Record a call of an API, which has an answer instead of an exit code."""
        answers: list[T] = []

        def act() -> ActRun:
            started_at, monotonic_start = self.clock.time(), self.clock.monotonic()
            answers.append(call())
            tail = answers[0] if isinstance(answers[0], int | str | StoredObject) else ""
            return ActRun(" ".join(argv), 0, str(tail), started_at, self.clock.monotonic() - monotonic_start)

        self.record_command(argv, act)
        return answers[0]


@dataclass(slots=True)
class AuditedHost:
    """A node whose first look is recorded, because it raises the claim. Later looks change nothing."""

    host: RemoteNode
    writer: AuditWriter
    has_looked: bool = False

    @property
    def link(self) -> Link:
        return self.host.link

    def look(self) -> NodeState:
        if self.has_looked:
            return self.host.look()
        state = self.writer.record_call(("look",), self.host.look)
        self.has_looked = True
        return state

    def do(self, acts: tuple[Command, ...], tick: Heartbeat) -> ActsDone[NodeState]:
        return self.writer.record_commands(tuple(act.argv for act in acts), lambda: self.host.do(acts, tick))

    def send(self, command: Command, chunks: Iterable[bytes], tick: Heartbeat) -> ActRun:
        return self.writer.record_command(command.argv, lambda: self.host.send(command, chunks, tick))


@dataclass(frozen=True, slots=True)
class AuditedHosts:
    """Opens nodes whose actions are recorded. `survey` and `read` change nothing, and leave no record."""

    hosts: RemoteNodes
    journals: OpenJournal
    clock: Clock

    def survey(self, node: Node, look: Probe) -> NodeState:
        return self.hosts.survey(node, look)

    def read(self, node: Node, command: Command) -> Iterator[bytes]:
        return self.hosts.read(node, command)

    def try_program(self, node: Node, words: tuple[str, ...], program: Iterable[bytes], ticket: Ticket) -> str:
        """Send a program along, run it and return its output. It leaves no file on the node."""
        writer = AuditWriter(self.journals(ticket.operation), ticket, node.name, self.clock)
        return writer.record_call(("try-program", *words), lambda: self.hosts.tried(node, words, program))

    def process_output[T](
        self, node: Node, command: Command, ticket: Ticket, process: Callable[[Iterator[bytes]], T]
    ) -> T:
        """Process the output of a read-only command. If the result is a number or a word, it is recorded too."""
        writer = AuditWriter(self.journals(ticket.operation), ticket, node.name, self.clock)
        return writer.record_call(command.argv, lambda: process(self.hosts.read(node, command)))

    def read_file(self, node: Node, path: str, ticket: Ticket) -> bytes:
        return self.read_output(node, Command(("cat", "--", path)), ticket)

    def read_output(self, node: Node, command: Command, ticket: Ticket, limit_bytes: int = OUTPUT_BYTES_MAX) -> bytes:
        """Return the output of a read-only command, up to `limit_bytes`. The audit trail never has its contents."""
        return self.process_output(node, replace(command, limit_bytes=limit_bytes), ticket, b"".join)

    def at(self, node: Node, look: Probe, ticket: Ticket) -> RemoteNode:
        return self.at_on_behalf_of(node, look, ticket, ticket)

    def at_on_behalf_of(self, node: Node, look: Probe, ticket: Ticket, accepted_ticket: Ticket) -> RemoteNode:
        """Record actions under `ticket`, while the node accepts them as actions of `accepted_ticket`."""
        writer = AuditWriter(self.journals(ticket.operation), ticket, node.name, self.clock)
        return AuditedHost(self.hosts.at(node, look, accepted_ticket), writer)


@dataclass(frozen=True, slots=True)
class AuditedEtcd:
    """Records the snapshot and every write, but no cheap reads."""

    etcd: EtcdClient
    writer: AuditWriter

    def look(self) -> EtcdStatus:
        return self.etcd.look()

    def linearizable_revision(self) -> int:
        return self.etcd.linearizable_revision()

    def snapshot(self) -> Iterator[bytes]:
        return self.writer.record_call(("etcd", "snapshot"), self.etcd.snapshot)

    def hash_kv(self, revision: int) -> HashKV:
        return self.writer.record_call(("etcd", "hashkv", str(revision)), lambda: self.etcd.hash_kv(revision))

    def recall_hash(self, revision: int) -> HashKV | None:
        return self.etcd.recall_hash(revision)

    def count(self, prefix: str, revision: int = 0) -> int:
        return self.etcd.count(prefix, revision)

    def key_pages(self, revision: int = 0, page_keys: int = PAGE_KEYS) -> Iterator[tuple[KeyRecord, ...]]:
        return self.etcd.key_pages(revision, page_keys)

    def put(self, key: str, value: bytes) -> int:
        return self.writer.record_call(("etcd", "put", key), lambda: self.etcd.put(key, value))

    def advance(self, key: str, past: int, tick: Heartbeat) -> int:
        """Advance the revision. All puts count as one action."""
        argv = ("etcd", "put", key, "until", str(past))
        return self.writer.record_call(argv, lambda: self.etcd.advance(key, past, tick))

    def get(self, key: str) -> bytes | None:
        return self.etcd.get(key)

    def read(self, key: str) -> KeyValue | None:
        return self.etcd.read(key)

    def list_keys(self, prefix: bytes, revision: int = 0) -> Iterator[bytes]:
        return self.etcd.list_keys(prefix, revision)

    def read_records(self, keys: Iterable[bytes], revision: int = 0) -> dict[bytes, StoredRecord]:
        return self.etcd.read_records(keys, revision)

    def commit_write(self, write: GuardedWrite) -> int:
        return self.writer.record_call(("etcd", "txn", *write.list_words()), lambda: self.etcd.commit_write(write))

    def grant_lease(self, ttl_s: int) -> int:
        return self.writer.record_call(("etcd", "lease", "grant", str(ttl_s)), lambda: self.etcd.grant_lease(ttl_s))

    def delete(self, key: str) -> int:
        return self.writer.record_call(("etcd", "delete", key), lambda: self.etcd.delete(key))

    def delete_prefix(self, prefix: str) -> int:
        return self.writer.record_call(
            ("etcd", "delete", "--prefix", prefix), lambda: self.etcd.delete_prefix(prefix)
        )

    def disarm(self, of: tuple[str, ...] = (), kind: str = "") -> tuple[str, ...]:
        argv = ("etcd", "alarm", "disarm", *((kind,) if kind else ()), *of)
        return self.writer.record_call(argv, lambda: self.etcd.disarm(of, kind))

    def add_learner(self, peer_urls: tuple[str, ...]) -> str:
        argv = ("etcd", "member", "add", "--learner", ",".join(peer_urls))
        return self.writer.record_call(argv, lambda: self.etcd.add_learner(peer_urls))

    def remove(self, member_id: str) -> None:
        self.writer.record_call(("etcd", "member", "remove", member_id), lambda: self.etcd.remove(member_id))

    def promote(self, member_id: str) -> None:
        self.writer.record_call(("etcd", "member", "promote", member_id), lambda: self.etcd.promote(member_id))

    def update_peer_urls(self, member_id: str, peer_urls: tuple[str, ...]) -> None:
        argv = ("etcd", "member", "update", member_id, ",".join(peer_urls))
        self.writer.record_call(argv, lambda: self.etcd.update_peer_urls(member_id, peer_urls))

    def enable_downgrade(self, minor_version: str) -> None:
        argv = ("etcd", "downgrade", "enable", minor_version)
        self.writer.record_call(argv, lambda: self.etcd.enable_downgrade(minor_version))

    def cancel_downgrade(self) -> None:
        self.writer.record_call(("etcd", "downgrade", "cancel"), self.etcd.cancel_downgrade)

    def has_cluster_version(self, minor_version: str) -> bool:
        return self.etcd.has_cluster_version(minor_version)

    def compact(self, revision: int) -> None:
        self.writer.record_call(("etcd", "compact", str(revision)), lambda: self.etcd.compact(revision))

    def defragment(self) -> None:
        self.writer.record_call(("etcd", "defrag"), self.etcd.defragment)

    def move_leader(self, member_id: str) -> None:
        self.writer.record_call(("etcd", "move-leader", member_id), lambda: self.etcd.move_leader(member_id))

    def auth_enabled(self) -> bool:
        return self.etcd.auth_enabled()


@dataclass(frozen=True, slots=True)
class AuditedEtcds:
    etcds: EtcdClients
    journals: OpenJournal
    clock: Clock

    @contextmanager
    def at(self, target: EtcdTarget, ticket: Ticket) -> Iterator[EtcdClient]:
        with self.etcds.at(target) as etcd:
            yield AuditedEtcd(etcd, AuditWriter(self.journals(ticket.operation), ticket, target.name, self.clock))


@dataclass(frozen=True, slots=True)
class AuditedStore(StoreWrapper):
    """Records every change and every object that is read, but no lists."""

    writer: AuditWriter

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        return self.writer.record_call(("store", "put", key), lambda: self.store.put(key, chunks, tick))

    def get(self, key: str) -> Iterator[bytes]:
        return self.writer.record_call(("store", "get", key), lambda: self.store.get(key))

    def record_damage(self, key: str, ticket: Ticket | None = None) -> str:
        if not isinstance(store := self.store, DamageRecorder):
            return ""
        ticket = ticket or self.writer.ticket
        return self.writer.record_call(("store", "record-damage", key), lambda: store.record_damage(key, ticket))

    def abandon(self, upload: IncompleteUpload) -> None:
        self.writer.record_call(("store", "abandon", upload.key, upload.id), lambda: self.store.abandon(upload))

    def remove(self, key: str) -> None:
        self.writer.record_call(("store", "remove", key), lambda: self.store.remove(key))

    def remove_many(self, keys: Collection[str]) -> None:
        self.writer.record_call(("store", "remove", *keys), lambda: self.store.remove_many(keys))

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        argv = ("store", "lock", key, format_iso_time(until), mode)
        self.writer.record_call(argv, lambda: self.store.lock(key, until, mode))


@dataclass(frozen=True, slots=True)
class AuditedStores:
    stores: ObjectStores
    journals: OpenJournal
    clock: Clock
    remark: str = ""  # follows the URL in the audit trail

    def at(self, settings: Store, ticket: Ticket) -> ObjectStore:
        writer = AuditWriter(self.journals(ticket.operation), ticket, settings.url + self.remark, self.clock)
        return AuditedStore(self.stores.at(settings), writer)
