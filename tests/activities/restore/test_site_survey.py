"""The survey before a restore onto new machines, on in-memory machines and with a real bundle."""

import socket
import time
from datetime import timedelta
from hashlib import sha256
from pathlib import Path

import pytest
import yaml
import zstandard

from activities.adapters.crypto.x509 import X509Issuer, X509Reader
from activities.adapters.local.local_secrets import LocalSecrets
from activities.restore.site.survey import BundleOpener, SiteSurveyor
from quorate.backup.bundle import write_bundle_tar
from quorate.backup.catalogue import Manifest, ManifestBundle, load_manifests
from quorate.common.errors import Corrupt
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store
from tests.fakes.etcd import FakeCluster
from tests.fakes.machine import FakeHosts, Machine
from tests.support.backup.backup_steps import AGE_CIPHER
from tests.support.backup.signing import sign_anew
from tests.support.cluster.surveyed_cluster import SurveyedCluster
from tests.support.restore.lost_site import NEW, OLD, build_entry, pack_node

OLD_PORT = (OLD["a"], 2379)


def build_lost_cluster(root: Path, *, has_newer_backup: bool = False) -> SurveyedCluster:
    """Build a cluster whose backups have a bundle, and whose new machines run no etcd."""
    lost = SurveyedCluster(root)
    (manifest,) = load_manifests(lost.store, "demo")
    add_bundle(lost, manifest)
    if has_newer_backup:
        add_bundle(lost, copy_as_newer(lost, manifest))
    lost.backup_run.cluster = FakeCluster(silent=set(NEW))
    return lost


def copy_as_newer(lost: SurveyedCluster, manifest: Manifest) -> Manifest:
    older_name, newer_name = manifest.id.partition("/")[2], f"20270115T090000Z-{manifest.revision + 5}"
    renamed = Manifest.model_validate_json(manifest.encode().replace(older_name.encode(), newer_name.encode()))
    later = manifest.created_at + timedelta(hours=1)
    newer = renamed.model_copy(update={"revision": manifest.revision + 5, "created_at": later})
    lost.store.objects[newer.key] = lost.store.objects[manifest.key]
    return newer


def add_bundle(lost: SurveyedCluster, manifest: Manifest) -> None:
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


def plan_site(lost: SurveyedCluster, snapshot: str = "demo/latest") -> Plan:
    surveyor = lost.surveyor(FakeHosts({name: Machine(name) for name in NEW}))
    opener = BundleOpener(AGE_CIPHER, LocalSecrets({}), X509Reader(), X509Issuer(), time)
    settings, options = Cluster.model_validate(build_entry(NEW)), RestoreOptions(snapshot)
    request = OperationRequest("restore-1", "new", settings, Store(directory="/store"), "ann", options)
    return SiteSurveyor(surveyor, opener, {}).plan_restore(request)


@pytest.fixture
def two_backups(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> tuple[SurveyedCluster, Manifest, Manifest]:
    def refuse(*_arguments: object) -> socket.socket:
        raise ConnectionRefusedError

    monkeypatch.setattr(socket, "create_connection", refuse)  # the old addresses are not ours to dial
    lost = build_lost_cluster(tmp_path, has_newer_backup=True)
    older, newer = sorted(load_manifests(lost.store, "demo"), key=lambda each: each.revision)
    return lost, older, newer


def test_latest_skips_a_backup_whose_bundle_is_damaged_and_names_the_loss(two_backups) -> None:
    lost, older, newer = two_backups
    assert plan_site(lost).snapshot.id == newer.id
    del lost.store.objects[newer.bundle.key]
    plan = plan_site(lost)
    assert (plan.snapshot.id, plan.chosen.bundle.key) == (older.id, older.bundle.key)
    assert f"after revision {older.revision}, although {newer.id} has revision {newer.revision}" in plan.losses[-1]
    assert plan.high_water == newer.revision


@pytest.mark.parametrize("is_named", [False, True])
def test_damage_that_no_mark_records_leads_to_the_older_backup(two_backups, is_named: bool) -> None:
    lost, older, newer = two_backups
    lost.store.objects[newer.bundle.key] = bytes(newer.bundle.stored_bytes)
    with pytest.raises(Corrupt) as caught:
        plan_site(lost, newer.id if is_named else "demo/latest")
    assert caught.value.advice.arguments == ("new", "--snapshot", older.id)


@pytest.mark.parametrize("is_running", [True, False], ids=["running", "off"])
def test_restore_is_refused_while_the_old_site_answers_only_this_machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_running: bool
) -> None:
    def connect(address: tuple[str, int], _timeout_s: float) -> socket.socket:
        if not (is_running and address == OLD_PORT):
            raise ConnectionRefusedError
        return socket.socket()

    monkeypatch.setattr(socket, "create_connection", connect)  # the old addresses are not ours to dial
    plan = plan_site(build_lost_cluster(tmp_path))
    evidence = {gate.id: gate.evidence for gate in plan.refusals}.get("old-site-answers", "")
    assert evidence.rpartition(": ")[2] == ("10.0.0.1:2379 from this machine" if is_running else "")
