"""A cluster is not called healthy while a restore would be refused for lack of a restore tool."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.rules import collect_findings
from quorate.node.facts.needed_programs import StoredTool
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.cluster.cluster_states import HEALTHY, node_with_etcd
from tests.support.cluster.demo_cluster import inventory
from tests.support.state_changes import change_state

TOOL, VERSION = "/usr/local/bin/etcdutl", HEALTHY.answering["a"].version
STORED = StoredTool("tools/x", "etcdutl", VERSION, 1, "", "")


def list_evidence(tmp_path: Path, store_problem: str = "", **node: Any) -> list[str]:
    nodes = dict.fromkeys("abc", replace(node_with_etcd(), architecture="x86_64", **node))
    seen = change_state(HEALTHY, nodes=nodes, store_error=store_problem)
    findings = collect_findings(DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME))
    return [each.evidence for each in findings if each.id == "no-restore-tool"]


@pytest.mark.parametrize(
    ("node", "problem"),
    [
        ({}, f"no {TOOL}"),
        ({"stored_problem": "503"}, f"no {TOOL}, and it is unknown whether the store has one (503)"),
        ({"tools": {TOOL: "3.3.0"}}, f"{TOOL} has version 3.3.0, but etcd has version {VERSION}"),
        ({"stored": replace(STORED, unsigned="why")}, "no trusted key has signed the tool in the store"),
    ],
)
def test_nodes_without_a_usable_tool_are_one_finding(tmp_path: Path, node: dict[str, Any], problem: str) -> None:
    assert list_evidence(tmp_path, **node) == [f"a, b, c: {problem}"]


@pytest.mark.parametrize("case", [{"tools": {TOOL: VERSION}}, {"stored": STORED}, {"store_problem": "no route"}])
def test_no_finding_if_a_tool_is_there_or_may_be_in_the_store(tmp_path: Path, case: dict[str, Any]) -> None:
    assert list_evidence(tmp_path, **case) == []
