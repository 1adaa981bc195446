"""A lost quorum, from the command to the first write of a client beside the nodes.

Two of three members are wiped before each restore. Quorate and its peer take turns on the same cluster.

- From a survivor, the peer is `--force-new-cluster` with learners. Under kubeadm, the write goes through an API
  server. Over a link there is no peer, and the bytes on the link before the first write are counted.
- From a backup, the peer is the script's restore.
- From a moment, the peer is Quorate's restore of the backup alone. The log is that of `moment.py`.

A link exists only while a restore runs, so that the backups between the restores take no minutes. Before it, `doctor`
measures the link in their place. The restore then meets a new daemon, which has no connection for its steps yet.
"""

import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, nullcontext
from dataclasses import astuple, dataclass, replace
from typing import TYPE_CHECKING, Any

from deploy.lab.binaries import AGE, make_recipe
from deploy.lab.lab import wreck
from deploy.lab.link import read_carried_bytes, run_link, stop_link
from deploy.lab.quorate_yaml import edit_cluster
from deploy.lab.ready import await_ready
from deploy.lab.spec import LINKS
from tests.tools.bench.backup_and_restore import MIB, describe_steps, fill_lab, find_step_end, require_all_keys
from tests.tools.bench.moment import require_last_write, write_log
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.prober import run_prober
from tests.tools.bench.rows import LARGE_RECORDS, SMALL_RECORDS, Row, compare_estimate, compare_times
from tests.tools.bench.step_times import read_estimate_s
from tests.tools.bench.usual import describe_stages, run_script

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from contextlib import AbstractContextManager
    from pathlib import Path

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say
    from tests.tools.bench.backup_and_restore import Shape
    from tests.tools.bench.command import Quorate

FORCED = "quorum lost: from a survivor to {}, against --force-new-cluster"
FIRST_WRITE, FIRST_API_WRITE, ALL_MEMBERS = "the first write", "the first write through the API", "all members"
DISTANT_SURVIVOR = "quorum lost: from a survivor to the first write"
LINK_BYTES = "on the link before that write, in both directions"
FROM_BACKUP = "quorum lost: from a backup to the first write"
MOMENT_WRITES = 80_000
FROM_MOMENT = f"quorum lost: from a moment after {MOMENT_WRITES:,} writes to the first write, against its backup"
# The targets, by the row, the records, the control plane and the link.
TARGETS = {
    (FORCED.format(FIRST_WRITE), LARGE_RECORDS, "none", ""): 2.0,
    (FORCED.format(ALL_MEMBERS), LARGE_RECORDS, "none", ""): 2.5,
    (FORCED.format(FIRST_API_WRITE), LARGE_RECORDS, "static-pods", ""): 1.0,
    (DISTANT_SURVIVOR, LARGE_RECORDS, "none", "far"): 25.0,
    (LINK_BYTES, LARGE_RECORDS, "none", "far"): 2.0,  # MiB, for logins and commands; the data has over 90
    (FROM_BACKUP, LARGE_RECORDS, "none", "far"): 0.5,
    (FROM_BACKUP, LARGE_RECORDS, "none", ""): 1.0,
    (FROM_BACKUP, SMALL_RECORDS, "none", ""): 1.5,
    (FROM_MOMENT, LARGE_RECORDS, "none", ""): 1.4,
}
COUNTS_AGE_S = 0.2  # the link writes its counts so often
READY_S = 300


@dataclass(frozen=True, slots=True)
class Recovery:
    """One recovery. The first two times run from the command; the other figures are only Quorate's."""

    first_write_s: float
    all_members_s: float
    estimate_s: float = 0.0
    duration_s: float = 0.0
    link_mib: float = 0.0  # before the first write

    def __str__(self) -> str:
        return f"first write after {self.first_write_s:.1f} s, all members after {self.all_members_s:.1f} s"


@dataclass(frozen=True, slots=True)
class LostCluster:
    """A filled lab that loses its quorum again and again."""

    lab: Lab
    quorate: Quorate
    work: Path
    shape: Shape
    say: Say

    @property
    def write_kind(self) -> str:
        return "api" if self.lab.kubeconfig else "etcd"

    def open_link(self) -> AbstractContextManager[None]:
        link = self.lab.spec.link
        return run_link(self.lab, LINKS[link]) if link else nullcontext()

    def count_link_bytes(self) -> int:
        return sum(read_carried_bytes(self.lab)) if self.lab.spec.link else 0

    def lose_quorum(self) -> float:
        """Wipe a majority, and return the time from which a recovery counts."""
        os.sync()
        wreck(self.lab, "quorum-loss")
        return time.time()

    def recover_with_quorate(self, *options: str) -> Recovery:
        lab = self.lab
        with run_prober(lab, self.work / "probes") as probes, self.open_link(), ThreadPoolExecutor(1) as pool:
            if lab.spec.link:
                self.quorate.down()
                (lab.folder / "state" / "links.json").unlink(missing_ok=True)
                self.quorate.read("doctor", fine=(0, 3))
                self.quorate.read("up", "--detach")
            began = self.lose_quorum()
            counts = [(began, self.count_link_bytes())]
            command = pool.submit(self.quorate.read, "restore", lab.name, *options, "--confirm", lab.name)
            while not command.done():
                wait([command], COUNTS_AGE_S / 4 if lab.spec.link else None)
                counts.append((time.time(), self.count_link_bytes()))
            result: dict[str, Any] = command.result()
            first_write_s = probes.first_after(began, self.write_kind)
        recovery = Recovery(
            first_write_s,
            max(first_write_s, find_step_end(result, "agree", "verify") - began),
            read_estimate_s(lab, result["operation"]),
            result["duration_s"],
            count_bytes_until(counts, began + first_write_s) / MIB,
        )
        planning = f"{result['steps'][0]['started'] - began:.1f} s until the first step"
        self.say(f"bench: {' '.join(('restore', *options))}: {recovery}; {planning}; {describe_steps(result)}")
        self.quorate.wait_for_operations()
        self.require_whole_cluster()
        return recovery

    def recover_with_script(self, verb: str, tidy_verb: str = "") -> Recovery:
        with run_prober(self.lab, self.work / "probes") as probes, self.open_link():
            began = self.lose_quorum()
            took_s, output = run_script(self.lab, verb, self.work)
            recovery = Recovery(probes.first_after(began, self.write_kind, READY_S), took_s)
        self.say(f"bench: script: {verb}: {recovery} ({describe_stages(output)})")
        if tidy_verb:
            run_script(self.lab, tidy_verb, self.work)
        self.require_whole_cluster()
        return recovery

    def require_whole_cluster(self) -> None:
        await_ready(self.lab, READY_S)
        require_all_keys(self.lab, self.shape)


