"""What an operation leaves worse is reported until it is mended, and an old backup leaves Kubernetes true."""

import subprocess
from collections.abc import Iterator
from typing import Any

import pytest
import yaml

from deploy.lab.binaries import ETCD
from deploy.lab.https import Caller
from deploy.lab.ready import api_identity
from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.rolling_work import list_members, override, run_runbook

pytestmark = [pytest.mark.lab, pytest.mark.long]
RECORD = "/api/v1/namespaces/kube-system/configmaps/kubeadm-config"
ROLE = "node-role.kubernetes.io/control-plane"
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
    assert (frozen["worse"], frozen["next"].endswith(f"plan restore {units.cluster}")) == ([], True)
    result = units.restore("--from-member", list_members(units)[0].name)
    assert (result["worse"], result["undiffered"]) == ([], "etcd was stopped before the restore")
    assert result["not_compared"] == ["before: no API server was ready to show Nodes and kubeadm's record"]


@pytest.fixture(scope="module")
def stacked() -> Iterator[QuorateCli]:
    shape = {"members": 1, "etcd": "3.5", "next_etcd": "3.6", "control_plane": "static-pods", "spares": 1}
    yield from work.run_changing_lab("comparek", **shape)


@pytest.mark.kubeadm
def test_backup_from_before_an_upgrade_leaves_kubeadms_record_true(stacked: QuorateCli) -> None:
    old = stacked.backup()["snapshot"]
    gates = override("single-member", "no-rehearsal")
    assert run_runbook(stacked, "upgrade", ETCD["3.6"].version, *gates)["worse"] == []
    assert stacked.restore("--snapshot", old, *HEALTHY)["worse"] == []
    record = yaml.safe_load(call_api(stacked, "GET", RECORD)["data"]["ClusterConfiguration"])
    assert record["etcd"]["local"]["imageTag"] == f"{ETCD['3.6'].version}-0"


@pytest.mark.kubeadm
def test_backup_from_before_a_join_leaves_the_new_node_its_role(stacked: QuorateCli) -> None:
    old = stacked.backup()["snapshot"]
    (new,) = work.enlist(stacked, 1)
    assert run_runbook(stacked, "scale", *override("disk-slow", "far", "even-size"))["worse"] == []
    assert f"{new.name} has joined" in stacked.run("plan", "restore", stacked.cluster, "--snapshot", old).stdout
    assert stacked.restore("--snapshot", old, *HEALTHY)["worse"] == []
    node = call_api(stacked, "GET", f"/api/v1/nodes/{new.name}")
    assert ROLE in node["metadata"]["labels"]
    assert {"key": ROLE, "effect": "NoSchedule"} in node["spec"]["taints"]
