"""The sandbox opens backups that are large, old, or of a cluster with settings of its own."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from activities.drill.sandbox_restore import draw_moment
from quorate.backup.catalogue import LiveKeyCounts
from quorate.common.errors import QuorateError
from quorate.continuous.log_index import RestorableRange
from quorate.drill.prove import draw_revision
from quorate.drill.sandbox.api_server import (
    ApiAnswer,
    ApiServerKeys,
    SandboxApiServer,
    compare_kubernetes_version,
    drop_versioned_flags,
    fails_only_to_decrypt,
    get_manifest_count,
    list_kubelet_versions,
    select_carried_flags,
)
from quorate.drill.sandbox.etcd_server import DISARM_SCRIPT, START_S, check_etcd_version, format_quota_flag
from quorate.node.facts.probe import NodeState
from quorate.remote.command import Ticket
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.manifests import prod_manifest
from tests.support.continuous.change_log import build_change_log, make_transactions, write_log
from tests.support.drill.prove_workflow import PROVE_REQUEST
from tests.support.drill.sandbox_trial import TRIAL
from tests.support.etcd.etcd_processes import MINORS, prepare_etcd, run_etcd, run_restored_etcd
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services

CLUSTER_FLAGS = {
    "etcd-prefix": "/other",
    "runtime-config": "api/all=true",
    "feature-gates": "Gone=true",
    "service-node-port-range": "80-90",
}


def test_api_server_gets_the_flags_that_say_where_and_which_objects_exist() -> None:
    keys = ApiServerKeys(words=select_carried_flags(CLUSTER_FLAGS | {"audit-log-path": "/log"}))
    (command,) = SandboxApiServer(TRIAL, "/api").start(keys, NodeState())  # type: ignore[misc]
    assert {f"--{name}={value}" for name, value in CLUSTER_FLAGS.items()} <= set(command.argv)
    assert "--audit-log-path=/log" not in command.argv


def test_flags_that_another_version_refuses_are_dropped_with_a_note() -> None:
    reduced = drop_versioned_flags(ApiServerKeys(words=CLUSTER_FLAGS))
    assert set(reduced.words) == {"etcd-prefix", "service-node-port-range"}
    assert "--runtime-config, --feature-gates" in reduced.note
    assert drop_versioned_flags(reduced) == reduced


def test_objects_are_counted_below_the_prefix_of_the_cluster() -> None:
    live = {"/other/namespaces": LiveKeyCounts(keys=4, leased=0)}
    assert [get_manifest_count(live, "namespaces", each) for each in ("/other", "/a/b")] == [4, None]


@pytest.mark.parametrize(
    ("program", "is_old"), [("v1.33.9", True), ("v1.34.0", False), ("v1.35.1", False), ("", False)]
)
def test_api_server_that_is_older_than_a_kubelet_of_the_backup_is_refused(program: str, is_old: bool) -> None:
    nodes = ApiAnswer(200, b'[{"kubeletVersion":"v1.32.1"},{"kubeletVersion":"v1.34.2+k3s1"}]')
    assert (
        "install kube-apiserver 1.34" in compare_kubernetes_version(program, list_kubelet_versions(nodes))
    ) is is_old


@pytest.mark.parametrize(
    ("body", "serves"),
    [(b"[-]informer-sync failed\n[-]kms-providers failed\n", True), (b"[-]etcd failed\n[-]informer-sync x\n", False)],
)
def test_api_server_that_lacks_only_its_keys_is_used(body: bytes, serves: bool) -> None:
    assert fails_only_to_decrypt(ApiAnswer(500, body)) is serves


def test_etcd_has_a_quota_above_a_large_backup_and_time_to_start() -> None:
    assert int(format_quota_flag(7 << 30).partition("=")[2]) > 8 << 30
    (command,) = TRIAL.start(NodeState(), 0)  # type: ignore[misc]
    assert f"--property=TimeoutStartSec={START_S}" in command.argv


@pytest.mark.long
@pytest.mark.parametrize("minor", MINORS)
def test_disarmed_etcd_accepts_writes_although_its_data_had_an_alarm(minor: str, tmp_path: Path) -> None:
    cluster = prepare_etcd(minor, tmp_path, ("a",), tls=False, data=None)
    member = cluster.first
    member.argv.append("--quota-backend-bytes=500000")
    try:
        cluster.start()
        with member.at() as etcd:
            with pytest.raises(QuorateError):
                etcd.put("large", bytes(600_000))
            assert etcd.look().alarms
        subprocess.run(("bash", "-c", DISARM_SCRIPT, member.target.url.rpartition(":")[2]), check=True, timeout=60)
        with member.at() as etcd:
            assert etcd.put("small", b"value")
    finally:
        cluster.kill()


@pytest.mark.long
@pytest.mark.server
@pytest.mark.parametrize(("older", "newer"), [("3.4", "3.6"), ("3.5", "3.6"), ("3.4", "3.7")])
def test_newer_etcd_opens_an_older_backup(older: str, newer: str, tmp_path: Path) -> None:
    snapshot = tmp_path / "snapshot"
    with run_etcd(older, tmp_path / "older") as cluster, cluster.first.at() as etcd:
        revision, version = etcd.put("key", b"value"), etcd.look().version
        snapshot.write_bytes(b"".join(etcd.snapshot()))
    with run_restored_etcd(newer, snapshot, tmp_path) as etcd:
        assert check_etcd_version(f"etcd Version: {etcd.look().version}", version, "/etcd", "attic")
        assert (etcd.get("key"), etcd.linearizable_revision()) == (b"value", revision)


def test_every_revision_after_a_backup_can_be_drawn() -> None:
    ranges = [RestorableRange("chain", "c1", first, last, 0, 0) for first, last in ((10, 12), (20, 20), (30, 31))]
    drawn = {found[1] for seed in range(50) if (found := draw_revision(ranges, str(seed)))}
    assert drawn == {11, 12, 31}
    assert draw_revision(ranges[1:2], "seed") is None


def test_proof_draws_a_moment_only_where_there_is_a_change_log() -> None:
    store, backup, ticket = MemoryStore(), prod_manifest(), Ticket("prove-1", 1, 1, "choose")
    store.objects[backup.key], store.objects[backup.manifest_key] = b"compressed", backup.encode()
    services = memory_services(lambda _: MemoryJournal(), stores=MemoryStores(store))
    request = replace(PROVE_REQUEST, within_s=86400)
    assert draw_moment(services, request, ticket) is None
    transactions = make_transactions(backup.revision, 20, start=backup.created_at.timestamp())
    write_log(build_change_log(store, "prod"), backup, transactions)
    moment = draw_moment(services, request, ticket)
    assert moment
    assert (moment.backup, backup.revision < moment.revision <= backup.revision + 20) == (backup.id, True)
