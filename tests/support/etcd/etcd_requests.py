"""What a real etcd has been asked to read, by its own counters and its own log."""

import json
import re
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.etcd.etcd_processes import EtcdProcess, prepare_etcd

HASH_COUNTERS = ("etcd_mvcc_hash_duration_seconds_count", "etcd_mvcc_hash_rev_duration_seconds_count")
RANGE_COUNTER = "etcd_mvcc_range_total"
RANGE_METHOD = "/etcdserverpb.KV/Range"


@dataclass
class MemberLoad:
    """No counter tells a range from a single key, so `ranges` come from the log."""

    hashes: int = 0
    reads: int = 0
    ranges: tuple[str, ...] = ()


@contextmanager
def run_logging_etcd(folder: Path) -> Iterator[EtcdProcess]:
    """Run a member that logs every request."""
    cluster = prepare_etcd("3.6", folder, ("a",), tls=False, data=None)
    cluster.first.argv += ["--log-level", "debug"]
    try:
        cluster.start()
        yield cluster.first
    finally:
        cluster.kill()


def read_counter(member: EtcdProcess, *names: str) -> int:
    with urllib.request.urlopen(f"{member.target.url}/metrics", timeout=30) as answer:
        samples = dict(re.findall(r"^(\w+) (\S+)$", answer.read().decode(), re.MULTILINE))
    return sum(int(float(samples[name])) for name in names)


@contextmanager
def measure_load(member: EtcdProcess) -> Iterator[MemberLoad]:
    """Fill in the result at the end of the block."""
    load, offset = MemberLoad(), member.log.stat().st_size
    hashes, reads = read_counter(member, *HASH_COUNTERS), read_counter(member, RANGE_COUNTER)
    yield load
    load.hashes = read_counter(member, *HASH_COUNTERS) - hashes
    load.reads = read_counter(member, RANGE_COUNTER) - reads
    lines = member.log.read_bytes()[offset:].decode().split("\n")[:-1]
    requests = (json.loads(line)["request content"] for line in lines if f'"response type":"{RANGE_METHOD}"' in line)
    load.ranges = tuple(each for each in requests if "range_end:" in each and not is_single_key(each))


def is_single_key(request: str) -> bool:
    """Tell whether the range ends right after its first key."""
    return bool(re.match(r'key:"(.*)" range_end:"\1\\(000|x00)"', request))
