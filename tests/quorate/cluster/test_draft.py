"""The inventory that nodes tell: everything that could be read, its source, and a mark where a person decides."""

from dataclasses import replace

import pytest

from quorate.cluster.discovery.credential_files import (
    DraftValue,
    build_kubeconfig_value,
    build_tls_values,
    list_tls_copies,
)
from quorate.cluster.discovery.inventory_draft import DraftInput, InventoryDraft, draft_inventory
from quorate.cluster.discovery.node_survey import VisitedNode
from quorate.common.errors import Refusal
from quorate.inventory.machines import Ssh
from quorate.inventory.models import Cluster
from quorate.inventory.parser import parse_inventory
from quorate.inventory.writer import format_inventory, list_decisions
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from tests.support.cluster.demo_cluster import SSH
from tests.support.node.visited_nodes import (
    MANIFEST_DIR,
    TOOL_OUTPUT,
    KeptProgram,
    client_url,
    etcd_flags,
    peer_url,
    unreachable_node,
    visited_node,
)

BACKUP = ("backup.every", "backup.schedule", "backup.recipients", "backup.identities")
ALWAYS = {"temporal", "stores.offsite", "environment", *BACKUP, "objectives", "approval"}
BEHIND = Ssh.model_validate({**SSH.model_dump(), "jump": {"host": "bastion", "port": 2222}})
CONTROL = (API_SERVER_PROGRAM, "kube-controller-manager", "kube-scheduler")


def drafted(
    first: VisitedNode, *others: VisitedNode, ssh: Ssh = SSH, name: DraftValue | None = None, api_url: str = ""
) -> InventoryDraft:
    """The first was named by a person, each other was visited for the member that should be there."""
    nodes = (first, *(replace(each, expected=each.expected or each.name) for each in others))
    given = DraftInput(
        cluster=name or DraftValue("prod"),
        state_dir="/q/state",
        store="/q/backups",
        ssh=ssh,
        tls=build_tls_values(nodes, "/q/pki", fetched=False),
        kubeconfig=build_kubeconfig_value(nodes, "/q/pki", fetched=False),
        api_url=api_url,
    )
    return draft_inventory(given, nodes)


def read(found: InventoryDraft) -> Cluster:
    return parse_inventory(format_inventory(found.entries), "quorate.yaml").clusters["prod"]


def marks(found: InventoryDraft) -> set[str]:
    """Without those that every inventory has."""
    return {each.field.removeprefix("clusters.prod.") for each in list_decisions(found.entries)} - ALWAYS


def three(*control: str, unit: str = "etcd.service", answers: str = "abc") -> tuple[VisitedNode, ...]:
    return tuple(
        visited_node(
            name,
            KeptProgram(ETCD_PROGRAM, etcd_flags(name), unit, runs=bool(answers)),
            *(
                KeptProgram(role, {"secure-port": "6443"}, f"{role}.service", pid=9 + n)
                for n, role in enumerate(control)
            ),
            answers=answers,
        )
        for name in "abc"
    )


def test_draft_marks_external_api_server_from_kubeconfig() -> None:
    assert read(drafted(*three())).kubernetes is None
    found = drafted(*three(), api_url="https://10.1.0.1:6443")
    assert read(found).control_plane == ()
    assert read(found).kubernetes.api_urls == ("https://10.1.0.1:6443",)  # type: ignore[union-attr]
    assert "kubernetes.api_urls" in marks(found)


def test_draft_keeps_records_of_routine_runs_for_90_days() -> None:
    records = parse_inventory(format_inventory(drafted(*three()).entries), "quorate.yaml").records
    assert records and records.keep_routine == 90 * 86400


def test_draft_of_healthy_cluster_leaves_only_decisions() -> None:
    found = drafted(*three(*CONTROL))
    cluster = read(found)
    assert [(each.name, each.host, each.peer_urls, each.client_urls) for each in cluster.members] == [
        (name, peer_url(name)[8:-5], (peer_url(name),), (client_url(name),)) for name in "abc"
    ]
    assert (cluster.etcd.unit, cluster.etcd.data_dir) == ("etcd.service", "/var/lib/etcd/default")
    assert [(each.role, each.unit) for each in cluster.control_plane] == [
        (role, f"{role}.service") for role in CONTROL
    ]
    assert cluster.kubernetes is not None
    assert cluster.kubernetes.api_urls == tuple(f"https://10.0.0.{n}:6443" for n in (1, 2, 3))
    assert marks(found) == {"etcd.tls.ca", "etcd.tls.cert", "etcd.tls.key", "kubernetes.kubeconfig"}
    assert found.findings + found.silences == ()


