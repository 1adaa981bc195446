"""What an operation leaves worse is reported until it is mended, and an old backup leaves Kubernetes true."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
import yaml

from deploy.lab.binaries import ETCD
from deploy.lab.https import Caller
from deploy.lab.ready import api_identity
from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.rolling_work import list_members, on_node, override, run_runbook

pytestmark = [pytest.mark.lab, pytest.mark.long]
RECORD = "/api/v1/namespaces/kube-system/configmaps/kubeadm-config"
ROLE = "node-role.kubernetes.io/control-plane"
ENDPOINT = "kubernetes.default"  # every API server's certificate has this name
HEALTHY = override("quorum-healthy")
# systemd stops it together with etcd, and does not start it again.
DEPENDENT_UNIT = """
printf '[Unit]\\nBindsTo=etcd.service\\nAfter=etcd.service\\n[Service]\\nExecStart=/bin/sleep infinity\\n[Install]\\n\
WantedBy=multi-user.target\\n' >/etc/systemd/system/exporter.service
systemctl daemon-reload; systemctl start exporter
"""
CERTIFICATE_USER = r"""
cert=$(tr '\0' '\n' </proc/$(pidof etcd)/cmdline | sed -n 's/^--cert-file=//p')
printf '[Service]\nEnvironment=CERT=%s\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n' \
  "$cert" >/etc/systemd/system/proxy.service
systemctl daemon-reload; systemctl start proxy
"""


def call_api(quorate: QuorateCli, method: str, path: str, body: object = None) -> Any:
    caller = Caller(list_members(quorate)[0].api_url, api_identity(quorate.lab), 30)
    return caller.call(method, path, body, (200, 201))


def list_worse_findings(quorate: QuorateCli) -> list[dict[str, Any]]:
    (cluster,) = yaml.safe_load(quorate.run("-o", "json").stdout)["clusters"]
    return [each for each in cluster["findings"] if each["id"] == "worse"]


@pytest.fixture(scope="module")
def units() -> Iterator[QuorateCli]:
    yield from work.run_changing_lab("compare", members=1, control_plane="systemd")


def test_good_restore_leaves_nothing_worse_and_nothing_unknown(units: QuorateCli) -> None:
    result = units.restore(*HEALTHY)
    assert (result["worse"], result["not_compared"]) == ([], [])


def test_service_that_stops_with_etcd_is_a_finding_until_its_command_has_run(units: QuorateCli) -> None:
    run_on_node(units.lab, DEPENDENT_UNIT)
    (worse,) = units.restore(*HEALTHY)["worse"]
    assert (worse["kind"], worse["name"], worse["old"], worse["new"]) == (
        "unit",
        "exporter.service",
        "running",
        "stopped",
    )
    (finding,) = list_worse_findings(units)
    assert (finding["message"], finding["next"]) == (worse["message"], worse["next"])
    subprocess.run(["sh", "-c", finding["next"]], check=True, stdin=subprocess.DEVNULL, timeout=60)
    assert list_worse_findings(units) == []
    run_on_node(units.lab, "systemctl stop exporter")
    assert list_worse_findings(units) == []


def test_process_with_a_replaced_certificate_is_a_finding_until_it_is_accepted(units: QuorateCli) -> None:
    run_on_node(units.lab, CERTIFICATE_USER)
    work.name_authority(units)
    result = run_runbook(units, "rotate-certificates")
    assert [(each["kind"], each["name"]) for each in result["worse"]] == [("file-user", "proxy.service")]
    assert [each["next"].endswith("systemctl restart proxy.service") for each in list_worse_findings(units)] == [True]
    assert len(units.json("accept", result["operation"])["accepted"]) == 1
    assert list_worse_findings(units) == []


def test_freeze_announces_its_stops_and_the_restore_after_it_says_what_is_unknown(units: QuorateCli) -> None:
    frozen = units.json("freeze", units.cluster, "--confirm", units.cluster, *HEALTHY)
    assert (frozen["worse"], frozen["next"].endswith(f"inspect {units.cluster}")) == ([], True)
    result = units.restore("--from-member", list_members(units)[0].name)
    assert (result["worse"], result["undiffered"]) == ([], "")
    assert result["compared_revision"] >= result["revision"]
    assert result["not_compared"] == ["before: no API server was ready to show the objects of Kubernetes"]


@pytest.fixture(scope="module")
def stacked() -> Iterator[QuorateCli]:
    shape = {"members": 1, "etcd": "3.5", "next_etcd": "3.6", "control_plane": "static-pods", "spares": 1}
    yield from work.run_changing_lab("comparek", **shape)


@contextmanager
def edit_record(quorate: QuorateCli) -> Iterator[dict[str, Any]]:
    there = call_api(quorate, "GET", RECORD)
    record = yaml.safe_load(there["data"]["ClusterConfiguration"])
    yield record
    call_api(quorate, "PUT", RECORD, {**there, "data": {"ClusterConfiguration": yaml.safe_dump(record)}})


@pytest.mark.kubeadm
def test_backup_from_before_an_upgrade_and_a_migration_leaves_record_and_role_true(stacked: QuorateCli) -> None:
    (old,), (new,) = stacked.lab.nodes, stacked.lab.spares
    with edit_record(stacked) as record:
        record["controlPlaneEndpoint"] = f"{ENDPOINT}:6443"
    on_node(stacked, new, f"echo {old.address} {ENDPOINT} >>/etc/hosts")
    snapshot, version = stacked.backup()["snapshot"], ETCD["3.6"].version
    assert run_runbook(stacked, "upgrade", version, *override("single-member", "no-rehearsal"))["worse"] == []
    work.enlist(stacked, 1)
    assert run_runbook(stacked, "migrate", *work.BUSY_MACHINE)["worse"] == []
    on_node(
        stacked,
        new,
        f"hosts=$(sed '$d' /etc/hosts); printf '%s\\n{new.address} {ENDPOINT}\\n' \"$hosts\" >/etc/hosts",
    )
    on_node(stacked, new, f"kubectl --kubeconfig /etc/kubernetes/admin.conf label node {new.name} rack=7")

    plan = stacked.run("plan", "restore", stacked.cluster, "--snapshot", snapshot).stdout
    assert f"the backup does not know {new.name}" in plan
    result = stacked.restore("--snapshot", snapshot, *HEALTHY)
    assert [each["next"] for each in result["worse"]] == [f"kubectl label --overwrite node {new.name} rack=7"]
    assert [each.rpartition(": ")[2] for each in result["findings"]] == [f"`kubectl delete node {old.name}`"]
    with edit_record(stacked) as record:
        assert record["etcd"]["local"]["imageTag"] == f"{version}-0"
    node = call_api(stacked, "GET", f"/api/v1/nodes/{new.name}")
    assert ROLE in node["metadata"]["labels"]
    assert {"key": ROLE, "effect": "NoSchedule"} in node["spec"]["taints"]
