"""No restore brings back a member that an operation has removed, even if the inventory still lists it."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from temporalio.testing import ActivityEnvironment

from quorate.backup.catalogue import ManifestMember
from quorate.common.errors import BadInput
from quorate.engine.operation import OperationResult, StepRecord
from quorate.engine.operation_records import RecordFile, encode_plan, encode_result
from quorate.engine.plan import Plan
from quorate.restore.former_members import RemovedMember, drop_removed_members, has_rejoined
from quorate.rolling.membership_gates import MembershipContext
from quorate.rolling.scale import PROMOTE_STEP, plan_scale
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.surveyed_cluster import SurveyedCluster
from tests.support.daemon.edited_inventory import build_inventory, format_inventory
from tests.support.restore.restore_request import restore_request
from tests.support.rolling.rolling_states import entry, observe, request, settings, url
from tests.support.state_changes import change_state
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring

REMOVAL = plan_scale(MembershipContext(request(settings(), remove=("b", "c")), observe(), {}))
REMOVED_C = RemovedMember("c", (url("c", 2380),), "scale-1", BACKUP_TIME.timestamp() + 60)


@pytest.fixture
def wiring(tmp_path: Path) -> Wiring:
    top = {"state_dir": str(tmp_path / "state"), "stores": {"here": {"directory": str(tmp_path / "store")}}}
    (tmp_path / "quorate.yaml").write_text(format_inventory(top))
    return Wiring(load_settings(tmp_path / "quorate.yaml"), "test")


def end_operation(wiring: Wiring, plan: Plan, outcome: str, *done: str) -> str:
    """Record the operation as its workflow does, and return the names of the noted members."""
    result = OperationResult(plan.operation, outcome, "", 0, steps=tuple(StepRecord(key, "", "done") for key in done))
    record = RecordFile(plan.operation, "demo", wiring.settings.get_store("demo"), "plan.json", encode_plan(plan))
    ActivityEnvironment().run(wiring.record_writer.write_record, record)
    ActivityEnvironment().run(
        wiring.record_writer.seal_record, replace(record, name="outcome.json", text=encode_result(result))
    )
    return "".join(each.name for each in wiring.surveyor.read_removed("demo"))


@pytest.mark.parametrize(
    ("outcome", "done", "noted"), [("scaled", (), "bc"), ("held", ("remove:b",), "b"), ("refused", (), "")]
)
def test_daemon_notes_the_members_that_were_really_removed(
    wiring: Wiring, outcome: str, done: tuple[str, ...], noted: str
) -> None:
    assert end_operation(wiring, REMOVAL, outcome, *done) == noted


def test_note_ends_when_the_member_is_added_again_or_leaves_the_inventory(wiring: Wiring) -> None:
    end_operation(wiring, REMOVAL, "scaled")
    steps = (replace(PROMOTE_STEP, key="promote:b", member="b"),)
    addition = replace(REMOVAL, operation="scale-2", chosen=replace(REMOVAL.chosen, steps=steps))
    assert end_operation(wiring, addition, "undone", "promote:b") == "bc"
    assert end_operation(wiring, replace(addition, operation="scale-3"), "scaled") == "c"
    wiring.removed_members.forget_unlisted(build_inventory(name="other"))
    assert wiring.removed_members.read("demo")
    wiring.removed_members.forget_unlisted(build_inventory(members=[entry("a"), entry("b")]))
    assert wiring.removed_members.read("demo") == ()


def test_restore_leaves_out_a_removed_member_and_says_so(tmp_path: Path) -> None:
    asked = restore_request(tmp_path, without=("c",))
    removed = replace(REMOVED_C, peer_urls=asked.settings.members[2].peer_urls)
    surveyor = replace(SurveyedCluster(tmp_path).surveyor(), read_removed=lambda _: (removed,))
    plan = surveyor.plan(asked)
    assert ([each.member for each in plan.chosen.shares], plan.chosen.without) == (["a", "b"], ())
    assert plan.afterwards[0] == "c is not restored, because scale-1 has removed it: delete it from the inventory"
    with pytest.raises(BadInput, match="c was removed from demo"):
        surveyor.plan(restore_request(tmp_path, from_member="c"))


@pytest.mark.parametrize(
    ("members", "left"),
    [
        ([*map(entry, "abc")], "ab"),
        ([entry("a"), entry("c", peer_urls=["https://10.0.7.7:2380"])], "ac"),
        ([entry("c")], "c"),
    ],
    ids=["listed", "a new machine of that name", "nobody else"],
)
def test_only_the_removed_machine_is_dropped(members: list[Any], left: str) -> None:
    kubernetes = {"kubeconfig": "file:/k", "api_urls": [url(each["name"], 6443) for each in members]}
    cluster = drop_removed_members(settings(members=members, kubernetes=kubernetes), (REMOVED_C,))
    assert cluster.kubernetes
    assert [each.name for each in cluster.members] == list(left)
    assert cluster.kubernetes.api_urls == tuple(url(name, 6443) for name in left)


def test_member_that_was_added_by_hand_counts_again() -> None:
    assert has_rejoined(REMOVED_C, observe())
    row = ManifestMember(name="c", id="c", peer_urls=REMOVED_C.peer_urls)
    backup = manifest().model_copy(update={"members": (row,)})
    down = change_state(observe(), reads={}, manifests=(backup,))
    assert not has_rejoined(REMOVED_C, down)
    assert has_rejoined(replace(REMOVED_C, removed_at=0.0), down)
