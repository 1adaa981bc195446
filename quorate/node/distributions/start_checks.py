"""Decide whether the servers of K3s or RKE2 would start on the data that is restored, and stay members.

A server compares its token and its key files with the data at every start, and ends if they do not fit. That start
is after the point of no return, so the same comparison is made first.
"""

import base64
import hashlib
import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from quorate.common.errors import Corrupt
from quorate.common.protobuf import read_protobuf_fields
from quorate.etcd.database.last_revision import ReadAt
from quorate.etcd.database.records import decode_key_value, decode_record_name
from quorate.etcd.database.tree_reader import TreeReader
from quorate.kubernetes.stored_objects import PROTOBUF_PREFIX
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES, DifferingFiles
from quorate.node.distributions.server_settings import ServerSettings
from quorate.node.distributions.server_state import (
    BOOTSTRAP_PREFIX,
    RANCHER_AGENT_UNIT,
    ServerState,
    compute_bootstrap_key,
)

# Read a Node as an API server stores it in etcd. The field numbers are those of k8s.io/api/core/v1.

NODES_PREFIX = b"/registry/minions/"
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
    if not value.startswith(PROTOBUF_PREFIX):
        return None
    node = read_inner_message(read_message_fields(value.removeprefix(PROTOBUF_PREFIX)), ENVELOPE_OBJECT)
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


# Read the bootstrap data and the Nodes that a server of K3s or RKE2 finds in the data of etcd.
# The bootstrap data is one value with all authorities and the key of the Secrets, encrypted with the token.

STORED_PREFIXES = (BOOTSTRAP_PREFIX, NODES_PREFIX)


@dataclass(frozen=True, slots=True)
class StoredData:
    encrypted_values: Mapping[bytes, bytes] = field(default_factory=dict, repr=False)  # by the key under /bootstrap
    nodes: tuple[StoredNode, ...] = ()
    unreadable_nodes: int = 0


def read_last_values(read: ReadAt, prefixes: tuple[bytes, ...]) -> dict[bytes, bytes]:
    """Read the keys with these prefixes that exist at the last revision. A database also has earlier revisions."""
    reader, values = TreeReader(read), dict[bytes, bytes]()
    if (records := reader.read_buckets().get(b"key")) is None:
        raise Corrupt("the database has no bucket `key`: it is not an etcd database")
    for leaf in reader.read_leaves(records):
        for name, record, _ in leaf:
            if not record:  # etcdutl writes an empty one when it raises the revision
                continue
            key, *_, start, stop = decode_key_value(record)
            if not key.startswith(prefixes):
                continue
            _, _, is_tombstone = decode_record_name(name)
            if is_tombstone:
                values.pop(key, None)
            else:
                values[key] = record[start:stop]
    return values


def parse_stored_data(values: Mapping[bytes, bytes]) -> StoredData:
    nodes = [parse_stored_node(key, value) for key, value in sorted(values.items()) if key.startswith(NODES_PREFIX)]
    return StoredData(
        encrypted_values={key: value for key, value in values.items() if key.startswith(BOOTSTRAP_PREFIX)},
        nodes=tuple(node for node in nodes if node),
        unreadable_nodes=nodes.count(None),
    )


def hash_bootstrap_files(decrypted: bytes) -> dict[str, str] | None:
    """Return the sha256 of each file by its path below `server`; None if the text is no bootstrap data."""
    files = parse_bootstrap_files(decrypted)
    return None if files is None else {path: hashlib.sha256(data).hexdigest() for path, data in files.items()}


def parse_bootstrap_files(decrypted: bytes) -> dict[str, bytes] | None:
    """Return the content of each file by its path below `server`; None if the text is no bootstrap data.

    Old versions store only the content of a file, newer ones also its time.
    """
    try:
        entries = json.loads(decrypted)
        contents = {name: each["Content"] if isinstance(each, dict) else each for name, each in entries.items()}
        return {
            path: base64.b64decode(contents[name] or "") for name, path in BOOTSTRAP_FILES.items() if name in contents
        }
    except ValueError, KeyError, TypeError, AttributeError:
        return None


# Compare the tokens and settings of each server with that data.

AUTHORITY_FILES = frozenset(path for name, path in BOOTSTRAP_FILES.items() if name.endswith("CA"))


@dataclass(frozen=True, slots=True)
class ExaminedServer:
    """A server, and what its token opens."""

    state: ServerState
    planned_etcd_dir: str  # that Quorate swaps, without symbolic links
    stored_hashes: Mapping[str, str] | None = field(default=None, repr=False)  # None if nothing was decrypted

    @property
    def differing_files(self) -> DifferingFiles:
        """The files that exist and differ from the data. The server writes the missing ones by itself."""
        present, stored = self.state.file_hashes, self.stored_hashes or {}
        names = tuple(name for name, digest in stored.items() if present.get(name, digest) != digest)
        return DifferingFiles(self.state.settings.server_dir, names)


@dataclass(frozen=True, slots=True)
class StartSituation:
    """The servers by member name, and the data; None if the data was not read."""

    program: str
    servers: Mapping[str, ExaminedServer]
    data: StoredData | None

    @property
    def nodes(self) -> tuple[StoredNode, ...]:
        return self.data.nodes if self.data else ()


