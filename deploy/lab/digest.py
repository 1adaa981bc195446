"""What etcd holds, as one number to compare before and after."""

import hashlib
from base64 import b64decode
from dataclasses import dataclass
from typing import TYPE_CHECKING

from deploy.lab.checks import etcd_healthy
from deploy.lab.clients import connect_etcd
from deploy.lab.errors import LabError
from deploy.lab.https import NoAnswerError
from deploy.lab.load import PREFIX, count_objects, encode_base64, get_records_prefix

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.spec import Lab

FIRST_PAGE, PAGE_MAX, PAGE_BYTES = 64, 4000, 8 << 20  # the first page suits values of 128 KiB


@dataclass(frozen=True, slots=True)
class Digest:
    """Equal digests mean equal keys and values, whatever their order and revisions."""

    keys: int
    sha256: str
    objects: int


def digest(lab: Lab) -> Digest:
    """Every key under the load's prefixes, and how many ConfigMaps the API server lists."""
    try:
        keys, total = sum_hashes(
            pair for prefix in {PREFIX, get_records_prefix(lab)} for pair in read_pairs(lab, prefix)
        )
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


def read_pairs(lab: Lab, prefix: str = PREFIX) -> Iterator[tuple[bytes, bytes]]:
    """Read keys and values in pages from the first member that answers, all at one revision."""
    url = next((url for url in lab.etcd.endpoints if etcd_healthy(lab, url)), lab.etcd.endpoints[0])
    caller = connect_etcd(lab, url)
    start, end, revision = prefix.encode(), prefix[:-1].encode() + b"0", "0"  # "0" comes right after "/"
    limit = FIRST_PAGE
    while True:
        asked = {"key": encode_base64(start), "range_end": encode_base64(end), "limit": limit, "revision": revision}
        answer = caller.call("POST", "/v3/kv/range", asked)
        revision = answer["header"]["revision"] if revision == "0" else revision
        for pair in answer.get("kvs", ()):
            start = b64decode(pair["key"]) + b"\0"
            yield b64decode(pair["key"]), b64decode(pair.get("value", ""))
        if not answer.get("more"):
            return
        limit = (
            min(PAGE_MAX, PAGE_BYTES * limit // sum(len(each.get("value", "")) + 1 for each in answer["kvs"])) or 1
        )
