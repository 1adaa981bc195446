"""Damage of a bundle is recorded in the store and shown everywhere, and the snapshot still counts."""

import re
from dataclasses import replace
from datetime import timedelta

import pytest
from pyrage import x25519
from temporalio.testing import ActivityEnvironment

from activities.backup.backup_verification import VerifyActivities
from activities.cluster.survey import build_listing
from quorate.backup.catalogue import BackupIndex, load_backup_index
from quorate.backup_runbooks.verify import VerifyRequest, VerifyResult, VerifyStepInput
from quorate.common.errors import Unreachable
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.rules import diagnose_backups
from tests.support.backup.backup_steps import STORE_SETTINGS
from tests.support.backup.backup_with_bundle import BundleBackup
from tests.support.cluster.cluster_states import HEALTHY
from tests.support.cluster.distribution_clusters import RECIPIENT, build_inventory
from worker.daemon.monitoring.fleet_observations import reduce_catalogue
from worker.service.doctor.protection import check_site_loss

RELEASED_MARK = re.compile(r"/marks/\d{8}T\d{6}Z-(verified|restored|quarantined|protected|unprotected|pruned)$")


class StoredBundle:
    def __init__(self, identity: str, key: x25519.Identity) -> None:
        self.backup = BundleBackup(key=key, identities=(identity,))
        self.manifest, self.store = self.backup.published(), self.backup.store
        assert self.manifest.bundle
        self.key, self.identity = self.manifest.bundle.key, identity
        self.content = self.store.objects[self.key]

    @property
    def index(self) -> BackupIndex:
        return load_backup_index(self.store, "prod")

    def verify(self, within_s: float = 86400.0) -> VerifyResult:
        verifying = VerifyActivities(replace(self.backup.backup_run.services, tick=lambda _: None))
        request = VerifyRequest("verify-1", "prod", STORE_SETTINGS, "ada", (self.identity,), verify_within_s=within_s)
        task, environment = VerifyStepInput(request, "choose", 1), ActivityEnvironment()
        return environment.run(verifying.verify, replace(task, due=environment.run(verifying.due, task)))


@pytest.fixture
def stored(tmp_path) -> StoredBundle:
    (tmp_path / "key").write_text(str(key := x25519.Identity.generate()))
    return StoredBundle(f"file:{tmp_path}/key", key)


@pytest.mark.parametrize("offset", [40, -1], ids=["header", "content"])
def test_damaged_bundle_stays_due_until_it_is_sound_again(stored: StoredBundle, offset: int) -> None:
    damaged = bytearray(stored.content)
    damaged[offset] ^= 1
    stored.store.objects[stored.key] = bytes(damaged)
    for result in (stored.verify(0), stored.verify()):
        assert (result.outcome, result.verified, result.newest) == ("unsound", (), stored.manifest.id)
    assert stored.index.standing(stored.manifest).words == ("bundle damaged",)
    assert [found[1] for key in stored.store.objects if (found := RELEASED_MARK.search(key))] == ["verified"]
    stored.store.objects[stored.key] = stored.content
    assert (stored.verify().verified, stored.index.damaged_bundles) == ((stored.manifest.id,), frozenset())


def test_missing_bundle_is_seen_without_a_verification(stored: StoredBundle) -> None:
    del stored.store.objects[stored.key]
    cluster = build_inventory(None, recipients=[RECIPIENT], bundle={"ca_keys": True}).clusters["demo"]
    for listing in (build_listing(stored.index, {}), reduce_catalogue(stored.index, {}, 0)):
        seen = replace(HEALTHY, listing=listing)
        case = DiagnosisContext("prod", cluster, seen, stored.manifest.created_at + timedelta(minutes=1))
        assert (case.newest, "bundle-damaged" in {each.id for each in diagnose_backups(case)}) == (
            stored.manifest,
            True,
        )
        assert "is missing or damaged" in check_site_loss("prod", cluster, seen).evidence
    assert stored.verify().outcome == "unsound"


def test_bundle_that_cannot_be_read_now_gets_no_mark(stored: StoredBundle) -> None:
    def fail_bundle(key: str, data: bytes) -> bytes:
        if key == stored.key:
            raise Unreachable("the store is away")
        return data

    stored.store.gives_back = fail_bundle
    assert (stored.verify(0).outcome, stored.index.marks) == ("degraded", {})
