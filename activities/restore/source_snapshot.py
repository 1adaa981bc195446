"""Make the snapshot of a restore from a member or from the change log, and send it to the nodes meanwhile."""

import queue
from collections.abc import Iterator
from concurrent.futures import Future, wait
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from urllib.parse import urlsplit

from activities.attempt import AttemptThreads, show_transfer
from activities.backup.snapshot_upload import SnapshotActivities
from activities.cluster.queries import Tunnels, tunnel_or_connect, tunnel_to_member
from activities.continuous.moment_snapshot import FoldedSnapshot, open_snapshot
from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, Facts, define_step
from activities.engine.unsent_objects import UnsentSender
from activities.streams.codecs import compress_zstd, encrypt_stream
from activities.streams.node_upload import FileSource, send_file
from activities.streams.pipeline import POLL_S, StreamChecksum, StreamFilter, prefetch_chunks
from quorate.backup.catalogue import (
    ENCRYPTED_SNAPSHOT_FILE,
    MANIFEST_FILE,
    SNAPSHOT_FILE,
    join_key,
    parse_manifest,
    read_small_object,
)
from quorate.cluster.late_answers import LOGIN_REMEDY
from quorate.common.advice import advise
from quorate.common.errors import Corrupt, LoginRefused, Missing, QuorateError, Refusal, Unreachable
from quorate.common.link import SURVEY_ROUND_TRIPS
from quorate.engine.approved_plan import NodePlan, SnapshotRef
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import Delivery, Leftover, TakenSnapshot
from quorate.etcd.members import EtcdTarget
from quorate.ports import ObjectStore
from quorate.remote.command import Ticket
from quorate.restore.member_snapshot import build_member_backup_input
from quorate.restore.moments import get_fold_prefix, hash_manifest
from quorate.restore.runbook import build_snapshot_ref

# Take a snapshot of one member during a restore, or log in to the temporary etcd on a copy of the data.


@dataclass(frozen=True)
class MemberSnapshotActivities:
    services: Services
    tunnels: Tunnels
    snapshots: SnapshotActivities
    unsent: UnsentSender = field(default_factory=lambda: UnsentSender(lambda _store: 0))

    @define_step("members.take")
    def take(self, step: ClusterStep) -> Facts:
        """Store the snapshot like any backup and read it back, so that it is available for a second restore too."""
        task = step.task
        hosts = [each.node.host for each in task.shares]
        with self._member(task) as target:
            try:
                with self.services.etcds.at(target, step.ticket) as etcd:
                    status = etcd.look()
            except LoginRefused as error:
                raise LoginRefused(f"{error}; {LOGIN_REMEDY}") from error
            wanted = build_member_backup_input(task, target, status)

            def take_snapshot(services: Services) -> Facts:
                with send_while_read(services, task.shares, step.ticket, status.db_bytes) as copy_to_nodes:
                    steps = replace(self.snapshots, services=services, copy_compressed=copy_to_nodes)
                    manifest = steps.taken(step.with_task(wanted))
                return TakenSnapshot(build_snapshot_ref(manifest, task.snapshot.identities)).encode()

            is_distant = self.services.links.find_farthest(hosts).is_distant
            with self.unsent.pause_for_restore() if is_distant else nullcontext():
                return self.services.store_nearby(take_snapshot, hosts)

    @define_step("members.upload")
    def upload(self, step: ClusterStep) -> Facts:
        """Move the snapshot from the state directory into the store. After a failure, the daemon does that later."""
        task = step.task
        assert task.store, "a restore always has one"
        directory = task.snapshot.key.rpartition("/")[0]
        try:
            self.unsent.send_now(task.store)
            # The snapshot may wait on the machine of another daemon.
            stored = self.services.stores.at(task.store, step.ticket).ls(f"{directory}/")
            delivery = Delivery(uploaded=any(each.key == join_key(directory, MANIFEST_FILE) for each in stored))
        except QuorateError as error:
            delivery = Delivery(unsent=str(error))
        return delivery.encode()

    @define_step("members.log_in")
    def log_in(self, step: ClusterStep) -> None:
        """Log in as root to a temporary etcd on a copy of the staged data.

        It has the snapshot's users and passwords.
        """
        try:
            with self._member(step.task) as target, self.services.etcds.at(target, step.ticket) as etcd:
                etcd.look()
                etcd.hash_kv(0)  # the only request of a verification that requires root
        except LoginRefused as error:
            if step.task.source:
                raise LoginRefused(f"{error}; {LOGIN_REMEDY}") from error
            raise Refusal(
                f"the snapshot of {step.task.snapshot.created_at} refuses our login, so the restored cluster could "
                f"not be verified: {error}; nothing was stopped",
                next=advise(
                    "config validate", comment="after you set the user and password of that time in etcd.auth"
                ),
            ) from error

    @contextmanager
    def _member(self, task: ClusterStepInput) -> Iterator[EtcdTarget]:
        """Yield the member's address through its own node."""
        source = task.source or task.rehearsal
        assert source, "this step exists only in a plan with a source or a rehearsal"
        node_plan = next(node_plan for node_plan in task.shares if node_plan.member == source.member)
        if scratch := source.scratch:
            copy = target_temporary_etcd(node_plan, scratch.port, tls=bool(scratch.tls))
            reached = tunnel_to_member(self.tunnels, node_plan.node, copy, "127.0.0.1")
        else:
            reached = tunnel_or_connect(self.tunnels, node_plan.node, node_plan.target)
        with reached as dialled:
            yield dialled