def test_draft_decision_names_field_and_value() -> None:
    said = {each.field.rpartition(".")[2]: each.what for each in list_decisions(drafted(*three()).entries)}
    assert said["key"] == "Copy this file from 10.0.0.1:/etc/etcd/pki/server.key, which etcd itself uses."


def test_draft_marks_guessed_cluster_name() -> None:
    found = drafted(*three(), name=DraftValue("prod", decide="what it is called"))
    assert "clusters.prod" in {each.field for each in list_decisions(found.entries)}


def test_draft_of_plain_etcd_has_no_tls_files() -> None:
    there = visited_node(
        "a",
        KeptProgram(ETCD_PROGRAM, {**etcd_flags("a"), "advertise-client-urls": "http://10.0.0.1:2379"}, "kv.service"),
    )
    found = drafted(there)
    cluster = read(found)
    assert (cluster.etcd.tls, cluster.etcd.unit, cluster.control_plane, cluster.kubernetes) == (
        None,
        "kv.service",
        (),
        None,
    )
    assert list_tls_copies((there,)) == ()


def test_draft_of_static_pods_uses_manifests_and_host_paths() -> None:
    there = visited_node(
        "a",
        KeptProgram(ETCD_PROGRAM, etcd_flags("a", "a", data_dir="/var/lib/etcd/x")),
        KeptProgram(API_SERVER_PROGRAM, pid=8),
        answers="a",
    )
    cluster = read(drafted(there))
    assert (cluster.etcd.manifest, cluster.etcd.data_dir) == (f"{MANIFEST_DIR}/etcd.yaml", "/srv/etcd/x")
    assert [each.manifest for each in cluster.control_plane] == [f"{MANIFEST_DIR}/kube-apiserver.yaml"]


def test_draft_marks_members_when_no_etcd_runs() -> None:
    found = drafted(*three(answers=""))
    assert [each.client_urls for each in read(found).members] == [(client_url(name),) for name in "abc"]
    assert {"members", "etcd.tls.key"} <= marks(found)
    assert found.findings[-1].startswith("etcd cannot confirm the members")
    assert "not tested" in next(each.what for each in list_decisions(found.entries) if each.field.endswith("tls.key"))


def test_draft_marks_silent_node() -> None:
    found = drafted(visited_node("a", answers="abc"), visited_node("b", answers="abc"), unreachable_node("c"))
    assert read(found).members[2].host == "10.0.0.3"
    assert "members.2.host" in marks(found)
    assert found.silences == ("c (10.0.0.3) could not be inspected: 10.0.0.3 does not answer",)


def test_draft_marks_guessed_client_url() -> None:
    found = drafted(visited_node("a"), unreachable_node("b"), unreachable_node("c"))
    assert read(found).members[1].client_urls == (client_url("b"),)
    assert {"members.1.client_urls", "members.1.host"} <= marks(found)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"unit": "kv.service"}, "the unit or manifest of etcd: etcd.service on a, b; kv.service on c"),
        ({"told": etcd_flags("c", data_dir="/data")}, "data_dir: /data on c; /var/lib/etcd/default on a, b"),
        (
            {"told": etcd_flags("c", advertise_client_urls="http://10.0.0.3:2379")},
            "scheme .* http on c; https on a, b",
        ),
    ],
)
def test_draft_refuses_differing_nodes_and_names_difference(change: dict[str, object], message: str) -> None:
    kept = replace(KeptProgram(ETCD_PROGRAM, etcd_flags("c"), "etcd.service"), **change)  # type: ignore[arg-type]
    with pytest.raises(Refusal, match=message):
        drafted(*three()[:2], visited_node("c", kept, answers="abc"))


def test_draft_refuses_control_plane_on_some_nodes_only() -> None:
    with pytest.raises(Refusal, match="kube-scheduler: none on c; kube-scheduler.service on a, b"):
        drafted(*three("kube-scheduler")[:2], three()[2])


