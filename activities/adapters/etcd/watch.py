"""The watch over all keys of an etcd member, and the calls beside it, on an event loop (grpc.aio).

The watch asks for no `prev_kv`, which doubles the traffic and costs etcd a read for each event. Progress notices
only keep the stream alive. No decision rests on them, because some releases of etcd send them ahead of events.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from contextlib import ExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass, field
from itertools import groupby
from typing import Any

import grpc
from google.protobuf.message import Message

from activities.adapters.etcd import etcd_rpc_pb2 as rpc
from activities.adapters.etcd.client import FIRST_KEY, STALE_TOKEN_MESSAGES, GrpcEtcds, build_member, format_hex
from activities.adapters.etcd.connection import (
    AUTH_OFF_MESSAGE,
    CALL_S,
    find_member_link,
    is_too_large,
    map_grpc_error,
    map_grpc_errors,
)
from activities.adapters.etcd.metrics import EtcdMetrics
from activities.cluster.queries import Tunnels, tunnel_to_member
from activities.continuous.snapshot_stream import read_guarded_snapshot
from quorate.common.errors import Denied, Failed, Missing, QuorateError, Unreachable
from quorate.common.link import Link
from quorate.continuous.changes import Change
from quorate.continuous.watch import ClusterHead, ClusterSetup, WatchAnswer, WatchedMember
from quorate.etcd.consistency_checks import SMALL_DATABASE_BYTES
from quorate.etcd.key_ranges import RANGE_END_ALL
from quorate.etcd.members import EtcdTarget

HEAD_S = 3.0  # a member that needs longer for a linearizable read is left
QUEUED_BYTES = 4 << 20  # an answer waits behind the watch's data in the send buffer of the member's kernel
LAST_EVENTS_S = 0.2  # for what the member has sent before
REQUIRE_LEADER = ("hasleader", "true")  # a member without a leader ends the watch, and does not just stay silent


@dataclass(frozen=True, slots=True)
class GrpcWatchedMembers:
    """The follower's connections to members. They go through the nodes if the inventory says so."""

    etcds: GrpcEtcds
    tunnels: Tunnels

    def find_link(self, target: EtcdTarget) -> Link:
        return find_member_link(self.etcds.links, target)

    @asynccontextmanager
    async def connect(self, target: EtcdTarget) -> AsyncIterator[WatchedMember]:
        with ExitStack() as stack:
            if target.through:
                target = await self._open_tunnel(target, stack)
            password = self.etcds.read_password(target) if target.user else ""
            async with self.etcds.open_channel(target, grpc.aio) as channel:
                yield GrpcWatchedMember(self.etcds, target, channel, password)

    async def _open_tunnel(self, target: EtcdTarget, stack: ExitStack) -> EtcdTarget:
        """Log in to the node in a thread. After a cancellation, the tunnel is closed as soon as it is open."""
        assert target.through
        tunnel, opened = tunnel_to_member(self.tunnels, target.through, target), ExitStack()
        opening = asyncio.create_task(asyncio.to_thread(opened.enter_context, tunnel))
        stack.callback(opening.add_done_callback, lambda _: opened.close())
        return await asyncio.shield(opening)


