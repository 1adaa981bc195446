"""`quorate maintain` beside `etcdctl`: how long clients wait meanwhile, and when a full cluster takes writes again.

Every key is written twice, so half of each database is old revisions.

For NOSPACE, every key is overwritten until etcd refuses all writes, at a quota of twice the data. `quorate maintain`
takes a backup first, and `etcdctl` takes none.

`etcdctl` runs with its default timeout. It gives up each member after 5 s and goes on to the next, so the
defragmentations overlap. That ends NOSPACE sooner, and stops all writes of a working cluster for longer.

Through the API servers, 20 objects a second are created, whether or not earlier writes have ended. A failed attempt
is repeated, and the wait counts from the first. Each API server uses all members, so Quorate can drain the member
that it defragments. The figure does not hold under kubeadm, where each API server has one member.
"""

import json
import subprocess
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

from deploy.lab.binaries import ETCD
from deploy.lab.errors import LabError
from deploy.lab.https import Caller
from deploy.lab.lab import LabSpec, load
from deploy.lab.ready import etcd_identity
from tests.tools.bench.backup_and_restore import Shape, describe_steps, require_all_keys
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.prober import ANY, FAILED, STEADY, run_prober
from tests.tools.bench.rows import JUDGED_MIB, Row
from tests.tools.bench.step_times import act_spans, list_chains, read_records
from tests.tools.bench.write_latency import Waits, summarize_times

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say
    from tests.tools.bench.command import Quorate
    from tests.tools.bench.prober import Probes

WAIT_RATIO, FIRST_WRITE_S = 0.1, 60.0
REFUSED_S = 1.0  # for so long no write may have succeeded before a full cluster is maintained
LAST_WRITES_S = 3.0
DEFRAGMENTING = "\netcd_disk_defrag_inflight 1\n"
CLIENTS = {STEADY: "20 a second through the API servers", ANY: "a client of etcd that changes member after 1 s"}
FULL = "database space exceeded"


@dataclass(frozen=True, slots=True)
class Defragmented:
    """What clients waited for their writes while a member was defragmented, by kind of write."""

    waits: dict[str, Waits]
    seconds: float  # in which a member was defragmented
    outage_s: float  # the longest time in which no member took a write
    failed: int  # attempts that an API server answered with an error

    def __str__(self) -> str:
        kinds = "; ".join(f"{kind}: {each}" for kind, each in self.waits.items())
        return f"{self.seconds:.1f} s of defragmentation, {self.failed} failed attempts; {kinds}"


def measure_defragmentation(say: Say, mib: int) -> Iterator[Row]:
    """Writes while members are defragmented: by `quorate maintain`, then by `etcdctl defrag --cluster`."""
    spec = LabSpec("bench-maintain")
    with own_lab(spec, say) as (lab, quorate, folder):
        load(lab, mib, 1)
        leave_old_revisions(lab, mib, 2)
        quorate.read("up", "--detach")
        ours = defragmented_by_quorate(lab, quorate, folder / "quorate", say)
        say(f"bench: quorate maintain: {ours}")
        leave_old_revisions(lab, mib, 3)
        script = defragmented_by_etcdctl(lab, folder / "etcdctl", say)
        say(f"bench: etcdctl defrag --cluster: {script}")
        require_all_keys(lab, Shape(0, mib=mib))
    for kind in ours.waits:
        limit = WAIT_RATIO if kind == STEADY and mib == JUDGED_MIB else None
        yield compared_waits(kind, limit, ours.waits[kind], script.waits[kind])
    yield Row(
        "the longest time without any write",
        None,
        " x",
        ours.outage_s / script.outage_s,
        f"{ours.outage_s:.2f} s",
        f"{script.outage_s:.2f} s",
    )


def compared_waits(kind: str, limit: float | None, ours: Waits, script: Waits) -> Row:
    return Row(
        f"a write while members are defragmented, p99: {CLIENTS[kind]}",
        limit,
        " x",
        ours.p99 / script.p99,
        f"{ours.p99:.0f} ms",
        f"{script.p99:.0f} ms",
    )


