"""`quorate` is not OK while etcd serves and Kubernetes cannot be used, and its advice ends that."""

import json
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from deploy.lab.binaries import CONTROL_PLANE
from tests.support.e2e.api_servers import run_on_all_nodes
from tests.support.e2e.cluster_health import wait_until_healthy
from tests.support.e2e.labs import run_daemon_with_backup, run_lab
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def single() -> Iterator[QuorateCli]:
    for lab in run_lab("uk", members=1, etcd="3.6", control_plane="systemd"):
        yield from run_daemon_with_backup(lab)


def run_kubectl(product: QuorateCli, *words: str, stdin: str = "") -> str:
    argv = [str(CONTROL_PLANE.path("kubectl")), f"--kubeconfig={product.lab.kubeconfig}", *words]
    return subprocess.run(argv, input=stdin, capture_output=True, text=True, timeout=60, check=True).stdout


def read_findings(product: QuorateCli) -> dict[str, dict]:
    (cluster,) = json.loads(product.run("--timeout", "30s", "-o", "json").stdout)["clusters"]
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


def test_look_at_a_healthy_cluster_stores_nothing(single: QuorateCli) -> None:
    wait_until_healthy(single)
    assert read_findings(single) == {}
    assert "quorate-dry-run" not in run_kubectl(single, "get", "leases,pods", "--all-namespaces")


@pytest.mark.parametrize(
    ("kind", "resource"), [("ValidatingWebhookConfiguration", "*"), ("MutatingWebhookConfiguration", "pods")]
)
def test_webhook_that_blocks_writes_is_named_and_its_command_removes_it(single, kind, resource) -> None:
    wait_until_healthy(single)
    create_webhook(single, kind, resource)
    wait_until(lambda: "webhook-blocks" in read_findings(single), poll_s=1)
    finding = read_findings(single)["webhook-blocks"]
    assert (finding["level"], "policy.example.com" in finding["message"]) == ("FAIL", True)
    _, *words = shlex.split(finding["next"], comments=True)
    subprocess.run([CONTROL_PLANE.path("kubectl"), *words], timeout=60, check=True)
    wait_until_healthy(single)


def test_refused_kubeconfig_is_a_finding(single: QuorateCli) -> None:
    path = Path(single.lab.kubeconfig or "")
    good = path.read_text()
    kubeconfig = yaml.safe_load(good)
    kubeconfig["users"][0]["user"] = {"token": "revoked"}
    try:
        path.write_text(yaml.safe_dump(kubeconfig))
        assert list(read_findings(single)) == ["kubeconfig-refused"]
    finally:
        path.write_text(good)


def test_scheduler_that_runs_and_renews_no_lease_is_a_finding(single: QuorateCli) -> None:
    wait_until_healthy(single)
    run_on_all_nodes(single, "systemctl kill --signal=STOP kube-scheduler")
    try:
        wait_until(lambda: list(read_findings(single)) == ["leader-stale"], 120, poll_s=5)
    finally:
        run_on_all_nodes(single, "systemctl kill --signal=CONT kube-scheduler")
    assert single.json("inspect", single.cluster, "--wait")["findings"] == []
