"""A gRPC client for one etcd member, with our own messages (etcd_rpc.proto) instead of a client library."""

import re
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from types import ModuleType
from typing import Any
from urllib.parse import urlsplit

import grpc
from google.protobuf.message import Message

from activities.adapters.etcd import etcd_rpc_pb2 as rpc
from activities.adapters.etcd.connection import (
    AUTH_OFF_MESSAGE,
    CALL_S,
    ClientIdentity,
    EtcdLogin,
    call_etcd,
    check_remaining,
    explain_tls_refusal,
    find_member_link,
    is_tls_error,
    limit_idle_time,
    list_channel_options,
    map_grpc_errors,
)
from activities.links import MeasuredLinks
from quorate.common.converge import Heartbeat
from quorate.common.errors import (
    BadInput,
    CredentialUnreadable,
    Denied,
    Failed,
    LoginRefused,
    QuorateError,
    TlsRefused,
    Unreachable,
)
from quorate.common.link import SURVEY_ROUND_TRIPS, Link
from quorate.etcd.key_differences import LISTED_KEY_BYTES, PAGE_KEYS, KeyRecord
from quorate.etcd.key_ranges import (
    RANGE_END_ALL,
    GuardedWrite,
    KeyRanges,
    StoredRecord,
    get_range_end,
    select_neighbours,
)
from quorate.etcd.members import (
    EtcdStatus,
    EtcdTarget,
    HashKV,
    KeyValue,
    ListedMember,
    identify_member,
    parse_vendor_version,
    rename_members,
)
from quorate.ports import EtcdClient, SecretResolver
from quorate.restore.canary_writes import PUTS_IN_FLIGHT

FIRST_KEY = b"\0"  # a role that may read all keys may read this one

# Every wait has a limit: a call has a deadline, and a stream must deliver bytes.
LOOK_S = 3.0
SCAN_S = 120.0  # counting, hashing and compacting read all keys
DEFRAGMENT_S = 3600.0  # 8 GiB on a slow disk. A member that is gone is noticed much sooner, by keepalive
IDLE_S = 30.0

PAGE_RECORDS = 64  # a value may have 1.5 MiB


# A restarted member has lost its tokens.
STALE_TOKEN_MESSAGES = ("invalid auth token", "revision of auth store is old")


@dataclass(frozen=True, slots=True)
class GrpcEtcds:
    """Opens clients. It resolves a target's secrets when the channel is created, and does not keep them."""

    secrets: SecretResolver
    look_s: float = LOOK_S
    call_s: float = CALL_S
    links: MeasuredLinks = field(default_factory=MeasuredLinks)

    @contextmanager
    def at(self, target: EtcdTarget) -> Iterator[EtcdClient]:
        channel, link = self.open_channel(target, grpc), find_member_link(self.links, target)
        try:
            login_s = link.extend_wait(CALL_S)
            login = EtcdLogin(target, channel, self.read_password(target), login_s) if target.user else None
            yield GrpcEtcd(
                target,
                channel,
                login,
                look_s=self.look_s,
                call_s=self.call_s,
                refusal=lambda: self._refusal(target),
                link=link,
            )
        finally:
            channel.close()

    def read_password(self, target: EtcdTarget) -> str:
        return self._own(target.password).decode().rstrip("\n")

    def open_channel(self, target: EtcdTarget, library: ModuleType) -> Any:
        """Open a channel of `library`, which is `grpc` or `grpc.aio`."""
        parts, options = urlsplit(target.url), list_channel_options(find_member_link(self.links, target))
        if parts.scheme == "http":
            return library.insecure_channel(target.dial or parts.netloc, options)
        ca, cert, key = (self._own(each) if each else None for each in (target.ca, target.cert, target.key))
        named = [("grpc.ssl_target_name_override", parts.hostname)] if target.dial else []
        credentials = grpc.ssl_channel_credentials(ca, key, cert)
        return library.secure_channel(target.dial or parts.netloc, credentials, [*options, *named])

    def _own(self, reference: str) -> bytes:
        """Read a secret. Its failure must not look like a silent member, which was never asked."""
        try:
            return self.secrets.resolve(reference)
        except Denied as error:
            raise CredentialUnreadable(f"no request was sent: {error}") from error

    def _refusal(self, target: EtcdTarget) -> TlsRefused | None:
        parts = urlsplit(target.url)
        if parts.scheme == "http":
            return None
        host, _, port = (target.dial or parts.netloc).rpartition(":")
        ca = self._own(target.ca) if target.ca else None
        identity = None
        if target.cert and target.key:
            identity = ClientIdentity(
                target.cert.removeprefix("file:"), self._own(target.cert), self._own(target.key)
            )
        return explain_tls_refusal(host.strip("[]"), int(port), name=parts.hostname or "", ca=ca, identity=identity)


