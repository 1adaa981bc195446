"""The restore of three K3s servers, beside `--cluster-reset` and the rejoin of the other two.

The time runs from the first stop until every API server has taken a write. k3s_reset.sh follows the manual of K3s,
and restores a local snapshot.
"""

import os
import statistics
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.errors import LabError
from deploy.lab.lab import READY_S, LabSpec
from deploy.lab.ready import await_ready
from tests.tools.bench.backup_and_restore import WHY, Shape, describe_steps, fill_lab, require_all_keys
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.prober import API_ONLY, run_prober
from tests.tools.bench.rows import compare_times
from tests.tools.bench.usual import describe_stages

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say
    from tests.tools.bench.command import Quorate
    from tests.tools.bench.prober import Probes
    from tests.tools.bench.rows import Row
    from tests.tools.bench.sizes import Sizes

RESET_RATIO = 0.4
SCRIPT = Path(__file__).with_name("k3s_reset.sh")


def measure_k3s(say: Say, sizes: Sizes) -> Iterator[Row]:
    """Restore the serving cluster both ways in turn, and compare the medians."""
    shape, own_s, reset_s = Shape(sizes.records), [], []
    with own_lab(LabSpec("bench-k3s", control_plane="distribution", shape="k3s"), say) as (lab, quorate, work):
        fill_lab(lab, shape, say)
        quorate.read("up", "--detach")
        for _round in range(sizes.times):
            own_s.append(time_own_restore(lab, quorate, work, say))
            require_all_keys(lab, shape)
            reset_s.append(time_cluster_reset(lab, work, say))
            require_all_keys(lab, shape)
    what = "from the first stop until all API servers take writes, against --cluster-reset and rejoin"
    yield compare_times(what, RESET_RATIO, statistics.median(own_s), statistics.median(reset_s))


def time_own_restore(lab: Lab, quorate: Quorate, work: Path, say: Say) -> float:
    snapshot = quorate.back_up(lab.name)["snapshot"]
    with run_prober(lab, work, API_ONLY) as probes:
        result = quorate.read("restore", lab.name, "--snapshot", snapshot, "--confirm", lab.name, *WHY)
        stops = [step for step in result["steps"] if step["id"] == "fence"]
        first_stop: float = min(step["started"] for step in stops)
        all_stopped = max(step["started"] + step["duration_s"] for step in stops)
        outage_s = wait_for_all_writes(lab, probes, all_stopped) - first_stop
    say(f"bench: quorate: {outage_s:.1f} s; {describe_steps(result)}")
    return outage_s


def time_cluster_reset(lab: Lab, work: Path, say: Say) -> float:
    ssh = lab.folder / "ssh"
    variables = {"SSH_KEY": str(ssh / "id_ed25519"), "KNOWN_HOSTS": str(ssh / "known_hosts"), "WORK": str(work)}
    argv = ["bash", str(SCRIPT), *(node.address for node in lab.nodes)]
    with run_prober(lab, work, API_ONLY) as probes:
        ran = subprocess.run(argv, env={**os.environ, **variables}, check=False, capture_output=True, text=True)
        if ran.returncode:
            raise LabError(f"{SCRIPT.name} ended with {ran.returncode}: {(ran.stdout + ran.stderr)[-600:]}")
        began = {stage: float(moment) for moment, stage in map(str.split, ran.stdout.splitlines())}
        outage_s = wait_for_all_writes(lab, probes, began["reset"]) - began["stop"]
    say(f"bench: script: {outage_s:.1f} s ({describe_stages(ran.stdout)})")
    return outage_s


def wait_for_all_writes(lab: Lab, probes: Probes, all_stopped: float) -> float:
    """Return the moment at which the last API server took its first write again. The lab is healthy afterwards."""
    slowest_s = max(probes.first_after(all_stopped, f"api:{node.name}", READY_S) for node in lab.nodes)
    await_ready(lab, READY_S)
    return all_stopped + slowest_s