def measure_first_write(say: Say, mib: int) -> Iterator[Row]:
    """Etcd refuses every write: from the command to the first that succeeds."""
    spec = LabSpec("bench-nospace", control_plane="none", quota_mib=2 * mib)
    with own_lab(spec, say) as (lab, quorate, folder):
        load(lab, mib, 1)
        with run_prober(lab, folder / "quorate") as probes:
            fill_quota(lab, mib, 2)
            quorate.read("up", "--detach")
            began = begin_refused(probes)
            result = quorate.read("maintain", lab.name, "--confirm", lab.name)
            ours_s = probes.first_after(began)
        say(f"bench: quorate maintain: first write after {ours_s:.1f} s; {describe_steps(result)}")
        require_all_keys(lab, Shape(0, mib=mib))
        with run_prober(lab, folder / "etcdctl") as probes:
            fill_quota(lab, mib, 3)
            time.sleep(2 * REFUSED_S)
            began = begin_refused(probes)
            compact_history(lab)
            say(f"bench: {defragment_cluster(lab)}")
            run_etcdctl(lab, "alarm", "disarm")
            script_s = probes.first_after(began)
        require_all_keys(lab, Shape(0, mib=mib))
    yield Row(
        "NOSPACE: from the command to the first write",
        FIRST_WRITE_S if mib == JUDGED_MIB else None,
        " s",
        ours_s,
        "with a backup",
        f"{script_s:.1f} s, without",
    )


def begin_refused(probes: Probes) -> float:
    """The present moment; LabError if etcd still takes writes."""
    now = time.time()
    if probes.successes("etcd")[-1] > now - REFUSED_S:
        raise LabError("etcd still takes writes, although its quota is used up")
    return now


def defragmented_by_quorate(lab: Lab, quorate: Quorate, folder: Path, say: Say) -> Defragmented:
    with run_prober(lab, folder, ANY, STEADY) as probes:
        result = quorate.read("maintain", lab.name, "--confirm", lab.name)
        await_writes(probes)
    say(f"bench: {describe_steps(result)}")
    spans = [
        span
        for path in list_chains(lab, result["operation"])
        for span in act_spans(read_records(path), "etcd", "defrag")
    ]
    if len(spans) != len(lab.nodes):
        raise LabError(f"{len(spans)} of {len(lab.nodes)} members were defragmented")
    return summarize_waits(probes, spans)


def defragmented_by_etcdctl(lab: Lab, folder: Path, say: Say) -> Defragmented:
    with run_prober(lab, folder, ANY, STEADY) as probes:
        began = time.time()
        say(f"bench: {defragment_cluster(lab)}")
        span = (began, time.time())
        await_writes(probes)
    return summarize_waits(probes, [span])


def summarize_waits(probes: Probes, spans: list[tuple[float, float]]) -> Defragmented:
    waits = {kind: summarize_times([ms for span in spans for ms in probes.waits_ms(*span, kind)]) for kind in CLIENTS}
    seconds = sum(until - since for since, until in spans)
    return Defragmented(waits, seconds, probes.outage_s(), len(probes.successes(FAILED)))


def await_writes(probes: Probes) -> None:
    """Let the writes end that are still waited for: they are in no record yet."""
    later = time.time() + LAST_WRITES_S
    for kind in CLIENTS:
        probes.first_after(later, kind)


def leave_old_revisions(lab: Lab, mib: int, seed: int) -> None:
    """Overwrite every key, and turn what was there before into free pages."""
    load(lab, mib, seed)
    compact_history(lab)


def fill_quota(lab: Lab, mib: int, seed: int) -> None:
    """Overwrite keys until etcd refuses every write."""
    try:
        load(lab, mib, seed)
    except LabError as error:
        if FULL not in str(error):
            raise
    else:
        raise LabError(f"{lab.name} has room for more than its quota")


def compact_history(lab: Lab) -> None:
    revision = json.loads(run_etcdctl(lab, "get", "x", "--write-out", "json"))["header"]["revision"]
    run_etcdctl(lab, "compaction", "--physical", str(revision), "--command-timeout", "60s")


def defragment_cluster(lab: Lab) -> str:
    """As it is typed mostly. The command gives up a member after 5 s, which is defragmented all the same."""
    said = run_etcdctl(lab, "defrag", "--cluster", fine=(0, 1))
    callers = [Caller(url, etcd_identity(lab)) for url in lab.etcd.endpoints]
    while any(DEFRAGMENTING in caller.call("GET", "/metrics") for caller in callers):
        time.sleep(0.1)
    return "; ".join(line for line in said.splitlines() if not line.startswith("{"))  # without the client's log


def run_etcdctl(lab: Lab, *words: str, fine: tuple[int, ...] = (0,)) -> str:
    """Run etcdctl, and return its output."""
    program, etcd = ETCD[lab.spec.etcd].path("etcdctl"), lab.etcd
    access = ("--endpoints", etcd.endpoints[0], "--cacert", etcd.ca, "--cert", etcd.cert, "--key", etcd.key)
    ran = subprocess.run([program, *access, *words], check=False, capture_output=True, text=True)
    if ran.returncode not in fine:
        raise LabError(f"etcdctl {' '.join(words)} ended with {ran.returncode}: {ran.stderr.strip()[-600:]}")
    return ran.stdout + ran.stderr
