"""The keys of before, and what of them is changed: on members and an in-memory store."""

import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
from pyrage import x25519
from temporalio.testing import ActivityEnvironment

import activities.restore.key_lists
from activities.restore.key_lists import KeyListActivities, build_list_key
from quorate.cluster.data_source import STREAM, MemberSource
from quorate.common.converge import Receipt
from quorate.common.errors import CommandFailed, Unreachable
from quorate.common.link import Link
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import KeyListing
from quorate.remote.command import Command, Node
from tests.fakes.database import PAGE, database, key, key_value
from tests.fakes.etcd import FakeCluster
from tests.fakes.machine import FakeHosts
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.clock import ManualClock
from tests.support.continuous.change_log import append_log, build_change_log, make_transactions
from tests.support.demo_plans import plan
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services

OLD = "/registry/pods/default/"


def before() -> FakeCluster:
    """At revision 41 as the snapshot, and some writes later."""
    cluster = FakeCluster()
    for number in range(20):
        cluster.add(f"{OLD}{number:02}", b"v")
    while cluster.revision < 41:
        cluster.add(f"{OLD}00", b"again")
    return cluster


def later() -> FakeCluster:
    cluster = before()
    cluster.add("/registry/secrets/default/new", b"v")
    cluster.add(f"{OLD}01", b"changed")
    cluster.add(f"{OLD}02", None)
    return cluster


@dataclass
class KeyListRun:
    cluster: FakeCluster = field(default_factory=later)
    store: MemoryStore = field(default_factory=MemoryStore)
    clock: ManualClock = field(default_factory=ManualClock)
    notes: MemoryJournal = field(default_factory=MemoryJournal)
    beats: list[str] = field(default_factory=list)
    recipients: tuple[str, ...] = ()
    identities: tuple[str, ...] = ()

    @property
    def listings(self) -> KeyListActivities:
        return KeyListActivities(
            memory_services(
                lambda _: self.notes,
                etcds=self.cluster,
                stores=MemoryStores(self.store),
                clock=self.clock,
                tick=self.beats.append,
            )
        )

    def task(self, name: str) -> ClusterStepInput:
        whole = plan()
        whole = replace(whole, chosen=replace(whole.chosen, bump=0))
        (task,) = whole.build_step_inputs(whole.get_step(name), 9, "ann")
        assert isinstance(task, ClusterStepInput)
        return replace(task, snapshot=replace(task.snapshot, recipients=self.recipients, identities=self.identities))

    def keep(self) -> dict[str, str]:
        return ActivityEnvironment().run(self.listings.before, self.task("list")).facts

    def differ(self) -> dict[str, str]:
        return ActivityEnvironment().run(self.listings.differ, self.task("differ")).facts


def test_restore_lists_keys_that_are_gone_back_or_older() -> None:
    key_list_run = KeyListRun()
    assert key_list_run.keep() == {"listed": "20", "listed_at": "44"}
    key_list_run.cluster = before()
    key_list_run.cluster.add("/registry/leases/written-by-the-restored", b"does not count")
    pods, secrets = json.loads(key_list_run.differ()["differs"])
    assert secrets["names"] == [f"+{OLD}02", f"<{OLD}01"]
    assert (pods["kind"], pods["gone"], secrets["kind"], secrets["back"], secrets["older"]) == (
        "secrets", 1, "pods", 1, 1,
    )  # fmt: skip


def test_key_list_is_encrypted_for_recipients_of_snapshot(tmp_path: Path) -> None:
    mine = x25519.Identity.generate()
    (tmp_path / "age.key").write_text(f"{mine}\n")
    key_list_run = KeyListRun(recipients=(str(mine.to_public()),), identities=(f"file:{tmp_path}/age.key",))
    key_list_run.keep()
    ((name, stored),) = key_list_run.store.objects.items()
    assert name.endswith("/keys-before.zst.age")
    assert stored.startswith(b"age-encryption.org/v1")
    key_list_run.cluster = before()
    assert {each["kind"] for each in json.loads(key_list_run.differ()["differs"])} == {"pods", "secrets"}


def test_second_attempt_keeps_first_key_list() -> None:
    key_list_run = KeyListRun()
    key_list_run.keep()
    kept = dict(key_list_run.store.objects)
    key_list_run.cluster.add("late", b"v")
    assert key_list_run.keep() == {}
    assert (
        key_list_run.store.objects
        == kept
        == {build_list_key(key_list_run.task("list")): kept[build_list_key(key_list_run.task("list"))]}
    )


