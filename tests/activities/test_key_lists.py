"""The keys of before, and what of them is changed: on members and an in-memory store."""

import json
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
from pyrage import x25519
from temporalio.testing import ActivityEnvironment

import activities.restore.key_lists
from activities.restore.key_lists import KeyListActivities, build_list_key
from quorate.engine.step_input import ClusterStepInput
from quorate.errors import Unreachable
from tests.fakes.etcd import FakeCluster
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.change_log import append_log, build_change_log, make_transactions
from tests.support.clock import ManualClock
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


def test_differences_after_a_freeze_are_unknown_because_etcd_was_stopped() -> None:
    key_list_run = KeyListRun()
    key_list_run.cluster.silent = {"a", "b", "c"}
    task = key_list_run.task("list")
    frozen = tuple(replace(each, etcd=replace(each.etcd, before="frozen")) for each in task.shares)
    receipt = ActivityEnvironment().run(key_list_run.listings.before, replace(task, shares=frozen))
    assert receipt.facts == {"unlisted": "etcd was stopped before the restore"}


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
