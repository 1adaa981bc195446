"""What a backup stores only with consent, and what its bundle has by default."""

import io
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from quorate.backup.bundle import UNLISTED_API_SERVERS
from quorate.backup.catalogue import Encryption, Manifest, ManifestBundle, load_manifests
from quorate.backup.encryption_consent import UNENCRYPTED_FINDING, UNENCRYPTED_LINE, has_unencrypted_backups
from quorate.backup.recovery_kit import has_ca_keys, lacked_ca_keys
from quorate.backup.request import ApiMachine, BackupRequest
from quorate.backup.signatures import sign_manifest
from quorate.common.errors import NotApproved, Refusal
from quorate.engine.gates import SUDO_CONSENT_NOTE, describe_exposed_secrets, name_exposed_secrets
from quorate.engine.operation import OperationRequest, consent_to_sudo_log
from quorate.engine.options import RestoreOptions
from quorate.inventory.backup_policy import UNENCRYPTED_BACKUP_CONSENT, UNENCRYPTED_CONSENT, Backup
from quorate.remote.command import build_node
from quorate.remote.sudo_log import build_sudo_log_refusal
from quorate.rolling.rolling_plan import BACKUP_STEP
from tests.fakes.machine import Machine
from tests.fakes.store import MemoryStore
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.backup_steps import BackupRun
from tests.support.backup.backup_with_bundle import BUNDLE_REQUEST, ENCRYPTION_KEY, BundleBackup, machines_with_files
from tests.support.backup.manifests import prod_manifest, store_with
from tests.support.backup.signing import FOREIGN_KEY, OWN_SIGNERS, SIGNING_KEY
from tests.support.cluster.demo_cluster import inventory, node
from tests.support.demo_plans import plan
from worker.cli.common.context import CliContext
from worker.cli.common.operation_options import SharedOptions
from worker.cli.common.sudo_consent import plan_with_consent

CA_KEY, CERTIFICATE = "/etc/kubernetes/pki/ca.key", "/etc/etcd/ca.crt"
SETTINGS = inventory(Path("/unused")).cluster("demo")


class UndecidedBackup(BackupRun):
    """A backup whose inventory has neither recipients nor the sentence."""

    changes: dict[str, Any]

    def request(self) -> BackupRequest:
        return replace(super().request(), is_encryption_undecided=True, **self.changes)


def build_undecided(store: MemoryStore, **changes: Any) -> UndecidedBackup:
    backup = UndecidedBackup(store=store)
    backup.changes = changes
    return backup


def build_bundled(files: dict[str, str]) -> Manifest:
    """Build a manifest whose bundle has each path of the nodes with these one-letter names."""
    bundle = ManifestBundle(
        key=f"{prod_manifest().directory}/bundle.tar.zst.age",
        size_bytes=1,
        sha256="0" * 64,
        stored_bytes=1,
        stored_sha256="0" * 64,
        files={path: tuple(names) for path, names in files.items()},
    )
    return prod_manifest().model_copy(update={"bundle": bundle})


@pytest.mark.parametrize(
    ("fields", "is_undecided"),
    [
        ({}, True),
        ({"unencrypted": UNENCRYPTED_BACKUP_CONSENT}, False),
        ({"bundle": {"unencrypted": UNENCRYPTED_CONSENT}}, False),
    ],
)
def test_only_a_sentence_permits_backups_without_recipients(fields: dict[str, Any], is_undecided: bool) -> None:
    assert Backup.model_validate({"store": "here", **fields}).is_encryption_undecided is is_undecided


@pytest.mark.parametrize("changes", [{}, {"actor": "schedule", "is_required": True}])
def test_first_unencrypted_backup_is_refused_with_both_lines(changes: dict[str, Any]) -> None:
    store = MemoryStore()
    with pytest.raises(Refusal, match=rf"`recipients: \[PUBLIC_KEY\]`, or `{UNENCRYPTED_LINE}`"):
        build_undecided(store, **changes).carry_out()
    assert not store.objects


def test_cluster_with_unencrypted_backups_goes_on_as_degraded() -> None:
    store = MemoryStore()
    earlier = BackupRun(store=store)
    earlier.clock.now -= 60
    earlier.carry_out()
    result = build_undecided(store).carry_out()
    assert (result.outcome, result.findings) == ("degraded", (UNENCRYPTED_FINDING,))
    assert len(load_manifests(store, "prod")) == 2


@pytest.mark.parametrize("actor", ["ada", "remedy:nospace"])
def test_backup_for_a_repair_is_not_refused_and_permits_no_other(actor: str) -> None:
    store = MemoryStore()
    assert build_undecided(store, actor=actor, is_required=True).carry_out().outcome == "degraded"
    with pytest.raises(Refusal):
        build_undecided(store).carry_out()


@pytest.mark.parametrize("changes", [{"operation": "restore-1"}, {"encryption": Encryption(recipients=("age1",))}])
def test_encrypted_backups_and_those_of_a_restore_permit_no_unencrypted_one(changes: dict[str, Any]) -> None:
    manifest = prod_manifest().model_copy(update={**changes, "signature": ""})
    assert not has_unencrypted_backups([sign_manifest(manifest, SIGNING_KEY)], OWN_SIGNERS)


def test_manifest_of_a_stranger_permits_no_unencrypted_backup() -> None:
    manifest = prod_manifest().model_copy(update={"signature": ""})
    assert not has_unencrypted_backups([manifest, sign_manifest(manifest, FOREIGN_KEY)], OWN_SIGNERS)