def test_keys_are_listed_from_member_with_highest_revision() -> None:
    key_list_run = KeyListRun()
    key_list_run.cluster.leader, key_list_run.cluster.silent, key_list_run.cluster.behind = "", {"a"}, {"b": 3}
    assert key_list_run.keep()["listed_at"] == "44"


def test_restore_continues_without_key_list_when_members_are_silent() -> None:
    key_list_run = KeyListRun()
    key_list_run.cluster.silent = {"a", "b", "c"}
    assert "a: failed to connect; b: failed to connect" in key_list_run.keep()["unlisted"]
    key_list_run.cluster = before()
    assert key_list_run.differ()["unlisted"]


def test_approved_listing_lists_nothing_if_the_quorum_was_lost_since() -> None:
    key_list_run, whole = KeyListRun(), replace(plan(), had_quorum=False)
    (task,) = whole.build_step_inputs(whole.get_step("list"), 9, "ann")
    assert ActivityEnvironment().run(key_list_run.listings.before, task).facts == {}
    assert (key_list_run.store.objects, key_list_run.beats) == ({}, [])


def test_restore_continues_when_key_list_cannot_be_stored(monkeypatch: pytest.MonkeyPatch) -> None:
    key_list_run = KeyListRun()

    def away(*_: object) -> None:
        raise Unreachable("the store does not answer")

    monkeypatch.setattr(MemoryStore, "put", away)
    assert key_list_run.keep() == {"unlisted": "the store does not answer"}


def test_key_list_is_skipped_for_too_many_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(activities.restore.key_lists, "KEYS_MAX", 10)
    key_list_run = KeyListRun()
    assert key_list_run.keep() == {"unlisted": "more than 10 keys are not listed"}
    assert not [each for each in key_list_run.beats if "keys listed" in each]


@pytest.mark.parametrize(("listed_revision", "gone"), [(0, 3), (41, 3), (10**9 + 41, 0)])
def test_logged_keys_are_gone_only_if_the_cluster_had_not_passed_them(listed_revision: int, gone: int) -> None:
    """In the last case, an earlier restore has taken these writes back, and no follower has begun a new chain."""
    key_list_run = KeyListRun(before())
    log = build_change_log(key_list_run.store)
    position = log.begin_chain(cluster_id="c1", revision=41, now=1e9)
    append_log(log, position, make_transactions(41, 3, start=1e9))
    key_list_run.keep()
    task = replace(key_list_run.task("differ"), listed_revision=listed_revision)
    facts = ActivityEnvironment().run(key_list_run.listings.differ, task).facts
    assert sum(each["gone"] for each in json.loads(facts["differs"])) == gone


def build_database(revision: int = 44) -> bytes:
    """Build the database of `later()` up to a revision."""
    writes: list[tuple[str, bytes | None]] = [(f"{OLD}{number:02}", b"v") for number in range(20)]
    writes += [(f"{OLD}00", b"again")] * 20
    writes += [("/registry/secrets/default/new", b"v"), (f"{OLD}01", b"changed"), (f"{OLD}02", None)]
    records = [
        (key(at, tombstone=value is None), key_value(name.encode(), value, at))
        for at, (name, value) in enumerate(writes[: revision - 1], 2)
    ]
    return database([records[:20], records[20:]])


class LocalFiles(FakeHosts):
    """Nodes whose commands read the files of this machine."""

    def __init__(self) -> None:
        super().__init__({})
        self.reads: list[tuple[str, Command]] = []

    def read(self, node: Node, command: Command) -> Iterator[bytes]:
        self.reads.append((node.name, command))
        ran = subprocess.run(command.argv, capture_output=True, check=False)
        if ran.returncode:
            raise CommandFailed(ran.stderr.decode())
        yield ran.stdout


