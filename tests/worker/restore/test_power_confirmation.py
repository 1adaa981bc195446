"""A majority that cannot be looked at is believed to be off when somebody vouches and nothing speaks against it."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.power import parse_power_claims
from quorate.cluster.state import ClusterState
from quorate.common.errors import BadInput
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.restore.gates import list_restore_gates
from quorate.restore.runbook import plan_restore
from tests.support.cluster.demo_cluster import etcd_status, inventory
from tests.support.cluster.stopped_clusters import BOTH_REASONS, DIALLED_PORTS, RESTORABLE_NODE, TWO_NODES_GONE
from tests.support.daemon.request_changes import change_request
from tests.support.state_changes import change_state
from worker.service.operations.requests import check_powered_off


def shut(seen: ClusterState, root: Path) -> dict[str, str]:
    gates = list_restore_gates(inventory(root).clusters["demo"], seen, seen.manifests[-1])
    assert not any(gate.overridable for gate in gates)
    return {gate.id: gate.evidence for gate in gates}


def found_by_a(**changes: str) -> ClusterState:
    return change_state(
        TWO_NODES_GONE, powered_off=BOTH_REASONS, dials={"a": {**TWO_NODES_GONE.outage.dials["a"], **changes}}
    )


@pytest.mark.parametrize(
    ("seen", "message"),
    [
        (TWO_NODES_GONE, "b was not declared off (`--powered-off b=EVIDENCE`)"),
        (change_state(TWO_NODES_GONE, powered_off={"b": "it is"}), "c was not declared off"),
        (
            change_state(TWO_NODES_GONE, powered_off=BOTH_REASONS, dials={}),
            "a could not test whether the ports of b are closed",
        ),
        (found_by_a(**{DIALLED_PORTS[1]: "untried"}), "a could not test whether the ports of b are closed"),
        (found_by_a(**{DIALLED_PORTS[2]: "open"}), "a reaches 127.0.0.3:1, so c is not off"),
        (
            change_state(
                TWO_NODES_GONE,
                powered_off=BOTH_REASONS,
                etcd={**TWO_NODES_GONE.etcd, "c": etcd_status("3", leader="")},
            ),
            "c was declared off, but its etcd answers",
        ),
        (
            change_state(
                TWO_NODES_GONE, nodes={**TWO_NODES_GONE.nodes, "b": RESTORABLE_NODE}, powered_off=BOTH_REASONS
            ),
            "b was declared off, but it answers over SSH",
        ),
    ],
)
def test_majority_gate_stays_closed_while_a_node_may_be_on(seen: ClusterState, message: str, tmp_path: Path) -> None:
    assert message in shut(seen, tmp_path)["majority-unreachable"]


@pytest.mark.parametrize("how", ["silent", "refused", "unreachable"])
def test_majority_gate_opens_when_nodes_are_confirmed_off_and_silent(how: str, tmp_path: Path) -> None:
    assert list(shut(found_by_a(**dict.fromkeys(DIALLED_PORTS, how)), tmp_path)) == ["node-unreachable"]


def test_unreachable_minority_needs_no_power_confirmation(tmp_path: Path) -> None:
    assert list(shut(replace(TWO_NODES_GONE, nodes={**TWO_NODES_GONE.nodes, "b": RESTORABLE_NODE}), tmp_path)) == [
        "node-unreachable"
    ]


def test_plan_digest_covers_power_confirmations(tmp_path: Path) -> None:
    whole = inventory(tmp_path)
    said = ("c=seen on the console", "b=its power supply is out")
    asked = OperationRequest("r", "demo", whole.clusters["demo"], whole.stores["here"], "ann", RestoreOptions())
    plain, vouching = (
        plan_restore(asked, TWO_NODES_GONE),
        plan_restore(change_request(asked, powered_off=said), TWO_NODES_GONE),
    )
    assert vouching.chosen.powered_off == tuple(sorted(said))
    assert parse_power_claims(said) == BOTH_REASONS
    assert [gate.id for gate in vouching.refusals] == ["node-unreachable"]
    assert plain.chosen.digest() != vouching.chosen.digest()
    assert replace(vouching.chosen, powered_off=()).digest() == plain.chosen.digest()


@pytest.mark.parametrize("message", ["d=gone", "b=", "b= ", "b"])
def test_power_confirmation_needs_existing_node_and_reason(message: str) -> None:
    with pytest.raises(BadInput, match="--powered-off"):
        check_powered_off([message], ["a", "b", "c"])
