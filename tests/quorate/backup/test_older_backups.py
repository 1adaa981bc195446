"""The restore of a backup from before an upgrade or a migration, and keys that no backup has."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from quorate.backup.catalogue import Manifest, ManifestMember, SnapshotSource
from quorate.backup.request import BackupRequest
from quorate.backup_runbooks.backup import (
    BackupSource,
    BackupStepInput,
    NodeInformation,
    StreamedSnapshot,
    list_backup_notes,
)
from quorate.cluster.state import ClusterState
from quorate.common.errors import Unreachable
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.rules import collect_advice
from quorate.engine.plan import Plan
from quorate.etcd.members import EtcdTarget
from quorate.inventory.machines import Component, Kubernetes
from quorate.inventory.stores import Store
from quorate.kubernetes.kubeadm import (
    RunningImages,
    correct_server_list,
    correct_versions,
    list_record_edits,
    list_record_fields,
)
from quorate.node.facts.effective_flags import V2_NOTE
from quorate.node.flags.unknown_flags import drop_removed_arguments
from quorate.restore.former_members import MemberChanges, compare_members
from quorate.restore.gates import list_restore_gates
from quorate.restore.runbook import plan_restore
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.cluster.stopped_clusters import CLUSTER_DOWN, ETCD_UNIT, RESTORABLE_NODE
from tests.support.daemon.request_changes import change_request
from tests.support.restore.restore_request import restore_request
from tests.support.state_changes import change_state

REQUEST = restore_request(Path("/srv"))
KUBERNETES = {
    "control_plane": (Component(role="kube-apiserver", unit="kube-apiserver.service"),),
    "kubernetes": Kubernetes(kubeconfig="file:/admin", api_urls=("https://127.0.0.1:6443",)),
}


def backup_of(version: str = "3.6.14", hosts: dict[str, str] | None = None, **changes: object) -> Manifest:
    members = tuple(
        ManifestMember(name=name, id="1", peer_urls=(f"https://{host}:1",)) for name, host in (hosts or {}).items()
    )
    source = SnapshotSource(name="a", id="1", version=version)
    return manifest(7).model_copy(update={"source": source, "members": members, **changes})


def cluster_with(tool: str, *flags: str) -> ClusterState:
    unit = replace(ETCD_UNIT, argv=(*ETCD_UNIT.argv, *flags))
    node = replace(RESTORABLE_NODE, tools={"/usr/local/bin/etcdutl": tool}, units={"etcd.service": unit})
    return replace(CLUSTER_DOWN, nodes=dict.fromkeys("abc", node))


def plan_of(backup: Manifest, seen: ClusterState = CLUSTER_DOWN, **settings: object) -> Plan:
    request = change_request(REQUEST, snapshot=backup.id, settings=REQUEST.settings.model_copy(update=settings))
    return plan_restore(request, change_state(seen, manifests=(backup, *seen.manifests)))


def test_backup_of_the_minor_version_before_needs_no_override_and_the_plan_says_so() -> None:
    flags = {"a": {"experimental-initial-corrupt-check": "true", "proxy": "off"}}
    plan = plan_of(
        backup_of("3.5.33", flags=flags), cluster_with("3.6.14", "--feature-gates=InitialCorruptCheck=true")
    )
    assert plan.refusals == ()
    assert plan.changes == ("etcd was upgraded from 3.5.33 to 3.6; it stays at 3.6, which opens this data",)


@pytest.mark.parametrize(
    ("version", "seen"),
    [
        ("3.4.37", CLUSTER_DOWN),
        ("3.7.0", CLUSTER_DOWN),
        ("3.5.33", replace(CLUSTER_DOWN, etcd={**CLUSTER_DOWN.etcd, "a": etcd_status(version="3.5.33", leader="")})),
        ("3.5.33", change_state(CLUSTER_DOWN, manifests=())),
    ],
    ids=["two versions before", "a later version", "only the tool is new", "nothing shows an upgrade"],
)
def test_other_versions_stay_refused(version: str, seen: ClusterState) -> None:
    assert "version" in [gate.id for gate in plan_of(backup_of(version), seen).refusals]


def test_upgrade_excuses_no_other_changed_flag() -> None:
    plan = plan_of(backup_of("3.5.33", flags={"a": {"quota-backend-bytes": "8589934592"}}))
    assert [gate.id for gate in plan.refusals] == ["config-differs"]


def test_plan_names_members_that_the_backup_does_not_know_and_corrects_kubernetes() -> None:
    plan = plan_of(backup_of(hosts={"a": "127.0.0.1", "b": "127.0.0.2", "old": "127.0.0.9"}), **KUBERNETES)
    assert [line.split(" at ")[0] for line in plan.changes] == ["the backup does not know c", "old was a member"]
    assert (plan.added_members, plan.former_hosts) == (("c",), ("127.0.0.9", "old"))
    assert [step.key for step in plan.chosen.steps][-6:-2] == ["kubelets", "record", "roles", "differ"]


def test_backup_of_the_present_members_adds_no_step() -> None:
    plan = plan_of(backup_of(hosts={"a": "127.0.0.1", "b": "127.0.0.2", "c": "127.0.0.3"}), **KUBERNETES)
    assert plan.changes == ()
    assert {"record", "roles"}.isdisjoint(step.key for step in plan.chosen.steps)


def test_flags_of_a_member_at_another_address_are_not_compared_with_the_backup() -> None:
    hosts, flags = (
        {"a": "127.0.0.9", "b": "127.0.0.2", "c": "127.0.0.3"},
        {"a": {"listen-peer-urls": "https://127.0.0.9:1"}},
    )
    assert plan_of(backup_of(hosts=hosts, flags=flags)).refusals == ()


@pytest.mark.parametrize(
    ("recorded", "snapshot_version", "expected"),
    [
        (("v1.34.2", "3.5.33-0"), "3.5.33", ("v1.34.2", "3.6.14-0")),
        (("v1.34.2", ""), "3.5.33", ("v1.34.2", "3.6.14-0")),
        (("v1.34.2", ""), "3.6.14", ("v1.34.2", "")),
        (("v1.33.0", ""), "3.5.33", ("v1.34.2", "")),
    ],
    ids=["old tag", "etcd alone was upgraded", "nothing was upgraded", "kubeadm has upgraded both"],
)
def test_kubeadms_record_gets_the_versions_that_run(
    recorded: tuple[str, str], snapshot_version: str, expected: tuple[str, str]
) -> None:
    local = f"{{imageTag: {recorded[1]}}}" if recorded[1] else "{dataDir: /var/lib/etcd}"
    text = f"kubernetesVersion: {recorded[0]}\nimageRepository: example.com:5000\netcd: {{local: {local}}}"
    running = RunningImages("example.com:5000/etcd:3.6.14-0", "example.com:5000/kube-apiserver:v1.34.2")
    fields = list_record_fields(correct_versions(text, running, snapshot_version))
    assert (fields["kubernetesVersion"], fields["etcd.local.imageTag"]) == expected


@pytest.mark.parametrize(
    "arguments",
    ["{enable-v2: 'true', metrics: basic}", "[{name: enable-v2, value: 'true'}, {name: metrics, value: basic}]"],
)
def test_kubeadms_record_loses_the_arguments_at_which_the_running_etcd_exits(arguments: str) -> None:
    text = f"etcd: {{local: {{extraArgs: {arguments}}}}}"
    corrected = drop_removed_arguments(text, recorded_for="3.5.33", running="3.6.14")
    assert list_record_edits(text, corrected) == ["etcd.local.extraArgs.enable-v2-"]
    assert drop_removed_arguments(text, recorded_for="3.5.33", running="") == text


@pytest.mark.parametrize(("recorded", "expected"), [("old", "new"), ("proxy", "proxy")])
def test_kubeadms_list_of_members_follows_unless_it_names_a_proxy(recorded: str, expected: str) -> None:
    text = f"etcd: {{external: {{endpoints: ['https://{recorded}:2379']}}}}"
    corrected = correct_server_list(text, ("https://new:2379",), ("old",))
    assert list_record_fields(corrected) == {"etcd.external.endpoints": f"https://{expected}:2379"}


def test_cluster_without_kubeadm_gets_no_record() -> None:
    assert correct_versions("", RunningImages("etcd:3.6.14-0", "kube-apiserver:v1.34.2"), "3.5.33") == ""


@pytest.mark.parametrize(
    ("version", "value", "named"), [("3.5.33", "true", True), ("3.5.33", "false", False), ("3.6.14", "true", False)]
)
def test_keys_of_the_v2_api_are_named_by_plan_inspect_and_backup(version: str, value: str, named: bool) -> None:
    seen = cluster_with(version, f"--enable-v2={value}")
    plan = plan_of(backup_of(version), seen)
    running = replace(seen, etcd=dict.fromkeys("abc", etcd_status(version=version)))
    advice = collect_advice(DiagnosisContext("demo", REQUEST.settings, running, BACKUP_TIME + timedelta(minutes=1)))
    nodes = NodeInformation({"a": {"enable-v2": value}})
    streamed = StreamedSnapshot("d", "k", 1, 1, "", "", 1, "", 3, 0.0, {}, nodes=nodes)
    source = BackupSource(EtcdTarget("a", "http://a"), "1", version, "c1", 1, ())
    task = BackupStepInput(
        BackupRequest("backup-1", "demo", (), Store(directory="/s"), "ann"), "publish", 4, source, streamed
    )
    assert ["v2 API" in " ".join(each) for each in (plan.losses, plan.afterwards)] == [named, named]
    assert ("v2-keys" in [each.id for each in advice], V2_NOTE in list_backup_notes(task)) == (named, named)


def test_v2_keys_of_only_the_backup_are_not_said_to_be_kept() -> None:
    backup = backup_of("3.5.33", flags={"a": {"enable-v2": "true"}})
    (loss,) = (each for each in plan_of(backup, cluster_with("3.6.14")).losses if "v2 API" in each)
    assert "at the backup" in loss and "kept data" not in loss


def test_unreadable_store_names_its_copies() -> None:
    settings = REQUEST.settings
    copied = settings.model_copy(update={"backup": settings.backup.model_copy(update={"copies": ("offsite",)})})
    with pytest.raises(Unreachable, match="not mounted; to restore from a copy, add --store offsite"):
        plan_restore(
            replace(REQUEST, settings=copied), change_state(CLUSTER_DOWN, manifests=(), store_error="not mounted")
        )


def test_servers_in_a_snapshot_of_k3s_are_the_present_members():
    members = restore_request(Path("/srv")).settings.members
    named = tuple(ManifestMember(name=f"{each.name}-af050bb2", id="a1", peer_urls=each.peer_urls) for each in members)
    assert compare_members(manifest().model_copy(update={"members": named}), members) == MemberChanges()


@pytest.mark.parametrize(("flag", "gates"), [("snapshot-count", []), ("max-wals", ["config-differs"])])
def test_flag_of_set_flags_may_be_as_at_the_newest_backup(flag, gates) -> None:
    unit = replace(ETCD_UNIT, argv=(*ETCD_UNIT.argv, f"--{flag}=7"))
    old = manifest().model_copy(update={"flags": {"a": ETCD_UNIT.flags}})
    newest = manifest(revision=50).model_copy(update={"flags": {"a": unit.flags}})
    nodes = CLUSTER_DOWN.nodes | {"a": replace(RESTORABLE_NODE, units={unit.unit: unit})}
    seen = change_state(replace(CLUSTER_DOWN, nodes=nodes), manifests=(old, newest))
    assert [gate.id for gate in list_restore_gates(REQUEST.settings, seen, old)] == gates
