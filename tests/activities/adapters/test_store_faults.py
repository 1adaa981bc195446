"""Bad days of a real S3 server: no manifest without a sound object, no upload left open, the next run good."""

import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from activities.adapters.stores.s3_store import S3Store
from deploy.lab import s3 as lab_s3
from quorate.backup.catalogue import load_manifests
from quorate.backup_runbooks.backup import BackupResult
from quorate.common.errors import QuorateError
from tests.fakes import database
from tests.fakes.etcd import FakeCluster
from tests.support.backup.backup_steps import BackupRun, filled_cluster
from tests.support.backup.s3_dialects import (
    LESS_THAN_VELERO,
    VELERO,
    allow_only,
    refuse_checksums,
    refuse_conditions,
    refuse_conditions_and_checksums,
)
from tests.support.backup.s3_fault_proxy import Fault, FaultRule, S3Request, S3Traffic, run_fault_proxy
from tests.support.backup.s3_stores import open_s3_store
from tests.support.clock import ManualClock
from tests.support.waiting import wait_until

pytestmark = pytest.mark.server
MIB = 24  # three parts of 5 MiB: half of it is compressed away


@pytest.fixture(scope="module")
def s3_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[lab_s3.S3]:
    from deploy.lab.binaries import VERSITYGW, make_recipe

    make_recipe(VERSITYGW, print)
    folder = tmp_path_factory.mktemp("s3")
    server = lab_s3.start_store(folder, "weather")
    yield server
    lab_s3.stop_store(folder)


@dataclass
class FaultyStore:
    """A backup through the weather, and the same store in fair weather to look at it."""

    backup_run: BackupRun
    traffic: S3Traffic
    direct_store: S3Store

    def assert_backup_fails(self, faults: FaultRule) -> QuorateError:
        """And leaves nothing that counts, nor anything that is under way."""
        self.traffic.faults = faults
        with pytest.raises(QuorateError) as caught:
            self.backup_run.carry_out()
        assert any(faults(each) for each in self.traffic.asked), "the weather was fair"
        assert load_manifests(self.direct_store, "prod") == ()
        return caught.value

    def assert_next_backup_succeeds(self, before: int = 0) -> None:
        """A minute later, in fair weather; whatever the dead attempt could not end is ended by it."""
        self.traffic.faults = lambda _: None
        later = replace(self.backup_run, clock=replace(self.backup_run.clock, now=self.backup_run.clock.now + 60))
        assert later.carry_out().outcome == "verified"
        made = load_manifests(self.direct_store, "prod")[-1]
        assert len(load_manifests(self.direct_store, "prod")) == before + 1
        assert sum(len(chunk) for chunk in self.direct_store.get(made.key)) == made.stored_bytes
        assert self.list_open_uploads() == []

    def list_open_uploads(self) -> list[str]:
        answer = self.direct_store.client.list_multipart_uploads(
            Bucket=self.direct_store.settings.bucket, Prefix=self.direct_store.settings.prefix
        )
        return [row["Key"] for row in answer.get("Uploads", [])]


@pytest.fixture
def faulty_store(s3_server: lab_s3.S3, tmp_path: Path) -> Iterator[FaultyStore]:
    with run_fault_proxy(s3_server.endpoint) as (endpoint, now):
        prefix = f"days/{tmp_path.name}"
        through = open_s3_store(replace(s3_server, endpoint=endpoint), prefix)
        yield FaultyStore(BackupRun(large(), through), now, open_s3_store(s3_server, prefix))


def large() -> FakeCluster:
    cluster = filled_cluster()
    cluster.sends = lambda blobs: database.large(blobs, MIB)
    return cluster


def always(verb: str, *words: str, fault: Fault) -> FaultRule:
    return lambda asked: fault if asked.is_(verb, *words) else None


def once(verb: str, *words: str, fault: Fault) -> FaultRule:
    return lambda asked: fault if asked.is_(verb, *words) and asked.number == 1 else None


def from_the(number: int, verb: str, *words: str, fault: Fault) -> FaultRule:
    return lambda asked: fault if asked.is_(verb, *words) and asked.number >= number else None


