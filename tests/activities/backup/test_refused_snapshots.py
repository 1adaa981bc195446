"""What is no sound snapshot of this cluster is refused by its name, by a verification and by a restore."""

import hashlib
import re
from collections.abc import Callable
from dataclasses import replace

import pytest
import zstandard
from temporalio.testing import ActivityEnvironment

from activities.backup.backup_verification import VerifyActivities
from quorate.backup.catalogue import Manifest, load_manifests
from quorate.backup_runbooks.verify import VerifyRequest, VerifyResult, VerifyStepInput
from quorate.common.errors import BadInput
from quorate.engine.options import RestoreOptions
from quorate.restore.runbook import OperationRequest
from tests.fakes.store import MemoryStores
from tests.support.backup.backup_steps import STORE_SETTINGS, BackupRun, filled_cluster
from tests.support.backup.signing import SIGNING_KEY, sign_anew
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.surveyed_cluster import SurveyedCluster, surveyed
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services

__all__ = ["surveyed"]
Change = Callable[[SurveyedCluster, Manifest], None]


def newest(surveyed: SurveyedCluster) -> Manifest:
    """A second backup, whose fate it is."""
    surveyed.backup_run.clock.sleep(60)
    surveyed.backup_run.carry_out()
    return load_manifests(surveyed.store, "demo")[-1]


def verified(surveyed: SurveyedCluster, *trust: str) -> VerifyResult:
    clock = replace(surveyed.backup_run.clock, now=surveyed.backup_run.clock.now + 86400)
    services = memory_services(lambda _: MemoryJournal(), stores=MemoryStores(surveyed.store), clock=clock)
    verifying, environment = VerifyActivities(services), ActivityEnvironment()
    task = VerifyStepInput(VerifyRequest("verify-1", "demo", STORE_SETTINGS, "ada", trust=trust), "choose", 1)
    task = replace(task, due=environment.run(verifying.due, task), step="verify", turn=2)
    return environment.run(verifying.verify, task)


def cut(surveyed: SurveyedCluster, manifest: Manifest) -> None:
    surveyed.store.objects[manifest.key] = surveyed.store.objects[manifest.key][:-9]


def empty(surveyed: SurveyedCluster, manifest: Manifest) -> None:
    surveyed.store.objects[manifest.key] = b""


def part(surveyed: SurveyedCluster, manifest: Manifest) -> None:
    """Of what a dead attempt has left under another name."""
    surveyed.store.objects[f"{manifest.key}.part"] = surveyed.store.objects.pop(manifest.key)


def anothers(surveyed: SurveyedCluster, manifest: Manifest) -> None:
    """Put where ours would be."""
    other = BackupRun(filled_cluster(), surveyed.store, name="other")
    other.carry_out()
    (theirs,) = [key for key in surveyed.store.objects if key.startswith("other/") and key.endswith("manifest.json")]
    surveyed.store.objects[manifest.manifest_key] = surveyed.store.objects[theirs]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (cut, "should have"),
        (empty, "should have .* found nothing"),
        (part, "should have .* found nothing"),
        (anothers, "is a misplaced copy of the manifest other/"),
    ],
    ids=["cut short", "empty", "part", "another cluster's"],
)
@pytest.mark.slow
def test_object_not_matching_manifest_is_reported_by_verify_and_not_restored(
    surveyed: SurveyedCluster, change: Change, message: str
) -> None:
    manifest = newest(surveyed)
    change(surveyed, manifest)
    result = verified(surveyed)
    assert result.outcome == "unsound"
    (finding,) = result.findings
    assert manifest.directory in finding
    assert re.search(message, finding)
    with pytest.raises(BadInput, match=f"has no snapshot {manifest.id}"):
        surveyed.plan(snapshot=manifest.id)
    assert surveyed.plan().chosen.snapshot.id != manifest.id


def test_snapshot_with_flipped_bit_is_quarantined_and_not_restored(surveyed: SurveyedCluster) -> None:
    manifest = newest(surveyed)
    data = surveyed.store.objects[manifest.key]
    surveyed.store.objects[manifest.key] = data[:-9] + bytes([data[-9] ^ 1]) + data[-8:]
    result = verified(surveyed)
    assert result.quarantined == (manifest.id,)
    assert manifest.id in result.findings[0]
    refusals = [each.id for each in surveyed.plan(snapshot=manifest.id).refusals]
    assert "quarantined" in refusals
    assert surveyed.plan().chosen.snapshot.id != manifest.id


def test_snapshot_without_hash_trailer_is_quarantined(surveyed: SurveyedCluster) -> None:
    """As etcdutl takes it with --skip-hash-check: nothing says any more that it is what etcd sent."""
    manifest = newest(surveyed)
    whole = zstandard.ZstdDecompressor().decompressobj().decompress(surveyed.store.objects[manifest.key])
    bare = whole[:-32]
    packed = zstandard.ZstdCompressor().compress(bare)
    said = {"size_bytes": len(bare), "sha256": hashlib.sha256(bare).hexdigest()}
    said |= {"stored_bytes": len(packed), "stored_sha256": hashlib.sha256(packed).hexdigest()}
    surveyed.store.objects[manifest.key] = packed
    surveyed.store.objects[manifest.manifest_key] = sign_anew(manifest.model_copy(update=said)).encode()
    result = verified(surveyed)
    assert result.quarantined == (manifest.id,)
    assert "cannot be a database followed by a sha256 of 32 bytes" in result.findings[0]
    assert "quarantined" in [each.id for each in surveyed.plan(snapshot=manifest.id).refusals]
    assert surveyed.plan().chosen.snapshot.id != manifest.id


def test_unsigned_backup_is_noted_by_verify_and_refused_by_restore(surveyed: SurveyedCluster) -> None:
    manifest = newest(surveyed)
    bare = manifest.model_copy(update={"signature": ""})
    surveyed.store.objects[manifest.manifest_key] = bare.encode()
    result = verified(surveyed, SIGNING_KEY.public_key)
    assert (result.outcome, manifest.id in result.verified, len(result.verified)) == ("sound", False, 1)
    assert result.notes == (f"{manifest.id} was not verified: its manifest is not signed",)
    whole = inventory(surveyed.root)
    settings = whole.clusters["demo"].model_copy(update={"trust": (SIGNING_KEY.public_key,)})
    for snapshot, gates in ((manifest.id, ["manifest-unsigned"]), ("latest", [])):
        request = OperationRequest(
            "restore-1",
            "demo",
            settings,
            whole.stores["here"],
            "ann",
            RestoreOptions(snapshot=snapshot),
            ("quorum-healthy",),
        )
        assert [gate.id for gate in surveyed.surveyor().plan(request).refusals] == gates