def test_draft_refuses_node_that_is_another_member() -> None:
    with pytest.raises(Refusal, match="10.0.0.3 was given as member b, but the name of its etcd is c") as refused:
        drafted(visited_node("a", answers="abc"), visited_node("c", answers="abc", expected="b"))
    assert "--host b=ADDRESS" in refused.value.next


@pytest.mark.parametrize(
    ("first", "message"),
    [
        (visited_node("a", KeptProgram(API_SERVER_PROGRAM, unit="api.service")), "10.0.0.1: it has no etcd process"),
        (visited_node("x"), "the name of its etcd is x, but the members are a, b, c"),
    ],
)
def test_draft_refuses_first_node_without_member(first: VisitedNode, message: str) -> None:
    with pytest.raises(Refusal, match=message):
        drafted(first, visited_node("b", answers="abc", expected="b"))


def test_draft_marks_member_node_without_etcd() -> None:
    """Its machine was replaced: it is still a member."""
    found = drafted(
        visited_node("a", answers="abc"),
        visited_node("b", answers="abc", expected="b"),
        replace(bare(), expected="c"),
    )
    assert "members.2.host" in marks(found)
    assert found.silences[0].startswith("c (10.0.0.3) could not be inspected: it has no etcd process")


def bare() -> VisitedNode:
    return visited_node("c", KeptProgram(API_SERVER_PROGRAM, unit="api.service", runs=False))


def test_draft_leaves_out_former_member() -> None:
    found = drafted(visited_node("a"), visited_node("b", answers="ab", expected="b"), unreachable_node("c"))
    assert [each.name for each in read(found).members] == ["a", "b"]
    assert all("10.0.0.3" not in finding for finding in found.findings + found.silences)


def test_draft_marks_learner() -> None:
    there = visited_node("a", answers="ab")
    members = tuple(replace(each, learner=each.name == "b") for each in there.members)
    learning = replace(there, etcd=replace(there.etcd, members=members))  # type: ignore[type-var]
    assert "members.1.name" in marks(drafted(learning, unreachable_node("b")))


def test_draft_contains_separate_wal_directory() -> None:
    there = visited_node(
        "a", KeptProgram(ETCD_PROGRAM, etcd_flags("a", "a", wal_dir="/wal/etcd"), "etcd.service"), answers="a"
    )
    assert "      wal_dir: /wal/etcd  # Read from --wal-dir.\n" in format_inventory(drafted(there).entries)
    assert "wal_dir" not in format_inventory(drafted(*three()).entries)


class TestDataDir:
    def test_relative_data_directory_is_resolved_by_process(self) -> None:
        there = visited_node(
            "a", KeptProgram(ETCD_PROGRAM, etcd_flags("a", "a", data_dir="a.etcd"), "etcd.service"), answers="a"
        )
        assert read(drafted(there)).etcd.data_dir == "/var/lib/a.etcd"

    def test_default_data_directory_is_resolved_by_process(self) -> None:
        there = visited_node(
            "a", KeptProgram(ETCD_PROGRAM, etcd_flags("a", "a", data_dir=""), "etcd.service"), answers="a"
        )
        assert read(drafted(there)).etcd.data_dir == "/var/lib/a.etcd"

    def test_relative_data_directory_without_process_is_refused(self) -> None:
        there = visited_node(
            "a", KeptProgram(ETCD_PROGRAM, etcd_flags("a", "a", data_dir="a.etcd"), "etcd.service", runs=False)
        )
        with pytest.raises(Refusal, match="relative to a process that does not run"):
            drafted(there)

    def test_stopped_unit_with_unknown_variables_is_refused(self) -> None:
        unit = "\nId=etcd.service\nLoadState=loaded\nActiveState=inactive\nMainPID=0\n"
        words = "/e/etcd --name=a --initial-cluster=a=https://10.0.0.1:2380 $OPTS"
        unit += f"ExecStart={{ path=/e/etcd ; argv[]={words} ; x }}\n\n"
        with pytest.raises(Refusal, match=r"cannot be read from etcd.service, and etcd does not run"):
            drafted(visited_node("a", KeptProgram(API_SERVER_PROGRAM, unit="api.service"), more=unit))


