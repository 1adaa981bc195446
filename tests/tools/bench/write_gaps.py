"""How long clients of the API wait for a write while members and API servers restart one after another.

The cluster has three members with 4 MiB. In `gaps`, its API servers run under systemd, and each uses all members.
`pod-gaps` has static pods, as under kubeadm.
"""

from dataclasses import replace
from ipaddress import ip_address
from typing import TYPE_CHECKING

from deploy.lab.binaries import ETCD, make_recipe
from deploy.lab.lab import Lab, LabSpec, load_records
from deploy.lab.quorate_yaml import build_member_entry, edit_cluster
from deploy.lab.wreck import run_checked
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.prober import ANY, API_ONLY, run_prober
from tests.tools.bench.rows import Row

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from deploy.lab.process import Say

TWO_ELECTIONS_S = 2.0
FLAG_GAP_S = 1.0
RELEASE = ETCD["3.7"]


def measure_gaps(say: Say) -> Iterator[Row]:
    make_recipe(RELEASE, say)
    return measure_commands(LabSpec("bench-gaps", spares=1), prepare_commands, say)


def measure_pod_gaps(say: Say) -> Iterator[Row]:
    """A new authority restarts every member and every API server twice."""
    return measure_commands(
        LabSpec("bench-gaps", control_plane="static-pods"), lambda _: [("rotate-authority",)], say
    )


def measure_flag_gaps(say: Say) -> Iterator[Row]:
    """Measure at etcd itself, in three runs: for all members together, and for a client that knows them all."""
    with own_lab(LabSpec("bench-gaps", control_plane="none"), say) as (lab, quorate, folder):
        load_records(lab, 1000)
        quorate.read("up", "--detach")
        for run in (1, 2, 3):
            with run_prober(lab, folder / f"flags-{run}", ANY) as probes:
                result = quorate.read("set-flags", lab.name, f"snapshot-count={run}000", "--confirm", lab.name)
            took = f"{result['duration_s']:.0f} s in all"
            yield Row(f"set-flags {run}: longest wait, any member", FLAG_GAP_S, " s", probes.outage_s(), took)
            yield Row(f"set-flags {run}: longest wait, one client", None, " s", probes.outage_s(ANY))


def measure_commands(spec: LabSpec, commands: Callable[[Lab], Iterable[tuple[str, ...]]], say: Say) -> Iterator[Row]:
    with own_lab(spec, say) as (lab, quorate, folder):
        load_records(lab, 1000)
        quorate.read("up", "--detach")
        for runbook, *words in commands(lab):
            with run_prober(lab, folder / runbook, API_ONLY) as probes:
                result = quorate.read(runbook, lab.name, *words, "--confirm", lab.name)
            took = f"{result['duration_s']:.0f} s in all"
            yield Row(f"{runbook}: longest wait, any API server", TWO_ELECTIONS_S, " s", probes.outage_s("api"), took)
            single_s = max(probes.outage_s(f"api:{node.name}") for node in lab.nodes[1:])  # the first one leaves
            say(f"bench: {runbook}: {probes.outage_s('api'):.2f} s, through a single API server {single_s:.2f} s")
            yield Row(f"{runbook}: longest wait, a single one", None, " s", single_s)


def prepare_commands(lab: Lab) -> Iterator[tuple[str, ...]]:
    """Yield each command when the inventory is ready for it. A migration has all steps of `scale`."""
    pki, new, moved = lab.folder / "pki", lab.spares[0], lab.nodes[-1]
    with edit_cluster(lab) as cluster:
        cluster["etcd"]["authority"] = {"cert": f"file:{pki}/ca.crt", "key": f"file:{pki}/ca.key"}
        cluster["members"].append(build_member_entry(new))
        cluster["kubernetes"]["api_urls"].append(new.api_url)
    yield ("migrate", "--remove", lab.nodes[0].name, *override_gate("disk-slow"))
    moved = replace(moved, address=str(ip_address(moved.address) + 40))
    run_checked(lab, moved, "ip", "addr", "add", f"{moved.address}/24", "dev", "eth0")
    with edit_cluster(lab) as cluster:
        (entry,) = (each for each in cluster["members"] if each["name"] == moved.name)
        entry.update(peer_urls=[moved.peer_url], client_urls=[moved.client_url])
    yield ("update-member", moved.name)
    yield ("rotate-certificates",)
    yield ("upgrade", RELEASE.version, "--release", str(RELEASE.folder), *override_gate("no-rehearsal"))
    yield ("rotate-authority",)


def override_gate(gate: str) -> tuple[str, ...]:
    return ("--override-gate", gate, "--reason", "a measurement")
