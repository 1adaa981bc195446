"""A backup: which member, what is stored, and that a failure leaves nothing that counts."""

import asyncio
import hashlib
import resource
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from operator import attrgetter
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from uuid import uuid4

import pytest
import zstandard
from pydantic import TypeAdapter
from pyrage import x25519
from temporalio.client import WorkflowFailureError, WorkflowHandle
from temporalio.exceptions import ApplicationError, CancelledError
from temporalio.testing import WorkflowEnvironment
from temporalio.worker import Worker

from activities.adapters.stores.directory_store import DirectoryStore
from activities.attempt import Attempt
from activities.backup.snapshot_examination import ANSWER_S_MAX, NODES_S, SnapshotExamination
from activities.backup.snapshot_upload import get_streamed
from activities.engine.interceptors import ErrorInterceptor, HeartbeatInterceptor, run_attempt
from activities.engine.registration import collect_activities
from activities.streams.codecs import compress_zstd, decompress_zstd
from activities.streams.pipeline import drain_stream, prefetch_chunks
from quorate.backup.catalogue import LiveKeyCounts, PageCounts, load_backup_index, load_manifests
from quorate.backup.member_choice import choose_backup_member, list_member_problems
from quorate.backup.request import build_backup_request
from quorate.backup_runbooks.backup import (
    MISSING_FLAGS_NOTE,
    UNEXAMINED_FINDING,
    BackupProgress,
    BackupResult,
    BackupStepInput,
    NodeInformation,
    find_backup_clock_skew,
)
from quorate.common.errors import (
    BadInput,
    Corrupt,
    Denied,
    Failed,
    NearQuota,
    NoAnswer,
    QuorateError,
    Refusal,
    Unreachable,
)
from quorate.etcd.database.bbolt import DatabaseContent
from quorate.etcd.database.snapshot_check import PIECE_BYTES, join_blobs
from quorate.etcd.key_differences import LiveKeys
from quorate.etcd.members import EtcdStatus, EtcdTarget, ListedMember
from quorate.node.facts.probe import NodeState, Probe
from quorate.remote.command import Node
from tests.fakes import database
from tests.fakes.etcd import CLUSTER, NAMES, FakeCluster, member_status
from tests.fakes.machine import FakeHosts, Machine, Unit
from tests.fakes.store import MemoryStore
from tests.support.backup.backup_steps import (
    HEALTHY_MEMBERS,
    STORE_SETTINGS,
    BackupRun,
    dump_snapshot,
    filled_cluster,
    replace_trailer,
    seal_record,
)
from tests.support.cluster.demo_cluster import inventory
from tests.support.daemon.queues import STREAMS_QUEUE
from tests.support.daemon.temporal_worker import build_worker
from tests.support.etcd.etcd_processes import ETCD_CLIENTS, MINORS, run_etcd, run_restored_etcd
from workflows.backup import Backup

pytestmark = pytest.mark.slow


