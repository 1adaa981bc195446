"""Encrypted before it leaves, opened when it is read back, and closed wherever a key is not usable."""

from dataclasses import replace
from pathlib import Path

import pytest
import zstandard
from pyrage import decrypt

from activities.restore.survey import OPENED_BYTES, read_beginning
from quorate.backup.catalogue import Manifest, load_manifests, parse_manifest
from quorate.backup_runbooks.backup import NOT_DECRYPTED_NOTE
from quorate.common.errors import BadInput, Corrupt, Denied
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.inventory.parser import parse_inventory as parsed
from tests.fakes.store import MemoryStore
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.backup_steps import BackupRun, dump_snapshot, filled_cluster
from tests.support.backup.manifests import manifest as made
from tests.support.cluster.demo_cluster import INVENTORY, inventory
from tests.support.cluster.surveyed_cluster import SurveyedCluster


@pytest.fixture
def key(tmp_path: Path) -> AgeKeyFile:
    return AgeKeyFile(tmp_path)


@pytest.fixture
def other(tmp_path: Path) -> AgeKeyFile:
    return AgeKeyFile(tmp_path, "other.key")


def backup_run(*recipients: str, opens: tuple[str, ...]) -> BackupRun:
    return BackupRun(filled_cluster(), MemoryStore(), recipients=recipients, identities=opens)


def stored(at: BackupRun) -> MemoryStore:
    assert isinstance(at.store, MemoryStore)
    return at.store


def test_each_recipient_can_decrypt_backup_alone(key: AgeKeyFile, other: AgeKeyFile) -> None:
    at = backup_run(key.recipient, other.recipient, opens=(key.reference,))
    result, manifest = at.carry_out(), at.manifest()
    assert (result.outcome, manifest.outcome) == ("verified", "verified")
    assert manifest.key.endswith("/snapshot.db.zst.age")
    assert manifest.encryption
    assert manifest.encryption.recipients == (key.recipient, other.recipient)
    whole = stored(at).objects[manifest.key]
    for each in (key, other):
        packed = decrypt(whole, [each.identity])
        assert zstandard.ZstdDecompressor().decompressobj().decompress(packed) == dump_snapshot(at.cluster)  # type: ignore[arg-type]


def test_invalid_recipient_refuses_backup_before_snapshot(key: AgeKeyFile) -> None:
    at = backup_run(key.recipient, "age1typo", opens=(key.reference,))
    with pytest.raises(BadInput, match="age1typo cannot be used"):
        at.streamed()
    assert stored(at).objects == {}
    assert not [act for act in at.notes.acts if "snapshot" in act]


def test_backup_that_no_identity_opens_gets_no_manifest(key: AgeKeyFile, other: AgeKeyFile) -> None:
    at = backup_run(key.recipient, opens=(other.reference,))
    with pytest.raises(Denied, match="none of the identities can decrypt it"):
        at.read_back()
    assert load_manifests(at.store, at.name) == ()


@pytest.mark.parametrize("has_identity", [True, False], ids=["with-identity", "without-identity"])
def test_encrypted_backup_changed_by_store_gets_no_manifest(key: AgeKeyFile, has_identity: bool) -> None:
    at = backup_run(key.recipient, opens=(key.reference,) if has_identity else ())
    task = at.streamed()
    objects = stored(at).objects
    (name,) = [each for each in objects if each.endswith(".age")]
    objects[name] = objects[name][:-9] + bytes([objects[name][-9] ^ 1]) + objects[name][-8:]
    with pytest.raises(Corrupt):
        at.environment.run(at.snapshots.read_back, replace(task, turn=3, step="read-back"))


def test_encrypted_backup_without_identity_is_degraded(key: AgeKeyFile) -> None:
    at = backup_run(key.recipient, opens=())
    result, manifest = at.carry_out(), at.manifest()
    assert (result.outcome, result.findings) == ("degraded", (NOT_DECRYPTED_NOTE,))
    assert not manifest.verification.decrypted