@pytest.mark.parametrize(
    ("bundles", "is_lacking"),
    [
        ([], False),
        ([{CERTIFICATE: "ab"}], True),
        ([{CERTIFICATE: "ab"}, {CA_KEY: "a"}], False),
        ([{CA_KEY: "a"}, {CERTIFICATE: "ab"}], True),
        ([{CA_KEY: "a"}, {CERTIFICATE: "b"}], False),  # the node with the key was down
    ],
)
def test_earlier_bundles_tell_whether_the_keys_were_left_out(bundles: list[dict[str, str]], is_lacking: bool) -> None:
    assert lacked_ca_keys([*map(build_bundled, bundles), prod_manifest()]) is is_lacking


@pytest.mark.parametrize("has_keyless_bundle", [False, True])
def test_bundle_has_the_keys_by_default_unless_an_earlier_one_lacks_them(has_keyless_bundle: bool) -> None:
    store = store_with(build_bundled({CERTIFICATE: "abc"})) if has_keyless_bundle else MemoryStore()
    stored = BundleBackup(replace(BUNDLE_REQUEST, has_default_ca_keys=True), store=store).bundled().bundled
    assert stored
    assert (CERTIFICATE in stored.files, CA_KEY in stored.files) == (True, not has_keyless_bundle)


def test_bundle_has_the_files_of_an_api_server_on_another_machine() -> None:
    machine = ApiMachine(node("d"), "kube-apiserver.service")
    backup = BundleBackup(replace(BUNDLE_REQUEST, ca_keys=True, api_machines=(machine,)))
    files = {
        "/etc/systemd/system/kube-apiserver.service": "[Service]",
        "/etc/kubernetes/pki/enc.yaml": ENCRYPTION_KEY,
    }
    backup.backup_run.machines["d"] = Machine("d", files)
    manifest = backup.published()
    stored = backup.opened(manifest)
    assert {path: stored[f"d/rootfs{path}"].decode() for path in files} == files
    assert has_ca_keys(manifest)


def test_backup_is_degraded_while_no_machine_of_an_api_server_is_known() -> None:
    assert (
        UNLISTED_API_SERVERS
        in BundleBackup(replace(BUNDLE_REQUEST, has_unlisted_api_servers=True)).published().findings
    )


def test_backup_has_no_bundle_if_sudo_would_record_it() -> None:
    machines = {name: replace(each, is_sudo_logged=True) for name, each in machines_with_files().items()}
    backup = BundleBackup(machines=machines)
    manifest = backup.published()
    assert (manifest.bundle, manifest.outcome) == (None, "degraded")
    assert "allow_sudo_log: true" in manifest.findings[0]
    assert not any("tar" in act.split() for act in backup.notes.acts)


@pytest.mark.parametrize("is_logged", [False, True])
def test_plan_of_a_restore_names_the_log_of_sudo_and_keeps_its_digest(is_logged: bool) -> None:
    quiet = plan()
    request = OperationRequest("restore-1", "demo", SETTINGS, quiet.chosen.store, "ann", RestoreOptions())
    shares = tuple(replace(each, is_sudo_logged=is_logged and each.member == "b") for each in quiet.chosen.shares)
    named = name_exposed_secrets(replace(quiet, chosen=replace(quiet.chosen, shares=shares)), request)
    assert [each[:9] for each in named.losses[len(quiet.losses) :]] == ["sudo on b"] * is_logged
    assert named.chosen.digest() == quiet.chosen.digest()
    assert name_exposed_secrets(quiet, consent_to_sudo_log(request)).losses[-1] == SUDO_CONSENT_NOTE


@pytest.mark.parametrize(("confirm", "typed", "reads"), [("demo", "", True), ("", "demo", True), ("", "no", False)])
def test_plan_that_needs_secrets_reads_them_only_after_a_confirmation(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], confirm: str, typed: str, reads: bool
) -> None:
    consents = list[bool]()

    def make_plan(asked: OperationRequest) -> None:
        machine = build_node("demo", asked.settings, asked.settings.members[0])
        consents.append(machine.ssh.allow_sudo_log)
        if not machine.ssh.allow_sudo_log:
            raise build_sudo_log_refusal(machine.name)

    monkeypatch.setattr("sys.stdin", io.StringIO(f"{typed}\n"))
    request = OperationRequest("restore-1", "demo", SETTINGS, plan().chosen.store, "ann", RestoreOptions())
    with nullcontext() if reads else pytest.raises(NotApproved):
        plan_with_consent(CliContext(), SharedOptions(confirm=confirm), request, make_plan)
    assert (consents, "sudo on a records" in capsys.readouterr().err) == ([False, *[True] * reads], True)


@pytest.mark.parametrize("verb", ["members.take", BACKUP_STEP.verb])
def test_plan_names_a_snapshot_that_it_stores_unencrypted_without_consent(verb: str) -> None:
    chosen = replace(plan().chosen, steps=(replace(BACKUP_STEP, verb=verb),))
    (loss,) = describe_exposed_secrets(chosen, SETTINGS.model_copy(update={"backup": Backup(store="here")}))
    assert ("unencrypted snapshot" in loss, list(describe_exposed_secrets(chosen, SETTINGS))) == (True, [])


def test_manifest_of_an_encrypted_backup_shows_a_second_directory_only_for_kubernetes(tmp_path: Path) -> None:
    key = AgeKeyFile(tmp_path)
    backup = BackupRun(recipients=(key.recipient,), identities=(key.reference,))
    backup.cluster.add("/sessions/s3cr3t/user", b"ada")
    backup.carry_out()
    assert b"s3cr3t" not in backup.manifest().encode()
    assert {"/registry/pods", "/sessions"} <= backup.manifest().live.keys()
