"""What etcd holds, as one number to compare before and after."""

from __future__ import annotations

import hashlib
from base64 import b64decode
from dataclasses import dataclass
from typing import TYPE_CHECKING

from deploy.lab.checks import etcd_healthy
from deploy.lab.clients import connect_etcd
from deploy.lab.errors import LabError
from deploy.lab.https import NoAnswerError
from deploy.lab.load import PREFIX, count_objects, encode_base64

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.spec import Lab

PAGE = 64  # values of 128 KiB: 8 MiB an answer


@dataclass(frozen=True, slots=True)
class Digest:
    """Equal digests mean equal keys and values, whatever their order and revisions."""

    keys: int
    sha256: str
    objects: int


def digest(lab: Lab) -> Digest:
    """Every key under the load's prefix, and how many ConfigMaps the API server lists."""
    try:
        keys, total = sum_hashes(read_pairs(lab))
        return Digest(keys, total, count_objects(lab))
    except NoAnswerError as error:
        raise LabError(f"cannot read {lab.name}: {error}; `python -m deploy.lab ls` shows what is down") from error


def sum_hashes(found: Iterator[tuple[bytes, bytes]]) -> tuple[int, str]:
    """A sum does not depend on the order; two equal pairs do not cancel each other out as with xor."""
    count = total = 0
    for key, value in found:
        one = hashlib.sha256(len(key).to_bytes(8) + key + value).digest()
        count, total = count + 1, (total + int.from_bytes(one)) % 2**256
    return count, f"{total:064x}"


def read_pairs(lab: Lab) -> Iterator[tuple[bytes, bytes]]:
    """Read keys and values in pages from the first member that answers, all at one revision."""
    url = next((url for url in lab.etcd.endpoints if etcd_healthy(lab, url)), lab.etcd.endpoints[0])
    caller = connect_etcd(lab, url)
    start, end, revision = PREFIX.encode(), PREFIX[:-1].encode() + b"0", "0"  # "0" comes right after "/"
    while True:
        asked = {"key": encode_base64(start), "range_end": encode_base64(end), "limit": PAGE, "revision": revision}
        answer = caller.call("POST", "/v3/kv/range", asked)
        revision = answer["header"]["revision"] if revision == "0" else revision
        for pair in answer.get("kvs", ()):
            start = b64decode(pair["key"]) + b"\0"
            yield b64decode(pair["key"]), b64decode(pair.get("value", ""))
        if not answer.get("more"):
            return
