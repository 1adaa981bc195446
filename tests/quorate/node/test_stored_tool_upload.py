"""The restore tool out of the store, where a node has none."""

from dataclasses import replace
from pathlib import Path

import pytest
import zstandard

from quorate.common.errors import Corrupt, Refusal
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.node.facts.probe import NodeState, PathState
from quorate.node.programs.restore_tool import UploadedTool
from quorate.restore.runbook import EQUIP_STEP, RESTORE_STEPS, UNEQUIP_STEP
from tests.support.backup.backup_with_tool import TOOL_PATH, BackupWithTool, find_tool_manifest
from tests.support.cli.runbook_commands import StepRunner
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.surveyed_cluster import SurveyedCluster
from tests.support.demo_plans import ETCD_IMAGE, STORED_TOOL, TOOL_PROGRAM, plan, plan_with_stored_tool

UPLOAD = UploadedTool(STORED_TOOL, "/q/op")
PACKED = zstandard.compress(TOOL_PROGRAM.encode())
HOME = "/var/lib/quorate/demo/restore-1"
PLACED = f"{HOME}/{STORED_TOOL.program}"


def rehearsal(root: Path, packed: bytes = PACKED, whole: Plan | None = None) -> StepRunner:
    made = StepRunner(root, plan=whole or plan_with_stored_tool())
    made.store.objects[STORED_TOOL.key] = packed
    made.run(RESTORE_STEPS[0], RESTORE_STEPS[0].verb)
    return made


def planned(root: Path) -> Plan:
    """A backup has kept the tool; since then node b has lost its own."""
    surveyed, keeping = SurveyedCluster(root), BackupWithTool()
    keeping.carry_out()
    assert isinstance(keeping.store, type(surveyed.store))
    surveyed.store.objects |= {key: data for key, data in keeping.store.objects.items() if key.startswith("tools/")}
    for name, machine in surveyed.backup_run.machines.items():
        machine.tools = {} if name == "b" else {TOOL_PATH: "3.6.14"}
    whole = inventory(root)
    asked = ("quorum-healthy",)
    request = OperationRequest(
        "restore-1", "demo", whole.clusters["demo"], whole.stores["here"], "ann", RestoreOptions(), asked
    )
    made = surveyed.surveyor().plan(request)
    assert [share.pushed for share in made.chosen.shares] == [None, find_tool_manifest(keeping).stored, None]
    return made


def test_node_without_restore_tool_uses_stored_tool(tmp_path: Path) -> None:
    made = planned(tmp_path)
    assert made.refusals == ()
    assert [step.key for step in made.chosen.steps][:3] == ["claim", "equip", "stage"]


def test_plan_digest_covers_stored_restore_tool() -> None:
    whole = plan_with_stored_tool().chosen
    other = tuple(replace(each, pushed=replace(STORED_TOOL, sha256="0" * 64)) for each in whole.shares)
    assert replace(whole, shares=other).digest() != whole.digest()
    assert "pushed" not in plan().chosen.dump_approved_fields()["shares"][0]


def test_stored_tool_is_uploaded_for_staging_and_removed_after(tmp_path: Path) -> None:
    made = rehearsal(tmp_path)
    made.run(EQUIP_STEP, EQUIP_STEP.verb)
    assert made.machine.files[PLACED] == TOOL_PROGRAM
    staged = made.run(RESTORE_STEPS[1], RESTORE_STEPS[1].verb)
    assert any(f"{PLACED} snapshot restore" in line for line in staged)
    made.run(UNEQUIP_STEP, UNEQUIP_STEP.verb)
    assert not [path for path in (*made.machine.files, *made.machine.directories) if path.startswith(PLACED)]


def test_tools_from_image_and_store_are_removed_together(tmp_path: Path) -> None:
    """The image gives a member that is replayed its etcd, the store the tool that the image lacks."""
    whole = plan_with_stored_tool()
    both = tuple(replace(each, image=ETCD_IMAGE, programs=("etcd",)) for each in whole.chosen.shares)
    made = rehearsal(tmp_path, whole=replace(whole, chosen=replace(whole.chosen, shares=both)))
    made.machine.images[ETCD_IMAGE] = {"etcd": "3.6.14"}
    made.run(EQUIP_STEP, EQUIP_STEP.verb)
    made.machine.directories.add(f"{HOME}/image")  # as an operation that 0.4.0 has begun
    made.recording_hosts.looked = 0
    assert made.run(UNEQUIP_STEP, UNEQUIP_STEP.verb) == [
        f"rm -rf {paths} && sync -d {HOME}" for paths in (f"{HOME}/tools {HOME}/image", PLACED)
    ]
    assert made.recording_hosts.looked == 1


def test_uploaded_restore_tool_is_not_sent_again(tmp_path: Path) -> None:
    made = rehearsal(tmp_path)
    made.run(EQUIP_STEP, EQUIP_STEP.verb)
    made.store.objects.clear()
    assert made.run(EQUIP_STEP, EQUIP_STEP.verb) == []


@pytest.mark.parametrize("packed", [PACKED[:-1] + b"?", zstandard.compress(b"another program")])
def test_changed_stored_tool_is_not_uploaded(packed: bytes, tmp_path: Path) -> None:
    made = rehearsal(tmp_path, packed)
    with pytest.raises(Corrupt, match="was changed: it has sha256"):
        made.run(EQUIP_STEP, EQUIP_STEP.verb)
    assert PLACED not in made.machine.files


@pytest.mark.parametrize(
    ("message", "reason"), [("3.5.30", r"reports that it is etcd 3\.5\.30"), ("", "does not run")]
)
def test_uploaded_tool_that_does_not_run_stops_restore(message: str, reason: str) -> None:
    there = NodeState(
        paths={UPLOAD.path: PathState("regular file", "root:root", "700", "1", 6)},
        tools={UPLOAD.path: message} if message else {},
    )
    with pytest.raises(Refusal, match=reason):
        UPLOAD.proved(there, 0)


def test_failed_lookup_of_the_stored_tool_is_called_unknown(tmp_path: Path) -> None:
    surveyed, keeping = SurveyedCluster(tmp_path), BackupWithTool()
    keeping.carry_out()
    assert isinstance(keeping.store, type(surveyed.store))
    surveyed.store.objects |= {key: b"?" for key in keeping.store.objects if key.startswith("tools/")}
    surveyed.backup_run.machines["b"].tools = {}
    whole = inventory(tmp_path)
    request = OperationRequest(
        "restore-1", "demo", whole.clusters["demo"], whole.stores["here"], "ann", RestoreOptions()
    )
    assert any(
        "unknown whether the store has one" in each.evidence for each in surveyed.surveyor().plan(request).refusals
    )