@dataclass(frozen=True, slots=True)
class StartFindings:
    """The result of the checks. It holds no secret."""

    program: str
    evidence: Mapping[str, str] = field(default_factory=dict)  # by the id of each gate that refuses
    differing: Mapping[str, DifferingFiles] = field(default_factory=dict)  # by member
    join_ports: tuple[int, ...] = ()  # of the URLs at which the servers ask for the keys before they read the data
    has_changed_token: bool = False  # on any server; only the one that rotates a token writes it down at once
    unknown: tuple[str, ...] = ()  # what could not be checked, and why
    damage: str = ""  # that was found in the database of the member that is restored


def check_tokens(situation: StartSituation) -> Iterator[str]:
    """Refuse a token that does not open the data. If some settings are unknown, their own gate refuses instead."""
    data = situation.data
    if data and not data.encrypted_values:
        yield f"the data has no key under /bootstrap, so it is not from {situation.program}"
        return
    for name, server in situation.servers.items():
        state, source = server.state, server.state.token.source
        if state.settings.problems or server.stored_hashes is not None:
            continue
        if not state.password:
            yield f"{name} has no valid token in {source}"
        elif data and compute_bootstrap_key(state.password) in data.encrypted_values:
            yield f"the bootstrap data is damaged: the token of {name} has its name, but does not decrypt it"
        elif data:
            yield f"the data is encrypted with another token than the one that {name} has in {source}"


def check_server_settings(situation: StartSituation) -> Iterator[str]:
    for name, server in situation.servers.items():
        yield from (f"{name}: {each}" for each in list_settings_problems(server.state.settings))
        if server.state.etcd_dir != server.planned_etcd_dir:
            yield f"{name} would start on {server.state.etcd_dir}, but Quorate restores {server.planned_etcd_dir}"


def list_settings_problems(settings: ServerSettings) -> Iterator[str]:
    yield from settings.problems
    for name, effect in (("disable-etcd", "would start no etcd"), ("cluster-reset", "would drop the other members")):
        if settings.is_enabled(name):
            yield f"{name} is set in {settings.get_setting(name).source}, so the server {effect}"


def check_authorities(situation: StartSituation) -> Iterator[str]:
    for name, server in situation.servers.items():
        if files := [each for each in server.differing_files.names if each in AUTHORITY_FILES]:
            yield f"the data has other authorities than {name} ({', '.join(files)})"


def check_member_removals(situation: StartSituation) -> Iterator[str]:
    """Refuse what K3s would continue after its start. Source: pkg/etcd/member_controller.go."""
    prefix = f"etcd.{situation.program}.cattle.io"
    for node in situation.nodes:
        if ETCD_ROLE not in node.labels or f"{prefix}/removed-node-name" in node.annotations:
            continue
        if node.annotations.get(f"{prefix}/remove", "").lower() == "true":
            yield f"in the data, the Node {node.name} has the annotation {prefix}/remove, which removes its member"
        elif node.is_being_deleted:
            yield f"in the data, the Node {node.name} is being deleted, which removes its member"


def check_node_addresses(situation: StartSituation) -> Iterator[str]:
    stored = {node.name: node.internal_addresses for node in situation.nodes}
    for name, server in situation.servers.items():
        state = server.state
        if (former := stored.get(state.node_name)) and state.addresses and state.addresses.isdisjoint(former):
            yield f"in the data, the Node {state.node_name} has the address {', '.join(former)}, which {name} lacks"


def check_servers_without_etcd(situation: StartSituation) -> Iterator[str]:
    stopped = {server.state.node_name for server in situation.servers.values()}
    for node in situation.nodes:
        if CONTROL_PLANE_ROLE in node.labels and ETCD_ROLE not in node.labels and node.name not in stopped:
            yield f"{node.name} is a server without etcd, which Quorate does not stop"


def check_etcd_only_servers(situation: StartSituation) -> Iterator[str]:
    for name, server in situation.servers.items():
        if server.state.settings.is_enabled("disable-apiserver"):
            yield f"{name} runs no API server (disable-apiserver), and Quorate restores only servers with both roles"


def check_tombstones(situation: StartSituation) -> Iterator[str]:
    for name, server in situation.servers.items():
        if server.state.keeps_tombstone:
            yield f"{name} has {server.state.etcd_dir}/tombstone in a mount point, and would not start with it"


def check_rancher_agent(situation: StartSituation) -> Iterator[str]:
    if names := [name for name, server in situation.servers.items() if server.state.has_rancher_agent]:
        yield f"{RANCHER_AGENT_UNIT} runs on {', '.join(names)}, and may change or restart the server at any time"


def list_restore_obstacles(server: ServerState) -> Iterator[str]:
    """List the lasting reasons for which every restore is refused. Each follows the name of the server."""
    if server.settings.is_enabled("disable-apiserver"):
        yield "runs etcd without an API server, and Quorate restores no cluster with such a server"
    if server.has_rancher_agent:
        yield (
            f"runs {RANCHER_AGENT_UNIT}, and Quorate restores no cluster that Rancher manages; "
            "`quorate page rancher-agent` says how to restore a backup by hand"
        )
