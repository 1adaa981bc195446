"""The restore of a moment, beside the restore of its backup alone.

The log is written into the store directly: values of 1,000 bytes over 10,000 keys, 350 to a segment, encrypted and
signed. The backup and the last moment are restored in turn, and the whole command is timed. The lab has three
members, and one above 700,000 records.
"""

import os
import statistics
import time
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.errors import LabError
from deploy.lab.https import Caller
from deploy.lab.lab import LabSpec
from deploy.lab.load import SEED, build_value, encode_base64
from deploy.lab.ready import etcd_identity
from quorate.continuous.changes import Change, Transaction
from tests.tools.bench.backup_and_restore import MIB, WHY, Shape, describe_steps, fill_lab, require_all_keys
from tests.tools.bench.memory import sample_memory
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.rows import Row, compare_times
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say
    from tests.tools.bench.command import Quorate
    from tests.tools.bench.sizes import Sizes

MOMENT_RATIO, MEMORY_MIB = 1.5, 400.0
KEYS, VALUE_BYTES = 10_000, 1000  # the log writes these keys in turn
SEGMENT_WRITES = 350  # as the follower closes them at 500 writes a second
THREE_MEMBERS_RECORDS_MAX = 700_000
NEARLY_FULL = ("--override-gate", "quota")  # 7 GiB are most of the largest quota that etcd advises


def measure_moment(say: Say, sizes: Sizes) -> Iterator[Row]:
    """Restore the backup and the last moment of its log in turn, over the serving cluster."""
    shape = Shape(sizes.records, members=3 if sizes.records <= THREE_MEMBERS_RECORDS_MAX else 1)
    writes = sizes.log_mib * MIB // VALUE_BYTES
    backups, moments = [], []
    with own_lab(LabSpec("bench-moment", shape.members, control_plane="none"), say) as (lab, quorate, _):
        fill_lab(lab, shape, say)
        quorate.read("up", "--detach")
        snapshot = quorate.read("backup", lab.name)["snapshot"]
        revision = write_log(lab, writes)
        say(f"bench: {writes} writes are in the log")
        for _round in range(sizes.times):
            backups.append(time_restore(lab, quorate, say, "--snapshot", snapshot))
            moments.append(time_restore(lab, quorate, say, "--revision", str(revision)))
            require_all_keys(lab, shape)
            require_last_write(lab, writes - 1, revision)
    (moment_s, moment_mib), (backup_s, backup_mib) = (
        map(statistics.median, zip(*rounds, strict=True)) for rounds in (moments, backups)
    )
    what = f"restore of a moment after {sizes.log_mib} MiB of log, against the backup alone"
    yield compare_times(what, MOMENT_RATIO, moment_s, backup_s)
    yield Row("memory of the daemon, at most", MEMORY_MIB, " MiB", moment_mib, f"backup alone: {backup_mib:.0f} MiB")


def write_log(lab: Lab, writes: int) -> int:
    """Store a log after the only backup, encrypted and signed as the follower does it. Return its last revision."""
    log = Wiring(load_settings(Path(lab.config)), chain="bench").open_change_log(lab.name)
    (backup,) = log.read_backups()
    position = log.begin_chain(
        cluster_id=backup.cluster_id, revision=backup.revision, now=backup.created_at.timestamp(), backup=backup.id
    )
    for first in range(0, writes, SEGMENT_WRITES):
        numbers = range(first, min(first + SEGMENT_WRITES, writes))
        segment = log.encode_segment(position, (build_transaction(backup.revision, each) for each in numbers))
        log.store_segment(segment)
        position = segment.position
    return position.revision


def build_key(number: int) -> bytes:
    return b"/quorate-log/%05d" % (number % KEYS)


def build_transaction(backup_revision: int, number: int) -> Transaction:
    earlier_writes, index = divmod(number, KEYS)
    value, now = build_value(SEED, number, VALUE_BYTES), time.time()
    change = Change(build_key(number), value, create_revision=backup_revision + 1 + index, version=earlier_writes + 1)
    return Transaction(backup_revision + 1 + number, (change,), now, now)


def time_restore(lab: Lab, quorate: Quorate, say: Say, *words: str) -> tuple[float, float]:
    """Return the seconds of the whole command, and the most MiB that the daemon holds meanwhile."""
    os.sync()
    with sample_memory(lab) as sampled:
        began = time.monotonic()
        result = quorate.read("restore", lab.name, *words, "--confirm", lab.name, *NEARLY_FULL, *WHY)
        took_s = time.monotonic() - began
    say(f"bench: restore {words[0]}: {took_s:.1f} s, {sampled.peak:.0f} MiB; {describe_steps(result)}")
    return took_s, sampled.peak


def require_last_write(lab: Lab, number: int, revision: int) -> None:
    etcd = Caller(lab.etcd.endpoints[0], etcd_identity(lab))
    records = etcd.call("POST", "/v3/kv/range", {"key": encode_base64(build_key(number))}).get("kvs", ())
    if [int(each["mod_revision"]) for each in records] != [revision]:
        raise LabError(f"{lab.name} came back without the write of revision {revision}")
