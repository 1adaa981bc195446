"""Proofs of backups in the sandbox of a lab."""

import json
import subprocess
from typing import Any

from tests.support.cli.fast_command import QUORATE
from tests.support.e2e.quorate_cli import QuorateCli


def start_proof(quorate: QuorateCli, what: str) -> subprocess.Popen[str]:
    argv = [str(QUORATE), "--config", str(quorate.config), "snapshots", "verify", what, "--restore", "-o", "json"]
    return subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def list_proof_operations(quorate: QuorateCli) -> set[str]:
    return {path.name for path in (quorate.state / "operations").glob("prove-*")}


def has_begun_act(quorate: QuorateCli, known: set[str], act: str) -> bool:
    """Whether the operation that is new has recorded that it is about to do this."""
    trails = (quorate.trail(operation) for operation in list_proof_operations(quorate) - known)
    return any(act in " ".join(each.get("argv", ())) for trail in trails for each in trail)


def get_listed_snapshot(quorate: QuorateCli, snapshot: str) -> dict[str, Any]:
    rows = json.loads(quorate.run("snapshots", "ls", quorate.cluster, "-o", "json").stdout)["snapshots"]
    return next(dict(each) for each in rows if each["snapshot"] == snapshot)