@pytest.mark.parametrize(
    ("tools", "version", "tool"),
    [
        (TOOL_OUTPUT, "3.6.14", "/usr/local/bin/etcdutl"),
        (TOOL_OUTPUT, "", "/usr/local/bin/etcdutl"),
        ("tool\t/usr/bin/etcdctl\tetcdctl version: 3.4.23\n", "3.4.23", "/usr/bin/etcdctl"),
        ("tool\t/usr/bin/etcdctl\tetcdctl version: 3.5.30\n", "", "/usr/bin/etcdctl"),
        ("tool\t/usr/bin/etcdutl\tetcdutl version: 3.5.30\n" + TOOL_OUTPUT, "3.6.14", "/usr/local/bin/etcdutl"),
        ("tool\t/usr/bin/etcdctl\tetcdctl version: 3.6.14\n", "3.6.14", ""),
        ("tool\t/usr/bin/etcdutl\tetcdutl version: 3.5.30\n", "3.6.14", ""),
        ("tool\t/usr/bin/etcdutl\t\n", "3.6.14", ""),
        ("", "3.6.14", ""),
    ],
)
def test_draft_chooses_restore_tool_for_running_version(tools: str, version: str, tool: str) -> None:
    """Where none can, the usual place and a mark."""
    kept = KeptProgram(ETCD_PROGRAM, etcd_flags("a", "a"), "etcd.service", runs=bool(version))
    there = visited_node("a", kept, answers="a" if version else "", tools=tools)
    if version:
        there = replace(there, etcd=replace(there.etcd, version=version))  # type: ignore[type-var]
    found = drafted(there)
    assert read(found).etcd.restore_tool == (tool or "/usr/local/bin/etcdutl")
    assert ("etcd.restore_tool" in marks(found)) == (not tool)


def test_draft_accepts_restore_tool_in_etcd_image() -> None:
    kept, image = (
        KeptProgram(ETCD_PROGRAM, etcd_flags("a", "a"), runs=False, image="r/etcd:3.6.14-0"),
        "image\tr/etcd:3.6.14-0\n",
    )
    assert "etcd.restore_tool" not in marks(drafted(visited_node("a", kept, tools="", more=image)))
    assert "etcd.restore_tool" in marks(drafted(visited_node("a", kept, tools="")))


def test_draft_marks_fetched_certificates_only_if_untested() -> None:
    proven, doubted = (build_tls_values(nodes, "/q/pki", fetched=True)[2] for nodes in (three(), three(answers="")))
    assert (proven.value, proven.source, proven.decide) == (
        "file:/q/pki/client.key",
        "Copied from 10.0.0.1:/etc/etcd/pki/server.key, which etcd itself uses.",
        "",
    )
    assert "not tested" in doubted.decide


def test_draft_fetches_kubeconfig_of_kubeadm() -> None:
    there = visited_node(
        "a",
        KeptProgram(ETCD_PROGRAM, etcd_flags("a", "a")),
        KeptProgram(API_SERVER_PROGRAM, pid=8),
        files=("/etc/kubernetes/admin.conf",),
    )
    assert (
        build_kubeconfig_value((there,), "/q", fetched=True).source
        == "Copied from 10.0.0.1:/etc/kubernetes/admin.conf."
    )
    assert build_kubeconfig_value(three(API_SERVER_PROGRAM), "/q", fetched=True).decide


def test_draft_contains_jump_host() -> None:
    assert read(drafted(*three(), ssh=BEHIND)).ssh == BEHIND


def test_draft_marks_ssh_forwarding_behind_jump_host_when_etcd_is_stopped() -> None:
    found = drafted(*three(answers=""), ssh=BEHIND)
    assert read(found).ssh.forward
    assert "ssh.forward" in marks(found)
    assert "ssh.forward" not in marks(drafted(*three(answers="")))


def test_draft_uses_ssh_forwarding_for_member_reachable_only_from_its_node() -> None:
    a, *others = three()
    found = drafted(a, replace(others[0], direct=False), others[1])
    assert read(found).ssh.forward
    assert "etcd on b does not answer this machine directly" in format_inventory(found.entries)
    assert not read(drafted(*three())).ssh.forward


def test_draft_contains_only_unusual_ssh_settings() -> None:
    root = Ssh(user="root", identity="file:/id", known_hosts="/k", port=2222, sudo=False)
    found = drafted(*three(), ssh=root)
    assert read(found).ssh == root
    assert "connect_timeout_s" not in format_inventory(found.entries)