AWAY = Fault(reset=True)
BUSY = Fault(status=503, code="SlowDown")
LONG_BUSY = pytest.param(BUSY, marks=pytest.mark.long)  # the client backs off for seconds before it gives up
BROKEN = Fault(status=500, code="InternalError")
EXPIRED = Fault(status=403, code="ExpiredToken")
AMIDST = 700  # pieces of 32 KiB: enough for the first parts
PART, BEGIN, END = ("PUT", "partNumber"), ("POST", "uploads"), ("POST", "uploadId")
OBJECT = ("GET", "snapshot.db")


def everything(fault: Fault) -> FaultRule:
    return lambda _: fault


class TestRetriedFaults:
    """What a store gets over by itself is tried again without anybody noticing."""

    @pytest.mark.parametrize("fault", [AWAY, BUSY, BROKEN], ids=["reset", "slow down", "internal error"])
    @pytest.mark.parametrize("at", [PART, BEGIN, OBJECT], ids=["part", "begin", "read-back"])
    def test_backup_succeeds_after_temporary_store_fault(
        self, faulty_store: FaultyStore, at: tuple[str, str], fault: Fault
    ) -> None:
        faulty_store.traffic.faults = once(*at, fault=fault)
        assert faulty_store.backup_run.carry_out().outcome == "verified"
        assert any(faulty_store.traffic.faults(each) for each in faulty_store.traffic.asked)
        assert faulty_store.list_open_uploads() == []

    def test_backup_succeeds_with_slow_store(self, faulty_store: FaultyStore) -> None:
        faulty_store.traffic.faults = once(*PART, fault=Fault(slow_s=6))
        assert faulty_store.backup_run.carry_out().outcome == "verified"


class TestFailedBackups:
    @pytest.mark.parametrize("fault", [AWAY, LONG_BUSY, BROKEN], ids=["away", "slow down", "internal error"])
    def test_backup_fails_cleanly_when_store_fails_before_upload(
        self, faulty_store: FaultyStore, fault: Fault
    ) -> None:
        assert faulty_store.assert_backup_fails(everything(fault)).retryable
        assert faulty_store.direct_store.ls("") == ()
        faulty_store.assert_next_backup_succeeds()

    @pytest.mark.parametrize("fault", [AWAY, LONG_BUSY], ids=["away", "slow down"])
    def test_backup_leaves_no_open_upload_when_store_fails_during_stream(
        self, faulty_store: FaultyStore, fault: Fault
    ) -> None:
        assert faulty_store.assert_backup_fails(from_the(2, *PART, fault=fault)).retryable
        assert faulty_store.list_open_uploads() == []
        faulty_store.assert_next_backup_succeeds()

    def test_next_backup_removes_upload_that_could_not_be_aborted(self, faulty_store: FaultyStore) -> None:
        """The upload stays open, until the next run finds it."""

        def gone(asked: S3Request) -> Fault | None:
            ending = asked.is_("DELETE", "uploadId")
            return AWAY if ending or (asked.is_(*PART) and asked.number > 1) else None

        faulty_store.assert_backup_fails(gone)
        assert len(faulty_store.list_open_uploads()) == 1
        faulty_store.assert_next_backup_succeeds()

    def test_backup_fails_when_store_fails_during_read_back(self, faulty_store: FaultyStore) -> None:
        assert faulty_store.assert_backup_fails(always(*OBJECT, fault=AWAY)).retryable
        faulty_store.assert_next_backup_succeeds()

    def test_backup_fails_when_manifest_cannot_be_written(self, faulty_store: FaultyStore) -> None:
        assert faulty_store.assert_backup_fails(always("PUT", "manifest.json", fault=BUSY)).retryable
        faulty_store.assert_next_backup_succeeds()

    def test_expired_credentials_end_backup_without_retry(self, faulty_store: FaultyStore) -> None:
        error = faulty_store.assert_backup_fails(from_the(2, *PART, fault=EXPIRED))
        assert (error.kind, error.retryable, "ExpiredToken" in str(error)) == ("denied", False, True)
        faulty_store.assert_next_backup_succeeds()

    def test_lost_upload_part_is_noticed_at_completion(self, faulty_store: FaultyStore) -> None:
        faulty_store.assert_backup_fails(once(*PART, fault=Fault(lose=True)))
        assert [stored.key for stored in faulty_store.direct_store.ls("") if "snapshot" in stored.key] == []
        faulty_store.assert_next_backup_succeeds()

    def test_damaged_upload_part_is_refused_by_checksum(self, faulty_store: FaultyStore) -> None:
        faulty_store.assert_backup_fails(always(*PART, fault=Fault(spoil=True)))
        assert faulty_store.list_open_uploads() == []
        faulty_store.assert_next_backup_succeeds()

    def test_truncated_store_answer_fails_backup(self, faulty_store: FaultyStore) -> None:
        assert faulty_store.assert_backup_fails(always(*OBJECT, fault=Fault(cut=True))).retryable
        faulty_store.assert_next_backup_succeeds()

    def test_failed_upload_completion_leaves_no_backup(self, faulty_store: FaultyStore) -> None:
        faulty_store.assert_backup_fails(always(*END, fault=BROKEN))
        assert faulty_store.list_open_uploads() == []
        faulty_store.assert_next_backup_succeeds()