class TestChoosing:
    def test_backup_prefers_follower_to_leader(self) -> None:
        assert choose_backup_member(HEALTHY_MEMBERS, 100) == "b"

    def test_backup_uses_leader_when_no_follower_is_suitable(self) -> None:
        assert (
            choose_backup_member(
                {**HEALTHY_MEMBERS, "b": NoAnswer("refused"), "c": member_status("c", learner=True)}, 100
            )
            == "a"
        )

    def test_backup_skips_lagging_member(self) -> None:
        assert choose_backup_member({**HEALTHY_MEMBERS, "b": member_status("b", revision=99)}, 100) == "c"

    @pytest.mark.parametrize(
        ("other", "reason"),
        [
            (NoAnswer("failed to connect"), "a did not answer: failed to connect"),
            (member_status("a", learner=True), "a is a learner"),
            (member_status("a", leader=""), "a has no leader"),
            (member_status("a", revision=99), "a lags behind: it is at revision 99, the cluster at 100"),
            (member_status("a", alarms=(("a", "CORRUPT"),)), "a has the alarm CORRUPT"),
            (member_status("a", alarms=(("0", "CORRUPT"),)), "a has the alarm CORRUPT"),
        ],
    )
    def test_refused_backup_gives_reason_for_each_member(self, other: EtcdStatus | NoAnswer, reason: str) -> None:
        with pytest.raises(Refusal, match=f"{reason}; b is a learner; c has no leader"):
            choose_backup_member(
                {"a": other, "b": member_status("b", learner=True), "c": member_status("c", leader="")}, 100
            )

    def test_backup_uses_requested_member_or_fails(self) -> None:
        assert choose_backup_member(HEALTHY_MEMBERS, 100, "a") == "a"
        with pytest.raises(Refusal, match="no member can be backed up: c is a learner$"):
            choose_backup_member({**HEALTHY_MEMBERS, "c": member_status("c", learner=True)}, 100, "c")

    def test_backup_skips_member_of_other_cluster(self) -> None:
        assert (
            choose_backup_member(
                {"a": HEALTHY_MEMBERS["a"], "b": member_status("b", cluster_id="c1"), "c": HEALTHY_MEMBERS["c"]}, 100
            )
            == "c"
        )

    def test_corrupt_alarm_of_other_member_does_not_exclude_member(self) -> None:
        alarms = (("b", "CORRUPT"),)
        assert (
            choose_backup_member({name: replace(each, alarms=alarms) for name, each in HEALTHY_MEMBERS.items()}, 100)
            == "c"
        )

    def test_member_with_full_database_is_backed_up_with_finding(self) -> None:
        full = {name: replace(each, alarms=(("b", "NOSPACE"),)) for name, each in HEALTHY_MEMBERS.items()}
        assert choose_backup_member(full, 100) == "b"
        assert list_member_problems(full) == ("member b has raised the alarm NOSPACE",)

    def test_silent_and_foreign_members_are_backup_findings(self) -> None:
        assert list_member_problems(
            {"a": HEALTHY_MEMBERS["a"], "b": NoAnswer("refused"), "c": member_status("c", cluster_id="c1")}
        ) == (
            "b did not answer: refused",
            f"the members belong to different clusters: {CLUSTER}, c1",
        )

    def test_removed_member_is_no_backup_finding(self) -> None:
        """As after a restore that left out nodes."""
        rows = (ListedMember("a", "a", ("https://a",), ()), ListedMember("c", "c", ("https://c",), ()))
        alone = replace(HEALTHY_MEMBERS["a"], members=rows, leader=HEALTHY_MEMBERS["a"].member_id)
        assert list_member_problems({"a": alone, "b": NoAnswer("refused"), "c": NoAnswer("refused")}) == (
            "c did not answer: refused",
        )

    @pytest.mark.parametrize("name", ["", "c"])
    def test_learner_that_still_joins_is_no_backup_finding(self, name: str) -> None:
        rows = (*(ListedMember(each, each, (), ()) for each in "ab"), ListedMember("c", name, (), (), learner=True))
        leader = replace(HEALTHY_MEMBERS["a"], members=rows, leader=HEALTHY_MEMBERS["a"].member_id)
        assert list_member_problems({"a": leader, "b": HEALTHY_MEMBERS["b"], "c": NoAnswer("refused")}) == ()


@pytest.mark.parametrize(
    ("nodes", "message"),
    [
        ((1000.0, 1010.0), ""),
        ((0.0, 0.0), ""),
        ((1000.0, 4700.0), ""),  # one of them is wrong, and it is not ours
        ((4605.0, 4700.0), "is 3600 s behind the clocks of all nodes"),
        ((-2600.0, -2610.0), "is 3600 s ahead of the clocks of all nodes"),
    ],
)
def test_local_clock_skew_is_a_backup_finding(nodes: tuple[float, float], message: str) -> None:
    found = find_backup_clock_skew(
        {**dict(zip("ab", map(NodeState, nodes), strict=True)), "c": NoAnswer("away")}, 1000.0, 1005.0
    )
    assert [message in each for each in found] == ([True] if message else [])


def test_backup_request_contains_references_but_no_secret(tmp_path: Path) -> None:
    made = build_backup_request(inventory(tmp_path), "demo", "backup-1", "ada")
    assert made.targets[0] == EtcdTarget("a", "http://127.0.0.1:11")
    assert [target.name for target in made.targets] == ["a", "b", "c"]
    assert made.store.url == f"file://{tmp_path}/store"
    with pytest.raises(BadInput, match="demo has no member 'z'; members: a, b, c"):
        build_backup_request(inventory(tmp_path), "demo", "backup-1", "ada", member="z")
    with pytest.raises(BadInput, match="there is no cluster nope; known: demo"):
        build_backup_request(inventory(tmp_path), "nope", "backup-1", "ada")


