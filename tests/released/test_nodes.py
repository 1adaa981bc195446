"""Claims, plans and data that a released version has left on nodes are taken over by the code of today."""

import asyncio
import io
import json
import tarfile
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from temporalio.testing import WorkflowEnvironment

from quorate.engine.plan import HoldChoice
from quorate.node.leftovers import list_live_paths, parse_leftover_name
from quorate.restore.adopt import (
    PLAN_FILE,
    AdoptedOperation,
    NodeTraces,
    find_adoption_point,
    parse_claim,
    require_same_text,
)
from quorate.runbooks.row import Outcome
from tests.factory import LIVE
from tests.fences import Fences
from tests.support.recorded_plans import find_plan
from tests.support.released.sample_files import (
    RELEASED,
    VERSIONS,
    mark_middle_versions,
    read_json,
    sample,
    unpack_nodes,
)
from tests.support.restore.restore_on_fakes import healthy_machine
from tests.world import held, resolve

OPERATIONS = [(version, kind) for version in VERSIONS for kind in sample(version, "nodes")["operations"]]


def taken_over(operation: dict[str, Any], claim: str) -> AdoptedOperation:
    """By somebody who finds that claim on every node."""
    found = parse_claim(claim)
    assert found
    return find_adoption_point(NodeTraces(dict.fromkeys("abc", found), operation["files"][PLAN_FILE]), "demo")


@pytest.mark.parametrize(("version", "kind"), OPERATIONS)
def test_an_operation_is_taken_over_at_the_step_that_its_claims_tell(version: str, kind: str) -> None:
    operation = sample(version, "nodes")["operations"][kind]
    for each in operation["claims"]:
        found = taken_over(operation, each["claim"])
        assert (found.plan.chosen.runbook, found.step, found.undoing) == (kind, each["step"], each["undoing"])


@pytest.mark.parametrize(("version", "kind"), OPERATIONS)
def test_a_plan_keeps_its_digest(version: str, kind: str) -> None:
    operation = sample(version, "nodes")["operations"][kind]
    plan = taken_over(operation, operation["claims"][0]["claim"]).plan
    assert plan.chosen.digest() == operation["digest"]


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize(("when", "step"), [("held", "start"), ("staging", "stage")])
def test_what_real_nodes_held_tells_where_a_restore_stood(version: str, when: str, step: str) -> None:
    claims, plans = {}, {}
    for name, files in unpack_nodes(version, when).items():
        with tarfile.open(fileobj=io.BytesIO(files)) as tar:
            texts = {each.name: tar.extractfile(each).read().decode() for each in tar if each.isreg()}  # type: ignore[union-attr]
        claims[name] = parse_claim(texts["var/lib/quorate/prod/claim"])
        assert claims[name]
        plans[name] = texts[f"var/lib/quorate/prod/{claims[name].operation}/{PLAN_FILE}"]
    found = find_adoption_point(NodeTraces(claims, require_same_text(plans, PLAN_FILE)), "prod")
    assert (found.step, found.undoing, sorted(claims)) == (step, False, ["prod-1", "prod-2", "prod-3"])


@pytest.mark.parametrize("version", VERSIONS)
def test_data_that_was_kept_beside_a_data_directory_is_found(version: str) -> None:
    lives = (*list_live_paths(LIVE), "/var/lib/etcd-wal/log")
    for path in sample(version, "nodes")["kept"]:
        assert any(parse_leftover_name(path, live) for live in lives), path


@pytest.mark.server
@pytest.mark.parametrize("version", mark_middle_versions(VERSIONS))
async def test_a_restore_that_is_taken_over_comes_to_its_end(
    version: str, temporal: WorkflowEnvironment, tmp_path: Path
) -> None:
    world = Fences(temporal.client, tmp_path)
    operation = sample(version, "nodes")["operations"]["restore"]
    (claim,) = [each["claim"] for each in operation["claims"] if (each["step"], each["undoing"]) == ("stage", False)]
    found = taken_over(operation, claim)
    for machine in world.machines.values():
        machine.claim = (found.plan.operation, 7, 2)
        machine.directories.add(f"/var/lib/quorate/demo/{found.plan.operation}")
    async with world.worker():
        handle = await world.start("restore", operation=found.plan.operation, adopted=found)
        await resolve(handle, (await held(handle)).number, HoldChoice.RETRY)
        result = await asyncio.wait_for(handle.result(), 120)
    assert result.outcome == Outcome.RESTORED, result.error
    assert all("the backup's bytes" in live for live in world.live.values())


@pytest.mark.server
async def test_restore_from_a_member_without_a_quorum_ends_by_the_steps_of_its_plan(
    temporal: WorkflowEnvironment, tmp_path: Path
) -> None:
    """A new plan would start one member first."""
    events = json.loads(read_json(RELEASED / "0.5.0/histories/restore/from-member.json.gz"))["events"]
    plan, world = replace(find_plan(events), had_quorum=False), Fences(temporal.client, tmp_path)
    for name in world.machines:
        world.machines[name] = healthy_machine(name)
        world.machines[name].units["etcd.service"].state = "inactive"
    found = AdoptedOperation(plan=plan, step="claim", verb="nodes.claim", undoing=False, unstarted=False, turn=1000)
    async with world.worker():
        handle = await world.start("restore", operation=plan.operation, adopted=found)
        await resolve(handle, (await held(handle)).number, HoldChoice.RETRY)
        result = await asyncio.wait_for(handle.result(), 120)
    assert result.outcome == Outcome.RESTORED, result.error
    assert list(dict.fromkeys(each.id for each in result.steps)) == [
        "adopt",
        *(each.key for each in plan.chosen.steps),
    ]
    assert all("the backup's bytes" in live for live in world.live.values())
