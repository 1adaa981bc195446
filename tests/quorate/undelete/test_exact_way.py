"""How an exact undelete keeps the controllers from its objects, and what it says in a damaged cluster."""

from types import SimpleNamespace

import pytest

from quorate.common.errors import NoAnswer
from quorate.engine.undeletion import ObjectName, Undeletion
from quorate.kubernetes.recreation import plan_recreation
from quorate.kubernetes.skipped_objects import NamespaceContents
from quorate.node.distributions.server_settings import ServerSettings, add_config_files
from quorate.undelete.comparison import index_objects
from quorate.undelete.exact_gates import ControlNode, offer_admin_binding
from quorate.undelete.fence_choice import (
    OWNER_ANNOTATION,
    ExactWay,
    WayFacts,
    choose_watch_s,
    choose_way,
    list_addon_parts,
    select_leading_nodes,
)
from quorate.undelete.obstacles import list_blockers
from tests.support.cluster.demo_cluster import inventory


@pytest.mark.parametrize(
    ("distribution", "count", "facts", "way"),
    [
        (None, 3, WayFacts(True, True, ["c"], 2), ExactWay.FENCE_AND_RESTART),
        (None, 3, WayFacts(False, True, [], 3), ExactWay.PAUSE),
        (None, 3, WayFacts(False, True, ["c"], 2), ExactWay.CREATION),
        ("k3s", 1, WayFacts(True, True, [], 1), ExactWay.FENCE_AND_RESTART),
        ("k3s", 3, WayFacts(True, True, ["c"], 2), ExactWay.CREATION),
        ("k3s", 3, WayFacts(True, False, ["c"], 2), ExactWay.FENCE),
        ("k3s", 5, WayFacts(True, True, ["c"], 4), ExactWay.FENCE_AND_RESTART),
    ],
)
def test_way_never_costs_a_damaged_cluster_its_quorum(distribution, count, facts, way):
    assert choose_way(SimpleNamespace(distribution=distribution, members=range(count)), facts) is way


@pytest.mark.parametrize(("holder", "nodes"), [("cp-1_3f2a", ["a"]), ("", ["a", "b"]), ("cp-3_3f2a", [])])
def test_only_the_leader_is_restarted_and_without_an_election_all_are(holder, nodes):
    assert select_leading_nodes(holder, {"a": "cp-1", "b": "cp-10"}) == nodes


def test_locked_out_administrator_gets_the_command_for_the_node_with_the_stronger_kubeconfig(tmp_path):
    settings = inventory(tmp_path).clusters["demo"]
    nodes = {"a": NoAnswer("down"), "b": ControlNode(), "c": ControlNode(has_super_admin=True)}
    (way,) = offer_admin_binding(settings, nodes)
    assert (way.member, "--kubeconfig /etc/kubernetes/super-admin.conf create" in way.command) == ("c", True)
    assert offer_admin_binding(settings, {"b": ControlNode()}) == ()


def test_overdue_deletions_are_named_with_the_command_that_ends_them():
    def mark(seconds, *finalizers):
        return {"metadata": {"deletionTimestamp": f"1970-01-01T00:00:{seconds}Z", "finalizers": list(finalizers)}}

    listed = {
        ObjectName("v1", "PersistentVolumeClaim", "shop", "data"): mark(10, "kubernetes.io/pvc-protection", "a/b"),
        ObjectName("v1", "Pod", "shop", "lost"): mark(10),
        ObjectName("v1", "Pod", "shop", "ending"): mark(59),
    }
    claim, pod = list_blockers(listed, "shop", 60)
    assert claim.next.endswith("""'{"metadata":{"finalizers":["kubernetes.io/pvc-protection"]}}'""")
    assert pod.next == "kubectl delete pod/lost --namespace shop --force"


def test_encryption_file_of_k3s_is_found_among_the_arguments_of_its_api_server():
    files = {
        "/c.yaml": "kube-apiserver-arg: [--encryption-provider-config=/own.yaml, v=2]",
        "/c.yaml.d/more.yaml": "kube-apiserver-arg+: [profiling=false]",
    }
    settings = add_config_files(ServerSettings("k3s", "/c.yaml"), files)
    assert settings.get_api_server_flag("encryption-provider-config") == "/own.yaml"


def test_only_objects_from_a_manifest_of_k3s_are_named_for_the_restart():
    def build_config_map(name, owner):
        metadata = {"name": name, "namespace": "a", "uid": name, "annotations": {OWNER_ANNOTATION: owner}}
        return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}

    stored = (
        build_config_map("coredns", "k3s.cattle.io/v1, Kind=Addon"),
        build_config_map("own", "/v1, Kind=Service"),
    )
    objects = index_objects(plan_recreation(NamespaceContents(None, stored)))
    parts = list_addon_parts(Undeletion("a", (), None, tuple(objects), (), ()), objects)
    assert [each.subject for each in parts] == ["configmap/coredns"]


def test_fence_waits_for_failed_watches_only_if_a_definition_comes_back_with_its_objects():
    definition = ObjectName("apiextensions.k8s.io/v1", "CustomResourceDefinition", "", "databases.example.com")
    database = ObjectName("example.com/v1", "Database", "shop", "orders")
    selections = ((definition,), (database,), (definition, database))
    assert [choose_watch_s(Undeletion("", (), None, each, (), ())) for each in selections] == [2, 2, 65]
