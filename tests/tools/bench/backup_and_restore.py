"""Backups and restores on one lab, by Quorate and by the shell script, and the start times that neither can avoid.

Both work on the same cluster in the same run, and restore an encrypted backup. What was written before is brought to
disk before each backup. The first backup after the data is written is the slowest, and a lab with one round has no
other.

- The outage of etcd runs from the first stop that is asked for to the first linearizable write. Quorate lets clients
  in only after its verification, so the row "as a client sees it" can be longer.
- The outage of the API is the longest time in which the prober cannot write through any API server. The field
  `api_outage_s` of a result is larger, because it includes the start of the controllers.
- After a lost quorum, Quorate's time ends when etcd is verified. The script's time includes the stop and the start of
  a control plane, so their ratio means something only for etcd alone. `lost_quorum.py` measures the first write.
- Memory is the resident memory of the daemon's process, read 20 times a second during the first backup on each lab.
"""

import os
import shutil
import statistics
import tempfile
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from deploy.lab.binaries import AGE, make_recipe
from deploy.lab.errors import LabError
from deploy.lab.lab import LabSpec, down, load, load_records, up, wreck
from deploy.lab.load import PREFIX, VALUE_BYTES, encode_base64, get_records_prefix
from deploy.lab.ready import connect_etcd
from tests.tools.bench.command import INSTALLATION, Quorate
from tests.tools.bench.disk_writes import written_mib
from tests.tools.bench.floor import api_start_s, etcd_start_s
from tests.tools.bench.memory import idle_mib, sample_memory
from tests.tools.bench.prober import run_prober
from tests.tools.bench.ssh import round_trips_ms
from tests.tools.bench.step_times import describe_step_times
from tests.tools.bench.usual import describe_stages, run_script
from tests.tools.bench.write_latency import Waits, measure_waits, typical_waits

if TYPE_CHECKING:
    from collections.abc import Callable

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say

MIB = 1024 * 1024
QUOTA_MIB, QUOTA_A_RECORD_BYTES = 8192, 4500  # a record takes about 3,400 bytes of the file
WHY = ("--override-gate", "quorum-healthy", "--reason", "bench")
MEDIANS = ("backup_s", "usual_backup_s", "written_mib", "etcd_start_s", "api_start_s", "lost_s", "usual_lost_s")
KINDS = {  # in words, and in a lab's name
    "none": ("without a control plane", ""),
    "systemd": ("with a control plane", "-k8s"),
    "static-pods": ("with a control plane of static pods", "-pods"),
}


