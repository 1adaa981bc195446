"""`quorate` is not OK while etcd serves and Kubernetes cannot be used, and its advice ends that."""

import json
import shlex
import subprocess
from pathlib import Path

import pytest
import yaml

from deploy.lab.binaries import CONTROL_PLANE
from tests.support.e2e.api_servers import run_on_all_nodes
from tests.support.e2e.cluster_health import wait_until_healthy
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]


def run_kubectl(product: QuorateCli, *words: str, stdin: str = "") -> str:
    argv = [str(CONTROL_PLANE.path("kubectl")), f"--kubeconfig={product.lab.kubeconfig}", *words]
    return subprocess.run(argv, input=stdin, capture_output=True, text=True, timeout=60, check=True).stdout


def read_findings(product: QuorateCli) -> dict[str, dict]:
    (cluster,) = json.loads(product.run("-o", "json").stdout)["clusters"]
    return {each["id"]: each for each in cluster["findings"]}


def create_webhook(product: QuorateCli, kind: str, resource: str) -> None:
    """Its Service does not exist."""
    webhook = {
        "name": "policy.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "failurePolicy": "Fail",
        "clientConfig": {"service": {"namespace": "default", "name": "gone"}},
        "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": [resource]}],
    }
    header = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": "policy"}}
    run_kubectl(product, "create", "-f", "-", stdin=json.dumps({**header, "webhooks": [webhook]}))


def test_look_at_a_healthy_cluster_stores_nothing(whole: QuorateCli) -> None:
    wait_until_healthy(whole)
    assert read_findings(whole) == {}
    assert "quorate-dry-run" not in run_kubectl(whole, "get", "leases,pods", "--all-namespaces")


@pytest.mark.parametrize(
    ("kind", "resource"), [("ValidatingWebhookConfiguration", "*"), ("MutatingWebhookConfiguration", "pods")]
)
def test_webhook_that_blocks_writes_is_named_and_its_command_removes_it(whole, kind, resource) -> None:
    wait_until_healthy(whole)
    create_webhook(whole, kind, resource)
    wait_until(lambda: "webhook-blocks" in read_findings(whole), poll_s=1)
    finding = read_findings(whole)["webhook-blocks"]
    assert (finding["level"], "policy.example.com" in finding["message"]) == ("FAIL", True)
    run_kubectl(whole, *shlex.split(finding["next"], comments=True)[1:])
    wait_until_healthy(whole)


def test_refused_kubeconfig_is_a_finding(whole: QuorateCli) -> None:
    path = Path(whole.lab.kubeconfig or "")
    good = path.read_text()
    kubeconfig = yaml.safe_load(good)
    kubeconfig["users"][0]["user"] = {"token": "revoked"}
    try:
        path.write_text(yaml.safe_dump(kubeconfig))
        assert list(read_findings(whole)) == ["kubeconfig-refused"]
    finally:
        path.write_text(good)


def test_scheduler_that_runs_and_renews_no_lease_is_a_finding(whole: QuorateCli) -> None:
    wait_until_healthy(whole)
    run_on_all_nodes(whole, "systemctl kill --signal=STOP kube-scheduler")
    try:
        wait_until(lambda: list(read_findings(whole)) == ["leader-stale"], 120, poll_s=5)
    finally:
        run_on_all_nodes(whole, "systemctl kill --signal=CONT kube-scheduler")
    assert whole.json("inspect", whole.cluster, "--wait")["findings"] == []
