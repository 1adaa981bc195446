"""The change log at its weakest: while it catches up, after a member went silent, and right after a restore.

`catch-up` writes 100,000 values of 1,000 bytes while the daemon is down. It times a client's writes before the daemon
starts, and from then until the store has the backlog. The daemon and its Temporal server start in that time, on the
cores that etcd uses.

`unprotected` freezes the watched one of three members under a writer, and then the others. It also restores under a
writer, and compares each acknowledgement with the times at which its segment and the base were stored.
"""

import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from deploy.lab.errors import LabError
from deploy.lab.lab import LabSpec
from deploy.lab.load import SEED, build_value, encode_base64
from deploy.lab.process import poll_until
from deploy.lab.quorate_yaml import edit_cluster
from deploy.lab.ready import await_ready
from deploy.lab.wreck import run_checked
from deploy.lab.write_journal import WriteJournal
from tests.tools.bench.backup_and_restore import WHY
from tests.tools.bench.fleet import run_quorate
from tests.tools.bench.follower_site import run_site, wait_for_chains
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.rows import Row
from worker.state.daemon_notes import read_follower_states

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from pathlib import Path

    from deploy.lab.lab import Lab, Node
    from deploy.lab.process import Say
    from tests.tools.bench.command import Quorate
    from tests.tools.bench.follower_site import FollowerSite
    from tests.tools.bench.sizes import Sizes

BACKLOG_REVISIONS, VALUE_BYTES, FILLERS = 100_000, 1000, 20
SLOWER_RATIO, LOSS_S = 2.0, 2.0
PAUSE_S, QUIET_S, CATCH_UP_S, SETTLE_S = 0.02, 5.0, 600.0, 5.0


def measure_catching_up(say: Say, sizes: Sizes) -> Iterator[Row]:
    rounds = [measure_backlog(say) for _ in range(sizes.times)]
    quiet_ms, behind_ms = map(statistics.median, zip(*rounds, strict=True))
    what = f"a write while the follower is {BACKLOG_REVISIONS:,} revisions behind, 90 %"
    yield Row(what, SLOWER_RATIO, " x", behind_ms / quiet_ms, f"{quiet_ms:.2f} ms without")


def measure_backlog(say: Say) -> tuple[float, float]:
    """Time a client's writes without a daemon, and from its start until the store has the backlog."""
    with run_site(1, say, continuous=True) as site, ThreadPoolExecutor(FILLERS) as pool:
        config = site.home / "quorate.yaml"
        run_quorate(config, "down")
        revision = max(pool.map(partial(write_backlog, site), range(FILLERS)))
        os.sync()  # or the backlog would slow down the writes that are compared with
        began = time.monotonic() + QUIET_S
        quiet_ms = time_writes(site, lambda: time.monotonic() > began)
        pool.submit(run_quorate, config, "up", "--detach", "-o", "json")  # a diagnosis would slow down the writes
        stored = pool.submit(poll_until, lambda: find_stored_revision(site.home) >= revision, CATCH_UP_S, 0.25)
        behind_ms = time_writes(site, stored.done)
        if not stored.result():
            raise LabError(f"the follower has not caught up in {CATCH_UP_S:.0f} s")
        say(
            f"bench: {quiet_ms:.2f} ms, and {behind_ms:.2f} ms in the {time.monotonic() - began:.0f} s of catching up"
        )
    return quiet_ms, behind_ms


def write_backlog(site: FollowerSite, filler: int) -> int:
    etcd, key = site.connect_member(0), encode_base64(b"/backlog/%d" % filler)
    values = (build_value(SEED, each, VALUE_BYTES) for each in range(filler, BACKLOG_REVISIONS, FILLERS))
    answers = (etcd.call("POST", "/v3/kv/put", {"key": key, "value": encode_base64(each)}) for each in values)
    return max(int(each["header"]["revision"]) for each in answers)


