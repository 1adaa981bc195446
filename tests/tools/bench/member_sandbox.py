"""Measure what the clients of a cluster notice while a backup is proved on the node of a follower.

Each proof is compared with the 10 s before it. The sandbox shares the cores and the disk with all three members.
"""

import statistics
import time
from typing import TYPE_CHECKING

from deploy.lab.cgroups import enable_cgroups
from deploy.lab.lab import LabSpec, load_records
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.prober import run_prober
from tests.tools.bench.rows import Row
from tests.tools.bench.write_latency import QUIET_S, summarize_times, time_call, typical_waits

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.process import Say
    from tests.tools.bench.sizes import Sizes


def measure_member_sandbox(say: Say, sizes: Sizes) -> Iterator[Row]:
    """Compare writes to etcd and through the API servers before a proof with those during it."""
    with own_lab(LabSpec("bench-member", control_plane="systemd"), say) as (lab, quorate, folder):
        enable_cgroups(lab)
        load_records(lab, sizes.records)
        quorate.read("up", "--detach")
        quorate.read("backup", lab.name)
        verify = ("snapshots", "verify", lab.name, "--restore", "--on-member")
        with run_prober(lab, folder / "waits") as probes:
            rounds = [
                {"before": time_call(lambda: time.sleep(QUIET_S)), "during": time_call(lambda: quorate.read(*verify))}
                for _ in range(sizes.times)
            ]
        for kind, title in (("etcd", "to etcd"), ("api", "through an API server")):
            before, during = typical_waits(
                [
                    {when: summarize_times(probes.waits_ms(*span, kind)) for when, span in each.items()}
                    for each in rounds
                ]
            ).values()
            what = f"a write {title} during a proof on a member, 99 %, against the time before"
            yield Row(what, None, " x", during.p99 / before.p99, f"{during}; before: {before}")
    proof_s = statistics.median(ended - began for began, ended in (each["during"] for each in rounds))
    yield Row("a proof on a member", None, " s", proof_s, f"{sizes.records:,} records")
