"""A client of real etcd that writes at random, and works out by itself what each revision must contain.

It speaks etcd's JSON gateway, so that it shares no code with the watch or with folding.
"""

import json
import urllib.request
from base64 import b64decode, b64encode
from dataclasses import dataclass, field
from random import Random
from typing import Any

from quorate.continuous.changes import Change

OPERATIONS_MAX = 500
LARGE_VALUE_BYTES = 1_500_000
ETCD_FLAGS = ("--max-txn-ops", str(OPERATIONS_MAX))
PREFIXES = (b"/registry/pods/", b"/registry/secrets/", b"/registry/events/", b"\xff\x00 \n")
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))

Record = tuple[bytes, int, int, int, int]  # value, create revision, mod revision, version, lease


def encode(data: bytes) -> str:
    return b64encode(data).decode()


@dataclass
class Gateway:
    url: str
    token: str = ""

    def call(self, path: str, **request: Any) -> dict[str, Any]:
        headers = {"Authorization": self.token} if self.token else {}
        with DIRECT.open(
            urllib.request.Request(f"{self.url}/v3/{path}", json.dumps(request).encode(), headers), timeout=60
        ) as response:
            return json.load(response)

    def read_records(self) -> tuple[int, dict[bytes, Record]]:
        """Read the revision and every key."""
        answer = self.call("kv/range", key=encode(b"\0"), range_end=encode(b"\0"))
        numbers = ("create_revision", "mod_revision", "version", "lease")
        return int(answer["header"]["revision"]), {
            b64decode(each["key"]): (b64decode(each.get("value", "")), *(int(each.get(name, 0)) for name in numbers))
            for each in answer.get("kvs", ())
        }

    def read_granted_s(self, lease: int) -> int:
        return int(self.call("lease/timetolive", ID=str(lease)).get("grantedTTL", 0))


@dataclass
class JournaledWriter:
    """The only writer of a cluster. `records` is what the cluster contains before its first write."""

    gateway: Gateway
    random: Random
    revision: int = 1
    records: dict[bytes, Record] = field(default_factory=dict)
    states: dict[int, dict[bytes, Record]] = field(default_factory=dict)
    granted_s: dict[int, int] = field(default_factory=dict)
    open_leases: list[int] = field(default_factory=list)

    def write_at_random(self, revisions: int) -> None:
        last = self.revision + revisions
        writes = (self.put_keys, self.put_and_delete, self.delete_range, self.grant_lease)
        while self.revision < last:
            self.random.choices(writes, (10, 4, 1, 1))[0]()

    def put_keys(self, count: int = 1, value_bytes: int | None = None) -> None:
        self._commit(dict.fromkeys(self._draw_keys(count), True), value_bytes)

    def put_and_delete(self, count: int = 8) -> None:
        self._commit(
            {key: self.random.random() < 0.6 for key in self._draw_keys(count)}, None if count < 100 else 300
        )

    def delete_range(self) -> None:
        prefix = self.random.choice(PREFIXES) + b"%d" % self.random.randrange(10)
        answer = self.gateway.call("kv/deleterange", key=encode(prefix), range_end=encode(prefix + b"\xff"))
        self._note([Change(key) for key in sorted(self.records) if key.startswith(prefix)], answer)

    def grant_lease(self) -> None:
        lease, granted_s = self.random.randrange(1, 1 << 63), self.random.randrange(3600, 7200)
        self.gateway.call("lease/grant", ID=str(lease), TTL=str(granted_s))
        self.granted_s[lease] = granted_s
        self.open_leases.append(lease)

    def revoke_lease(self) -> None:
        if self.open_leases:
            lease = self.open_leases.pop(-self.random.randint(1, min(4, len(self.open_leases))))
            answer = self.gateway.call("lease/revoke", ID=str(lease))
            self._note([Change(key) for key in sorted(self.records) if self.records[key][4] == lease], answer)

    def compact(self) -> None:
        self.gateway.call("kv/compaction", revision=str(self.revision), physical=True)

    def _draw_keys(self, count: int) -> list[bytes]:
        return [PREFIXES[number % 4] + b"%d" % (number // 4) for number in self.random.sample(range(800), count)]

    def _commit(self, is_put_by_key: dict[bytes, bool], value_bytes: int | None) -> None:
        operations, changes = [], []
        for key, is_put in is_put_by_key.items():
            if not is_put:
                operations.append({"request_delete_range": {"key": encode(key)}})
                changes += [Change(key)] if key in self.records else []
                continue
            size = (
                self.random.choice((0, 1, 127, 128, 900, 2100, 4000, 20_000)) if value_bytes is None else value_bytes
            )
            value, lease = self.random.randbytes(size), self.random.choice((0, 0, 0, *self.open_leases[-2:]))
            operations.append({"request_put": {"key": encode(key), "value": encode(value), "lease": str(lease)}})
            _, create_revision, _, version, _ = self.records.get(key, (b"", self.revision + 1, 0, 0, 0))
            changes.append(Change(key, value, create_revision, version + 1, lease))
        self._note(changes, self.gateway.call("kv/txn", success=operations))

    def _note(self, changes: list[Change], answer: dict[str, Any]) -> None:
        self.revision += bool(changes)
        assert int(answer["header"]["revision"]) == self.revision
        if not changes:
            return
        for change in changes:
            if change.is_deletion:
                del self.records[change.key]
            else:
                numbers = (change.create_revision, self.revision, change.version, change.lease)
                self.records[change.key] = (change.value, *numbers)
        self.states[self.revision] = dict(self.records)
