"""`quorate doctor` says whether a cluster would survive the loss of all its machines."""

from dataclasses import replace
from typing import Any

import pytest
import yaml

from quorate.backup.catalogue import Manifest, ManifestBundle
from quorate.cluster.state import ClusterState
from quorate.diagnosis.backups import diagnose_ca_key_choice
from quorate.diagnosis.context import DiagnosisContext
from quorate.inventory.machines import Kubernetes
from quorate.inventory.models import Cluster
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.facts.probe import NodeState
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.cluster_states import HEALTHY
from tests.support.cluster.distribution_clusters import RECIPIENT, build_inventory
from tests.support.state_changes import change_state
from worker.service.doctor.protection import check_site_loss

TOKEN = "/var/lib/rancher/k3s/server/token"
STORED_TOOL = StoredTool("tools/etcdutl.zst", "etcdutl", "3.6.14", 1, "0" * 64, "0" * 64)
CA, CA_KEY = "/etc/etcd/ca.crt", "/etc/etcd/ca.key"


def build_cluster(distribution: str | None, **backup: Any) -> Cluster:
    return build_inventory(distribution, **{"recipients": [RECIPIENT], **backup}).clusters["demo"]


def build_survey(*paths: str) -> ClusterState:
    files = dict.fromkeys(paths, ("a",))
    bundle = ManifestBundle(
        key="k", size_bytes=1, sha256="0" * 64, stored_bytes=1, stored_sha256="0" * 64, files=files
    )
    backup: Manifest = manifest().model_copy(update={"bundle": bundle})
    return change_state(HEALTHY, manifests=(backup,))


@pytest.mark.parametrize(
    ("distribution", "backup", "lacks"),
    [
        ("k3s", {"bundle": "off"}, "the server token"),
        ("rke2", {"bundle": "off"}, "the server token"),
        ("k0s", {"bundle": "off"}, "the keys of the certificate authorities"),
        (None, {"bundle": {"ca_keys": False, "paths": ["/etc/haproxy"]}}, "the keys of the certificate authorities"),
    ],
)
def test_warning_about_the_inventory_ends_with_its_lines_and_a_backup(
    distribution: str | None, backup: dict[str, Any], lacks: str
) -> None:
    survey = build_survey(TOKEN, TOKEN.replace("k3s", "rke2"), CA, CA_KEY)
    warning = check_site_loss("demo", build_cluster(distribution, **backup), survey)
    assert (warning.state, "would NOT survive" in warning.evidence, lacks in warning.evidence) == ("WARN", True, True)
    mended = build_cluster(distribution, **yaml.safe_load(warning.additions[-1].line))
    assert check_site_loss("demo", mended, survey).evidence.startswith("this cluster would survive")
    assert mended.backup.bundle
    assert mended.backup.bundle.paths == (() if distribution else ("/etc/haproxy",))


@pytest.mark.parametrize(
    ("distribution", "survey", "verdict"),
    [
        (
            "k3s",
            change_state(HEALTHY, manifests=()),
            "NOT survive the loss of all its machines: the store has no backup",
        ),
        ("k3s", HEALTHY, "has no bundle, so it does not have the server token"),
        ("k3s", build_survey("/etc/rancher/k3s/config.yaml"), "does not have the server token"),
        ("k3s", change_state(HEALTHY, store_error="it is down"), "it is unknown whether"),
        (None, build_survey(CA), "has no key of a certificate authority"),
        (None, build_survey(CA, CA_KEY, "/etc/k8s/ca.pem"), "has no key beside /etc/k8s/ca.pem"),
    ],
)
def test_right_inventory_does_not_pass_without_the_files(
    distribution: str | None, survey: ClusterState, verdict: str
) -> None:
    check = check_site_loss("demo", build_cluster(distribution, bundle={"ca_keys": True}), survey)
    assert (check.state, verdict in check.evidence) == ("WARN", True)


@pytest.mark.parametrize(("paths", "is_asked"), [((CA,), True), ((CA, CA_KEY), False)])
def test_inventory_without_a_choice_is_asked_for_one_only_if_its_bundles_lack_the_keys(
    paths: tuple[str, ...], is_asked: bool
) -> None:
    cluster, survey = build_cluster(None), build_survey(*paths)
    check = check_site_loss("demo", cluster, survey)
    assert (check.is_warning, any("ca_keys: true" in each.line for each in check.additions)) == (is_asked, is_asked)
    findings = diagnose_ca_key_choice(DiagnosisContext("demo", cluster, survey, BACKUP_TIME))
    assert [each.id for each in findings] == ["ca-keys-undecided"] * is_asked


@pytest.mark.parametrize(("api_server", "state"), [(None, "WARN"), ("api", "WARN"), ("a", "OK")])
def test_site_survives_only_with_the_files_of_an_api_server(api_server: str | None, state: str) -> None:
    servers = [{"name": api_server, "host": "10.0.0.9", "unit": "kube-apiserver.service"}] if api_server else []
    kubernetes = Kubernetes.model_validate(
        {"kubeconfig": "file:/admin.conf", "api_urls": ["https://10.0.0.9:6443"], "api_servers": servers}
    )
    cluster = build_cluster(None).model_copy(update={"kubernetes": kubernetes, "control_plane": ()})
    assert check_site_loss("demo", cluster, build_survey(CA, CA_KEY)).state == state


def test_token_without_encryption_leads_to_the_page_about_encryption() -> None:
    check = check_site_loss("demo", build_cluster("k3s", recipients=[]), build_survey(TOKEN))
    assert (check.state, str(check.advice)) == ("WARN", "quorate page encryption")


@pytest.mark.parametrize(
    ("stored", "state"),
    [(STORED_TOOL, "OK"), (replace(STORED_TOOL, key="/opt/etcd", stored_sha256=""), "WARN"), (None, "WARN")],
)
def test_k3s_comes_back_by_itself_only_with_a_restore_tool_in_the_store(
    stored: StoredTool | None, state: str
) -> None:
    survey = replace(build_survey(TOKEN), nodes={"a": NodeState(architecture="x86_64", stored=stored)})
    check = check_site_loss("demo", build_cluster("k3s", bundle={}), survey)
    assert (check.state, "by hand" in check.evidence) == (state, False)
