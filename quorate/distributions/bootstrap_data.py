"""Read the bootstrap data and the Nodes that a server of K3s or RKE2 finds in the data of etcd.

The bootstrap data is one value with all authorities and the key of the Secrets, encrypted with the token.
"""

import base64
import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.database.last_revision import ReadAt
from quorate.database.records import decode_key_value, decode_record_name
from quorate.database.tree_reader import TreeReader
from quorate.distributions.server_token import BOOTSTRAP_PREFIX
from quorate.distributions.stored_nodes import NODES_PREFIX, StoredNode, parse_stored_node
from quorate.errors import Corrupt
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES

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
