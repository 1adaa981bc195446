"""Each full backup proves the change log before it."""

from dataclasses import replace
from pathlib import Path

import pytest
from temporalio.testing import ActivityEnvironment

from activities.backup.backup_verification import VerifyActivities
from activities.backup.log_proof import KEPT_FOLDER
from quorate.backup_runbooks.verify import DueVerifications, VerifyRequest, VerifyResult, VerifyStepInput
from quorate.continuous.changes import Change, Transaction
from tests.fakes.etcd import FakeCluster
from tests.fakes.store import MemoryStore
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.backup_steps import STORE_SETTINGS, BackupRun
from tests.support.continuous.change_log import build_change_log, write_log
from tests.support.continuous.folds import build_put, write_snapshot

KEYS_BETWEEN = 3


class LoggedBackups:
    """Three backups of a cluster that creates one key with each revision, and the transactions between them."""

    def __init__(self, folder: Path, key: AgeKeyFile | None = None) -> None:
        self.folder, self.store, cluster = folder, MemoryStore(), FakeCluster()
        self.backup_run, self.log = BackupRun(cluster, self.store), build_change_log(self.store, "prod")
        if key:
            self.backup_run.recipients, self.backup_run.identities = (key.recipient,), (key.reference,)
        self.transactions: list[Transaction] = []
        self.due = DueVerifications()
        self.accepted: dict[str, dict[str, str]] = {}
        records, clock = {}, self.backup_run.clock
        cluster.sends = lambda _: iter([write_snapshot({b"key": records, b"meta": {}})])
        for _ in range(3):
            for _ in range(KEYS_BETWEEN):
                key = b"/key/%d" % (cluster.revision + 1)
                revision = cluster.add(key.decode(), b"v")
                records.update([build_put(revision, key)])
                clock.now += 60
                self.transactions.append(
                    Transaction(revision, (Change(key, b"v", revision, 1),), clock.now, clock.now)
                )
            self.backup_run.carry_out()
        del self.transactions[:KEYS_BETWEEN]
        self.backups = self.log.read_backups()

    def write_log(self) -> None:
        write_log(self.log, self.backups[0], self.transactions, per_segment=KEYS_BETWEEN)

    def verify(self, within_s: float = 86400.0, accepted: str = "") -> VerifyResult:
        services = replace(self.backup_run.services, fold_directory=self.folder)
        activities = VerifyActivities(services, self.accepted.get, self.accepted.__setitem__)
        request = VerifyRequest("verify-1", "prod", STORE_SETTINGS, "ada", verify_within_s=within_s, proves_log=True)
        request = replace(request, identities=self.backup_run.identities, accepted=accepted)
        return ActivityEnvironment().run(activities.verify, VerifyStepInput(request, "verify", 2, self.due))

    def damage_object(self, key: str) -> None:
        data = self.store.objects[key]
        self.store.objects[key] = data[:-9] + bytes([data[-9] ^ 1]) + data[-8:]

    def list_ranges(self) -> list[tuple[int, int]]:
        return [(each.first, each.last) for each in self.log.read_index().list_ranges(self.backups)]


@pytest.fixture
def site(tmp_path: Path) -> LoggedBackups:
    return LoggedBackups(tmp_path)


def test_each_part_of_the_log_is_proved_once_unless_all_are_asked_for(site: LoggedBackups) -> None:
    site.write_log()
    result = site.verify()
    assert (result.outcome, result.log_proved) == ("sound", (site.backups[2].id, site.backups[1].id))
    assert site.verify().log_proved == ()
    assert site.verify(within_s=0.0).log_proved == result.log_proved


def test_proofs_still_count_when_the_backup_between_them_is_removed(site: LoggedBackups) -> None:
    site.write_log()
    site.verify()
    del site.store.objects[site.backups[1].manifest_key]
    assert site.verify().log_proved == ()