@dataclass(slots=True)
class GrpcWatchedMember:
    etcds: GrpcEtcds
    target: EtcdTarget
    channel: Any
    password: str = field(repr=False)
    token: str | None = field(default=None, repr=False)  # None before the login, "" if etcd requires none
    methods: dict[str, Any] = field(default_factory=dict, repr=False)  # grpc's callables, by name

    async def read_head(self) -> ClusterHead:
        request = rpc.RangeRequest(key=FIRST_KEY, count_only=True)  # one key, so that etcd counts nothing
        header = (await self._call("KV/Range", request, rpc.RangeResponse, HEAD_S)).header
        return ClusterHead(format_hex(header.cluster_id), header.revision)

    async def has_revision(self, revision: int) -> bool:
        request = rpc.RangeRequest(key=FIRST_KEY, count_only=True, revision=revision, serializable=True)
        try:
            await self._call("KV/Range", request, rpc.RangeResponse)
        except Failed as error:
            if "required revision" not in str(error):
                raise
            return False
        return True

    async def count_members(self) -> int:
        return len((await self._call("Cluster/MemberList", rpc.MemberListRequest(), rpc.MemberListResponse)).members)

    async def is_leader(self) -> bool:
        status = await self._call("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)
        return status.leader == status.header.member_id

    def read_snapshot(self) -> Iterator[bytes]:
        metrics, target = EtcdMetrics(self.etcds.secrets, self.etcds.links), self.target
        with self.etcds.at(target) as etcd:
            yield from read_guarded_snapshot(etcd, target.name, lambda: metrics.read(target).quota_bytes)

    async def read_first_value(self, prefix: bytes, revision: int) -> bytes:
        status = await self._call("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)
        if status.dbSizeInUse > SMALL_DATABASE_BYTES:
            return b""
        request = rpc.RangeRequest(
            key=prefix, range_end=prefix + b"\xff", limit=1, revision=revision, serializable=True
        )
        return b"".join(each.value for each in (await self._call("KV/Range", request, rpc.RangeResponse)).kvs)

    async def read_setup(self) -> ClusterSetup:
        status = await self._call("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)
        listed = await self._call("Cluster/MemberList", rpc.MemberListRequest(), rpc.MemberListResponse)
        is_mixed = status.version.startswith("3.5.") and await self._may_have_3_4_members()
        auth = await (self._read_auth_names() if is_mixed else self._read_auth())
        return ClusterSetup(tuple(map(build_member, listed.members)), auth, status.dbSizeInUse)

    async def _may_have_3_4_members(self) -> bool:
        """Ask a member with 3.5. Its AuthStatus would go through raft, and crash each member that still has 3.4.

        The call changes nothing. etcd accepts a downgrade to 3.4 only if the whole cluster has 3.5.
        """
        request = rpc.DowngradeRequest(action=rpc.DowngradeRequest.VALIDATE, version="3.4")
        try:
            await self._call("Maintenance/Downgrade", request, rpc.DowngradeResponse)
        except QuorateError as error:
            if isinstance(error, Unreachable) and "downgrade" not in str(error):
                raise
            return True
        return False

    async def _read_auth(self) -> str:
        """Read the auth revision. etcd 3.4 does not tell it, so there the names of users and roles stand for it."""
        try:
            status = await self._call("Auth/AuthStatus", rpc.AuthStatusRequest(), rpc.AuthStatusResponse)
        except Denied as error:
            return await self._read_auth_names() if "unknown method" in str(error) else ""
        return f"{status.enabled} {status.authRevision}"

    async def _read_auth_names(self) -> str:
        try:
            users = await self._call("Auth/UserList", rpc.AuthListRequest(), rpc.AuthListResponse)
            roles = await self._call("Auth/RoleList", rpc.AuthListRequest(), rpc.AuthListResponse)
        except Denied:
            return ""
        return f"{sorted(users.names)} {sorted(roles.names)}"

    async def read_granted_s(self, lease: int) -> int:
        request = rpc.LeaseTimeToLiveRequest(ID=lease)
        try:
            return (await self._call("Lease/LeaseTimeToLive", request, rpc.LeaseTimeToLiveResponse)).grantedTTL
        except Missing:
            return 0

    async def watch(self, start_revision: int, *, fragments: bool = True) -> AsyncGenerator[WatchAnswer]:
        what = f"Watch of {self.target.name} ({self.target.url})"
        create = rpc.WatchCreateRequest(
            key=RANGE_END_ALL,
            range_end=RANGE_END_ALL,
            start_revision=start_revision,
            progress_notify=True,
            fragment=fragments,
        )
        stream = self.channel.stream_stream(
            "/etcdserverpb.Watch/Watch",
            request_serializer=rpc.WatchRequest.SerializeToString,
            response_deserializer=rpc.WatchResponse.FromString,
        )(metadata=(REQUIRE_LEADER, *await self._log_in()))
        leaving = None
        try:
            with map_grpc_errors(what):
                await stream.write(rpc.WatchRequest(create_request=create))
                leaving = asyncio.create_task(self._cancel_at_shutdown(stream))  # the connection exists only now
                async for answer in read_answers(stream, what):
                    start_revision = answer.revisions[-1][0] + 1 if answer.revisions else start_revision
                    yield answer
        except Failed as error:
            if fragments or not is_too_large(error.__cause__):
                raise
            async with aclosing(self.watch(start_revision)) as answers:  # no fragment exceeds the limit
                async for answer in answers:
                    yield answer
        except (asyncio.InvalidStateError, grpc.aio.BaseError) as error:  # the stream has ended before the request
            raise map_grpc_error(error, what) from error
        except asyncio.CancelledError:
            if is_task_cancelled():
                raise
            raise Unreachable(
                f"{what}: the member has closed the connection"
            ) from None  # only the stream was cancelled
        finally:
            if leaving:
                leaving.cancel()
            stream.cancel()

    async def _cancel_at_shutdown(self, stream: Any) -> None:
        """End the stream when the member closes its connections. etcd waits for open streams before it stops."""
        await self.channel.wait_for_state_change(grpc.ChannelConnectivity.READY)
        await asyncio.sleep(LAST_EVENTS_S)
        stream.cancel()

    async def _log_in(self) -> tuple[tuple[str, str], ...]:
        """Return the metadata of a call, after a login if there is no token yet."""
        if self.target.user and self.token is None:
            request = rpc.AuthenticateRequest(name=self.target.user, password=self.password)
            try:
                self.token = (await self._send("Auth/Authenticate", request, rpc.AuthenticateResponse, CALL_S)).token
            except Failed as error:
                if AUTH_OFF_MESSAGE not in str(error):
                    raise
                self.token = ""
        return (("token", self.token),) if self.token else ()

    async def _call[R: Message](
        self, method: str, request: Message, answer: type[R], deadline_s: float = CALL_S
    ) -> R:
        """Call a method, and log in again if the token is no longer valid."""
        try:
            return await self._send(method, request, answer, deadline_s, await self._log_in())
        except Denied as error:
            if not self.target.user or not any(each in str(error) for each in STALE_TOKEN_MESSAGES):
                raise
        self.token = None
        return await self._send(method, request, answer, deadline_s, await self._log_in())

    async def _send[R: Message](
        self,
        method: str,
        request: Message,
        answer: type[R],
        deadline_s: float,
        metadata: tuple[tuple[str, str], ...] = (),
    ) -> R:
        link = find_member_link(self.etcds.links, self.target)
        deadline_s = link.extend_wait(deadline_s) + link.compute_transfer_s(QUEUED_BYTES)
        if not (call := self.methods.get(method)):
            call = self.methods[method] = self.channel.unary_unary(
                f"/etcdserverpb.{method}",
                request_serializer=type(request).SerializeToString,
                response_deserializer=answer.FromString,
            )
        with map_grpc_errors(f"{method.split('/')[1]} of {self.target.name} ({self.target.url})"):
            response: R = await call(request, timeout=deadline_s, metadata=metadata)
        return response


def is_task_cancelled() -> bool:
    """Ask in a frame of its own. An error that refers to its task is a cycle, which keeps the connection open."""
    task = asyncio.current_task()
    return bool(task and task.cancelling())


async def read_answers(stream: Any, what: str) -> AsyncIterator[WatchAnswer]:
    """Yield whole revisions. A fragment may end within a revision, whose events then wait for the next fragment."""
    unfinished: list[tuple[int, Change]] = []
    is_first = True
    while isinstance(response := await stream.read(), rpc.WatchResponse):
        if response.compact_revision:
            yield WatchAnswer(compact_revision=response.compact_revision)
            return
        if response.canceled:
            raise map_grpc_error(RuntimeError(response.cancel_reason or "the member has cancelled it"), what)
        events = [*unfinished, *map(convert_event, response.events)]
        unfinished = [each for each in events if each[0] == events[-1][0]] if response.fragment else []
        if unfinished:
            del events[-len(unfinished) :]
        if events:
            yield WatchAnswer(group_changes(events), from_history=is_first or events[0][0] < response.header.revision)
            is_first = False
        elif not response.created:
            yield WatchAnswer()
    raise Unreachable(f"{what}: the member has ended it")


def convert_event(event: rpc.Event) -> tuple[int, Change]:
    record = event.kv
    if event.type == rpc.Event.DELETE:
        return record.mod_revision, Change(record.key)
    return record.mod_revision, Change(record.key, record.value, record.create_revision, record.version, record.lease)


def group_changes(events: Sequence[tuple[int, Change]]) -> tuple[tuple[int, tuple[Change, ...]], ...]:
    if len(events) == 1:  # nearly every answer
        ((revision, change),) = events
        return ((revision, (change,)),)
    return tuple(
        (revision, tuple(change for _, change in group)) for revision, group in groupby(events, lambda each: each[0])
    )
