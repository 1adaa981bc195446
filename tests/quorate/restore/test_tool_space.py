"""Room on a node: for data beside data, and for the tools that a restore gives it."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.data_source import MemberHoldings
from quorate.common.errors import NoAnswer
from quorate.common.quantities import MIB
from quorate.node.data.free_space import RESERVE_BYTES
from quorate.node.facts.probe import NodeState
from quorate.node.programs.restore_tool import PROGRAM_BYTES
from quorate.restore.environment_gates import list_extra_space, list_tool_space
from quorate.restore.gates import list_restore_gates
from quorate.restore.runbook import build_survey_probe
from tests.support.cluster.demo_cluster import LIVE, inventory
from tests.support.cluster.stopped_clusters import CLUSTER_DOWN, RESTORABLE_NODE, cluster_down_with
from tests.support.demo_plans import STORED_TOOL
from tests.support.etcd.etcd_image import ETCD_SETTINGS
from tests.support.etcd.etcd_image import NODE_WITH_IMAGE as POD

HOME, PLENTY = "/var/lib/quorate", 10**12
TOOL = replace(STORED_TOOL, size_bytes=20 * MIB)
LACKS = replace(RESTORABLE_NODE, tools={}, stored=TOOL)
NEEDED = f"needed are 192 MiB at {LIVE}"
GIVEN = "for the tools that are copied there"


@pytest.mark.parametrize(
    ("node", "message"),
    [
        (
            replace(LACKS, spaces={LIVE: PLENTY, HOME: 147 * MIB}),
            f"b has 147 MiB free at {HOME}; {NEEDED}, and 148 MiB at {HOME} on b, {GIVEN}",
        ),
        (
            replace(LACKS, spaces={LIVE: 211 * MIB, HOME: 211 * MIB}, devices={LIVE: "7", HOME: "7"}),
            f"b has 211 MiB free at {LIVE}; {NEEDED}, and 20 MiB more on b, {GIVEN}",
        ),
        (
            replace(LACKS, spaces={LIVE: 191 * MIB, HOME: PLENTY}, devices={LIVE: "7", HOME: "8"}),
            f"b has 191 MiB free at {LIVE}; {NEEDED}",
        ),
        (replace(LACKS, spaces={LIVE: 213 * MIB, HOME: 213 * MIB}, devices={LIVE: "7", HOME: "7"}), ""),
        (replace(LACKS, spaces={LIVE: 193 * MIB, HOME: 148 * MIB}, devices={LIVE: "7", HOME: "8"}), ""),
        (replace(RESTORABLE_NODE, spaces={LIVE: PLENTY, HOME: 0}), ""),
        (replace(LACKS, spaces={LIVE: PLENTY}), ""),
    ],
    ids=["apart", "on one disk", "data alone", "both fit", "each fits", "has its own tool", "not asked"],
)
def test_stored_restore_tool_needs_space_in_state_directory_of_node(
    node: NodeState, message: str, tmp_path: Path
) -> None:
    gates = list_restore_gates(
        inventory(tmp_path).clusters["demo"], cluster_down_with(b=node), CLUSTER_DOWN.manifests[-1]
    )
    assert [(gate.id, gate.evidence) for gate in gates] == ([("no-space", message)] if message else [])


def test_survey_measures_space_in_state_directory_of_node(tmp_path: Path) -> None:
    assert build_survey_probe(inventory(tmp_path).clusters["demo"]).spaces == (LIVE, HOME)


def test_space_for_image_programs_is_estimated_by_largest_program(tmp_path: Path) -> None:
    cluster = inventory(tmp_path).clusters["demo"].model_copy(update={"etcd": ETCD_SETTINGS})
    node = replace(POD, spaces={HOME: 0})
    sizes = [
        [each.size_bytes - RESERVE_BYTES for each in list_tool_space(cluster, node, runs_a_copy=copy)]
        for copy in (False, True)
    ]
    assert sizes == [[PROGRAM_BYTES], [2 * PROGRAM_BYTES]]


def test_replay_from_image_needs_space_for_etcd_program(tmp_path: Path) -> None:
    cluster = inventory(tmp_path).clusters["demo"].model_copy(update={"etcd": ETCD_SETTINGS})
    node = replace(POD, spaces={HOME: 0}, tools={ETCD_SETTINGS.restore_tool: "3.6.14"})
    seen = replace(CLUSTER_DOWN, nodes=dict.fromkeys("abc", node), etcd=dict.fromkeys("abc", NoAnswer("refused")))
    sizes = {
        name: sum(each.size_bytes for each in list_extra_space(name, node, cluster, seen, MemberHoldings("a", "c1")))
        for name in "abc"
    }
    assert sizes == {"a": PROGRAM_BYTES + RESERVE_BYTES, "b": 0, "c": 0}


def test_server_of_k3s_needs_space_for_a_third_copy(tmp_path: Path) -> None:
    cluster = inventory(tmp_path).clusters["demo"].model_copy(update={"distribution": "k3s"})
    origin = MemberHoldings("b", "c1", size_bytes=100 * MIB)
    extras = list_extra_space("a", RESTORABLE_NODE, cluster, CLUSTER_DOWN, origin)
    assert [(each.path, each.size_bytes) for each in extras] == [(LIVE, 100 * MIB)]