@pytest.mark.parametrize("wrong", [{"value": b"hunter2"}, {"key": b"/other"}, {"version": 7}])
def test_part_that_differs_is_quarantined_and_the_next_part_stays(site: LoggedBackups, wrong: dict) -> None:
    first = site.transactions[0]
    site.transactions[0] = replace(first, changes=(replace(first.changes[0], **wrong),))
    site.write_log()
    result = site.verify()
    assert (result.outcome, result.log_proved, result.quarantined) == ("unsound", (site.backups[2].id,), ())
    assert "is quarantined" in result.findings[0] and "hunter2" not in result.findings[0]
    assert site.list_ranges() == [(4, 4), (7, 10)]


@pytest.mark.parametrize("is_segment", [True, False])
def test_damaged_object_is_a_finding_and_quarantines_no_log(site: LoggedBackups, *, is_segment: bool) -> None:
    site.write_log()
    key = site.log.read_index().chains[0].segments[0].key if is_segment else site.backups[0].key
    site.damage_object(key)
    result = site.verify()
    assert (result.outcome, result.log_proved) == ("unsound", (site.backups[2].id,))
    assert "was not proved" in result.findings[0]
    assert site.list_ranges() == [(4, 10)]


def test_accepted_segment_stays_a_note_and_hides_no_other_damage(site: LoggedBackups) -> None:
    site.write_log()
    first, second = site.log.read_index().chains[0].segments
    site.damage_object(second.key)
    (finding,) = site.verify().findings
    assert finding.endswith("you can accept it: quorate snapshots verify prod --accept why")
    assert site.verify(accepted="a bad disk").outcome == "sound"
    manifest = site.store.objects.pop(site.backups[1].manifest_key)  # as the retention does
    result = site.verify()
    assert (result.outcome, result.findings) == ("sound", ())
    assert result.notes[-1].startswith("ada has accepted this (a bad disk): the change log between")
    site.store.objects[site.backups[1].manifest_key] = manifest
    site.damage_object(first.key)
    result = site.verify(within_s=0.0)
    assert (result.outcome, len(result.damage)) == ("unsound", 1)


@pytest.mark.parametrize(("number", "outcome"), [(0, "sound"), (2, "unsound")])
def test_damaged_backup_can_be_accepted_only_if_a_newer_one_counts(
    site: LoggedBackups, number: int, outcome: str
) -> None:
    site.damage_object(site.backups[number].key)
    site.due = DueVerifications(tuple(each.id for each in site.backups))
    assert site.verify(within_s=0.0, accepted="a bad disk").outcome == outcome


def test_backup_that_the_log_has_not_reached_is_left_for_the_next_run(site: LoggedBackups) -> None:
    del site.transactions[-1]
    site.write_log()
    result = site.verify()
    assert (result.outcome, result.log_proved) == ("sound", (site.backups[1].id,))


@pytest.mark.parametrize("is_kept_file_damaged", [False, True])
def test_proof_downloads_each_encrypted_backup_once(tmp_path: Path, is_kept_file_damaged: bool) -> None:
    site, downloads = LoggedBackups(tmp_path, AgeKeyFile(tmp_path)), []
    site.write_log()

    def note_download(key: str, data: bytes) -> bytes:
        downloads.append(key)
        return data

    site.store.gives_back = note_download
    newest = site.store.objects.pop(site.backups[2].manifest_key)
    assert site.verify().log_proved == (site.backups[1].id,)
    (kept,) = (tmp_path / KEPT_FOLDER).glob("*/*")
    assert kept.read_bytes() == site.store.objects[site.backups[1].key]
    if is_kept_file_damaged:
        kept.write_bytes(kept.read_bytes()[:-1])
    site.store.objects[site.backups[2].manifest_key] = newest
    assert site.verify().log_proved == (site.backups[2].id,)
    assert [downloads.count(each.key) for each in site.backups] == [1, 1 + is_kept_file_damaged, 1]
    assert [each.name for each in (tmp_path / KEPT_FOLDER).glob("*/*")] == [site.backups[2].stored_sha256]


def test_proof_keeps_no_unencrypted_backup_on_the_disk(site: LoggedBackups) -> None:
    site.write_log()
    assert site.verify().log_proved
    assert not list((site.folder / KEPT_FOLDER).glob("*/*"))
