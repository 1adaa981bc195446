"""Write down what a node keeps of an operation: `python -m tests.support.node.claims DIRECTORY`.

Run it at the commit of a release.
The claims are written by the node's own guard, the plans by the real planners, for in-memory machines.
"""

import json
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from quorate.engine.plan import Plan
from quorate.node.data.data_directory import DataDir
from quorate.remote.command import Command, Ticket
from quorate.remote.guard import build_guarded_command
from quorate.restore.adopt import format_undo_verb, list_step_files
from tests.support.cluster.demo_cluster import LIVE
from tests.support.endings import prepare
from tests.support.operations_on_fakes import OperationsOnFakes

KINDS = ("restore", "freeze", "tidy", "replace-member", "lay")
OPERATION = "01M7ZK75000000000000000000"
TURN, ATTEMPT = 7, 2


def claim(operation: str, step: str, verb: str) -> str:
    """As it lies on a node after one look under that ticket."""
    with TemporaryDirectory() as folder:
        ticket = Ticket(operation, TURN, ATTEMPT, step, "kim", verb)
        subprocess.run(["sh", "-c", build_guarded_command(folder, ticket, "look", Command(("true",)))], check=True)
        return (Path(folder) / "claim").read_text()


def planned(kind: str) -> Plan:
    with TemporaryDirectory() as folder:
        fakes = OperationsOnFakes(None, Path(folder))  # type: ignore[arg-type] - nothing is carried out
        prepare(kind, fakes)
        return fakes.planned(kind, fakes.request(kind, operation=f"{kind}-{OPERATION}"))


def claims(kind: str) -> dict[str, Any]:
    """Of every step, and of every undo."""
    plan = planned(kind)
    steps = []
    for step in plan.chosen.steps:
        verbs = (
            {step.verb: False, format_undo_verb(step.undo, started=False): True} if step.undo else {step.verb: False}
        )
        steps += [
            {"step": step.key, "undoing": undoing, "claim": claim(plan.operation, step.key, verb)}
            for verb, undoing in verbs.items()
        ]
    return {"digest": plan.chosen.digest(), "files": dict(list_step_files(plan, "claim")), "claims": steps}


def kept() -> list[str]:
    """The names beside a data directory, also of one that is a mount point or has its log elsewhere."""
    names = []
    for kind in ("restore", "replace-member"):
        for shape in ({}, {"mounted": True}, {"wal_dir": "/var/lib/etcd-wal/log"}):
            data = DataDir(LIVE, f"{kind}-{OPERATION}", "/var/lib/quorate/demo", **shape)
            names += [path for each in data.swapped for path in (each.kept, each.staged)]
    return sorted(set(names))


if __name__ == "__main__":
    said = {"operations": {kind: claims(kind) for kind in KINDS}, "kept": kept()}
    (Path(sys.argv[1]) / "nodes.json").write_text(json.dumps(said, indent=1) + "\n")
