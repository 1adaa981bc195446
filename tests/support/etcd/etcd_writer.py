"""A client that writes to a real etcd in every way that a change log has to keep, and keeps its own journal."""

from dataclasses import dataclass, field

import grpc

from activities.adapters.etcd import etcd_rpc_pb2 as rpc
from tests.support.etcd.etcd_processes import ETCD_CLIENTS, EtcdProcess


def encode_varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + encode_varint(number >> 7)


def encode_field(number: int, value: int | bytes) -> bytes:
    """Encode a field of the requests that the product's own messages lack."""
    if isinstance(value, int):
        return encode_varint(number << 3) + encode_varint(value)
    return encode_varint(number << 3 | 2) + encode_varint(len(value)) + value


@dataclass
class EtcdWriter:
    """`journal` has the changes of each revision; None is a deletion."""

    member: EtcdProcess
    journal: dict[int, dict[bytes, bytes | None]] = field(default_factory=dict)

    def call(self, method: str, request: bytes) -> int:
        with ETCD_CLIENTS.open_channel(self.member.target, grpc) as channel:
            answer = channel.unary_unary(f"/etcdserverpb.{method}")(request, timeout=30)
        return rpc.PutResponse.FromString(answer).header.revision

    def write(self, changes: dict[bytes, bytes | None], lease: int = 0) -> int:
        """Write one transaction."""
        operations = (
            encode_field(3, encode_field(1, key))
            if value is None
            else encode_field(2, encode_field(1, key) + encode_field(2, value) + encode_field(3, lease))
            for key, value in changes.items()
        )
        revision = self.call("KV/Txn", b"".join(encode_field(2, each) for each in operations))
        self.journal[revision] = changes
        return revision

    def write_keys(self, count: int, value: bytes = b"value") -> int:
        """Write new keys, one a revision."""
        return max(self.write({b"/key/%d" % len(self.journal): value}) for _ in range(count))

    def grant_lease(self, lease: int, granted_s: int) -> None:
        self.call("Lease/LeaseGrant", encode_field(1, granted_s) + encode_field(2, lease))

    def compact(self, revision: int) -> None:
        with self.member.at() as etcd:
            etcd.compact(revision)