class TestSteps:
    def test_backup_manifest_describes_verification(self) -> None:
        cluster, store = filled_cluster(), MemoryStore()
        backup_run = BackupRun(cluster, store)
        result = backup_run.carry_out()
        manifest, whole = backup_run.manifest(), dump_snapshot(cluster)
        assert result.outcome == manifest.outcome == "verified"
        assert result.snapshot == manifest.id == "prod/20270115T080000Z-502"
        assert manifest.key == f"prod/{CLUSTER}/20270115T080000Z-502/snapshot.db.zst"
        assert (manifest.revision, manifest.size_bytes) == (cluster.revision, len(whole))
        assert manifest.sha256 == hashlib.sha256(whole).hexdigest()
        assert manifest.db_sha256 == whole[-32:].hex()
        assert manifest.stored_sha256 == hashlib.sha256(store.objects[manifest.key]).hexdigest()
        assert manifest.stored_bytes == len(store.objects[manifest.key])
        assert manifest.source.name == "b"
        assert manifest.keys == {"": 41, "/registry/": 40}
        assert manifest.live == {
            "": LiveKeyCounts(keys=1, leased=0),
            "/registry/pods": LiveKeyCounts(keys=40, leased=0),
        }
        assert manifest.content
        assert (manifest.content.records, manifest.content.prefixes) == (501, {"": 1, "/registry/pods": 500})
        assert manifest.pages == PageCounts(used=(len(whole) - 32) // database.PAGE, free=0, torn=0)
        assert manifest.hash_kv
        assert manifest.hash_kv.revision == manifest.revision
        assert [member.name for member in manifest.members] == ["a", "b", "c"]
        assert (manifest.operation, manifest.actor) == ("backup-1", "ada")

    def test_backup_manifest_records_etcd_flags_without_secrets(self) -> None:
        backup_run = BackupRun()
        result = backup_run.carry_out()
        flags = {"quota-backend-bytes": "8589934592", "auth-token": "***"}
        assert backup_run.manifest().flags == dict.fromkeys(NAMES, flags)
        assert result.notes == ()

    def test_silent_node_is_a_note_of_verified_backup(self) -> None:
        backup_run = BackupRun()
        backup_run.machines["b"].away = True
        backup_run.machines["c"].units["etcd.service"] = Unit("failed", argv=("/usr/bin/etcd", "$ETCD_OPTS"))
        result = backup_run.carry_out()
        assert (result.outcome, result.findings) == ("verified", ())
        assert list(backup_run.manifest().flags) == ["a"]
        assert result.notes == (
            "the flags of b are not recorded: b does not answer",
            "the flags of c are not recorded: it does not run, and its unit does not contain all of them",
            MISSING_FLAGS_NOTE,
        )

    def test_hanging_node_does_not_delay_backup(self, monkeypatch: pytest.MonkeyPatch) -> None:
        backup_run, thaw = BackupRun(), threading.Event()
        looked = FakeHosts.survey

        def survey(hosts: FakeHosts, node: Node, look: Probe) -> NodeState:
            if node.name == "b":
                thaw.wait(30)
            return looked(hosts, node, look)

        monkeypatch.setattr(FakeHosts, "survey", survey)
        began = time.monotonic()
        result = backup_run.carry_out()
        took_s = time.monotonic() - began
        thaw.set()
        assert took_s < ANSWER_S_MAX
        assert result.notes == (
            "the flags of b are not recorded: its node did not answer in time",
            MISSING_FLAGS_NOTE,
        )

    def test_nodes_that_are_slower_than_the_snapshot_have_their_flags_recorded(self) -> None:
        class SlowMachines(dict[str, Any]):
            def get(self, name: str, default: Any = None) -> Any:
                time.sleep(NODES_S + 0.6)
                return super().get(name, default)

        backup_run = BackupRun()
        backup_run.machines = SlowMachines(backup_run.machines)
        assert backup_run.carry_out().notes == ()
        assert tuple(backup_run.manifest().flags) == tuple(NAMES)

    def test_backup_request_of_earlier_version_records_no_flags(self) -> None:
        backup_run = BackupRun(machines={})
        assert backup_run.carry_out().outcome == "verified"
        assert backup_run.manifest().flags == {}

    @pytest.mark.parametrize("rate_bytes_s", [0, 1000])
    def test_backup_respects_rate_limit(self, rate_bytes_s: int) -> None:
        backup_run = BackupRun(rate_bytes_s=rate_bytes_s)
        began = backup_run.clock.now
        size_bytes = backup_run.carry_out().size_bytes
        assert backup_run.clock.now - began == pytest.approx(size_bytes / rate_bytes_s if rate_bytes_s else 0)

    def test_zstd_decompresses_unencrypted_backup(self) -> None:
        cluster, store = filled_cluster(), MemoryStore()
        backup_run = BackupRun(cluster, store)
        backup_run.carry_out()
        stored = store.objects[backup_run.manifest().key]
        assert zstandard.ZstdDecompressor().decompressobj().decompress(stored) == dump_snapshot(cluster)

    def test_backup_records_every_action_before_manifest(self) -> None:
        backup_run = BackupRun()
        backup_run.carry_out()
        where = f"prod/{CLUSTER}/20270115T080000Z-502"
        asked, rest = (
            [act for act in backup_run.notes.acts if ("hashkv" in act) is wanted] for wanted in (True, False)
        )
        assert asked == [f"read-back {name}: etcd hashkv 502 -> ActRun" for name in "ca"]
        assert rest == [
            "stream b: etcd snapshot -> ActRun",
            f"stream file:///unused: store put {where}/snapshot.db.zst -> ActRun",
            f"read-back file:///unused: store get {where}/snapshot.db.zst -> ActRun",
            f"publish file:///unused: store put {where}/manifest.json -> ActRun",
        ]

    def test_backup_waits_for_member_that_catches_up(self) -> None:
        cluster = filled_cluster()
        cluster.behind = dict.fromkeys(NAMES, 1)
        backup_run = BackupRun(cluster)

        def sleep(seconds: float) -> None:
            backup_run.clock.now += seconds
            cluster.behind = {"b": 1}

        backup_run.clock.sleep = sleep  # type: ignore[method-assign]
        assert backup_run.chosen().choice.target.name == "c"  # type: ignore[union-attr]

    def test_backup_is_refused_while_members_lag(self) -> None:
        cluster = filled_cluster()
        cluster.behind = dict.fromkeys(NAMES, 1)
        with pytest.raises(Refusal, match="c lags behind: it is at revision 501, the cluster at 502"):
            BackupRun(cluster).chosen()

    def test_backup_without_quorum_is_refused(self) -> None:
        cluster = filled_cluster()
        cluster.leader = ""
        with pytest.raises(Unreachable, match="no member of prod answers a linearizable read"):
            BackupRun(cluster).chosen()

    def test_backup_stream_stops_at_leader_change(self) -> None:
        cluster = filled_cluster()
        backup_run = BackupRun(cluster)

        def slow(blobs: Iterator[bytes]) -> Iterator[bytes]:
            for blob in blobs:
                yield blob
                backup_run.clock.now += 2
                cluster.leader = "b"

        cluster.sends = slow
        with pytest.raises(
            Unreachable, match="the leader changed from a in term 2 to b in term 2 while b was sending"
        ):
            backup_run.streamed()
        assert isinstance(backup_run.store, MemoryStore)
        assert backup_run.store.objects == {}

    def test_backup_of_sick_cluster_is_allowed_by_policy(self) -> None:
        """Without quorum, of the member that knows most; nobody vouches for it, and it says so."""
        cluster = filled_cluster()
        cluster.leader, cluster.behind, cluster.silent = "", {"a": 5, "b": 0}, {"c"}
        result = replace(BackupRun(cluster), when_sick="degraded").carry_out()
        assert (result.outcome, result.member) == ("degraded", "b")
        assert result.findings[0].startswith("taken although no member of prod answers a linearizable read")
        assert "c did not answer" in " ".join(result.findings)

    def test_backup_of_sick_cluster_prefers_sound_member(self) -> None:
        cluster = filled_cluster()
        cluster.leader, cluster.behind = "", {"c": 3}
        cluster.alarms = ((cluster.id_of("a"), "CORRUPT"), (cluster.id_of("b"), "CORRUPT"))
        assert replace(BackupRun(cluster), when_sick="degraded").carry_out().member == "c"

    def test_policy_for_sick_clusters_does_not_affect_healthy_one(self) -> None:
        assert replace(BackupRun(), when_sick="degraded").carry_out() == BackupRun().carry_out()

    def test_backup_without_any_answering_member_is_refused(self) -> None:
        cluster = filled_cluster()
        cluster.silent = set(NAMES)
        with pytest.raises(Refusal, match="not even as degraded: a did not answer"):
            replace(BackupRun(cluster), when_sick="degraded").chosen()

    def test_silent_member_degrades_backup(self) -> None:
        cluster = filled_cluster()
        cluster.silent = {"b"}
        backup_run = BackupRun(cluster)
        result = backup_run.carry_out()
        assert (result.outcome, result.member) == ("degraded", "c")
        assert result.findings == ("b did not answer: b: failed to connect",)


def cut(blobs: Iterator[bytes]) -> Iterator[bytes]:
    yield next(blobs)


def broken(blobs: Iterator[bytes]) -> Iterator[bytes]:
    yield next(blobs)
    raise Unreachable("snapshot of b: connection reset")


def flipped(blobs: Iterator[bytes]) -> Iterator[bytes]:
    first = bytearray(next(blobs))
    first[20_000] ^= 1
    yield bytes(first)
    yield from blobs


def no_trailer(blobs: Iterator[bytes]) -> Iterator[bytes]:
    *most, _ = blobs
    yield from most


def older(_: Iterator[bytes]) -> Iterator[bytes]:
    return database.blobs(database.of_revisions(2, 400))


def junk(_: Iterator[bytes]) -> Iterator[bytes]:
    yield b"not a database"


class TestFailures:
    @pytest.mark.parametrize(
        ("sends", "kind"),
        [
            (cut, Corrupt),
            (broken, Unreachable),
            (flipped, Corrupt),
            (replace_trailer, Corrupt),
            (no_trailer, Corrupt),
            (older, Corrupt),
            (junk, Corrupt),
            (lambda _: iter(()), Corrupt),
        ],
        ids=lambda each: getattr(each, "__name__", ""),
    )
    def test_damaged_snapshot_is_not_stored(
        self, sends: Callable[[Iterator[bytes]], Iterator[bytes]], kind: type[QuorateError]
    ) -> None:
        cluster, store = filled_cluster(), MemoryStore()
        cluster.sends = sends
        with pytest.raises(kind):
            BackupRun(cluster, store).carry_out()
        assert store.objects == {}

    def test_refused_upload_part_leaves_no_manifest(self) -> None:
        store = MemoryStore(refuses=lambda _, size_bytes: Denied("no space") if size_bytes > 100 else None)
        with pytest.raises(Denied):
            BackupRun(store=store).carry_out()
        assert store.objects == {}

    @pytest.mark.parametrize(
        "gives_back",
        [
            lambda _, data: data[:-1],
            lambda _, data: data[:100],
            lambda _, data: b"",
            lambda _, data: data + b"x",
            lambda _, data: data + data,
            lambda _, data: data[:50] + bytes((data[50] ^ 1,)) + data[51:],
            lambda _, data: zstandard.compress(b"something else"),
        ],
    )
    def test_backup_changed_by_store_gets_no_manifest(self, gives_back: Callable[[str, bytes], bytes]) -> None:
        store = MemoryStore(gives_back=gives_back)
        with pytest.raises(Corrupt):
            BackupRun(store=store).carry_out()
        store.gives_back = lambda _, data: data
        assert load_backup_index(store, "prod").manifests == ()
        assert not any(key.endswith("manifest.json") for key in store.objects)

    def test_backup_succeeds_after_attempt_that_died_when_uploaded(self) -> None:
        backup_run = BackupRun()
        backup_run.streamed()  # its answer was lost with the worker
        backup_run.clock.now += 6
        backup_run.carry_out()
        assert backup_run.manifest().id == "prod/20270115T080006Z-502"

    def test_second_backup_attempt_in_same_second_is_retried(self) -> None:
        backup_run = BackupRun()
        backup_run.streamed()
        with pytest.raises(Failed, match="another attempt started in the same second") as caught:
            backup_run.streamed()
        assert caught.value.retryable

    def test_next_backup_removes_unfinished_upload(self) -> None:
        other = "other/c1/x/snapshot.db.zst"
        store = MemoryStore(half_done={f"prod/{CLUSTER}/x/snapshot.db.zst": b"", other: b""})
        BackupRun(store=store).streamed()
        assert list(store.half_done) == [other]

    def test_running_upload_of_other_machine_is_kept_and_reported(self) -> None:
        key = f"prod/{CLUSTER}/x/snapshot.db.zst"
        backup_run = BackupRun()
        store = MemoryStore(half_done={key: b""}, began=backup_run.clock.now - 3)
        result = replace(backup_run, store=store).carry_out()
        assert list(store.half_done) == [key]
        assert result.outcome == "degraded"
        assert f"another machine is uploading {key}, with the last part 3 s ago" in result.findings[0]

    @pytest.mark.parametrize("name", ["manifest.json", "bundle.tar.zst.age"])
    def test_unfinished_small_object_blames_no_machine_and_is_removed_after_idle_hour(self, name: str) -> None:
        backup_run = BackupRun()
        store = MemoryStore(half_done={f"prod/{CLUSTER}/x/{name}": b""}, began=backup_run.clock.now - 3)
        assert replace(backup_run, store=store).carry_out().outcome == "verified"
        backup_run.clock.now += 3600
        replace(backup_run, store=store).streamed()
        assert store.half_done == {}

    def test_upload_of_other_machine_is_removed_after_idle_hour(self) -> None:
        backup_run = BackupRun()
        store = MemoryStore(half_done={f"prod/{CLUSTER}/x/snapshot.db.zst": b""}, began=backup_run.clock.now - 3601)
        assert replace(backup_run, store=store).carry_out().outcome == "verified"
        assert store.half_done == {}

    def test_own_dead_upload_is_removed_at_once_and_running_one_kept(self) -> None:
        dead, alive = (f"prod/{CLUSTER}/{name}/snapshot.db.zst" for name in ("dead", "alive"))
        backup_run = BackupRun()
        store = MemoryStore(half_done={dead: b"", alive: b""}, began=backup_run.clock.now)
        backup_run = replace(backup_run, store=store)
        backup_run.uploads.noted.add((STORE_SETTINGS.url, dead))
        with backup_run.uploads.storing(STORE_SETTINGS.url, alive):
            assert backup_run.carry_out().outcome == "verified"
        assert list(store.half_done) == [alive]
        assert backup_run.uploads.noted == set()

    def test_backup_can_be_published_again_with_same_result(self) -> None:
        backup_run = BackupRun()
        task = backup_run.read_back()
        assert backup_run.publish(task) == backup_run.publish(task)

    def test_publish_does_not_overwrite_manifest_of_other_backup(self) -> None:
        store = MemoryStore()
        backup_run = BackupRun(store=store)
        task = backup_run.read_back()
        first = backup_run.publish(task)
        with pytest.raises(QuorateError, match="it already exists"):
            backup_run.publish(replace(task, request=replace(task.request, operation="backup-2")))
        assert backup_run.manifest().operation == first.operation

    def test_cancelled_backup_leaves_nothing_in_store(self) -> None:
        cluster, store = filled_cluster(), MemoryStore()

        def endless(blobs: Iterator[bytes]) -> Iterator[bytes]:
            yield next(blobs)
            while True:
                time.sleep(0.01)
                yield bytes(64 << 10)

        cluster.sends = endless
        backup_run = BackupRun(cluster, store)
        task = replace(backup_run.chosen(), turn=2, step="stream")
        work = run_attempt(Attempt(), 60, lambda: asyncio.to_thread(backup_run.snapshots.stream, task))
        backup_run.environment.cancel()
        with pytest.raises(CancelledError):
            backup_run.environment.run(asyncio.run, work)
        assert store.objects == {}
        assert backup_run.beats


class TestContent:
    def test_damaged_database_page_fails_backup_and_is_named(self) -> None:
        """Sound for all that etcd says of it, which sums up what it reads from its own disk."""
        backup_run = BackupRun(FakeCluster(revision=100, sends=damaged))
        with pytest.raises(Corrupt, match="page 3 of the database is in use and damaged: its keys are out of"):
            backup_run.carry_out()
        assert load_manifests(backup_run.store, "prod") == ()

    def test_backup_that_an_earlier_release_has_streamed_says_what_was_not_examined(self) -> None:
        run = BackupRun()
        task = run.streamed()
        streamed = replace(get_streamed(task), keys={}, hash_kv=None, live={}, walked=None)
        task = replace(task, streamed=streamed, turn=3, step="read-back")
        result = run.publish(replace(task, read_back=run.environment.run(run.snapshots.read_back, task)))
        assert (result.outcome, result.findings) == ("degraded", (UNEXAMINED_FINDING,))

    def test_largest_backup_step_payload_is_below_128_kib(self) -> None:
        names = tuple("abcdefg")
        flags = {"name": "/usr/bin/etcd", "initial-cluster": ",".join(f"{n}=https://{n}:2380" for n in names)}
        task = BackupRun(
            FakeCluster(names=names),
            members=tuple(EtcdTarget(name, f"https://{name}:2379") for name in names),
            machines={name: Machine(name, units={"etcd.service": Unit(argv=("/usr/bin/etcd",))}) for name in names},
        ).read_back()
        nodes = NodeInformation(dict.fromkeys(names, flags | {f"flag-{n}": "x" * 40 for n in range(40)}))
        live = {f"/registry/{'n' * 60}{number}": LiveKeys(1 << 40, 1 << 40) for number in range(41)}
        full = replace(task, streamed=replace(get_streamed(task), nodes=nodes, live=live))
        assert len(TypeAdapter(BackupStepInput).dump_json(full)) < 128 << 10

    def test_backup_without_identity_has_all_figures(self) -> None:
        backup_run = BackupRun(recipients=(str(x25519.Identity.generate().to_public()),))
        backup_run.carry_out()
        (plain := BackupRun()).carry_out()
        figures = attrgetter("content", "pages", "keys", "live", "hash_kv")
        assert all(figures(plain.manifest()))
        assert figures(backup_run.manifest()) == figures(plain.manifest())

    def test_backup_counts_leased_keys_separately(self) -> None:
        cluster = filled_cluster()
        cluster.leased = {"/registry/pods/3", "/registry/pods/4"}
        backup_run = BackupRun(cluster)
        backup_run.carry_out()
        assert backup_run.manifest().live["/registry/pods"] == LiveKeyCounts(keys=40, leased=2)


def damaged(_: Iterator[bytes]) -> Iterator[bytes]:
    rows = [(database.key(revision), b"value") for revision in (*range(2, 90), 1, *range(90, 101))]
    return database.blobs(database.snapshot(database.database([rows])))


class TestPipeline:
    def test_prefetch_keeps_chunks_and_order(self) -> None:
        with prefetch_chunks(iter([b"a", b"b", b"c"]), 1, ignore) as items:
            assert list(items) == [b"a", b"b", b"c"]

    def test_prefetch_raises_error_of_source_to_reader(self) -> None:
        def failing() -> Iterator[bytes]:
            yield b"a"
            raise Corrupt("bad")

        with prefetch_chunks(failing(), 1, ignore) as items, pytest.raises(Corrupt):
            list(items)

    def test_prefetch_thread_ends_with_its_reader(self) -> None:
        before = threading.active_count()
        with prefetch_chunks((b"x" for _ in range(10_000)), 1, ignore) as items:
            next(items)
        assert threading.active_count() == before

    def test_decompression_yields_bounded_pieces(self) -> None:
        packed = b"".join(compress_zstd(bytes(1 << 20) for _ in range(64)))
        assert len(packed) < 10_000
        sizes = [len(piece) for piece in decompress_zstd(iter([packed]), "x")]
        assert (sum(sizes), max(sizes)) == (64 << 20, PIECE_BYTES)

    def test_uncompressed_data_is_corrupt(self) -> None:
        with pytest.raises(Corrupt, match="x cannot be decompressed"):
            list(decompress_zstd(iter([b"plain text, and plenty of it"]), "x"))


def ignore(_: str) -> None:
    return


@contextmanager
def workers(temporal: WorkflowEnvironment, backup_run: BackupRun) -> Iterator[tuple[Worker, Worker]]:
    snapshots = backup_run.snapshots
    with ThreadPoolExecutor(4) as pool:
        yield (
            build_worker(temporal.client, task_queue="backup-tests", workflows=[Backup], max_cached_workflows=0),
            build_worker(
                temporal.client,
                task_queue=STREAMS_QUEUE,
                activities=collect_activities(snapshots, seal_record),
                activity_executor=pool,
                interceptors=[ErrorInterceptor(), HeartbeatInterceptor()],
            ),
        )


@pytest.mark.server
class TestWorkflow:
    async def test_backup_workflow_runs_all_steps_and_reports_progress(self, temporal: WorkflowEnvironment) -> None:
        backup_run = BackupRun()
        with workers(temporal, backup_run) as (flows, streams):
            async with flows, streams:
                handle = await self.begin(temporal, backup_run)
                result = await handle.result()
                progress = await handle.query(Backup.progress)
        assert result.outcome == "verified"
        assert result.snapshot == backup_run.manifest().id
        assert progress == BackupProgress("backup-1", "publish", "Publish the manifest", 5, 6)
        assert any("store get" in act and "snapshot.db" in act for act in backup_run.notes.acts)

    async def test_backup_workflow_error_keeps_its_kind(self, temporal: WorkflowEnvironment) -> None:
        cluster = filled_cluster()
        cluster.sends = replace_trailer
        backup_run = BackupRun(cluster)
        with workers(temporal, backup_run) as (flows, streams):
            async with flows, streams:
                handle = await self.begin(temporal, backup_run)
                with pytest.raises(WorkflowFailureError) as caught:
                    await handle.result()
        error = caught.value.cause
        assert isinstance(error, ApplicationError)
        assert (error.type, error.details[0]) == ("corrupt", 7)
        assert "its trailer says" in error.message
        assert load_manifests(backup_run.store, "prod") == ()

    async def test_backup_workflow_repeats_broken_stream_completely(self, temporal: WorkflowEnvironment) -> None:
        cluster = filled_cluster()

        def broken_once(blobs: Iterator[bytes]) -> Iterator[bytes]:
            cluster.sends = lambda all_: all_
            return broken(blobs)

        cluster.sends = broken_once
        backup_run = BackupRun(cluster)
        with workers(temporal, backup_run) as (flows, streams):
            async with flows, streams:
                assert (await (await self.begin(temporal, backup_run)).result()).outcome == "verified"
        assert [act for act in backup_run.notes.acts if "etcd snapshot" in act] == [
            "stream b: etcd snapshot -> ActRun"
        ] * 2

    async def test_backup_that_the_quota_ends_in_the_second_store_is_near_quota(
        self, temporal: WorkflowEnvironment
    ) -> None:
        def fail(_: Iterator[bytes]) -> Iterator[bytes]:
            raise errors.pop(0)

        errors, cluster = [Denied("wrong key"), NearQuota("the snapshot was ended")], filled_cluster()
        cluster.sends = fail
        backup_run = BackupRun(cluster)
        request = replace(backup_run.request(), store_name="here", copies={"second": backup_run.request().store})
        with workers(temporal, backup_run) as (flows, streams):
            async with flows, streams:
                with pytest.raises(WorkflowFailureError) as caught:
                    await temporal.client.execute_workflow(
                        Backup.run, request, id=f"quorate/{uuid4()}/backup", task_queue="backup-tests"
                    )
        assert isinstance(caught.value.cause, ApplicationError)
        assert (caught.value.cause.type, errors) == (NearQuota.kind, [])

    async def begin(
        self, temporal: WorkflowEnvironment, backup_run: BackupRun
    ) -> WorkflowHandle[Backup, BackupResult]:
        return await temporal.client.start_workflow(
            Backup.run, backup_run.request(), id=f"quorate/{uuid4()}/backup", task_queue="backup-tests"
        )


@pytest.mark.server
@pytest.mark.parametrize("minor", MINORS)
def test_real_backup_restores_to_revision_of_its_manifest(minor: str, tmp_path: Path) -> None:
    store = DirectoryStore(str(tmp_path / "store"))
    with run_etcd(minor, tmp_path, ("a", "b", "c")) as cluster:
        backup_run = BackupRun(ETCD_CLIENTS, store, tuple(member.target for member in cluster.members))
        with cluster.first.at() as etcd:
            for number in range(300):
                etcd.put(f"/registry/{number % 70}", b"v" * number * 10)
            etcd.compact(etcd.delete("/registry/1"))
            revision = etcd.put("/registry/2", b"at a compacted revision 3.4 would not hash")
        result = backup_run.carry_out()
    assert (result.outcome, result.revision) == ("verified", revision)
    assert result.snapshot.endswith(f"-{revision}")
    assert backup_run.manifest().keys == {"": 69, "/registry/": 69}
    whole, manifest = b"".join(decompress_zstd(store.get(result.key), "x")), backup_run.manifest()
    (tmp_path / "snapshot.db").write_bytes(whole)
    assert manifest.content
    assert manifest.content.prefixes == {"/registry": manifest.content.records}
    with run_restored_etcd(minor, tmp_path / "snapshot.db", tmp_path) as etcd:
        assert etcd.linearizable_revision() == manifest.revision
        assert content_of(tuple(etcd.snapshot())).digest == manifest.content.digest
        etcd.put("/registry/1", b"one more")
        assert content_of(tuple(etcd.snapshot())).digest != manifest.content.digest


def content_of(blobs: tuple[bytes, ...]) -> DatabaseContent:
    found = SnapshotExamination(0)
    drain_stream(found.check_pages(found.check_bytes(join_blobs(blobs))))
    return found.walked.content


@pytest.mark.long
@pytest.mark.server
def test_backup_holds_no_data_of_the_database_in_memory() -> None:
    """Measured in processes of their own: the most that was ever resident, above what it was before."""
    small, large = (grown_mib(size_mib) for size_mib in (64, 512))
    assert large < 64
    assert large - small < 24


def grown_mib(size_mib: int) -> int:
    program = f"from tests.workflows.test_backup import measure; measure({size_mib})"
    answer = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    return int(answer.stdout.split()[-1])


def measure(size_mib: int) -> None:
    """A whole backup with a made-up database of that size, into a directory."""
    cluster = filled_cluster()
    cluster.sends = lambda blobs: database.large(blobs, size_mib)
    with TemporaryDirectory() as folder:
        backup_run = BackupRun(cluster, DirectoryStore(folder))
        before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        assert backup_run.carry_out().size_bytes > size_mib << 20
        print((resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before) >> 10)  # noqa: T201
