"""Rules about what a module may know, do and load, which the import rules cannot express."""

import ast
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.demo_cluster import INVENTORY

ROOT = Path(__file__).parents[2]
KNOW_STORE_KINDS = ("quorate/inventory/stores.py", "activities/adapters/stores/")
STORE_KIND = re.compile(r"\.(s3|azure)$|(store|settings|stores\[.*\]|get_store\(.*\))\.directory$")
DAEMON_MODULES = {"temporalio.worker", "worker.daemon", "worker.console", "structlog", "prometheus_client", "jinja2"}
ADAPTER_MODULES = {"worker.runtime.wiring", "paramiko", "botocore", "cryptography", "pyrage", "zstandard"}
PLAN_MODULES = {"quorate.engine.plan", "quorate.cluster.state", "quorate.backup.catalogue"}


def run_python(program: str) -> str:
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout


def test_only_model_and_adapters_know_the_kind_of_a_store() -> None:
    found = [
        f"{path.relative_to(ROOT)}:{node.lineno}"
        for package in ("quorate", "activities", "workflows", "worker")
        for path in (ROOT / package).rglob("*.py")
        if not str(path.relative_to(ROOT)).startswith(KNOW_STORE_KINDS)
        and re.search(r"\.(s3|azure|directory)\b", text := path.read_text())
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Attribute) and STORE_KIND.search(ast.unparse(node))
    ]
    assert found == []


def test_wiring_has_no_statement_that_branches_loops_or_catches() -> None:
    module = ast.parse((ROOT / "worker/runtime/wiring.py").read_text())
    nodes = (node for each in ast.walk(module) if isinstance(each, ast.FunctionDef) for node in ast.walk(each))
    assert [node.lineno for node in nodes if isinstance(node, ast.If | ast.For | ast.While | ast.Try)] == []


@pytest.mark.parametrize(
    ("command", "needed", "needless"),
    [
        ("backup demo", "temporalio.client", ADAPTER_MODULES | PLAN_MODULES),
        ("operations ls", "worker.service.json.operations", ADAPTER_MODULES | PLAN_MODULES | {"temporalio"}),
        (
            "restore unknown",  # it ends before it asks a node
            "worker.runtime.wiring",
            {"botocore", "activities.undelete", "activities.drill", "activities.rolling", "quorate.report"},
        ),
    ],
)
def test_command_loads_no_needless_module(tmp_path: Path, command: str, needed: str, needless: set[str]) -> None:
    config = tmp_path / "quorate.yaml"
    config.write_text(INVENTORY.format(state=tmp_path, store=tmp_path))
    (tmp_path / "operations" / "backup-01JD0000000000000000000000").mkdir(parents=True)
    words = ["--config", str(config), *command.split()]
    output = run_python(
        f"import os, sys; from worker.__main__ import run_command_line; run_command_line({words});"
        "print(*sys.modules, flush=True); os._exit(0)"
    )
    loaded = set(output.splitlines()[-1].split())
    assert loaded & {needed, *needless, *DAEMON_MODULES, "rich"} == {needed}
