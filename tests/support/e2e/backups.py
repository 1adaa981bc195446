"""Backups that run beside a test, and what they leave in the store."""

import json
import subprocess
from typing import Any

from tests.support.cli.fast_command import QUORATE
from tests.support.e2e.quorate_cli import QuorateCli


def start_backup(product: QuorateCli) -> subprocess.Popen[str]:
    argv = [str(QUORATE), "--config", str(product.config), "backup", product.cluster, "-o", "json"]
    return subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def list_backup_operations(product: QuorateCli) -> set[str]:
    return {path.name for path in (product.state / "operations").glob("backup-*")}


def has_begun_act(product: QuorateCli, known: set[str], act: str) -> bool:
    intents = (
        " ".join(record["argv"])
        for operation in list_backup_operations(product) - known
        for record in product.trail(operation)
        if record["event"] == "intent"
    )
    return any(act in argv for argv in intents)


def find_partial_files(product: QuorateCli) -> list[str]:
    return [path.name for path in (product.config.parent / "store").rglob("*.part")]


def read_manifests(product: QuorateCli) -> list[dict[str, Any]]:
    return [json.loads(path.read_text()) for path in (product.config.parent / "store").rglob("manifest.json")]
