"""What `quorate tidy` lists."""

from quorate.node.leftovers import Leftover
from quorate.restore.tidy import LeftoverDecision
from worker.cli.views.maintenance import render_kept_data

MIB = 1 << 20


def row(node: str, size_mib: int, stays: str = "") -> LeftoverDecision:
    operation = "restore-01M7ZK75000000000000000000"
    path = f"/var/lib/etcd/default.before-{operation}"
    return LeftoverDecision(Leftover(node, path, "before", operation, size_mib * MIB), 86400.0, stays)


def test_tidy_plan_shows_freed_space() -> None:
    rows = (row("a", 100), row("b", 39), row("c", 600, "it is the last one on c"))
    assert render_kept_data(rows).splitlines()[-1] == "2 of 3 can be removed, which frees 139 MiB"
