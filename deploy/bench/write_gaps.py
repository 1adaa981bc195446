"""How long clients of the API wait for a write while members and API servers restart one after another."""

from __future__ import annotations

from typing import TYPE_CHECKING

from deploy.bench.own_lab import own_lab
from deploy.bench.prober import API_ONLY, run_prober
from deploy.bench.rows import Row
from deploy.lab.binaries import ETCD, make_recipe
from deploy.lab.lab import LabSpec, load

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.process import Say

TWO_ELECTIONS_S = 2.0


def measure_gaps(say: Say) -> Iterator[Row]:
    release = ETCD["3.7"]
    make_recipe(release, say)
    with own_lab(LabSpec("bench-gaps"), say) as (lab, quorate, folder):
        load(lab, 4)
        quorate.read("up", "--detach")
        pki, unrehearsed = lab.folder / "pki", ("--override-gate", "no-rehearsal", "--reason", "a measurement")
        commands = {
            "upgrade": (release.version, "--release", str(release.folder), *unrehearsed),
            "rotate-authority": ("--authority-cert", f"file:{pki}/ca.crt", "--authority-key", f"file:{pki}/ca.key"),
        }
        for runbook, words in commands.items():
            with run_prober(lab, folder / runbook, API_ONLY) as probes:
                result = quorate.read(runbook, lab.name, *words, "--confirm", lab.name)
            took = f"{result['duration_s']:.0f} s in all"
            yield Row(f"{runbook}: longest wait, any API server", TWO_ELECTIONS_S, " s", probes.outage_s("api"), took)
            single_s = max(probes.outage_s(f"api:{node.name}") for node in lab.nodes)
            yield Row(f"{runbook}: longest wait, a single one", None, " s", single_s)
