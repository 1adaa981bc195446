"""API servers that are on no member's node: named in the plan and the report, and nothing done to them."""

from pathlib import Path

import pytest

from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.inventory.machines import Kubernetes
from quorate.inventory.models import Cluster
from quorate.kubernetes.kubeconfig import find_server_url
from quorate.restore.runbook import plan_restore
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.stopped_clusters import TWO_NODES_GONE

URL = "https://10.1.0.1:6443"
KUBECONFIG = f"""
current-context: there
contexts: [{{name: there, context: {{cluster: k, user: u}}}}]
clusters: [{{name: other, cluster: {{server: "https://x:1"}}}}, {{name: k, cluster: {{server: "{URL}"}}}}]
"""


def planned(root: Path, **changes: object) -> Plan:
    whole = inventory(root)
    settings: Cluster = whole.clusters["demo"].model_copy(update=changes)
    return plan_restore(
        OperationRequest("restore-1", "demo", settings, whole.stores["here"], "ann", RestoreOptions()), TWO_NODES_GONE
    )


def test_restore_plan_names_external_api_servers_to_restart(tmp_path: Path) -> None:
    kubernetes = Kubernetes(kubeconfig="file:/k", api_urls=(URL,))
    told = planned(tmp_path, control_plane=(), kubernetes=kubernetes)
    (said,) = told.afterwards
    assert f"the API servers at {URL} run on no node of this cluster" in said
    assert {"start-api", "verify-api"} & {step.key for step in told.chosen.steps} == set()


def test_restore_plan_omits_api_server_advice_without_external_ones(tmp_path: Path) -> None:
    assert planned(tmp_path).afterwards == ()
    assert planned(tmp_path, control_plane=(), kubernetes=None).afterwards == ()


@pytest.mark.parametrize(
    ("text", "url"), [(KUBECONFIG, URL), ("{}", ""), ("", ""), ("a: [", ""), ("current-context: there", "")]
)
def test_api_url_is_read_from_current_context_of_kubeconfig(text: str, url: str) -> None:
    assert find_server_url(text.encode()) == url