@dataclass
class KeptDataRun:
    """The step `differ` of a restore without a quorum, to revision 41."""

    directory: Path
    databases: dict[str, bytes]
    source: str = ""
    mounted: bool = False
    link: Link = field(default_factory=Link)
    restored: KeyListRun = field(default_factory=lambda: KeyListRun(before()))
    hosts: LocalFiles = field(default_factory=LocalFiles)

    def log_writes(self, after: int, count: int) -> None:
        log = build_change_log(self.restored.store)
        position = log.begin_chain(cluster_id="c1", revision=after, now=1e9)
        append_log(log, position, make_transactions(after, count, start=1e9))

    def differ(self) -> KeyListing:
        task = self.restored.task("differ")
        shares = tuple(
            replace(
                each,
                data_dir=f"{self.directory}/{each.member}",
                data_inode="7" if each.member in self.databases else "",
                mounted=self.mounted,
            )
            for each in task.shares
        )
        for name, content in self.databases.items():
            kept = f"{name}/member.before-restore-1" if self.mounted else f"{name}.before-restore-1/member"
            (self.directory / kept / "snap").mkdir(parents=True)
            (self.directory / kept / "snap/db").write_bytes(content)
        services = self.restored.listings.services
        services = replace(services, hosts=replace(services.hosts, hosts=self.hosts), fold_directory=self.directory)
        services.links.by_place = {each.node.host: self.link for each in shares}
        source = MemberSource(self.source, STREAM) if self.source else None
        task = replace(task, shares=shares, source=source, saves_keys=False)
        receipt: Receipt = ActivityEnvironment().run(KeyListActivities(services).differ, task)
        return KeyListing.read((receipt,))

    @property
    def copied_from(self) -> list[str]:
        return [name for name, command in self.hosts.reads if command.argv[0] == "cat"]


def list_names(listing: KeyListing) -> set[str]:
    assert listing.differs is not None, listing.unlisted
    return {name for each in listing.differs for name in each.names}


@pytest.mark.parametrize(("source", "mounted"), [("", False), ("", True), ("a", False)])
def test_former_keys_come_from_the_newest_kept_database(tmp_path: Path, source: str, mounted: bool) -> None:
    databases = {"a": build_database(41), "b": build_database(), "c": b"damaged"}
    run = KeptDataRun(tmp_path, databases, source, mounted)
    listing = run.differ()
    assert list_names(listing) == {"-/registry/secrets/default/new", f"<{OLD}01", f"+{OLD}02"}
    assert (listing.listed_at, run.copied_from) == (44, ["b"])
    assert all(command.is_secret for _, command in run.hosts.reads)


def test_nothing_is_copied_or_listed_if_the_restored_member_was_the_newest(tmp_path: Path) -> None:
    run = KeptDataRun(tmp_path, {"a": build_database(40), "b": build_database(41)}, source="a")
    run.restored.cluster.silent = {"a", "b", "c"}
    listing = run.differ()
    assert (listing.differs, listing.listed_at, run.copied_from) == ((), 41, [])


def test_logged_writes_that_the_restored_member_lacks_are_differences(tmp_path: Path) -> None:
    run = KeptDataRun(tmp_path, {"a": build_database(41)}, source="a")
    run.log_writes(41, 2)
    listing = run.differ()
    assert (list_names(listing), listing.listed_at, run.copied_from) == ({"-/log/42", "-/log/43"}, 43, [])


def test_change_log_completes_the_database_of_a_killed_member(tmp_path: Path) -> None:
    run = KeptDataRun(tmp_path, {"a": build_database(42)})
    run.log_writes(41, 2)
    listing = run.differ()
    assert (list_names(listing), listing.listed_at) == ({"-/registry/secrets/default/new", "-/log/43"}, 43)


def damage_first_leaf(content: bytes) -> bytes:
    start = content.index(f"{OLD}05".encode()) // PAGE * PAGE
    return content[:start] + bytes(PAGE) + content[start + PAGE :]


@pytest.mark.parametrize(
    ("databases", "link", "reason", "copied_from"),
    [
        ({}, Link(), "no node had a database", []),
        ({"a": b"damaged"}, Link(), "no kept database can be read: a: both meta pages", []),
        ({"a": damage_first_leaf(build_database())}, Link(), "is in use and damaged", ["a"]),
        ({"a": build_database(30)}, Link(), "ends at revision 30, before the restored revision 41", []),
        ({"a": build_database()}, Link(0.2, 10), "it would occupy the link", []),
    ],
)
def test_unknown_differences_have_a_reason_and_leave_the_loss_exact(
    tmp_path: Path, databases: dict[str, bytes], link: Link, reason: str, copied_from: list[str]
) -> None:
    run = KeptDataRun(tmp_path, databases, link=link)
    run.log_writes(41, 5)
    listing = run.differ()
    assert reason in (listing.unlisted or "")
    assert (listing.differs, listing.listed_at, run.copied_from) == (None, None, copied_from)
    assert listing.loss
    assert listing.loss.revisions == 5
