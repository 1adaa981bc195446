"""The restore tool out of etcd's own image, where a node has none."""

from dataclasses import replace
from pathlib import Path

import pytest

from activities.cluster.node_details import add_image_problems
from quorate.cluster.data_source import REPLAY, MemberSource
from quorate.cluster.state import ClusterState
from quorate.common.errors import BadInput, Refusal
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.facts.probe import NodeState, PathState
from quorate.node.facts.processes import PodManifest
from quorate.node.join.member_join import build_joining_etcd
from quorate.node.programs.restore_tool import (
    ImagePrograms,
    RestoreTool,
    describe_missing_tool,
    find_restore_tool,
    parse_image_version,
)
from quorate.node.programs.temporary_etcd import build_temporary_etcd
from quorate.remote.command import Command
from quorate.restore.node_plans import build_node_plan
from quorate.restore.runbook import add_node_steps, select_restore_steps
from tests.fakes.machine import FakeHosts, Machine
from tests.support.cluster.demo_cluster import inventory
from tests.support.demo_plans import ETCD_IMAGE, plan, plan_with_tool_from_image
from tests.support.etcd.etcd_image import ETCD_MANIFEST, ETCD_POD, ETCD_SETTINGS, NODE_WITH_IMAGE
from tests.support.node.visited_nodes import KeptProgram, etcd_flags, visited_node
from tests.support.restore.lost_quorum import LostQuorum

PATH = "/usr/local/bin/etcdutl"
IMAGE_PROGRAMS = ImagePrograms(ETCD_IMAGE, ("etcdutl",), "/q/op")
DIRECTORY = PathState("directory", "root:root", "700", "1", 0)


def here(tool: str, *paths: str) -> NodeState:
    return NodeState(paths=dict.fromkeys(paths, DIRECTORY), tools={IMAGE_PROGRAMS.tool: tool} if tool else {})


@pytest.mark.parametrize(
    ("node", "tool"),
    [
        (replace(NODE_WITH_IMAGE, tools={PATH: "3.6.9"}), RestoreTool(PATH, "3.6.9")),
        (NODE_WITH_IMAGE, RestoreTool(PATH, "3.6.14", ETCD_IMAGE)),
        (replace(NODE_WITH_IMAGE, images=frozenset()), RestoreTool(PATH)),
        (NodeState(images=NODE_WITH_IMAGE.images), RestoreTool(PATH)),
    ],
)
def test_restore_tool_on_node_is_preferred_to_image(node: NodeState, tool: RestoreTool) -> None:
    assert find_restore_tool(ETCD_SETTINGS, node) == tool


@pytest.mark.parametrize(
    ("image", "version"),
    [
        ("registry.k8s.io/etcd:3.6.6-0", "3.6.6"),
        ("gcr.io/etcd-development/etcd:v3.5.21", "3.5.21"),
        ("registry:5000/etcd:3.4.13-0@sha256:0123", "3.4.13"),
        ("registry.k8s.io/etcd@sha256:0123", ""),
        ("registry:5000/3.4.5/etcd", ""),
        ("etcd:latest", ""),
        ("", ""),
    ],
)
def test_etcd_image_version_is_read_from_its_tag(image: str, version: str) -> None:
    assert parse_image_version(image) == version


def test_missing_restore_tool_is_explained() -> None:
    assert describe_missing_tool(ETCD_SETTINGS, NodeState()) == f"no {PATH}"
    assert f"images ls`) has no {ETCD_IMAGE}" in describe_missing_tool(
        ETCD_SETTINGS, replace(NODE_WITH_IMAGE, images=frozenset())
    )
    latest = replace(ETCD_POD, manifest=PodManifest(ETCD_MANIFEST, "etcd", "etcd", ("etcd",), image="etcd:latest"))
    node = replace(NODE_WITH_IMAGE, units={ETCD_MANIFEST: latest}, images=frozenset({"etcd:latest"}))
    assert "the image name etcd:latest has no version" in describe_missing_tool(ETCD_SETTINGS, node)


