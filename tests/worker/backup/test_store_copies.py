"""Every store is a real copy: what one could not take is delivered later, and readers use all that answer."""

import json
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from datetime import timedelta
from hashlib import sha256
from pathlib import Path
from threading import Event, Timer
from typing import Any

import pytest
from temporalio.exceptions import ActivityError, ApplicationError

from activities.backup.snapshot_copy import FORGET_S, HELD_RETRY_S, LaterDelivery
from activities.backup.undelivered_backups import note_undelivered
from activities.continuous.change_log import ChangeLog
from activities.engine import store_group
from activities.engine import store_group as store_watch
from activities.engine.store_wrappers import StoreWrapper
from quorate.backup.catalogue import BackupIndex, Manifest, load_manifests
from quorate.backup.marks import Mark, MarkKind, MarkState, write_mark
from quorate.backup.request import build_backup_request
from quorate.backup.store_listing import StoreGap, is_log_stranded, merge_indexes
from quorate.backup_runbooks.prune import PruneRequest
from quorate.cluster.state import ClusterState
from quorate.common.converge import Heartbeat
from quorate.common.errors import Denied, NearQuota, NoSpace, Unreachable
from quorate.continuous.follower_state import StoredLog
from quorate.continuous.segment import format_log_prefix
from quorate.engine.operation_records import RecordFile
from quorate.inventory.backup_policy import Retention
from quorate.ports import StoredObject
from tests.fakes.store import MemoryStore
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.manifests import BACKUP_TIME, STORED_BYTES, prod_manifest, store_with
from tests.support.backup.signing import FOREIGN_KEY, sign_anew
from tests.support.clock import ManualClock
from tests.support.continuous.change_log import append_log, make_transactions, write_log
from tests.support.daemon.edited_inventory import PROTECTED_CLUSTER, format_inventory, merge_fields
from tests.support.rolling.rolling_states import entry
from tests.support.waiting import wait_until
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring
from worker.service.backup.listing import BackupReader, ReadMode
from worker.service.backup.lookup import find_snapshot, read_marks
from worker.service.backup.retention import ProtectionAnswer, ProtectionChange, change_protection
from worker.service.diagnosis.cluster_health import read_stored_log
from worker.service.records.record_lookup import find_stored_record
from workflows.backup import get_store_failure

HOUR_S = 3600.0
SINGLE_CLUSTER = {"backup": {"copies": []}, "members": [entry("d")]}  # it shares the store `here`


@dataclass(frozen=True)
class FailingStore(StoreWrapper):
    """A store in memory that a test can freeze, or make refuse its key."""

    awake: Event = field(default_factory=Event)
    refusing: Event = field(default_factory=Event)
    listed: list[str] = field(default_factory=list)

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        self._answer()
        return self.store.put(key, chunks, tick)

    def get(self, key: str) -> Iterator[bytes]:
        self._answer()
        return self.store.get(key)

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        self._answer()
        self.listed.append(prefix)
        return self.store.ls(prefix, skip=skip)

    def _answer(self) -> None:
        self.awake.wait()
        if self.refusing.is_set():
            raise Denied("wrong key")