def test_manifest_of_unencrypted_backup_has_no_encryption_fields() -> None:
    before = made(41)
    text = before.encode()
    assert (b"encryption" in text, b"decrypted" in text) == (False, False)
    assert parse_manifest(text, before.manifest_key) == before


def test_encryption_in_manifest_requires_key_with_age_suffix(key: AgeKeyFile) -> None:
    at = backup_run(key.recipient, opens=(key.reference,))
    at.carry_out()
    manifest = at.manifest()
    with pytest.raises(ValueError, match="do not belong together"):
        Manifest.model_validate({**manifest.model_dump(), "key": manifest.key.removesuffix(".age")})


class TestDecryptionGate:
    @pytest.fixture
    def surveyed(self, tmp_path: Path, key: AgeKeyFile) -> SurveyedCluster:
        """The newest backup is encrypted."""
        found = SurveyedCluster(tmp_path)
        found.backup_run.recipients, found.backup_run.identities = (key.recipient,), (key.reference,)
        found.backup_run.clock.sleep(60)
        found.backup_run.carry_out()
        return found

    def plan(self, surveyed: SurveyedCluster, *identities: str, snapshot: str = "latest") -> Plan:
        whole = inventory(surveyed.root)
        settings = whole.clusters["demo"]
        policy = settings.backup.model_copy(update={"identities": identities})
        return surveyed.surveyor().plan(
            OperationRequest(
                "restore-1",
                "demo",
                settings.model_copy(update={"backup": policy}),
                whole.stores["here"],
                "ann",
                RestoreOptions(snapshot=snapshot),
                ("quorum-healthy",),
            )
        )

    def test_restore_plan_of_encrypted_backup_contains_identities(
        self, surveyed: SurveyedCluster, key: AgeKeyFile
    ) -> None:
        plan = self.plan(surveyed, key.reference)
        assert plan.refusals == ()
        assert plan.chosen.snapshot.recipients == (key.recipient,)
        assert plan.chosen.snapshot.identities == (key.reference,)

    def test_restore_of_backup_without_usable_identity_is_refused(
        self, surveyed: SurveyedCluster, other: AgeKeyFile
    ) -> None:
        for identities, said in (
            ((other.reference,), "none of the identities can decrypt it"),
            ((), "no identity is configured"),
            (("file:/nowhere/age.key",), "No such file"),
        ):
            (gate,) = self.plan(surveyed, *identities).refusals
            assert (gate.id, gate.overridable, said in gate.evidence) == ("sealed", False, True)

    def test_earlier_unencrypted_backup_can_still_be_restored(self, surveyed: SurveyedCluster) -> None:
        earlier = load_manifests(surveyed.store, "demo")[0]
        plan = self.plan(surveyed, snapshot=earlier.id)
        assert "sealed" not in {gate.id for gate in plan.refusals}
        assert (plan.chosen.snapshot.recipients, plan.chosen.snapshot.identities) == ((), ())


def test_only_beginning_of_backup_is_fetched_to_test_identities() -> None:
    taken: list[int] = []

    def chunks():  # type: ignore[no-untyped-def]
        for number in range(100):
            taken.append(number)
            yield bytes(OPENED_BYTES // 4)

    assert len(list(read_beginning(chunks()))) == 4
    assert len(taken) == 4


@pytest.mark.parametrize(
    ("backup", "message"),
    [
        ("recipients: [AGE-SECRET-KEY-1ABC]", "age1"),
        ("recipients: [age1abc, age1abc]", "listed twice: age1abc"),
        ("identities: [/etc/age.key]", "file:/absolute/path"),
    ],
)
def test_invalid_encryption_key_in_inventory_is_refused_with_line_number(
    tmp_path: Path, backup: str, message: str
) -> None:
    text = INVENTORY.format(state=tmp_path, store=tmp_path).replace("{store: here}", f"{{store: here, {backup}}}")
    with pytest.raises(BadInput) as raised:
        parsed(text, "quorate.yaml")
    assert message in str(raised.value)
    assert "quorate.yaml:14: " in str(raised.value)
    assert "SECRET" not in str(raised.value)