def test_survey_reads_etcd_image_and_available_images() -> None:
    there = visited_node(
        "a",
        KeptProgram("etcd", etcd_flags("a"), image=ETCD_IMAGE),
        more=f"image\t{ETCD_IMAGE}\nimage\tpause:3\n",
        tools="",
    ).there
    assert there
    assert (find_restore_tool(ETCD_SETTINGS, there), there.images) == (
        RestoreTool(PATH, "3.6.14", ETCD_IMAGE),
        {ETCD_IMAGE, "pause:3"},
    )


def test_restore_tool_is_copied_from_image_and_its_version_checked() -> None:
    acts = IMAGE_PROGRAMS.copy(here(""), 0)
    assert isinstance(acts, tuple)
    assert [str(act).split()[0] for act in acts] == ["rm", "sh", "mkdir", "unshare", "sh", "mv"]
    assert IMAGE_PROGRAMS.copy(here("3.6.9", IMAGE_PROGRAMS.folder), 0) == ()


@pytest.mark.parametrize(("tool", "reason"), [("3.5.30", r"is etcd 3\.5\.30"), ("", "does not run")])
def test_restore_tool_of_other_version_than_image_tag_is_refused(tool: str, reason: str) -> None:
    with pytest.raises(Refusal, match=reason):
        IMAGE_PROGRAMS.copy(here(tool, IMAGE_PROGRAMS.folder), 0)


def test_copied_etcd_program_needs_no_version_check() -> None:
    alone = ImagePrograms(ETCD_IMAGE, ("etcd",), "/q/op")
    assert (alone.tool, alone.look().tools, alone.copy(here("", alone.folder), 0)) == ("", (), ())


def test_partial_copy_of_image_tool_is_removed() -> None:
    assert IMAGE_PROGRAMS.remove(here(""), 0) == ()
    half = (IMAGE_PROGRAMS.part, IMAGE_PROGRAMS.mount)
    assert IMAGE_PROGRAMS.remove(here("", *half), 0) == (Command(("rm", "-rf", *half)),)


def test_etcd_image_before_3_6_restores_with_etcdctl() -> None:
    programs = [RestoreTool(PATH, version, ETCD_IMAGE).program for version in ("3.4.27", "3.5.0", "3.6.1")]
    assert programs == ["etcdctl", "etcdctl", "etcdutl"]
    assert RestoreTool(PATH, "3.5.0").program == "etcdutl"


@pytest.mark.parametrize(
    ("image", "tool"),
    [
        ("registry.k8s.io/etcd:3.5.21-0", "etcdctl"),
        ("registry.k8s.io/etcd:3.6.4-0", ""),
        ("mirror:5000/k8s/etcd:3.6.1-1@sha256:0123", ""),
        ("registry.k8s.io/etcd:3.6.5-0", "etcdutl"),
        ("gcr.io/etcd-development/etcd:v3.6.1", "etcdutl"),
    ],
)
def test_restore_tool_is_chosen_from_programs_of_image(image: str, tool: str) -> None:
    pod = replace(ETCD_POD, manifest=PodManifest(ETCD_MANIFEST, "etcd", "etcd", ("etcd",), image=image))
    node = replace(NODE_WITH_IMAGE, units={ETCD_MANIFEST: pod}, images=frozenset({image}))
    found = find_restore_tool(ETCD_SETTINGS, node)
    assert (found.program if found.version else "") == tool
    kept = StoredTool("tools/x", "etcdutl", "3.6.14", 1, "", "")
    assert bool(find_restore_tool(ETCD_SETTINGS, replace(node, stored=kept)).stored) is not bool(tool)
    assert f"neither {image} nor the store has an etcdutl" in describe_missing_tool(ETCD_SETTINGS, node) or tool


SENT_ETCD = StoredTool("demo/programs/etcd.zst", "etcd", "3.6.14", 1, "ab", "cd")
NODE_WITH_FLAGS = replace(
    NODE_WITH_IMAGE, units={ETCD_MANIFEST: replace(ETCD_POD, argv=("etcd", "--name=a"))}, stored_etcd=SENT_ETCD
)


