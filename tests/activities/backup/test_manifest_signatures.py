"""A manifest is signed, by a key that stays here; whose signature counts the inventory says."""

import re
import subprocess
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from activities.adapters.crypto.signatures import Ed25519SigningKey, SshSignatures, load_signing_key
from quorate.backup.catalogue import LATEST, Manifest, find_backup, load_manifests, parse_manifest
from quorate.backup.signatures import find_signature_problem, find_untrusted_backups, sign_manifest
from quorate.backup.signers import TrustedSigners
from quorate.common.errors import BadInput, Denied
from quorate.common.ssh_signatures import format_fingerprint, parse_signature
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from tests.support.backup.manifests import manifest
from tests.support.backup.signing import OWN_SIGNERS, SIGNING_KEY
from tests.support.cli.pages import read_page
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.surveyed_cluster import SurveyedCluster

SIGNATURES = SshSignatures()
OTHER = Ed25519SigningKey(Ed25519PrivateKey.generate())


def why(found: Manifest, *trusted: Ed25519SigningKey) -> str:
    return find_signature_problem(found, tuple(each.public_key for each in trusted), SIGNATURES)


def test_manifest_signed_by_trusted_key_is_accepted() -> None:
    found = sign_manifest(manifest(), SIGNING_KEY)
    assert sign_manifest(manifest(), SIGNING_KEY).encode() == found.encode()
    assert parse_manifest(found.encode(), found.manifest_key) == found
    assert why(found, OTHER, SIGNING_KEY) == ""
    assert format_fingerprint(SIGNING_KEY.public_key) in why(found, OTHER)


def test_changed_or_foreign_manifest_signature_is_refused_with_reason() -> None:
    found = sign_manifest(manifest(), SIGNING_KEY)
    assert why(manifest(), SIGNING_KEY) == "its manifest is not signed"
    assert "does not match" in why(found.model_copy(update={"revision": 42}), SIGNING_KEY)
    assert "not an SSH signature" in why(found.model_copy(update={"signature": "x"}), SIGNING_KEY)
    elsewhere = SIGNING_KEY.sign("quorate-approve", manifest().encode())
    assert "for 'quorate-approve'" in why(found.model_copy(update={"signature": elsewhere}), SIGNING_KEY)
    assert "does not match" in why(
        found.model_copy(update={"signature": sign_manifest(manifest(7), SIGNING_KEY).signature}), SIGNING_KEY
    )


def test_only_the_key_of_this_machine_counts_when_no_trusted_key_is_named() -> None:
    own, other, bare = sign_manifest(manifest(1), SIGNING_KEY), sign_manifest(manifest(2), OTHER), manifest(3)

    def list_untrusted(signers: TrustedSigners) -> list[str]:
        return list(find_untrusted_backups((own, other, bare), signers))

    assert list_untrusted(OWN_SIGNERS) == [other.id, bare.id]
    assert list_untrusted(TrustedSigners(SIGNATURES)) == [own.id, other.id, bare.id]
    assert list_untrusted(TrustedSigners(SIGNATURES, (OTHER.public_key,), OWN_SIGNERS.own)) == [own.id, bare.id]


def test_manifest_signature_can_be_verified_with_ssh_keygen(tmp_path: Path) -> None:
    """With the commands that the runbook gives for it."""
    (tmp_path / "manifest.json").write_bytes(sign_manifest(manifest(), SIGNING_KEY).encode())
    (tmp_path / "trust").write_text(f"quorate {SIGNING_KEY.public_key}\n")
    page = read_page("restore-cases")
    lines = re.findall(r"^(?:sed|printf) .+$", page, re.MULTILINE)
    assert len(lines) == 2
    by_hand = ["bash", "-ec", "\n".join(lines)]
    done = subprocess.run(by_hand, cwd=tmp_path, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
    changed = (tmp_path / "manifest.json").read_text().replace('"revision":41', '"revision":42')
    (tmp_path / "manifest.json").write_text(changed)
    assert subprocess.run(by_hand, cwd=tmp_path, capture_output=True, check=False).returncode


class TestSigningKey:
    def test_signing_key_is_created_once_with_private_mode(self, tmp_path: Path) -> None:
        path = tmp_path / "state" / "signing.key"
        assert load_signing_key(path).public_key == load_signing_key(path).public_key
        assert path.stat().st_mode & 0o777 == 0o600
        assert [each.name for each in path.parent.iterdir()] == ["signing.key"]
        assert parse_signature(load_signing_key(path).sign("n", b"text")).key == load_signing_key(path).public_key

    def test_unusable_signing_key_is_named(self, tmp_path: Path) -> None:
        path = tmp_path / "signing.key"
        path.write_text("nonsense")
        with pytest.raises(Denied, match="signing.key, cannot be used"):
            load_signing_key(path)


class TestSignatureGate:
    def plan(self, surveyed: SurveyedCluster, *trusted: Ed25519SigningKey, snapshot: str = LATEST) -> Plan:
        whole = inventory(surveyed.root)
        settings = whole.clusters["demo"].model_copy(update={"trust": tuple(each.public_key for each in trusted)})
        request = OperationRequest(
            "restore-1",
            "demo",
            settings,
            whole.stores["here"],
            "ann",
            RestoreOptions(snapshot=snapshot),
            ("quorum-healthy",),
        )
        return surveyed.surveyor().plan(request)

    def test_backup_signed_by_trusted_key_is_latest(self, tmp_path: Path) -> None:
        surveyed = SurveyedCluster(tmp_path)
        assert self.plan(surveyed, SIGNING_KEY).refusals == ()

    def test_untrusted_backup_is_not_latest_and_needs_override(self, tmp_path: Path) -> None:
        surveyed = SurveyedCluster(tmp_path)
        (only,) = load_manifests(surveyed.store, "demo")
        with pytest.raises(BadInput, match="has no snapshot latest"):
            self.plan(surveyed, OTHER)
        refused = self.plan(surveyed, OTHER, snapshot=only.id)
        assert [(gate.id, gate.overridable) for gate in refused.refusals] == [("manifest-unsigned", True)]
        assert find_backup((only,), LATEST, "demo", ()) == only

    def test_manifest_that_is_replaced_during_the_survey_needs_a_trusted_signature_too(self, tmp_path: Path) -> None:
        surveyed = SurveyedCluster(tmp_path)
        (only,) = load_manifests(surveyed.store, "demo")
        foreign = sign_manifest(only.model_copy(update={"signature": ""}), OTHER).encode()
        first_answer = iter([only.encode()])
        surveyed.store.gives_back = lambda key, data: (
            next(first_answer, foreign) if key == only.manifest_key else data
        )
        refused = self.plan(surveyed, SIGNING_KEY, snapshot=only.id)
        assert [gate.id for gate in refused.refusals] == ["manifest-unsigned"]
