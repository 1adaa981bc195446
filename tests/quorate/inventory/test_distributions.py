"""Distributions that run etcd themselves: named, backed up, and left alone."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.discovery.credential_files import DraftValue
from quorate.cluster.discovery.installation import build_installation
from quorate.cluster.discovery.inventory_draft import DraftInput, InventoryDraft, draft_inventory
from quorate.cluster.discovery.node_survey import (
    ClientCredential,
    VisitedNode,
    find_distribution,
    list_client_credentials,
    list_servers_as_members,
)
from quorate.common.errors import NoAnswer, Refusal
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.rules import collect_findings
from quorate.etcd.members import EtcdStatus
from quorate.inventory.distributions import DISTRIBUTIONS, Distribution
from quorate.inventory.models import Cluster
from quorate.inventory.parser import parse_inventory
from quorate.inventory.writer import format_inventory
from quorate.node.facts.probe import NodeState, PathState
from quorate.node.facts.processes import NodeProcess, NodePrograms
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import LIVE, SSH, etcd_status, inventory
from tests.support.node.visited_nodes import listed_status, node_address
from tests.support.state_changes import build_state

DIRECTORY = PathState("directory", "root:root", "700", "1", 4096)
SILENT = NoAnswer("it does not answer")


def node(name: str, own: Distribution, etcd: EtcdStatus | NoAnswer, *, with_etcd: bool = True) -> VisitedNode:
    paths = dict.fromkeys((own.mark, own.data_dir, *((own.member_dir,) if with_etcd else ())), DIRECTORY)
    credential = (
        ClientCredential(node_address(name), "/ca", "/cert", "/key", own.title)
        if isinstance(etcd, EtcdStatus)
        else None
    )
    return VisitedNode(node_address(name), NodeState(paths=paths), etcd, credential)


def drafted(*met: VisitedNode) -> InventoryDraft:
    keys = (DraftValue("file:/ca"), DraftValue("file:/cert"), DraftValue("file:/key"))
    return draft_inventory(
        DraftInput(DraftValue("prod"), "/state", "/store", SSH, keys, DraftValue("file:/admin")), met
    )


@pytest.mark.parametrize("own", DISTRIBUTIONS, ids=lambda own: own.id)
def test_init_drafts_inventory_for_kubernetes_distribution(own: Distribution) -> None:
    found = drafted(*(node(name, own, listed_status(name, "abc")) for name in "abc"))
    cluster = parse_inventory(format_inventory(found.entries), "quorate.yaml").clusters["prod"]
    assert (cluster.distribution, cluster.etcd.data_dir, cluster.control_plane) == (own.id, own.data_dir, ())
    assert [member.client_urls for member in cluster.members] == [
        (f"https://{node_address(name)}:2379",) for name in "abc"
    ]
    assert (cluster.etcd.unit or "", cluster.backup.bundle is not None) == (own.unit, True)
    api_urls = tuple(f"https://{node_address(name)}:6443" for name in "abc")
    assert (cluster.kubernetes.api_urls if cluster.kubernetes else ()) == (api_urls if own.unit else ())
    assert any(own.restore in each for each in found.findings) is ("restore" not in own.runbooks)
    with pytest.raises(Refusal, match="starts and stops etcd itself"):
        cluster.check_managed("prod", "upgrade")


@pytest.mark.parametrize("own", DISTRIBUTIONS, ids=lambda own: own.id)
def test_stopped_distribution_etcd_points_to_its_own_restore(own: Distribution) -> None:
    with pytest.raises(Refusal) as refused:
        drafted(node("a", own, SILENT))
    assert own.restore in str(refused.value)
    assert ("--ca, --cert and --key" in str(refused.value)) is not bool(own.files)


@pytest.mark.parametrize("own", DISTRIBUTIONS, ids=lambda own: own.id)
def test_server_without_data_may_be_wiped_or_use_another_database(own: Distribution) -> None:
    with pytest.raises(Refusal, match=r"has lost its data.*name another server.*external database"):
        drafted(node("a", own, SILENT, with_etcd=False))


def test_k3s_on_sqlite_is_told_how_to_move_to_etcd():
    server = node("a", next(each for each in DISTRIBUTIONS if each.id == "k3s"), SILENT, with_etcd=False)
    server.there.paths["/var/lib/rancher/k3s/server/db/state.db"] = DIRECTORY
    with pytest.raises(Refusal, match=r"in SQLite.*cluster-init: true") as refused:
        drafted(server)
    assert "reset" not in str(refused.value)


def test_leftover_files_do_not_identify_a_distribution() -> None:
    own = next(each for each in DISTRIBUTIONS if each.id == "k3s")
    process = NodeProcess("etcd", 7, "/", "0::/system.slice/etcd.service", ("etcd",))
    there = NodeState(paths={own.mark: DIRECTORY}, programs=NodePrograms((process,)))
    assert find_distribution(VisitedNode("a", there)) is None


def test_client_certificate_of_distribution_is_used_for_etcd() -> None:
    (first, *_) = DISTRIBUTIONS
    (found,) = list_client_credentials(node("a", first, SILENT))
    assert found.files == first.files[0]


def test_cluster_without_distribution_can_be_restored(tmp_path: Path) -> None:
    cluster: Cluster = inventory(tmp_path).clusters["demo"]
    cluster.check_managed("demo", "restore")


def test_healthy_distribution_has_no_findings_about_missing_units(tmp_path: Path) -> None:
    cluster = inventory(tmp_path).clusters["demo"].model_copy(update={"distribution": "rke2"})
    members = tuple(etcd_status().members)
    seen = build_state(
        nodes=dict.fromkeys("abc", NodeState(machine="m", spaces={LIVE: 10**12})),
        etcd={name: etcd_status(str(n), members=members) for n, name in enumerate("abc", 1)},
        reads=dict.fromkeys("abc", 41),
        manifests=(manifest(),),
    )
    assert collect_findings(DiagnosisContext("demo", cluster, seen, BACKUP_TIME)) == ()


def test_wiped_servers_that_a_person_has_named_are_the_members() -> None:
    own = next(each for each in DISTRIBUTIONS if each.id == "k3s")
    servers = tuple(
        replace(
            node(name, own, SILENT, with_etcd=False),
            installed=replace(build_installation(own), node_name=name, is_etcd_member=True, node_ip=address),
        )
        for name, address in (("a", "192.168.0.1"), ("b", ""))
    )
    text = format_inventory(drafted(*list_servers_as_members(servers)).entries)
    assert [
        (each.name, each.host, each.peer_urls) for each in parse_inventory(text, "q").cluster("prod").members
    ] == [
        ("a", "10.0.0.1", ("https://192.168.0.1:2380",)),
        ("b", "10.0.0.2", ("https://10.0.0.2:2380",)),
    ]