@pytest.mark.parametrize(
    ("changes", "is_replayed", "copied", "sent"),
    [
        ({}, True, ("etcdutl", "etcd"), None),
        ({}, False, ("etcdutl",), None),
        ({"tools": {PATH: "3.6.14"}}, True, ("etcd",), None),
        ({"images": frozenset()}, True, (), SENT_ETCD),
        ({"images": frozenset()}, False, (), None),
        ({"image_problem": "ctr: failed to mount"}, True, (), SENT_ETCD),
    ],
)
def test_node_gets_etcd_only_for_a_replay_and_prefers_its_image(tmp_path, changes, is_replayed, copied, sent):
    cluster = inventory(tmp_path).clusters["demo"].model_copy(update={"etcd": ETCD_SETTINGS})
    member, node = cluster.members[0], replace(NODE_WITH_FLAGS, **changes)
    source = MemberSource(member.name, REPLAY, build_temporary_etcd(cluster, member, node)) if is_replayed else None
    request = replace(LostQuorum().build_request(), settings=cluster)
    node_plan = build_node_plan(request, member, ClusterState(nodes={member.name: node}, etcd={}), source)
    assert (node_plan.programs, node_plan.pushed_etcd) == (copied, sent)


def test_static_pod_without_ctr_joins_with_a_sent_etcd_or_is_told_to_fetch_one(tmp_path: Path) -> None:
    cluster = inventory(tmp_path).clusters["demo"].model_copy(update={"etcd": ETCD_SETTINGS})
    node = replace(NODE_WITH_FLAGS, images=frozenset())
    assert build_joining_etcd(cluster, cluster.members[0], node, {}).binary == "etcd"
    with pytest.raises(BadInput, match="quorate fetch-etcd"):
        build_joining_etcd(cluster, cluster.members[0], replace(node, stored_etcd=None), {})


def test_node_with_unknown_flags_gets_no_etcd_to_join_with(tmp_path: Path) -> None:
    cluster = inventory(tmp_path).clusters["demo"]
    with pytest.raises(BadInput, match="known flags"):
        build_joining_etcd(cluster, cluster.members[0], NodeState(stored_etcd=SENT_ETCD), {})


def test_image_tool_is_copied_before_staging_and_removed_before_release(tmp_path: Path) -> None:
    steps = select_restore_steps(inventory(tmp_path).clusters["demo"])
    keys = [step.key for step in add_node_steps(steps, plan_with_tool_from_image().chosen.shares)]
    assert keys[:3] == ["claim", "equip", "stage"]
    assert keys[-3:] == ["unequip", "unbar", "release"]
    assert add_node_steps(steps, plan().chosen.shares) == steps


def test_node_that_cannot_mount_the_image_gets_the_stored_tool(tmp_path: Path) -> None:
    cluster = inventory(tmp_path).clusters["demo"].model_copy(update={"etcd": ETCD_SETTINGS})
    hosts = FakeHosts({"a": Machine("a"), "b": Machine("b", breaks="images mount")})
    seen = ClusterState(nodes=dict.fromkeys("ab", NODE_WITH_IMAGE), etcd={})
    nodes = add_image_problems(hosts, "demo", cluster, seen, seen.reachable).reachable
    assert [find_restore_tool(ETCD_SETTINGS, nodes[name]).image for name in "ab"] == [ETCD_IMAGE, ""]
    assert describe_missing_tool(ETCD_SETTINGS, nodes["b"]).endswith("(a script exited 1: ctr: failed to mount)")
    stored = StoredTool("tools/x", "etcdutl", "3.6.14", 1, "", "")
    assert find_restore_tool(ETCD_SETTINGS, replace(nodes["b"], stored=stored)).stored == stored


def test_node_with_its_own_tool_that_cannot_mount_the_image_has_no_temporary_etcd(tmp_path: Path) -> None:
    cluster = inventory(tmp_path).clusters["demo"].model_copy(update={"etcd": ETCD_SETTINGS})
    seen = ClusterState(nodes={"b": replace(NODE_WITH_FLAGS, tools={PATH: "3.6.14"}, stored_etcd=None)}, etcd={})
    hosts = FakeHosts({"b": Machine("b", breaks="images mount")})
    node = add_image_problems(hosts, "demo", cluster, seen, seen.reachable).reachable["b"]
    assert find_restore_tool(ETCD_SETTINGS, node).version == "3.6.14"
    with pytest.raises(BadInput, match="ctr: failed to mount"):
        build_temporary_etcd(cluster, cluster.member("b", "demo"), node)