@dataclass(frozen=True, slots=True)
class GrpcEtcd:
    target: EtcdTarget
    channel: grpc.Channel
    login: EtcdLogin | None = None
    idle_s: float = IDLE_S
    look_s: float = LOOK_S
    call_s: float = CALL_S
    refusal: Callable[[], TlsRefused | None] = lambda: None  # finds out why TLS fails, with another handshake
    link: Link = field(default_factory=Link)

    @property
    def metadata(self) -> tuple[tuple[str, str], ...]:
        return self.login.metadata if self.login else ()

    def look(self) -> EtcdStatus:
        """Read the status.

        It works without quorum, because it does not request alarms, which etcd proposes to all members.
        """
        read_status = partial(self._call, "Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse, self.look_s)
        list_members = partial(
            self._call, "Cluster/MemberList", rpc.MemberListRequest(), rpc.MemberListResponse, self.look_s
        )
        with ThreadPoolExecutor(1, "members") as pool:
            get_members = pool.submit(list_members).result if self.link.is_distant else list_members
            return identify_member(
                build_status(read_status(), build_members(get_members(), self.target)), self.target
            )

    def linearizable_revision(self) -> int:
        """Read the header of a request for one key. For a range, etcd would count all of its keys."""
        request = rpc.RangeRequest(key=FIRST_KEY, count_only=True)
        return self._call("KV/Range", request, rpc.RangeResponse, self.call_s).header.revision

    def snapshot(self) -> Iterator[bytes]:
        """Stream a snapshot. If the link is the limit, the member compresses it."""
        if self.link.is_slower_than_gzip:
            blobs = self._read_snapshot(grpc.Compression.Gzip)
            try:
                first = next(blobs)
            except Denied:  # etcd 3.4 has no gzip. Any other refusal comes again
                pass
            else:
                yield first
                yield from blobs
                return
        yield from self._read_snapshot(None)

    def _read_snapshot(self, compression: grpc.Compression | None) -> Iterator[bytes]:
        """Read the stream. The member announces the remaining bytes, so a wrong length is noticed."""
        what = f"snapshot of {self.target.name} ({self.target.url})"
        left: int | None = None
        with map_grpc_errors(what):
            stream = self._open_snapshot(compression)
            with limit_idle_time(stream, self.link.extend_wait(self.idle_s, SURVEY_ROUND_TRIPS)) as limit:
                for message in stream:
                    blob = message.blob  # protobuf copies the bytes at every access
                    limit.moved += len(blob)
                    check_remaining(left, len(blob), message.remaining_bytes, what)
                    left = message.remaining_bytes
                    limit.is_paused = bool(blob)
                    yield blob
                    limit.is_paused = False
        if limit.passed or left != 0:
            raise Unreachable(f"{what}: the stream ended early, {left} bytes of the database are missing")

    def hash_kv(self, revision: int) -> HashKV:
        """Hash all keys.

        Before 3.4.27 and 3.5.10 etcd refuses the revision of its last compaction, but hashes its newest.
        """
        try:
            return self._hash_kv(revision)
        except Failed as error:
            newest = self._hash_kv(0) if revision and error.compacted else None
            if newest and newest.revision == revision:
                return newest
            raise

    def recall_hash(self, revision: int) -> HashKV | None:
        """A member hashes anew for any revision that it can still read, so it has to refuse a read first."""
        with suppress_compacted():
            self._call("KV/Range", rpc.RangeRequest(key=b"\0", revision=revision), rpc.RangeResponse, self.call_s)
            return None
        with suppress_compacted():
            return self._hash_kv(revision)
        return None

    def _hash_kv(self, revision: int) -> HashKV:
        answer = self._call("Maintenance/HashKV", rpc.HashKVRequest(revision=revision), rpc.HashKVResponse, SCAN_S)
        return HashKV(answer.hash, revision or answer.header.revision, answer.compact_revision)

    def count(self, prefix: str, revision: int = 0) -> int:
        key = prefix.encode()
        request = rpc.RangeRequest(
            key=key or RANGE_END_ALL,
            range_end=get_range_end(key),
            count_only=True,
            revision=revision,
            serializable=bool(revision),
        )
        return self._call("KV/Range", request, rpc.RangeResponse, SCAN_S).count

    def key_pages(self, revision: int = 0, page_keys: int = PAGE_KEYS) -> Iterator[tuple[KeyRecord, ...]]:
        page_s = self.call_s + self.link.compute_transfer_s(2 * page_keys * LISTED_KEY_BYTES)  # on a shared link
        for page in self._read_pages(b"", revision, page_keys, page_s, is_local=bool(revision)):
            yield tuple(KeyRecord(each.key.decode(errors="backslashreplace"), each.mod_revision) for each in page)

    def _read_pages(
        self, prefix: bytes, revision: int, page_keys: int, page_s: float, *, is_local: bool = False
    ) -> Iterator[Sequence[rpc.KeyValue]]:
        """Yield the keys under a prefix in pages that are not empty, all as of one revision."""
        ranges = KeyRanges(prefix or FIRST_KEY, [get_range_end(prefix)])
        while ranges.ends:
            request = rpc.RangeRequest(
                key=ranges.start,
                range_end=ranges.ends[-1],
                limit=page_keys,
                revision=revision,
                serializable=is_local,
                keys_only=True,
            )
            page = self._call("KV/Range", request, rpc.RangeResponse, page_s)
            revision, is_local = revision or page.header.revision, True
            rest = max(1, page.count - len(page.kvs)) if page.more else 0
            ranges.note_page([each.key for each in page.kvs], rest=rest)
            if page.kvs:
                yield page.kvs

    def put(self, key: str, value: bytes) -> int:
        request = rpc.PutRequest(key=key.encode(), value=value)
        return self._call("KV/Put", request, rpc.PutResponse, self.call_s).header.revision

    def advance(self, key: str, past: int, tick: Heartbeat) -> int:
        revision = self.put(key, b"")
        while revision <= past:
            tick(f"revision {revision} of {past}")
            revision = self._puts(key, min(PUTS_IN_FLIGHT, past + 1 - revision))
        return revision

    def _puts(self, key: str, times: int) -> int:
        """Put a key many times at once, and return the highest revision.

        Wait for every put, so that none arrives late.
        """
        with map_grpc_errors(f"Put of {self.target.name} ({self.target.url})"):
            call = self.channel.unary_unary(
                "/etcdserverpb.KV/Put",
                request_serializer=rpc.PutRequest.SerializeToString,
                response_deserializer=rpc.PutResponse.FromString,
            )
            request = rpc.PutRequest(key=key.encode())
            metadata, deadline_s = self.metadata, self.link.extend_wait(self.call_s)
            futures = [call.future(request, timeout=deadline_s, metadata=metadata) for _ in range(times)]
            if failed := [error for each in futures if (error := each.exception())]:
                raise failed[0]
            revisions: list[int] = [each.result().header.revision for each in futures]
            return max(revisions)

    def get(self, key: str) -> bytes | None:
        there = self.read(key)
        return there.value if there else None

    def read(self, key: str) -> KeyValue | None:
        answer = self._call("KV/Range", rpc.RangeRequest(key=key.encode()), rpc.RangeResponse, self.call_s)
        return next((KeyValue(each.value, each.mod_revision) for each in answer.kvs), None)

    def list_keys(self, prefix: bytes, revision: int = 0) -> Iterator[bytes]:
        for page in self._read_pages(prefix, revision, PAGE_KEYS, SCAN_S):
            yield from (each.key for each in page)

    def read_records(self, keys: Iterable[bytes], revision: int = 0) -> dict[bytes, StoredRecord]:
        """Read neighbouring keys as one range. A transaction of reads can crash an old etcd if it is cut off."""
        wanted = set(keys)
        ordered, done, records = sorted(wanted), 0, dict[bytes, StoredRecord]()
        page_keys = PAGE_RECORDS
        while done < len(ordered):
            page = select_neighbours(ordered[done : done + page_keys])
            request = rpc.RangeRequest(key=page[0], range_end=page[-1] + b"\0", limit=len(page), revision=revision)
            answer = self._call("KV/Range", request, rpc.RangeResponse, SCAN_S)
            for each in answer.kvs:
                if each.key in wanted:
                    records[each.key] = StoredRecord(each.value, each.mod_revision, each.create_revision, each.lease)
            revision = revision or answer.header.revision
            before, done = done, bisect_right(ordered, answer.kvs[-1].key if answer.more else page[-1])
            page_keys = done - before if answer.more else min(PAGE_RECORDS, 2 * page_keys)  # few if they lie apart
        return records

    def commit_write(self, write: GuardedWrite) -> int:
        request = rpc.TxnRequest()
        for key, revision in write.guards.items():
            request.compare.add(target=rpc.Compare.MOD, key=key, mod_revision=revision)
        for key, record in write.puts.items():
            request.success.add(request_put=rpc.PutRequest(key=key, value=record.value, lease=record.lease))
        for key in write.deletes:
            request.success.add(request_delete_range=rpc.DeleteRangeRequest(key=key))
        answer = self._call("KV/Txn", request, rpc.TxnResponse, self.call_s)
        return answer.header.revision if answer.succeeded else 0

    def grant_lease(self, ttl_s: int) -> int:
        return self._call(
            "Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=ttl_s), rpc.LeaseGrantResponse, self.call_s
        ).ID

    def delete(self, key: str) -> int:
        request = rpc.DeleteRangeRequest(key=key.encode())
        return self._call("KV/DeleteRange", request, rpc.DeleteRangeResponse, self.call_s).header.revision

    def delete_prefix(self, prefix: str) -> int:
        if not prefix:
            raise BadInput("without a prefix every key of the cluster would be deleted")
        key = prefix.encode()
        request = rpc.DeleteRangeRequest(key=key, range_end=get_range_end(key))
        return self._call("KV/DeleteRange", request, rpc.DeleteRangeResponse, self.call_s).deleted

    def disarm(self, of: tuple[str, ...] = (), kind: str = "") -> tuple[str, ...]:
        raised = self._alarm(rpc.AlarmRequest(), self.call_s).alarms
        armed = [
            each
            for each in raised
            if (not of or format_hex(each.memberID) in of) and kind in {"", rpc.AlarmType.Name(each.alarm)}
        ]
        for each in armed:
            request = rpc.AlarmRequest(action=rpc.AlarmRequest.DEACTIVATE, memberID=each.memberID, alarm=each.alarm)
            self._alarm(request, self.call_s)
        return tuple(f"{format_hex(each.memberID)} {rpc.AlarmType.Name(each.alarm)}" for each in armed)

    def add_learner(self, peer_urls: tuple[str, ...]) -> str:
        request = rpc.MemberAddRequest(peerURLs=peer_urls, isLearner=True)
        return format_hex(self._call("Cluster/MemberAdd", request, rpc.MemberAddResponse, self.call_s).member.ID)

    def remove(self, member_id: str) -> None:
        request = rpc.MemberRemoveRequest(ID=int(member_id, 16))
        self._call("Cluster/MemberRemove", request, rpc.MemberRemoveResponse, self.call_s)

    def promote(self, member_id: str) -> None:
        request = rpc.MemberPromoteRequest(ID=int(member_id, 16))
        self._call("Cluster/MemberPromote", request, rpc.MemberPromoteResponse, self.call_s)

    def update_peer_urls(self, member_id: str, peer_urls: tuple[str, ...]) -> None:
        request = rpc.MemberUpdateRequest(ID=int(member_id, 16), peerURLs=peer_urls)
        self._call("Cluster/MemberUpdate", request, rpc.MemberUpdateResponse, self.call_s)

    def enable_downgrade(self, minor_version: str) -> None:
        request = rpc.DowngradeRequest(action=rpc.DowngradeRequest.ENABLE, version=minor_version)
        # Once the cluster has this version, the only valid target is the one below.
        self._downgrade(request, "downgrade job in progress", "invalid downgrade target version")

    def cancel_downgrade(self) -> None:
        self._downgrade(rpc.DowngradeRequest(action=rpc.DowngradeRequest.CANCEL), "no inflight downgrade job")

    def has_cluster_version(self, minor_version: str) -> bool:
        """Validate a downgrade to the minor version before: etcd accepts only the one below the cluster's.

        No other call tells this version, and the client port may serve no HTTP.
        """
        major, minor, _ = parse_vendor_version(minor_version)
        request = rpc.DowngradeRequest(action=rpc.DowngradeRequest.VALIDATE, version=f"{major}.{minor - 1}")
        try:
            self._downgrade(request, "downgrade job in progress")
        except QuorateError as error:
            if "unknown method" in str(error):
                return minor_version == "3.4"
            if "invalid downgrade target version" in str(error):
                return False
            raise
        return True

    def _downgrade(self, request: rpc.DowngradeRequest, *done: str) -> None:
        """Send the request; `done` are etcd's errors if an earlier one has had its effect."""
        try:
            self._call("Maintenance/Downgrade", request, rpc.DowngradeResponse, self.call_s)
        except QuorateError as error:
            if not any(each in str(error) for each in done):
                raise

    def compact(self, revision: int) -> None:
        """Compact, and wait until it is on disk. An earlier compaction counts as done."""
        request = rpc.CompactionRequest(revision=revision, physical=True)
        with suppress_compacted():
            self._call("KV/Compact", request, rpc.CompactionResponse, SCAN_S)

    def defragment(self) -> None:
        self._call("Maintenance/Defragment", rpc.DefragmentRequest(), rpc.DefragmentResponse, DEFRAGMENT_S)

    def move_leader(self, member_id: str) -> None:
        request = rpc.MoveLeaderRequest(targetID=int(member_id, 16))
        self._call("Maintenance/MoveLeader", request, rpc.MoveLeaderResponse, self.call_s)

    def auth_enabled(self) -> bool:
        if self.login:
            return bool(self.login.metadata)
        if self.look().version.startswith("3.5.") and not self.has_cluster_version("3.5"):
            return self._checks_logins()  # AuthStatus goes through raft, and crashes each member that still has 3.4
        try:
            return self._call("Auth/AuthStatus", rpc.AuthStatusRequest(), rpc.AuthStatusResponse, self.call_s).enabled
        except Denied as error:
            if "unknown method" in str(error):  # 3.4
                return self._checks_logins()
            raise

    def _checks_logins(self) -> bool:
        """Log in without a name. With authentication disabled, etcd says so before it looks for the user."""
        try:
            self._call("Auth/Authenticate", rpc.AuthenticateRequest(), rpc.AuthenticateResponse, self.call_s)
        except LoginRefused:
            return True
        except Failed as error:
            if AUTH_OFF_MESSAGE in str(error):
                return False
            raise
        return True

    def _alarm(self, request: rpc.AlarmRequest, deadline_s: float) -> rpc.AlarmResponse:
        return self._call("Maintenance/Alarm", request, rpc.AlarmResponse, deadline_s)

    def _call[R: Message](self, method: str, request: Message, answer: type[R], deadline_s: float) -> R:
        """Call a method, and log in again if the token is no longer valid."""
        what = f"{method.split('/')[1]} of {self.target.name} ({self.target.url})"
        deadline_s = self.link.extend_wait(deadline_s)
        try:
            with map_grpc_errors(what):
                return call_etcd(self.channel, method, request, answer, deadline_s, self.metadata)
        except Denied as error:
            if not self.login or not any(each in str(error) for each in STALE_TOKEN_MESSAGES):
                raise
        except Unreachable as error:
            if is_tls_error(error) and (why := self.refusal()):
                raise TlsRefused(str(why), subject=what, has_expired=why.has_expired) from error
            raise
        self.login.forget()
        with map_grpc_errors(what):
            return call_etcd(self.channel, method, request, answer, deadline_s, self.metadata)

    def _open_snapshot(self, compression: grpc.Compression | None) -> Any:
        return self.channel.unary_stream(
            "/etcdserverpb.Maintenance/Snapshot",
            request_serializer=rpc.SnapshotRequest.SerializeToString,
            response_deserializer=rpc.SnapshotResponse.FromString,
        )(rpc.SnapshotRequest(), metadata=self.metadata, compression=compression)


@contextmanager
def suppress_compacted() -> Iterator[None]:
    try:
        yield
    except Failed as error:
        if not error.compacted:
            raise


def build_status(status: rpc.StatusResponse, members: tuple[ListedMember, ...]) -> EtcdStatus:
    return EtcdStatus(
        cluster_id=format_hex(status.header.cluster_id),
        member_id=format_hex(status.header.member_id),
        version=status.version,
        revision=status.header.revision,
        raft_term=status.raftTerm,
        raft_index=status.raftIndex,
        raft_applied=status.raftAppliedIndex,
        leader=format_hex(status.leader) if status.leader else "",
        db_bytes=status.dbSize,
        db_in_use_bytes=status.dbSizeInUse,
        learner=status.isLearner,
        quota_bytes=status.dbSizeQuota,
        storage_version=status.storageVersion,
        downgrade_target=status.downgradeInfo.targetVersion if status.downgradeInfo.enabled else "",
        errors=tuple(status.errors),
        alarms=parse_alarms(status.errors),
        members=members,
    )


def build_members(listed: rpc.MemberListResponse, target: EtcdTarget) -> tuple[ListedMember, ...]:
    return rename_members(map(build_member, listed.members), target.member_names)


def build_member(row: rpc.Member) -> ListedMember:
    return ListedMember(format_hex(row.ID), row.name, tuple(row.peerURLs), tuple(row.clientURLs), row.isLearner)


def format_hex(number: int) -> str:
    return f"{number:x}"


def parse_alarms(errors: Any) -> tuple[tuple[str, str], ...]:
    """Parse alarms. Status repeats them among its errors, as `memberID:123 alarm:NOSPACE `."""
    found = [re.search(r"memberID:(\d+)\s+alarm:(\w+)", each) for each in errors]
    return tuple((format_hex(int(each[1])), each[2]) for each in found if each)
