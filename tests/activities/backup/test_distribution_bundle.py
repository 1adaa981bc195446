"""The bundle of K3s, RKE2 and k0s has what an empty server needs, and the token only under encryption."""

from typing import Any

import pytest

from quorate.backup.catalogue import Manifest
from quorate.backup.request import BundleRequest, build_bundle_request
from quorate.inventory.backup_policy import UNENCRYPTED_CONSENT
from tests.fakes.machine import Machine, Unit
from tests.support.backup.backup_with_bundle import BundleBackup
from tests.support.cluster.distribution_clusters import RECIPIENT, build_inventory

PASSWORD = "the-password-of-the-servers"


def build_request(distribution: str, data_dir: str = "", **backup: Any) -> BundleRequest:
    request = build_bundle_request(
        build_inventory(distribution, data_dir, **{"recipients": [RECIPIENT], **backup}), "demo"
    )
    assert request
    return request


def list_bundle_findings(manifest: Manifest) -> tuple[str, ...]:
    return tuple(each for each in manifest.findings if "bundle" in each)


def prepare_backup(request: BundleRequest, files: dict[str, str]) -> BundleBackup:
    unit = request.etcd
    files = {f"/etc/systemd/system/{unit}": "[Service]", **files}
    return BundleBackup(request, machines={name: Machine(name, dict(files), units={unit: Unit()}) for name in "abc"})


@pytest.mark.parametrize(
    ("name", "root", "unit"),
    [
        ("k3s", "/var/lib/rancher/k3s", "k3s.service"),
        ("k3s", "/srv/k3s", "k3s.service"),
        ("rke2", "/var/lib/rancher/rke2", "rke2-server.service"),
    ],
)
def test_bundle_has_token_settings_and_unit_and_shows_the_token_nowhere(name: str, root: str, unit: str) -> None:
    needed = {
        f"{root}/server/token": PASSWORD,
        f"{root}/server/manifests/app.yaml": "hostPath:\n  path: /etc/hosts\n",
        f"/etc/rancher/{name}/config.yaml": f"token: {PASSWORD}\n",
        "/etc/rancher/node/password": "of the node",
    }
    others = {f"{root}/server/tls/etcd/client.key": "from the snapshot", "/etc/hosts": "of this machine"}
    backup = prepare_backup(build_request(name, f"{root}/server/db/etcd"), needed | others)
    manifest = backup.published()
    assert manifest.bundle
    assert (set(manifest.bundle.files), list_bundle_findings(manifest)) == (
        {*needed, f"/etc/systemd/system/{unit}"},
        (),
    )
    assert backup.opened(manifest)[f"b/rootfs{root}/server/token"] == PASSWORD.encode()
    assert PASSWORD not in f"{manifest}{backup.result}{backup.notes}{backup.store.objects}"


def test_many_manifests_do_not_displace_the_token() -> None:
    request = build_request("k3s")
    manifests = {f"/var/lib/rancher/k3s/server/manifests/{number}.yaml": "a: b" for number in range(205)}
    manifest = prepare_backup(request, {**manifests, request.token: PASSWORD}).published()
    assert manifest.bundle
    assert (request.token in manifest.bundle.files, "too large" in list_bundle_findings(manifest)[0]) == (True, True)


def test_files_of_arguments_and_those_that_they_name_come_before_many_manifests() -> None:
    request = build_request("k3s")
    needed = {
        request.token: PASSWORD,
        "/etc/rancher/k3s/config.yaml": "kube-apiserver-arg:\n- admission-control-config-file=/srv/admission.yaml\n",
        "/srv/admission.yaml": "plugins:\n- name: PodSecurity\n  path: /srv/pod-security.yaml\n",
        "/srv/pod-security.yaml": "a: b",
    }
    manifests = {f"/var/lib/rancher/k3s/server/manifests/{number}.yaml": "a: b" for number in range(205)}
    manifest = prepare_backup(request, needed | manifests).published()
    assert manifest.bundle
    assert needed.keys() <= manifest.bundle.files.keys()


def test_charts_that_rke2_ships_are_left_out_without_a_finding() -> None:
    request, folder = build_request("rke2"), "/var/lib/rancher/rke2/server/manifests"
    files = {f"{folder}/rke2-cilium.yaml": "x" * 600_000, f"{folder}/rke2-cilium-config.yaml": "a: b"}
    manifest = prepare_backup(request, {**files, request.token: PASSWORD}).published()
    assert manifest.bundle
    assert ([path in manifest.bundle.files for path in files], list_bundle_findings(manifest)) == ([False, True], ())


def test_missing_token_degrades_the_backup() -> None:
    manifest = prepare_backup(build_request("k3s"), {}).published()
    assert list_bundle_findings(manifest)[0].startswith("the bundle lacks the token of a")


def test_consent_to_an_unencrypted_bundle_does_not_cover_the_token() -> None:
    request = build_request("k3s", recipients=[], bundle={"unencrypted": UNENCRYPTED_CONSENT})
    assert ("never stored unencrypted" in request.why_not, request.paths, request.units) == (True, (), ())


@pytest.mark.parametrize("ca_keys", [False, True])
def test_bundle_of_k0s_has_the_keys_of_authorities_only_with_ca_keys(ca_keys: bool) -> None:
    paths = ("/var/lib/k0s/pki/sa.key", "/etc/k0s/k0s.yaml", "/var/lib/k0s/manifests/app/app.yaml")
    files = dict.fromkeys((*paths, "/var/lib/k0s/pki/ca.key"), "text")
    manifest = prepare_backup(build_request("k0s", bundle={"ca_keys": ca_keys}), files).published()
    assert manifest.bundle
    assert {*paths, "/etc/systemd/system/k0scontroller.service"} <= set(manifest.bundle.files)
    assert ("/var/lib/k0s/pki/ca.key" in manifest.bundle.files) is ca_keys
