"""Transactions as an API server writes them, for tests of what reads a change log."""

import json
from dataclasses import dataclass, field
from datetime import UTC, datetime

from quorate.continuous.changes import Change, Transaction

SECRET_VALUE = b"hunter2"


def encode_field(number: int, data: bytes) -> bytes:
    return bytes([number << 3 | 2, len(data)]) + data


def encode_object(deleted_at: float | None = None, content: bytes = SECRET_VALUE, *, is_owned: bool = False) -> bytes:
    """Encode an object in Kubernetes' protobuf, with a name and perhaps a deletionTimestamp."""
    owner = encode_field(1, b"Thing") + encode_field(3, b"owner") + encode_field(4, b"owner")
    metadata = encode_field(1, b"name") + encode_field(13, owner) * is_owned
    if deleted_at is not None:
        seconds = bytes(int(deleted_at) >> shift & 0x7F | (0x80 if shift < 28 else 0) for shift in range(0, 35, 7))
        metadata += encode_field(9, b"\x08" + seconds)
    kind = encode_field(1, b"v1") + encode_field(2, b"Thing")
    return b"k8s\x00" + encode_field(1, kind) + encode_field(2, encode_field(1, metadata) + encode_field(2, content))


def encode_custom_object(deleted_at: float = 0.0, **fields: object) -> bytes:
    mark = (
        {"deletionTimestamp": f"{datetime.fromtimestamp(deleted_at, UTC):%Y-%m-%dT%H:%M:%SZ}"} if deleted_at else {}
    )
    return json.dumps(
        {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "name", **mark}, **fields}
    ).encode()


@dataclass
class WrittenLog:
    """Each call is one revision, a second after the one before, and returns it. Relative keys are Kubernetes'."""

    revision: int = 41
    now: float = 1_790_000_000.0
    transactions: list[Transaction] = field(default_factory=list)

    def commit(self, *changes: Change) -> int:
        self.revision, self.now = self.revision + 1, self.now + 1
        self.transactions.append(Transaction(self.revision, changes, self.now - 0.1, self.now))
        return self.revision

    def put(self, key: str, value: bytes | None = None, version: int = 2) -> int:
        return self.commit(Change(expand_key(key), encode_object() if value is None else value, 2, version))

    def mark(self, key: str) -> int:
        return self.put(key, encode_object(self.now, is_owned=key.startswith("pods/")))

    def delete(self, *keys: str) -> int:
        return self.commit(*(Change(expand_key(key)) for key in keys))

    def delete_namespace(self, name: str) -> int:
        """Delete a namespace with three objects, and return the revision of its mark."""
        marked = self.mark(f"namespaces/{name}")
        self.delete(f"deployments/{name}/web")
        self.mark(f"pods/{name}/web-1")
        self.delete(f"services/specs/{name}/web")
        self.mark(f"namespaces/{name}")
        self.now += 30
        self.delete(f"pods/{name}/web-1")
        self.delete(f"namespaces/{name}")
        return marked


def expand_key(key: str) -> bytes:
    return (key if key.startswith("/") else f"/registry/{key}").encode()
