"""The survey before a restore onto new machines, on in-memory machines and with a real bundle."""

import socket
import time
from hashlib import sha256
from pathlib import Path

import pytest
import yaml
import zstandard

from activities.adapters.crypto.x509 import X509Reader
from activities.adapters.crypto.x509_issue import X509Issuer
from activities.adapters.local.local_secrets import LocalSecrets
from activities.site.bundle_opening import BundleOpener
from activities.site.site_survey import SiteSurveyor
from quorate.backup.bundle import write_bundle_tar
from quorate.backup.catalogue import ManifestBundle, load_manifests
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store
from tests.fakes.etcd import FakeCluster
from tests.fakes.machine import FakeHosts, Machine
from tests.support.backup_steps import AGE_CIPHER
from tests.support.lost_site import NEW, OLD, build_entry, pack_node
from tests.support.signing import sign_anew
from tests.support.surveyed_cluster import SurveyedCluster

OLD_PORT = (OLD["a"], 2379)


def build_lost_cluster(root: Path) -> SurveyedCluster:
    """Build a cluster whose only backup has a bundle, and whose new machines run no etcd."""
    lost = SurveyedCluster(root)
    (manifest,) = load_manifests(lost.store, "demo")
    nodes = (pack_node(name, host, OLD, has_ca_key=True) for name, host in OLD.items())
    tar = b"".join(write_bundle_tar(yaml.safe_dump({"clusters": {"demo": build_entry(OLD)}}), nodes))
    packed = zstandard.compress(tar)
    bundle = ManifestBundle(
        key=f"{manifest.directory}/bundle.tar.zst",
        size_bytes=len(tar),
        sha256=sha256(tar).hexdigest(),
        stored_bytes=len(packed),
        stored_sha256=sha256(packed).hexdigest(),
        files={},
    )
    lost.store.objects[bundle.key] = packed
    lost.store.objects[manifest.manifest_key] = sign_anew(manifest.model_copy(update={"bundle": bundle})).encode()
    lost.backup_run.cluster = FakeCluster(silent=set(NEW))
    return lost


@pytest.mark.parametrize("is_running", [True, False], ids=["running", "off"])
def test_restore_is_refused_while_the_old_site_answers_only_this_machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_running: bool
) -> None:
    def connect(address: tuple[str, int], _timeout_s: float) -> socket.socket:
        if not (is_running and address == OLD_PORT):
            raise ConnectionRefusedError
        return socket.socket()

    monkeypatch.setattr(socket, "create_connection", connect)  # the old addresses are not ours to dial
    surveyor = build_lost_cluster(tmp_path).surveyor(FakeHosts({name: Machine(name) for name in NEW}))
    opener = BundleOpener(AGE_CIPHER, LocalSecrets({}), X509Reader(), X509Issuer(), time)
    settings, options = Cluster.model_validate(build_entry(NEW)), RestoreOptions("demo/latest")
    request = OperationRequest("restore-1", "new", settings, Store(directory="/store"), "ann", options)
    plan = SiteSurveyor(surveyor, opener, {}).plan_restore(request)
    evidence = {gate.id: gate.evidence for gate in plan.refusals}.get("old-site-answers", "")
    assert evidence.rpartition(": ")[2] == ("10.0.0.1:2379 from this machine" if is_running else "")
