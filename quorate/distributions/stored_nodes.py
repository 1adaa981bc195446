"""Read a Node as an API server stores it in etcd. The field numbers are those of k8s.io/api/core/v1."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.protobuf import read_protobuf_fields

NODES_PREFIX = b"/registry/minions/"
PROTOBUF_MAGIC = b"k8s\0"
ETCD_ROLE, CONTROL_PLANE_ROLE = "node-role.kubernetes.io/etcd", "node-role.kubernetes.io/control-plane"
ENVELOPE_OBJECT = 2
NODE_METADATA, NODE_STATUS = 1, 3
METADATA_DELETION_TIME, METADATA_LABELS, METADATA_ANNOTATIONS = 9, 11, 12
STATUS_ADDRESSES, STATUS_NODE_INFO = 5, 7
NODE_INFO_KUBELET_VERSION = 7


@dataclass(frozen=True, slots=True)
class StoredNode:
    name: str
    labels: frozenset[str] = frozenset()
    annotations: Mapping[str, str] = field(default_factory=dict, repr=False)
    internal_addresses: tuple[str, ...] = ()
    is_being_deleted: bool = False
    kubelet_version: str = ""


def parse_stored_node(key: bytes, value: bytes) -> StoredNode | None:
    """Parse a Node; None if it is stored encrypted or in another format."""
    if not value.startswith(PROTOBUF_MAGIC):
        return None
    node = read_inner_message(read_message_fields(value.removeprefix(PROTOBUF_MAGIC)), ENVELOPE_OBJECT)
    metadata, status = read_inner_message(node, NODE_METADATA), read_inner_message(node, NODE_STATUS)
    return StoredNode(
        name=key.removeprefix(NODES_PREFIX).decode(errors="replace"),
        labels=frozenset(name for name, _ in read_pairs(metadata, METADATA_LABELS)),
        annotations=dict(read_pairs(metadata, METADATA_ANNOTATIONS)),
        internal_addresses=tuple(text for kind, text in read_pairs(status, STATUS_ADDRESSES) if kind == "InternalIP"),
        is_being_deleted=METADATA_DELETION_TIME in metadata,
        kubelet_version=read_text(read_inner_message(status, STATUS_NODE_INFO), NODE_INFO_KUBELET_VERSION),
    )


def read_message_fields(message: bytes) -> dict[int, list[bytes]]:
    """Read the texts and messages of a protobuf message by their field numbers."""
    fields: dict[int, list[bytes]] = {}
    for number, value in read_protobuf_fields(message):
        if isinstance(value, bytes):
            fields.setdefault(number, []).append(value)
    return fields


def read_inner_message(fields: Mapping[int, list[bytes]], number: int) -> dict[int, list[bytes]]:
    return read_message_fields(b"".join(fields.get(number, ())))


def read_pairs(fields: Mapping[int, list[bytes]], number: int) -> list[tuple[str, str]]:
    """Read a repeated message of two texts, such as the entries of a map."""
    entries = map(read_message_fields, fields.get(number, ()))
    return [(read_text(each, 1), read_text(each, 2)) for each in entries]


def read_text(fields: Mapping[int, list[bytes]], number: int) -> str:
    return b"".join(fields.get(number, ())).decode(errors="replace")
