"""What is told when a plan that was approved is not the plan any more."""

from dataclasses import replace
from typing import Any

import pytest

from quorate.backup.snapshot_file import FileLocation, SnapshotFile
from quorate.cluster.data_source import MemberSource
from quorate.common.ssh_signatures import Signer
from quorate.continuous.changes import Moment
from quorate.engine.approved_plan import (
    ApprovedPlan,
    BundleRef,
    FirstMember,
    MemberReplacement,
    MomentSource,
    NodePlan,
)
from quorate.engine.plan import Gate
from quorate.engine.plan_differences import compare_plans, find_void_reason
from quorate.engine.undeletion import Reversion, Undeletion
from quorate.inventory.stores import Store
from quorate.node.firewall.block_removed import BlockedAddresses
from tests.support.demo_plans import JOINING_ETCD, node_plan, plan

PLAN = plan(people=2)
CHOSEN = PLAN.chosen


def with_share(member: str, **changes: Any) -> tuple[NodePlan, ...]:
    return tuple(replace(each, **changes) if each.member == member else each for each in CHOSEN.shares)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"cluster_id": "c9"}, ("cluster id: c1 was approved, now it is c9",)),
        ({"cluster_id": ""}, ("cluster id: c1 was approved, now it is nothing",)),
        (
            {"snapshot": replace(CHOSEN.snapshot, id="demo/later", revision=99, sha256="f" * 64)},
            (f"snapshot id: {CHOSEN.snapshot.id} was approved, now it is demo/later",),
        ),
        (
            {"snapshot": replace(CHOSEN.snapshot, stored_bytes=7)},
            (f"snapshot stored bytes: {CHOSEN.snapshot.stored_bytes} was approved, now it is 7",),
        ),
        (
            {"shares": with_share("b", machine="machine-x")},
            ("node b machine: machine-b was approved, now it is machine-x",),
        ),
        (
            {"shares": with_share("b", control=())},
            ("node b control kube-apiserver: no longer exists",),
        ),
        ({"shares": CHOSEN.shares[:2]}, ("node c: no longer exists",)),
        ({"shares": (*CHOSEN.shares, node_plan("d"))}, ("node d: did not exist",)),
        ({"bump": 7}, ("bump: 1000000000 was approved, now it is 7",)),
        ({"overrides": ("corrupt", "lineage")}, ("overrides: nothing was approved, now it is corrupt, lineage",)),
        ({"people": 1}, ("people: 2 was approved, now it is 1",)),
        ({"store": Store(directory="/other")}, ("store: file:///store was approved, now it is file:///other",)),
        ({"signers": (Signer("bob", "ssh-ed25519 A"),)}, ("signers: did not exist",)),
        (
            {"steps": tuple(replace(s, patience_s=9) if s.key == "bar" else s for s in CHOSEN.steps)},
            ("step bar patience s: 30 was approved, now it is 9",),
        ),
    ],
)
def test_plan_difference_names_changed_field(changes: dict[str, Any], message: tuple[str, ...]) -> None:
    now = replace(CHOSEN, **changes)
    assert compare_plans(CHOSEN, now) == message
    assert CHOSEN.digest() != now.digest()


def test_plan_difference_names_moved_step() -> None:
    first, second, *others = CHOSEN.steps
    found = compare_plans(CHOSEN, replace(CHOSEN, steps=(second, first, *others)))
    assert found == (
        "step claim number: 1 was approved, now it is 2",
        "step stage number: 2 was approved, now it is 1",
    )


@pytest.mark.parametrize(
    "name", [field for field in ApprovedPlan.__dataclass_fields__ if field not in {"shares", "steps"}]
)
def test_plan_difference_covers_every_digest_field(name: str) -> None:
    """A new field of a plan is told without anybody thinking of it."""
    other: dict[type, Any] = {
        str: "another",
        int: 77,
        tuple: (Signer("x", "y"),) if name == "signers" else ("another",),
    }
    value = getattr(CHOSEN, name)
    parts: dict[str, Any] = {
        "snapshot": replace(CHOSEN.snapshot, id="x"),
        "store": Store(directory="/x"),
        "source": MemberSource("a", "stream"),
        "rehearsal": MemberSource("a", "staged"),
        "absent": BlockedAddresses(("10.0.0.3",), (2379,), "etcd.service"),
        "replaced": MemberReplacement("a", "a1", JOINING_ETCD),
        "bundle": BundleRef("bundle.tar.zst", "0" * 64, "1" * 64),
        "moment": MomentSource(Moment("demo/b", "chain", 9, "2" * 64, 1.0, 2.0), "manifest.json", "3" * 64),
        "file": SnapshotFile(FileLocation("/x.db"), 1, "4" * 64, "5" * 64, 9, "3.6", (), auth=False),
        "first_member": FirstMember("a", ()),
        "reversion": Reversion("shop", "", 9),
        "undeletion": Undeletion("shop", (), None, (), (), ()),
    }
    now = replace(CHOSEN, **{name: parts.get(name) or other[type(value)]})
    (difference,) = compare_plans(CHOSEN, now)
    assert difference.startswith(name.replace("_", " "))


def test_measured_values_are_no_plan_difference() -> None:
    measured = with_share("b", etcd=replace(CHOSEN.shares[1].etcd, before="failed"))
    assert compare_plans(CHOSEN, replace(CHOSEN, shares=measured)) == ()


def test_approval_is_void_after_changed_plan_or_new_gate() -> None:
    healthy = replace(PLAN, refusals=(Gate("quorum-healthy", "3 of 3 answer"),), mark=5, losses=("more",))
    moved = replace(healthy, chosen=replace(CHOSEN, cluster_id="c9"))
    begin = "the cluster has changed since the approval: "
    assert find_void_reason(PLAN, replace(PLAN, mark=7, had_quorum=False)) == ""
    assert find_void_reason(PLAN, healthy) == f"{begin}gate quorum-healthy: 3 of 3 answer"
    assert find_void_reason(PLAN, moved) == f"{begin}gate quorum-healthy: 3 of 3 answer"
    assert find_void_reason(PLAN, replace(moved, refusals=())) == f"{begin}cluster id: c1 was approved, now it is c9"