@pytest.mark.parametrize(
    "faults",
    [
        refuse_conditions,
        refuse_checksums,
        refuse_conditions_and_checksums,
        allow_only(VELERO),
        allow_only(LESS_THAN_VELERO),
    ],
    ids=["no conditions", "no checksums", "neither", "Velero's policy", "write, read and list"],
)
def test_backup_works_with_store_that_lacks_s3_features(faulty_store: FaultyStore, faults: FaultRule) -> None:
    faulty_store.traffic.faults = faults
    assert faulty_store.backup_run.carry_out().outcome == "verified"
    (made,) = load_manifests(faulty_store.direct_store, "prod")
    assert made.verification.unchecked == (
        ("create-only",) if faults in {refuse_conditions, refuse_conditions_and_checksums} else ()
    )
    sent = [each for each in faulty_store.traffic.asked if each.is_(*PART)]
    assert len(sent) <= 2 * len({each.query for each in sent}), "the snapshot was sent more than once"


class TestTwoDaemons:
    """Each with a state directory of its own, and neither knows of the other but by the store."""

    def test_two_daemons_do_not_abort_uploads_of_each_other(self, faulty_store: FaultyStore) -> None:
        second = BackupRun(
            large(), faulty_store.direct_store, clock=ManualClock(time.time())
        )  # the clock of the store
        found: list[BackupResult] = []

        def meanwhile(blobs: Iterator[bytes]) -> Iterator[bytes]:
            for number, piece in enumerate(database.large(blobs, MIB)):
                if number == AMIDST:
                    wait_until(lambda: bool(faulty_store.list_open_uploads()))  # another thread begins the upload
                    found.append(second.carry_out())
                yield piece

        cluster = faulty_store.backup_run.cluster
        assert isinstance(cluster, FakeCluster)
        cluster.sends = meanwhile
        assert faulty_store.backup_run.carry_out().outcome == "verified"
        (other,) = found
        assert other.outcome == "degraded"
        assert ["another machine is uploading prod/" in each for each in other.findings] == [True]
        assert {each.outcome for each in load_manifests(faulty_store.direct_store, "prod")} == {
            "verified",
            "degraded",
        }
        assert faulty_store.list_open_uploads() == []
        cluster.sends = lambda blobs: database.large(blobs, MIB)
        faulty_store.assert_next_backup_succeeds(before=2)


def test_download_that_breaks_off_continues_where_it_was(faulty_store: FaultyStore) -> None:
    faulty_store.traffic.faults = lambda asked: Fault(cut=asked.is_("GET", "snapshot.db") and asked.number < 3)
    assert faulty_store.backup_run.carry_out().outcome == "verified"
    ranges = [
        each.headers.get("range", "bytes=0-") for each in faulty_store.traffic.asked if each.is_("GET", "snapshot.db")
    ]
    offsets = [int(each.removeprefix("bytes=").rstrip("-")) for each in ranges]
    assert (len(offsets), offsets[0], offsets[1] > 1 << 20) == (3, 0, True)