def target_temporary_etcd(node_plan: NodePlan, port: int, *, tls: bool) -> EtcdTarget:
    """Return the address of the temporary etcd. It keeps the member's name, which its certificate requires."""
    host = urlsplit(node_plan.target.url).netloc.rpartition(":")[0]
    return replace(node_plan.target, url=f"{'https' if tls else 'http'}://{host}:{port}")


# Fold the moment of a restore into a snapshot, keep it until the nodes have staged it, and remove it.
#
# A restore has several readers: each node, each retry, and a daemon that takes over. So the result is stored once. It
# has no manifest, so nothing that lists backups can take it for one. Until this step has run, the plan's snapshot has
# no key, so the backup cannot be staged in place of the moment.

PREFETCHED_CHUNKS = 4


@dataclass(frozen=True)
class MomentActivities:
    services: Services

    @define_step("moment.fold")
    def fold_moment(self, step: ClusterStep) -> Facts:
        """Store the snapshot of the moment. It is folded once, and every node checks it when it is staged."""

        def fold(services: Services) -> Facts:
            return TakenSnapshot(MomentActivities(services).store_fold(step)).encode()

        return self.services.store_nearby(fold, [each.node.host for each in step.task.shares])

    @define_step("moment.discard")
    def discard_folds(self, step: ClusterStep) -> Facts:
        """Remove the folded snapshots of the cluster. A failure is only reported, because it harms no restore.

        The operation has claimed the nodes, so any other folded snapshot is one that an aborted restore has left.
        """
        prefix, store = get_fold_prefix(step.task.cluster), self._open_store(step)
        try:
            remove_objects(store, prefix)
        except QuorateError as error:
            return Leftover(
                f"a folded snapshot stays in the store under {prefix}, and you can delete it: {error}"
            ).encode()
        return {}

    def store_fold(self, step: ClusterStep) -> SnapshotRef:
        task = step.task
        assert task.moment, "only a plan with a moment has this step"
        source, planned, services = task.moment, task.snapshot, self.services
        store = self._open_store(step)
        backup = parse_manifest(read_small_object(store, source.manifest_key), source.manifest_key)
        if hash_manifest(backup) != source.manifest_sha256:
            raise Corrupt(f"{source.manifest_key} has changed since the plan was made; nothing was stopped")
        name = ENCRYPTED_SNAPSHOT_FILE if planned.recipients else SNAPSHOT_FILE
        key = f"{get_fold_prefix(task.cluster)}{task.operation}/{step.ticket.turn}-{step.ticket.attempt}-{name}"
        stored = StreamChecksum()
        with (
            open_snapshot(
                store,
                services.cipher,
                backup,
                planned.identities,
                source.moment,
                signers=services.find_signers(task.cluster),
                directory=services.fold_directory,
                tick=step.tick,
            ) as snapshot,
            send_while_read(services, task.shares, step.ticket, snapshot.size_bytes) as copy_to_nodes,
            prefetch_chunks(snapshot.read_chunks(), PREFETCHED_CHUNKS, step.tick) as chunks,
        ):
            compressed = copy_to_nodes(compress_zstd(show_transfer("folded", chunks, snapshot.size_bytes)))
            store.put(key, stored.of(encrypt_stream(services.cipher, compressed, planned.recipients)), step.tick)
            folded = snapshot.manifest
        return replace(
            planned,
            key=key,
            created_at=datetime.fromtimestamp(source.moment.not_before, UTC).isoformat(),
            size_bytes=folded.size_bytes,
            sha256=folded.sha256,
            db_sha256=folded.db_sha256,
            stored_bytes=stored.size_bytes,
            stored_sha256=stored.sha256,
            keys=dict(folded.keys),
            is_examined=isinstance(snapshot, FoldedSnapshot) or planned.is_examined,
        )

    def _open_store(self, step: ClusterStep) -> ObjectStore:
        assert step.task.store, "a restore always has one"
        return self.services.stores.at(step.task.store, step.ticket)