def time_writes(site: FollowerSite, is_over: Callable[[], bool]) -> float:
    """Return the milliseconds within which 90 % of the writes were acknowledged."""
    etcd, times_ms = site.connect_member(0), []
    while not is_over():
        began = time.monotonic()
        etcd.call("POST", "/v3/kv/put", {"key": encode_base64(b"/client")})
        times_ms.append((time.monotonic() - began) * 1000)
        time.sleep(PAUSE_S)
    return statistics.quantiles(times_ms, n=10)[-1]


def find_stored_revision(home: Path) -> int:
    return max((int(each.name.split("-")[1]) for each in (home / "s3" / "data").rglob("*.seg")), default=0)


def measure_unprotected_writes(say: Say, sizes: Sizes) -> Iterator[Row]:
    with own_lab(LabSpec("bench-log", control_plane="none"), say) as (lab, quorate, _):
        with edit_cluster(lab) as cluster:
            cluster["backup"]["continuous"] = True
        quorate.read("up", "--detach")
        wait_for_chains(lab.folder / "state", 1)
        losses_s = [measure_silent_member(lab, 1 + number % 5) for number in range(sizes.times)]
        counts = [count_late_writes(lab, quorate, say) for _ in range(sizes.times)]
    what = "loss if the watched member goes silent, and all die 1 to 5 s later"
    yield Row(what, LOSS_S, " s", statistics.median(losses_s), ", ".join(f"{each:.2f}" for each in losses_s))
    what = "writes after a restore that are in no moment 2 s later"
    yield Row(what, 0, "", statistics.median(counts), ", ".join(map(str, counts)))


def measure_silent_member(lab: Lab, delay_s: float) -> float:
    """Freeze the watched member, and later the others. Return the time that the unstored writes span."""
    with (journal := WriteJournal(lab)).keep_writing():
        journal.wait_for_writes(150)  # the follower has chosen its member by then, and has published it
    watched = read_follower_states(lab.folder / "state")[lab.name].member
    others = tuple(each for each in lab.nodes if each.name != watched)
    with (journal := WriteJournal(replace(lab, nodes=others))).keep_writing():
        journal.wait_for_writes()
        signal_members(lab, [each for each in lab.nodes if each.name == watched], "STOP")
        time.sleep(delay_s)
        signal_members(lab, others, "STOP")
    poll_until(lambda: find_stored_revision(lab.folder) >= journal.writes[-1].revision, SETTLE_S)
    stored = find_stored_revision(lab.folder)
    signal_members(lab, lab.nodes, "CONT")
    await_ready(lab, CATCH_UP_S)
    lost = [each.acknowledged_at for each in journal.writes if each.revision > stored]
    return lost[-1] - lost[0] if lost else 0.0


def signal_members(lab: Lab, nodes: Sequence[Node], signal: str) -> None:
    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(lambda node: run_checked(lab, node, "systemctl", "kill", f"--signal={signal}", "etcd"), nodes))


def count_late_writes(lab: Lab, quorate: Quorate, say: Say) -> int:
    """Restore under a writer. A write is in a moment when the store has its segment and the base of its chain."""
    quorate.read("backup", lab.name)
    with (journal := WriteJournal(lab)).keep_writing():
        served = quorate.read("restore", lab.name, "--confirm", lab.name, *WHY)["served_revision"]
        journal.wait_for_writes(100)
    writes = [each for each in journal.writes if each.revision >= served]
    poll_until(lambda: find_stored_revision(lab.folder) >= writes[-1].revision, SETTLE_S)
    quorate.read("snapshots", "verify", lab.name, "--revision", str(writes[0].revision))
    base = max((lab.folder / "s3" / "data").rglob("base-*.json"))
    stored_at = {int(each.name.split("-")[1]): each.stat().st_ctime for each in base.parent.glob("*.seg")}
    offset_s, base_at = time.time() - time.monotonic(), base.stat().st_ctime
    delays_s = [
        max(base_at, min(at for last, at in stored_at.items() if last >= each.revision))
        - each.acknowledged_at
        - offset_s
        for each in writes
    ]
    say(f"bench: the slowest of {len(writes)} writes after the restore was in a moment after {max(delays_s):.2f} s")
    return sum(each > LOSS_S for each in delays_s)