class Daemon:
    """The wiring of a daemon with the stores `here` and `second`."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.clock = folder, ManualClock(time.time())
        self.key = AgeKeyFile(folder)
        self.memory = {"here": MemoryStore(), "second": MemoryStore()}
        self.stores = {name: FailingStore(each) for name, each in self.memory.items()}
        self.thaw()
        self.restart()

    def restart(self, copies: tuple[str, ...] = ("second",), continuous: object = True) -> None:
        stores = {name: {"directory": str(self.folder / name)} for name in self.stores}
        top: dict[str, Any] = {"state_dir": str(self.folder / "state"), "stores": stores}
        backup = {
            "continuous": continuous,
            "copies": list(copies),
            "recipients": [self.key.recipient],
            "identities": [self.key.reference],
        }
        top["clusters"] = {"single": merge_fields(PROTECTED_CLUSTER, SINGLE_CLUSTER)}
        (self.folder / "quorate.yaml").write_text(format_inventory(top, "prod", backup=backup))
        self.wiring = Wiring(load_settings(self.folder / "quorate.yaml"), "daemon")
        self.wiring.stores = replace(self.wiring.stores, open_adapter=lambda each: self.stores[Path(each.url).name])

    def thaw(self) -> None:
        for each in self.stores.values():
            each.awake.set()
            each.refusing.clear()

    def add_backup(self, store: str, minutes: int = 0, *, owed_to: str = "", error: str = "no answer") -> Manifest:
        made = prod_manifest(minutes, revision=100 + minutes, stored_sha256=sha256(STORED_BYTES).hexdigest())
        backup = sign_anew(made, self.wiring.signing_key)
        self.memory[store].objects |= store_with(backup).objects
        if owed_to:
            request = build_backup_request(self.wiring.settings.inventory, "prod", "backup-1", "ada")
            note_undelivered(self.wiring.services, request, backup, owed_to, error)
        return backup

    def mark(self, store: str, backup: Manifest, kind: MarkKind, hours: int) -> None:
        mark = Mark(backup.directory, kind, BACKUP_TIME + timedelta(hours=hours), "ada", "verify-1")
        write_mark(self.memory[store], mark, self.wiring.signing_key)

    def deliver(self, after_s: float = HELD_RETRY_S) -> None:
        self.clock.sleep(after_s)
        wiring = self.wiring
        delivery = LaterDelivery(replace(wiring.services, clock=self.clock), wiring.uploads, wiring.undelivered)
        delivery.deliver_backups(wiring.settings.inventory)

    def list_gaps(self) -> list[str]:
        return [each.describe() for each in self.wiring.read_store_gaps("prod")]

    def list_stored(self, store: str) -> tuple[Manifest, ...]:
        return load_manifests(self.memory[store], "prod")

    def open_writer(self) -> ChangeLog:
        return self.wiring.change_logs.open_for_follower("prod")

    def wait_for_writes(self) -> None:
        wait_until(lambda: not any(each.pending for each in self.wiring.change_logs.mirrors.values()), 10)

    def read_revisions(self, store: str) -> list[int]:
        log = self.wiring.open_change_log("prod", store)
        return [each.revision for each in log.read_transactions(log.read_index().chains[0].id, after=100)]


@pytest.fixture
def daemon(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Daemon]:
    for name in ("IDLE_S", "SILENT_S", "TRANSFER_SILENT_S"):
        monkeypatch.setattr(store_watch, name, 0.2)
    made = Daemon(tmp_path)
    yield made
    made.thaw()


class TestLaterDelivery:
    def test_recorded_backups_are_delivered_in_both_directions_after_a_restart(self, daemon: Daemon) -> None:
        older, newer = daemon.add_backup("here", owed_to="second"), daemon.add_backup("second", 1, owed_to="here")
        daemon.restart()
        assert daemon.list_gaps() == [
            f"the store here lacks the backup {newer.id}",
            f"the store second lacks the backup {older.id}",
        ]
        daemon.deliver()
        assert daemon.list_stored("here") == daemon.list_stored("second") == (older, newer)
        assert daemon.list_gaps() == []

    def test_backup_without_a_record_is_not_copied(self, daemon: Daemon) -> None:
        daemon.add_backup("here")
        owed = daemon.add_backup("here", 1, owed_to="second")
        daemon.deliver()
        assert daemon.list_stored("second") == (owed,)

    def test_backup_of_a_daemon_that_was_killed_before_its_copy_is_delivered(self, daemon: Daemon) -> None:
        backup = daemon.add_backup("here", owed_to="second", error="")
        daemon.deliver(after_s=1)
        assert (daemon.list_gaps(), daemon.list_stored("second")) == ([], ())  # its own step may still copy it
        daemon.deliver()
        assert daemon.list_stored("second") == (backup,)

    @pytest.mark.parametrize("failing", [("here",), ("second",), ("here", "second")])
    def test_record_stays_while_a_store_fails(self, daemon: Daemon, failing: tuple[str, ...]) -> None:
        backup = daemon.add_backup("here", owed_to="second")
        for name in failing:
            daemon.stores[name].refusing.set()
        daemon.deliver()
        assert len(daemon.list_gaps()) == 1
        daemon.thaw()
        daemon.deliver()
        assert (daemon.list_stored("second"), daemon.list_gaps()) == ((backup,), [])

    def test_backup_that_was_pruned_meanwhile_is_forgotten(self, daemon: Daemon) -> None:
        daemon.mark("here", daemon.add_backup("here", owed_to="second"), MarkKind.PRUNED, 1)
        daemon.deliver()
        assert (daemon.list_stored("second"), daemon.wiring.undelivered.list_backups("prod")) == ((), [])

    def test_quarantined_backup_is_copied_only_after_it_was_verified(self, daemon: Daemon) -> None:
        backup = daemon.add_backup("here", owed_to="second")
        daemon.mark("here", backup, MarkKind.QUARANTINED, 1)
        daemon.deliver()
        assert (daemon.list_stored("second"), daemon.list_gaps()) == ((), [])
        daemon.mark("here", backup, MarkKind.VERIFIED, 2)
        daemon.deliver()
        assert daemon.list_stored("second") == (backup,)

    def test_protected_backup_is_protected_in_the_store_that_gets_it_later(self, daemon: Daemon) -> None:
        backup = daemon.add_backup("here", owed_to="second")
        daemon.mark("here", backup, MarkKind.PROTECTED, 1)
        daemon.deliver()
        assert read_marks(daemon.wiring, backup, "second").protected

    def test_backup_that_waits_in_the_state_directory_is_not_forgotten(self, daemon: Daemon) -> None:
        backup, first = daemon.add_backup("here", owed_to="second"), daemon.wiring.settings.get_store("prod")
        for key in list(daemon.memory["here"].objects):
            daemon.wiring.deferring_stores.at(first).put(key, [daemon.memory["here"].objects.pop(key)], print)
        daemon.deliver()
        daemon.wiring.stores.send_unsent(first)
        daemon.deliver()
        assert daemon.list_stored("second") == (backup,)

    def test_full_store_is_offered_only_one_backup_in_each_round(self, daemon: Daemon) -> None:
        def refuse(key: str, _size_bytes: int) -> Unreachable:
            offered.add(key)
            return Unreachable("the disk is full")

        offered, backups = set[str](), [daemon.add_backup("here", each, owed_to="second") for each in range(3)]
        daemon.memory["second"].refuses = refuse
        daemon.deliver()
        assert len(offered) == 1
        daemon.memory["second"].refuses = lambda _key, _size_bytes: None
        daemon.deliver()
        assert list(daemon.list_stored("second")) == backups

    def test_backup_whose_manifest_was_replaced_is_not_copied(self, daemon: Daemon) -> None:
        backup = daemon.add_backup("here", owed_to="second")
        forged = sign_anew(backup, FOREIGN_KEY)
        daemon.memory["here"].objects[backup.manifest_key] = forged.encode()
        daemon.deliver()
        assert daemon.memory["second"].objects == {}

    def test_store_that_has_left_the_inventory_gets_nothing_and_is_forgotten(self, daemon: Daemon) -> None:
        daemon.add_backup("here", owed_to="second")
        daemon.restart(copies=())
        daemon.deliver()
        assert (daemon.memory["second"].objects, daemon.list_gaps()) == ({}, [])
        daemon.deliver(FORGET_S)
        assert daemon.wiring.undelivered.list_backups("prod") == []


class TestChangeLog:
    @pytest.mark.parametrize(("silent", "working"), [("here", "second"), ("second", "here")])
    def test_log_goes_on_beside_a_frozen_store_which_gets_the_rest_later(
        self, daemon: Daemon, silent: str, working: str
    ) -> None:
        log, written = daemon.open_writer(), make_transactions(100, 24, start=time.time() - 4 * HOUR_S, every_s=600)
        position = write_log(log, prod_manifest(), written[:2], per_segment=1)
        daemon.wait_for_writes()
        daemon.stores[silent].awake.clear()
        append_log(log, position, written[2:], per_segment=1)
        daemon.wait_for_writes()
        assert daemon.list_gaps() == [f"the store {silent} lacks the change log after revision 102"]
        assert daemon.wiring.maintain_change_log("prod").merged > 10
        assert daemon.read_revisions(working) == daemon.read_revisions("") == list(range(101, 125))
        daemon.thaw()
        daemon.restart()
        daemon.wiring.maintain_change_log("prod")
        assert (daemon.read_revisions(silent), daemon.list_gaps()) == (list(range(101, 125)), [])

    def test_segment_that_a_killed_daemon_has_written_to_one_store_reaches_the_other(self, daemon: Daemon) -> None:
        written = make_transactions(100, 2, start=time.time())
        position = write_log(daemon.open_writer(), prod_manifest(), written[:1])
        daemon.wait_for_writes()
        daemon.wiring.maintain_change_log("prod")
        append_log(daemon.wiring.open_change_log("prod", "second"), position, written[1:])
        daemon.restart()
        daemon.wiring.maintain_change_log("prod")
        assert daemon.read_revisions("here") == [101, 102]

    def test_segment_that_no_store_takes_is_an_error_and_no_gap(self, daemon: Daemon) -> None:
        log = daemon.open_writer()
        position = write_log(log, prod_manifest(), ())
        daemon.wait_for_writes()
        for each in daemon.stores.values():
            each.refusing.set()
        with pytest.raises(Denied):
            append_log(log, position, make_transactions(100, 1, start=time.time()))
        assert daemon.list_gaps() == []

    @pytest.mark.parametrize("plan_place", ["here", "second", "state directory", "nowhere"])
    def test_open_restore_keeps_its_segments_in_every_store(self, daemon: Daemon, plan_place: str) -> None:
        used, *_ = (daemon.add_backup("here", minutes) for minutes in (0, 30, 60, 90, 120))
        daemon.memory["second"].objects |= daemon.memory["here"].objects
        written = make_transactions(100, 130, start=BACKUP_TIME.timestamp() - 1, every_s=60)
        write_log(daemon.open_writer(), used, written, per_segment=30)
        daemon.wait_for_writes()
        plan = json.dumps({"chosen": {"cluster": "prod", "snapshot": {"id": used.id}}})
        if plan_place in daemon.memory:
            daemon.memory[plan_place].objects["prod/operations/restore-1/plan.json"] = plan.encode()
        elif plan_place == "state directory":
            (record := daemon.wiring.settings.operations / "restore-1").mkdir(parents=True)
            (record / "plan.json").write_text(plan)
        daemon.restart(continuous={"keep": "1h"})
        daemon.wiring.maintain_change_log("prod")
        chains = (daemon.wiring.open_change_log("prod", each).read_index().chains[0] for each in daemon.stores)
        assert [each.segments[0].first == 101 for each in chains] == [plan_place != "nowhere"] * 2

    @pytest.mark.parametrize("fault", ["refuses all", "refuses all while nothing is written", "is full"])
    def test_log_is_not_listed_in_every_round_while_a_store(self, daemon: Daemon, fault: str) -> None:
        log, written = daemon.open_writer(), make_transactions(100, 2, start=time.time())
        position = write_log(log, prod_manifest(), written[:1])
        daemon.wait_for_writes()
        if fault == "is full":
            daemon.memory["second"].refuses = lambda _key, _size_bytes: Unreachable("the disk is full")
        else:
            daemon.stores["second"].refusing.set()
        if fault != "refuses all while nothing is written":
            append_log(log, position, written[1:])
            daemon.wait_for_writes()
        for _ in range(3):
            daemon.stores["here"].listed.clear()
            daemon.wiring.maintain_change_log("prod")
        assert format_log_prefix("prod") not in daemon.stores["here"].listed

    def test_segment_that_is_damaged_in_the_first_store_is_read_from_the_copy(self, daemon: Daemon) -> None:
        write_log(daemon.open_writer(), prod_manifest(), make_transactions(100, 3, start=time.time()), per_segment=1)
        daemon.wait_for_writes()
        key = daemon.wiring.open_change_log("prod").read_index().chains[0].segments[1].key
        daemon.memory["here"].objects[key] = daemon.memory["here"].objects[key][:-4] + b"????"
        assert daemon.read_revisions("") == [101, 102, 103]

    def test_quarantine_in_one_store_counts_for_all(self, daemon: Daemon) -> None:
        end = write_log(daemon.open_writer(), prod_manifest(), make_transactions(100, 3, start=time.time()))
        daemon.wait_for_writes()
        daemon.wiring.open_change_log("prod", "second").quarantine(end.chain, first=103, last=103, now=1, reason="x")
        assert daemon.wiring.open_change_log("prod").read_index().chains[0].runs[0] == (100, 102)


class TestReading:
    def test_latest_is_the_newest_backup_of_any_store(self, daemon: Daemon) -> None:
        older, newer = daemon.add_backup("here"), daemon.add_backup("second", 1)
        assert find_snapshot(daemon.wiring, "prod/latest", "", warn=print) == newer
        assert find_snapshot(daemon.wiring, "prod/latest", "here", warn=print) == older

    def test_frozen_store_is_named_and_not_waited_for(self, daemon: Daemon) -> None:
        backup, warnings = daemon.add_backup("second"), list[str]()
        daemon.stores["here"].awake.clear()
        assert find_snapshot(daemon.wiring, backup.id, "", warn=warnings.append) == backup
        assert ["The store here cannot be read" in each for each in warnings] == [True]
        stores = daemon.wiring.joined_stores.at(daemon.wiring.settings.get_store("prod"))
        assert b"".join(stores.get(backup.key)) == STORED_BYTES

    def test_silence_stays_known_after_a_probe_has_timed_out(
        self, daemon: Daemon, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        def time_out() -> None:
            if not is_back.wait(0.25):
                raise Unreachable("timed out")

        monkeypatch.setattr(store_watch, "FAILURE_VALID_S", 0.0)
        is_back, probe = Event(), store_watch.StoreProbe("s3://first", time_out)
        probe.start()
        wait_until(lambda: probe.failure, 10)
        time.sleep(0.55)
        probe.start()
        assert (probe.is_doubtful, probe.describe_silence()) == (True, "timed out")
        is_back.set()
        wait_until(lambda: probe.is_working, 10)

    def test_slow_store_that_answers_its_probe_is_waited_for(self, daemon: Daemon) -> None:
        def answer_slowly(_key: str, data: bytes) -> bytes:
            time.sleep(0.6)
            return data

        backup = daemon.add_backup("here")
        daemon.memory["here"].gives_back = answer_slowly
        assert find_snapshot(daemon.wiring, "prod/latest", "", warn=pytest.fail) == backup

    @pytest.mark.parametrize(
        ("slow", "read"),
        [
            ("here", lambda wiring: find_snapshot(wiring, "prod/latest", "here", warn=print)),
            (
                "here",
                lambda wiring: BackupReader(wiring.settings, "here", ReadMode.COMPARE, wiring).read_cluster(
                    "prod", limit=0
                ),
            ),
            ("second", lambda wiring: wiring.read_joined_index(wiring.settings.get_store("prod", "second"), "prod")),
            (
                "second",
                lambda wiring: wiring.joined_stores.at(wiring.settings.get_store("prod", "second")).ls("prod/"),
            ),
            ("here", lambda wiring: wiring.stores.at(wiring.settings.get_store("single")).ls("single/")),
            ("here", lambda wiring: wiring.joined_stores.at(wiring.settings.get_store("single")).ls("single/")),
        ],
        ids=[
            "lookup",
            "listing",
            "index of a restore",
            "data of a restore",
            "backup without copies",
            "restore without copies",
        ],
    )
    def test_slow_store_is_waited_for_if_no_other_can_be_used(
        self, daemon: Daemon, slow: str, read: Callable[[Wiring], object]
    ) -> None:
        daemon.add_backup(slow)
        daemon.stores[slow].awake.clear()
        Timer(0.8, daemon.thaw).start()
        read(daemon.wiring)
        assert daemon.stores[slow].awake.is_set()

    def test_upload_that_freezes_half_way_is_given_up_and_stores_nothing(self, daemon: Daemon) -> None:
        def freeze(_key: str, _size_bytes: int) -> None:
            daemon.stores["here"].awake.clear()
            daemon.stores["here"].awake.wait()

        daemon.memory["here"].refuses = freeze
        with pytest.raises(Unreachable, match="did not answer"):
            daemon.wiring.stores.at(daemon.wiring.settings.get_store("prod")).put("prod/key", [b"a", b"b"], print)
        assert daemon.memory["here"].objects == {}

    def test_quarantine_counts_until_another_copy_is_verified_which_is_then_read(self, daemon: Daemon) -> None:
        older, newer = daemon.add_backup("here"), daemon.add_backup("here", 1)
        daemon.add_backup("second", 1)
        daemon.memory["here"].objects[newer.key] = STORED_BYTES.upper()
        daemon.mark("here", newer, MarkKind.QUARANTINED, 1)
        assert find_snapshot(daemon.wiring, "prod/latest", "", warn=print) == older
        daemon.mark("second", newer, MarkKind.VERIFIED, 2)
        assert find_snapshot(daemon.wiring, "prod/latest", "", warn=print) == newer
        stores = daemon.wiring.joined_stores.at(daemon.wiring.settings.get_store("prod"))
        assert b"".join(stores.get(newer.key)) == STORED_BYTES

    def test_snapshot_comes_from_the_copy_if_the_first_store_only_answers_small_requests(
        self, daemon: Daemon, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        backup, released = daemon.add_backup("here"), Event()
        daemon.add_backup("second")
        monkeypatch.setattr(store_group, "HEAD_START_S", 0.1)
        monkeypatch.setattr(daemon.memory["here"], "get", lambda _key: released.wait(30) and iter([b"late"]))
        stores = daemon.wiring.joined_stores.at(daemon.wiring.settings.get_store("prod"))
        assert b"".join(stores.get(backup.key)) == STORED_BYTES
        released.set()

    @pytest.mark.parametrize(
        ("unread", "incomplete", "is_stranded"),
        [(["second"], "here", True), (["second"], "second", False), ([], "here", False), (["here"], "", False)],
    )
    def test_log_counts_for_the_loss_only_if_its_end_can_be_reached(
        self, unread: list[str], incomplete: str, is_stranded: bool
    ) -> None:
        gaps = [StoreGap(incomplete, (), 100, 1.0, "no answer")] if incomplete else []
        assert is_log_stranded(("here", "second"), unread, gaps) is is_stranded

    def test_list_has_what_the_first_store_lacks_but_not_what_it_has_pruned(self, daemon: Daemon) -> None:
        daemon.add_backup("second")
        owed, own = daemon.add_backup("second", 1, owed_to="here"), daemon.add_backup("here", 2)
        reader = BackupReader(daemon.wiring.settings, "", ReadMode.COMPARE, daemon.wiring)
        listed = reader.read_cluster("prod", limit=0)
        assert (listed.index.manifests, listed.unshown_counts) == ((owed, own), {"second": 1})

    @pytest.mark.parametrize("other", [{}, {"archived": True}])
    def test_backup_is_archived_only_if_every_store_has_archived_it(self, other: dict[str, Any]) -> None:
        backup = prod_manifest()
        first = BackupIndex((backup,), {}, {backup.directory: MarkState(archived=True)})
        second = BackupIndex((backup,), {}, {backup.directory: MarkState(**other)} if other else {})
        assert merge_indexes([first, second]).standing(backup).archived == bool(other)

    def test_state_of_the_log_is_read_while_the_first_store_is_frozen(self, daemon: Daemon) -> None:
        write_log(daemon.open_writer(), prod_manifest(), make_transactions(100, 3, start=time.time()))
        daemon.wait_for_writes()
        daemon.stores["here"].awake.clear()
        assert isinstance(read_stored_log(daemon.wiring, "prod", ClusterState({}, {}), ""), StoredLog)


def test_protection_goes_to_every_store_and_names_one_that_has_not_got_it(daemon: Daemon) -> None:
    backup, warnings = daemon.add_backup("here"), list[str]()
    daemon.add_backup("second")
    change = ProtectionChange(snapshot=backup.id, store="", protects=True, actor="ada", reason="upgrade")
    change_protection(daemon.wiring, change, answer=ProtectionAnswer.build_empty(), warn=pytest.fail)
    assert [read_marks(daemon.wiring, backup, each).protected for each in daemon.stores] == [True, True]
    daemon.stores["here"].refusing.set()
    change_protection(
        daemon.wiring, replace(change, protects=False), answer=ProtectionAnswer.build_empty(), warn=warnings.append
    )
    assert "the store here has not got the mark" in warnings[-1]
    assert not read_marks(daemon.wiring, backup, "second").protected


def list_removable(daemon: Daemon, store: str) -> list[str]:
    settings = daemon.wiring.settings.get_store("prod", store)
    request = PruneRequest("prune-1", "prod", settings, "ada", Retention(last=1, min_verified=1))
    rows, _, _ = daemon.wiring.prune_activities.look(daemon.wiring.stores.at(settings), request)
    return [row.manifest.id for row in rows if not row.stays]


def test_store_that_has_missed_a_protection_keeps_the_backup_and_gets_the_mark_later(daemon: Daemon) -> None:
    backup, other, *_ = (daemon.add_backup(store, minutes) for store in daemon.stores for minutes in range(3))
    daemon.stores["second"].refusing.set()
    change = ProtectionChange(snapshot=backup.id, store="", protects=True, actor="ada", reason="upgrade")
    change_protection(daemon.wiring, change, answer=ProtectionAnswer.build_empty(), warn=print)
    daemon.thaw()
    daemon.stores["here"].refusing.set()
    assert list_removable(daemon, "second") == [other.id]
    daemon.thaw()
    daemon.deliver()
    assert (read_marks(daemon.wiring, backup, "second").protected, daemon.list_gaps()) == (True, [])


def test_protection_in_one_store_keeps_the_backup_in_all(daemon: Daemon) -> None:
    backup, other, *_ = (daemon.add_backup(store, minutes) for store in daemon.stores for minutes in range(3))
    daemon.mark("here", backup, MarkKind.PROTECTED, 1)
    assert list_removable(daemon, "second") == [other.id]


def test_record_of_an_operation_goes_to_the_second_store_while_the_first_is_frozen(daemon: Daemon) -> None:
    wiring, key = daemon.wiring, "prod/operations/backup-1/outcome.json"
    daemon.stores["here"].awake.clear()
    wiring.record_writer.seal_record(
        RecordFile("backup-1", "prod", wiring.settings.get_store("prod"), "outcome.json", "{}")
    )
    assert daemon.memory["second"].objects[key] == b"{}"
    assert find_stored_record(wiring, "backup-1")[0]
    daemon.thaw()
    daemon.restart()
    daemon.wiring.unsent_sender.send_now(wiring.settings.get_store("prod"))
    assert daemon.memory["here"].objects[key] == b"{}"


def test_full_store_leads_to_the_next_store_but_a_member_near_its_quota_does_not() -> None:
    error = ActivityError(
        "", scheduled_event_id=1, started_event_id=2, identity="", activity_type="", activity_id="", retry_state=None
    )
    error.__cause__ = ApplicationError("the store is full", type=NoSpace.kind)
    assert get_store_failure(error).type == NoSpace.kind
    error.__cause__ = ApplicationError("the snapshot was ended", type=NearQuota.kind)
    with pytest.raises(ActivityError):
        get_store_failure(error)