@dataclass(frozen=True, slots=True)
class Shape:
    """What is measured: so much data, with or without a control plane."""

    records: int
    control_plane: str = "none"  # one of KINDS
    members: int = 3
    mib: int = 0  # of large values, in place of the records

    def __str__(self) -> str:
        size = f"{self.mib} MiB of large values" if self.mib else f"{self.records:,} records"
        alone = {1: ", one member", 5: ", five members"}.get(self.members, "")
        return f"{size}, {KINDS[self.control_plane][0]}{alone}"

    @property
    def spec(self) -> LabSpec:
        name = f"bench-{self.mib or self.records}{KINDS[self.control_plane][1]}"
        quota_mib = max(QUOTA_MIB, self.records * QUOTA_A_RECORD_BYTES // MIB)
        return LabSpec(name, self.members, "3.6", self.control_plane, quota_mib=quota_mib)


@dataclass(frozen=True, slots=True)
class Restored:
    """One restore, by the prober and by the clock; `said` is what the tool itself says of it."""

    outage_s: float  # the longest time that no client could write
    from_stop_s: float  # the first stop that was asked for, to the first write
    api_outage_s: float | None
    whole_s: float
    said: str

    def __str__(self) -> str:
        api = "" if self.api_outage_s is None else f", of the API {self.api_outage_s:.2f} s"
        etcd = f"outage of etcd {self.outage_s:.2f} s, from the first stop {self.from_stop_s:.2f} s"
        return f"{etcd}{api}, whole {self.whole_s:.1f} s ({self.said})"


@dataclass(slots=True)
class Figures:
    """What one lab showed; None where it was not asked for."""

    shape: Shape
    backup_s: float | None = None
    backed_up_mib: float = 0.0  # of database, as etcd sent it
    usual_backup_s: float | None = None
    idle_mib: float = 0.0
    peak_mib: float = 0.0
    written_mib: float | None = None  # to disk, by the daemon during the backup
    waits: dict[str, Waits] = field(default_factory=dict)
    restore: Restored | None = None
    usual_restore: Restored | None = None
    etcd_start_s: float = 0.0
    api_start_s: float = 0.0
    ssh_ms: tuple[float, float] | None = None
    lost_s: float | None = None  # quorum was lost: from the command to verified etcd
    usual_lost_s: float | None = None
    notes: list[str] = field(default_factory=list)


def measure_shape(shape: Shape, only: str, times: int, say: Say) -> Figures:
    """Measure on a temporary lab, and return the median of every figure."""
    name, rounds = shape.spec.name, [Figures(shape) for _ in range(times)]
    work = Path(tempfile.mkdtemp(prefix="quorate-bench-"))
    down(name)
    make_recipe(AGE, say)
    lab = up(shape.spec, say)
    quorate = Quorate(lab)
    try:
        if only in ("", "ssh") and INSTALLATION not in os.environ:  # this process would use its own code
            rounds[0].ssh_ms = round_trips_ms(lab)
        if only != "ssh":
            fill_lab(lab, shape, say)
            quorate.read("up", "--detach")
            for figures in rounds:
                measure_round(lab, quorate, figures, only, work, say)
    finally:
        quorate.down()
        down(name, say)
        shutil.rmtree(work, ignore_errors=True)
    return merge_rounds(rounds)


def measure_round(lab: Lab, quorate: Quorate, figures: Figures, only: str, work: Path, say: Say) -> None:
    measure_backups(lab, quorate, figures, say)
    if only != "memory":
        usual_backups(lab, figures, work, say)
    if only in ("", "latency"):
        figures.waits = measure_waits(lab, quorate, work)
        say(f"bench: writes: {'; '.join(f'{when}: {each}' for when, each in figures.waits.items())}")
    if only in ("", "lost"):
        measure_quorum_loss(lab, quorate, figures, say)
    if only in ("", "restore"):
        measure_restores(lab, quorate, figures, work / f"round-{time.monotonic_ns()}", say)
    if only in ("", "lost"):
        usually_lost(lab, figures, work, say)


def merge_rounds(rounds: list[Figures]) -> Figures:
    """The median of each figure; memory and SSH are of the first round, before the daemon had done anything."""
    whole = rounds[0]
    for name in MEDIANS:
        setattr(whole, name, find_median([getattr(each, name) for each in rounds]))
    whole.waits = typical_waits([each.waits for each in rounds])
    for name in ("restore", "usual_restore"):
        setattr(whole, name, typical_restore([getattr(each, name) for each in rounds]))
    return whole


def typical_restore(rounds: list[Restored | None]) -> Restored | None:
    known = [each for each in rounds if each]
    if not known:
        return None
    return Restored(
        outage_s=statistics.median(each.outage_s for each in known),
        from_stop_s=statistics.median(each.from_stop_s for each in known),
        api_outage_s=find_median([each.api_outage_s for each in known]),
        whole_s=statistics.median(each.whole_s for each in known),
        said=known[-1].said,
    )


def find_median(values: list[float | None]) -> float | None:
    known = [value for value in values if value is not None]
    return statistics.median(known) if known else None


def fill_lab(lab: Lab, shape: Shape, say: Say) -> None:
    began = time.monotonic()
    if shape.mib:
        load(lab, shape.mib)
    else:
        load_records(lab, shape.records)
    say(f"bench: the data was written in {time.monotonic() - began:.0f} s")


def measure_backups(lab: Lab, quorate: Quorate, figures: Figures, say: Say) -> None:
    os.sync()  # what the script has written is none of ours to wait for, nor the other way round
    figures.idle_mib, written = idle_mib(lab), written_mib(lab)
    with sample_memory(lab) as sampled:
        began = time.monotonic()
        result = quorate.back_up(lab.name)
        figures.backup_s = time.monotonic() - began
    figures.peak_mib, figures.written_mib = sampled.peak, written_mib(lab) - written
    figures.backed_up_mib = result["size_bytes"] / MIB
    steps = describe_step_times(lab, result["operation"])
    say(f"bench: backup {figures.backup_s:.1f} s ({result['outcome']}; {steps})")


def usual_backups(lab: Lab, figures: Figures, work: Path, say: Say) -> None:
    os.sync()
    figures.usual_backup_s, said = run_script(lab, "backup", work)
    say(f"bench: script: backup {figures.usual_backup_s:.1f} s ({describe_stages(said)})")


def measure_restores(lab: Lab, quorate: Quorate, figures: Figures, work: Path, say: Say) -> None:
    """Quorate first: the script gives the cluster an id that Quorate's backups are not of."""
    work.mkdir()
    figures.restore = measure_own_restore(lab, quorate, work / "quorate")
    say(f"bench: quorate: {figures.restore}")
    require_all_keys(lab, figures.shape)
    with run_prober(lab, work / "floor") as probes:
        figures.etcd_start_s = etcd_start_s(lab, probes)
        figures.api_start_s = api_start_s(lab, probes) if lab.kubeconfig else 0.0
    say(f"bench: etcd's own start {figures.etcd_start_s:.2f} s, the API servers' {figures.api_start_s:.2f} s")
    figures.usual_restore = usually_restored(lab, work)
    say(f"bench: script: {figures.usual_restore}")
    require_all_keys(lab, figures.shape)


def measure_quorum_loss(lab: Lab, quorate: Quorate, figures: Figures, say: Say) -> None:
    """Measure from the command on, with planning and approval."""
    wreck(lab, "quorum-loss")
    began = time.time()
    result = quorate.read("restore", lab.name, "--confirm", lab.name)
    figures.lost_s = find_step_end(result, "verify") - began
    quorate.wait_for_operations()
    require_all_keys(lab, figures.shape)
    say(f"bench: quorum lost: verified etcd {figures.lost_s:.1f} s after the command; {describe_steps(result)}")


def usually_lost(lab: Lab, figures: Figures, work: Path, say: Say) -> None:
    wreck(lab, "quorum-loss")
    figures.usual_lost_s, said = run_script(lab, "restore", work)
    require_all_keys(lab, figures.shape)
    say(f"bench: quorum lost: the script took {figures.usual_lost_s:.1f} s ({describe_stages(said)})")


def find_step_end(result: dict[str, Any], *keys: str) -> float:
    """Return the end of the first of these steps that the operation has."""
    step = next(step for key in keys for step in result["steps"] if step["id"] == key)
    return float(step["started"] + step["duration_s"])


def describe_steps(result: dict[str, Any]) -> str:
    """Say how long each step took on its slowest node."""
    took: dict[str, float] = {}
    for step in result["steps"]:
        took[step["id"]] = max(took.get(step["id"], 0.0), step["duration_s"] or 0.0)
    return f"steps: {', '.join(f'{key} {each:.1f}' for key, each in took.items())}"


def measure_own_restore(lab: Lab, quorate: Quorate, work: Path) -> Restored:
    with run_prober(lab, work) as probes:
        result = quorate.read("restore", lab.name, "--confirm", lab.name, *WHY)
        if lab.kubeconfig:
            probes.first_after(time.time(), "api")
    own = {key: result[key] for key in ("outage_s", "api_outage_s", "duration_s")}
    said = f"{own}; {describe_steps(result)}"
    whole_s = float(own["duration_s"])
    return Restored(probes.outage_s(), float(own["outage_s"]), api_outage(lab, probes.outage_s), whole_s, said)


def usually_restored(lab: Lab, work: Path) -> Restored:
    with run_prober(lab, work / "usual") as probes:
        whole_s, said = run_script(lab, "restore", work)
        if lab.kubeconfig:
            probes.first_after(time.time(), "api")  # an outage that has not ended would not be seen
    at = {what: float(moment) for moment, _, what in (line.partition(" ") for line in said.splitlines())}
    from_stop_s = at["start"] - at["stop"] + probes.first_after(at["start"])
    return Restored(probes.outage_s(), from_stop_s, api_outage(lab, probes.outage_s), whole_s, describe_stages(said))


def api_outage(lab: Lab, outage_s: Callable[[str], float]) -> float | None:
    return outage_s("api") if lab.kubeconfig else None


def require_all_keys(lab: Lab, shape: Shape) -> None:
    """A fast restore of half the keys is worth nothing."""
    prefix = PREFIX if shape.mib else get_records_prefix(lab)
    start, end = prefix.encode(), prefix[:-1].encode() + b"0"
    asked = {"key": encode_base64(start), "range_end": encode_base64(end), "count_only": True}
    answer = connect_etcd(lab, lab.etcd.endpoints[0]).call("POST", "/v3/kv/range", asked)
    if int(answer["count"]) != (wanted := shape.mib * MIB // VALUE_BYTES or shape.records):
        raise LabError(f"{lab.name} came back with {answer['count']} keys instead of {wanted}")