def remove_objects(store: ObjectStore, prefix: str) -> None:
    """Remove the newest first: the store may refuse to remove what an earlier restore has left."""
    for each in reversed(store.ls(prefix)):
        with suppress(Missing):
            store.remove(each.key)


# Send a snapshot to all nodes while it is still read from a member or folded.
# Nothing relies on this. The step `stage` checks what has arrived, and sends the rest from the stored copy.

CHUNKS_AHEAD = 16  # of the slowest node
STALL_S = 30.0  # a node that takes no chunk for so long no longer delays the stored copy


@dataclass(eq=False, slots=True)
class NodeFeed:
    """The chunks that one node has yet to take. An empty one is the end."""

    chunks: queue.Queue[bytes] = field(default_factory=lambda: queue.Queue(CHUNKS_AHEAD))
    is_closed: bool = False

    def read_chunks(self) -> Iterator[bytes]:
        while not self.is_closed:
            with suppress(queue.Empty):
                if not (chunk := self.chunks.get(timeout=POLL_S)):
                    return
                yield chunk
        raise Unreachable("the snapshot was not read to its end")

    def add_chunk(self, chunk: bytes, stall_s: float) -> None:
        for _ in range(round(stall_s / POLL_S)):
            with suppress(queue.Full):
                if not self.is_closed:
                    self.chunks.put(chunk, timeout=POLL_S)
                return
        self.is_closed = True


@contextmanager
def send_while_read(
    services: Services, node_plans: tuple[NodePlan, ...], ticket: Ticket, size_bytes: int
) -> Iterator[StreamFilter]:
    """Yield a filter through which all compressed chunks have to pass. At the end, wait until the nodes have them."""
    feeds, stall_s = [NodeFeed() for _ in node_plans], services.links.extend_wait(STALL_S, SURVEY_ROUND_TRIPS)

    def send_to_node_plan(node_plan: NodePlan, feed: NodeFeed) -> None:
        try:
            file = node_plan.get_data_dir(ticket.operation).get_incoming(size_bytes)
            host = services.hosts.at(node_plan.node, file.look(), ticket)
            seen = host.look()
            # An earlier attempt has sent another snapshot.
            blank = replace(seen, paths={path: each for path, each in seen.paths.items() if path != file.path})
            send_file(host, blank, file, FileSource("the snapshot", feed.read_chunks, is_zstd=True), services.tick)
        finally:
            feed.is_closed = True

    def copy_to_nodes(chunks: Iterator[bytes]) -> Iterator[bytes]:
        for chunk in filter(None, chunks):
            for feed in feeds:
                feed.add_chunk(chunk, stall_s)
            yield chunk
        for feed in feeds:
            feed.add_chunk(b"", stall_s)

    pool = AttemptThreads(len(node_plans), "early-staging")
    senders: list[Future[None]] = [
        pool.submit(send_to_node_plan, *each) for each in zip(node_plans, feeds, strict=True)
    ]
    pool.shutdown(wait=False)
    try:
        yield copy_to_nodes
        wait(sender for sender, feed in zip(senders, feeds, strict=True) if not feed.is_closed)
    finally:
        for feed in feeds:
            feed.is_closed = True
        wait(senders, stall_s)
