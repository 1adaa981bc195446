"""What the clients of a cluster notice while a backup is proved on the node of a follower."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from deploy.bench.own_lab import own_lab
from deploy.bench.prober import run_prober
from deploy.bench.rows import Row
from deploy.bench.write_latency import QUIET_S, summarize_times, time_call
from deploy.lab.lab import LabSpec, load

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.process import Say


def measure_member_sandbox(say: Say, mib: int) -> Iterator[Row]:
    """Compare writes to etcd and through the API servers before a proof with those during it."""
    with own_lab(LabSpec("bench-member", control_plane="systemd"), say) as (lab, quorate, folder):
        load(lab, mib)
        quorate.read("up", "--detach")
        quorate.read("backup", lab.name)
        with run_prober(lab, folder / "waits") as probes:
            quiet = time_call(lambda: time.sleep(QUIET_S))
            proof = time_call(lambda: quorate.read("snapshots", "verify", lab.name, "--restore", "--on-member"))
        for kind, title in (("etcd", "to etcd"), ("api", "through an API server")):
            before, during = (summarize_times(probes.waits_ms(*span, kind)) for span in (quiet, proof))
            what = f"a write {title} during a proof on a member, 99 %, against the time before"
            yield Row(what, None, "", during.p99 / before.p99, f"{during}; before: {before}")
    yield Row("a proof on a member", None, " s", proof[1] - proof[0], f"{mib} MiB of database")