@contextmanager
def prepare_cluster(shape: Shape, link: str, say: Say) -> Iterator[LostCluster]:
    make_recipe(AGE, say)
    with own_lab(replace(shape.spec, name="bench-lost", link=link), say) as (lab, quorate, work):
        stop_link(lab.folder)
        with edit_cluster(lab) as cluster:
            del cluster["backup"]["every"]  # a scheduled backup would disturb the measurement
        fill_lab(lab, shape, say)
        quorate.read("up", "--detach")
        yield LostCluster(lab, quorate, work, shape, say)


def measure_from_survivor(say: Say, shape: Shape, link: str, times: int) -> Iterator[Row]:
    own, forced = [], []
    with prepare_cluster(shape, link, say) as cluster:
        for _ in range(times):
            cluster.quorate.back_up(cluster.lab.name)
            own.append(cluster.recover_with_quorate("--from-member", cluster.lab.nodes[-1].name))
            if not link:
                forced.append(cluster.recover_with_script("force_new_cluster", "drop_flags"))
    yield from list_survivor_rows(own, forced, shape, link)


def measure_from_backup(say: Say, shape: Shape, link: str, times: int) -> Iterator[Row]:
    own, usual = [], []
    with prepare_cluster(shape, link, say) as cluster:
        run_script(cluster.lab, "backup", cluster.work)
        for _ in range(times):
            cluster.quorate.back_up(cluster.lab.name)  # the script has given the cluster an id that has no backup
            own.append(cluster.recover_with_quorate())
            usual.append(cluster.recover_with_script("restore"))
    yield from list_peer_rows(FROM_BACKUP, own, usual, shape, link)


def measure_from_moment(say: Say, shape: Shape, times: int) -> Iterator[Row]:
    moments, backups = [], []
    with prepare_cluster(shape, "", say) as cluster:
        source = "--snapshot", cluster.quorate.read("backup", cluster.lab.name)["snapshot"]
        revision = write_log(cluster.lab, MOMENT_WRITES)
        for _ in range(times):
            backups.append(cluster.recover_with_quorate(*source))
            moments.append(cluster.recover_with_quorate(*source, "--revision", str(revision)))
            require_last_write(cluster.lab, MOMENT_WRITES - 1, revision)
    yield from list_peer_rows(FROM_MOMENT, moments, backups, shape, "")


def count_bytes_until(counts: Sequence[tuple[float, int]], moment: float) -> int:
    """Return the growth of the counts up to the first one that surely includes the moment."""
    return next((count for at, count in counts if at >= moment + COUNTS_AGE_S), counts[-1][1]) - counts[0][1]


def find_medians(rounds: Sequence[Recovery]) -> Recovery:
    return Recovery(*map(statistics.median, zip(*map(astuple, rounds), strict=True)))


def get_target(what: str, shape: Shape, link: str) -> float | None:
    return TARGETS.get((what, shape.records, shape.control_plane, link))


def list_survivor_rows(own: Sequence[Recovery], forced: Sequence[Recovery], shape: Shape, link: str) -> Iterator[Row]:
    ours = find_medians(own)
    if link:
        all_members = f"all members after {ours.all_members_s:.1f} s"
        yield Row(DISTANT_SURVIVOR, get_target(DISTANT_SURVIVOR, shape, link), " s", ours.first_write_s, all_members)
        yield Row(LINK_BYTES, get_target(LINK_BYTES, shape, link), " MiB", ours.link_mib)
    else:
        peer, first = find_medians(forced), FIRST_WRITE if shape.control_plane == "none" else FIRST_API_WRITE
        for what, own_s, peer_s in (
            (FORCED.format(first), ours.first_write_s, peer.first_write_s),
            (FORCED.format(ALL_MEMBERS), ours.all_members_s, peer.all_members_s),
        ):
            yield compare_times(what, get_target(what, shape, link), own_s, peer_s)
    yield compare_estimate(ours.estimate_s, ours.duration_s)


def list_peer_rows(
    what: str, own: Sequence[Recovery], peers: Sequence[Recovery], shape: Shape, link: str
) -> Iterator[Row]:
    ours = find_medians(own)
    yield compare_times(what, get_target(what, shape, link), ours.first_write_s, find_medians(peers).first_write_s)
    yield compare_estimate(ours.estimate_s, ours.duration_s)
