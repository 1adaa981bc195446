"""Approval on the real server: by signature, in time, of a cluster that is still as it was; and without waiting."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
from temporalio.client import (
    WorkflowHandle,
    WorkflowUpdateFailedError,
    WorkflowUpdateHandle,
    WorkflowUpdateStage,
)
from temporalio.exceptions import ApplicationError
from temporalio.testing import WorkflowEnvironment

from quorate.common.ssh_signatures import Signer, parse_public_key
from quorate.engine.approval import format_approval_message
from quorate.engine.operation import GivenApproval, OperationResult
from quorate.engine.plan import Gate
from quorate.runbooks.row import Outcome
from tests.support.console.passkeys import read_auditor_commands, run_shell
from tests.support.restore.restore_on_fakes import RestoreOnFakes, approve, wait_for_approval_request
from worker.cli.common.approval_signature import sign_with_key
from workflows.restore import Restore

pytestmark = pytest.mark.server
Handle = WorkflowHandle[Restore, OperationResult]
NOBODY = "0" * 64
STAGE = WorkflowUpdateStage.ACCEPTED


@pytest.fixture
def fakes(temporal: WorkflowEnvironment, tmp_path: Path) -> RestoreOnFakes:
    return RestoreOnFakes(temporal.client, tmp_path, people=2)


@pytest.fixture
def keyed(fakes: RestoreOnFakes, tmp_path: Path) -> RestoreOnFakes:
    """Ann asks; she and Bob are listed with a key."""
    fakes.approvers = ("ann", "bob")
    fakes.signers = tuple(Signer(name, key(tmp_path, name)) for name in fakes.approvers)
    return fakes


def key(folder: Path, name: str) -> str:
    argv = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", name, "-f", str(folder / name)]
    subprocess.run(argv, check=True)
    return parse_public_key((folder / f"{name}.pub").read_text())


async def by(fakes: RestoreOnFakes, name: str, handle: Handle, **changes: Any) -> GivenApproval:
    """Signed with the key of that name, and handed in by Zoe."""
    awaiting = await wait_for_approval_request(handle)
    text = format_approval_message("demo", changes.pop("operation", fakes.operation), awaiting)
    return GivenApproval(changes.pop("digest", awaiting.digest), "zoe", sign_with_key(text, fakes.root / name))


async def denied(handle: Handle, approval: GivenApproval) -> tuple[str, str]:
    """The kind and the words of the answer."""
    with pytest.raises(WorkflowUpdateFailedError) as raised:
        await approve(handle, approval)
    assert isinstance(raised.value.cause, ApplicationError)
    return str(raised.value.cause.type), raised.value.cause.message


async def answer(update: WorkflowUpdateHandle[str]) -> str:
    try:
        return await update.result()
    except WorkflowUpdateFailedError as error:
        return str(error.cause.type) if isinstance(error.cause, ApplicationError) else ""


def trail(fakes: RestoreOnFakes) -> list[tuple[list[str], int, str]]:
    """Every approval that came in: what it said, how it was judged, in which words."""
    (path,) = (fakes.root / fakes.operation / "audit").glob("*.jsonl")
    records = [json.loads(line) for line in path.read_text().splitlines()]
    ends = {record["of"]: record for record in records if record["event"] == "outcome"}
    return [
        (record["argv"], ends[record["seq"]]["exit"], ends[record["seq"]]["tail"])
        for record in records
        if record.get("step") == "approval"
    ]


async def test_approval_with_listed_key_is_accepted_and_recorded(keyed: RestoreOnFakes) -> None:
    async with keyed.worker():
        handle = await keyed.begin()
        awaiting = await wait_for_approval_request(handle)
        assert (awaiting.approved_by, awaiting.remaining_approvers, awaiting.signers) == (
            ("ann",),
            ("bob",),
            keyed.signers,
        )
        approval = await by(keyed, "bob", handle)
        answer = await approve(handle, approval)
        result = await handle.result()
    assert result.outcome == Outcome.RESTORED
    assert answer.startswith("approved by bob with the key SHA256:")
    assert result.decisions == ("approved by ann", answer)
    ((argv, code, tail),) = trail(keyed)
    assert argv[:4] == ["approve", keyed.operation, "--digest", awaiting.digest]
    assert (argv[-1], code, tail) == (approval.signature, 0, answer)
    check = run_shell(read_auditor_commands(), keyed.root / keyed.operation)
    assert 'Good "quorate-approve" signature for bob with ED25519 key' in check.stdout


async def test_denied_approvals_are_recorded_and_operation_keeps_waiting(keyed: RestoreOnFakes) -> None:
    before = keyed.state
    key(keyed.root, "zoe")
    async with keyed.worker():
        handle = await keyed.begin()
        digest = (await wait_for_approval_request(handle)).digest
        answers = [
            await denied(handle, GivenApproval(digest, "bob")),
            await denied(handle, await by(keyed, "zoe", handle)),
            await denied(handle, await by(keyed, "ann", handle)),
            await denied(handle, await by(keyed, "bob", handle, operation="restore-0")),
            await denied(handle, await by(keyed, "bob", handle, digest=NOBODY)),
        ]
        awaiting = await wait_for_approval_request(handle)
        assert (awaiting.approved_by, keyed.state) == (("ann",), before)
        await handle.execute_update(Restore.cancel, "ann")
        result = await handle.result()
    assert {kind for kind, _ in answers} == {"not-approved"}
    for (_, words), said in zip(
        answers, ("is not signed", "not a key of", "ann has already approved", "does not match", "has digest"),
        strict=True,
    ):  # fmt: skip
        assert said in words
    assert [(code, tail) for _, code, tail in trail(keyed)] == [(5, f"denied: {words}") for _, words in answers]
    assert (result.decisions, keyed.state) == (("approved by ann", "cancelled by ann"), before)


async def test_malformed_or_unexpected_approval_is_refused_without_record(fakes: RestoreOnFakes) -> None:
    fakes.people = 1
    async with fakes.worker():
        handle = await fakes.begin(approved="")
        awaiting = await wait_for_approval_request(handle)
        assert (await denied(handle, GivenApproval("5" * 12, "bob")))[0] == "refused"
        with pytest.raises(WorkflowUpdateFailedError):
            await handle.execute_update(Restore.approve, GivenApproval(awaiting.digest, "bob"))
        await approve(handle, GivenApproval(awaiting.digest, "bob"))
        with pytest.raises(WorkflowUpdateFailedError) as late:
            await handle.execute_update(Restore.approve, GivenApproval(awaiting.digest, "cam", until=awaiting.until))
        assert "no plan awaits an approval" in str(late.value.cause)
        assert (await handle.result()).outcome == Outcome.RESTORED
    assert len(trail(fakes)) == 1


async def test_approval_of_drill_covers_its_restore(
    keyed: RestoreOnFakes,
) -> None:
    keyed.people = 1
    async with keyed.worker():
        result = await (await keyed.begin(approved="", confirmed=True)).result()
    assert (result.outcome, result.decisions) == (Outcome.RESTORED, ("approved by ann",))
    ((argv, code, _),) = trail(keyed)
    assert (argv[:2], code) == (["approve", keyed.operation], 0)


async def test_concurrent_approvals_with_same_name_count_once(fakes: RestoreOnFakes) -> None:
    async with fakes.worker():
        handle = await fakes.begin(approved="")
        awaiting = await wait_for_approval_request(handle)
        bob = GivenApproval(awaiting.digest, "bob", until=awaiting.until)
        both = [await handle.start_update(Restore.approve, bob, wait_for_stage=STAGE) for _ in range(2)]
        answers = [await answer(update) for update in both]
        assert sorted(answers) == ["approved by bob (not proved)", "not-approved"]
        assert (await wait_for_approval_request(handle)).approved_by == ("bob",)
        await handle.execute_update(Restore.cancel, "ann")
        await handle.result()


async def test_expired_approval_changes_nothing(fakes: RestoreOnFakes) -> None:
    before, fakes.expires_s = fakes.state, 1.0
    async with fakes.worker():
        result = await (await fakes.begin()).result()
    assert (result.outcome, fakes.state) == (Outcome.REFUSED, before)
    assert result.error is not None
    assert (result.error.kind, result.error.exit_code) == ("not-approved", 5)
    assert "2 approvals were required until 20" in result.error.message
    assert result.error.message.endswith("approved by: ann")


@pytest.mark.parametrize(
    ("moved", "shut", "message"),
    [
        ({"cluster_id": "c9"}, (), "cluster id: c1 was approved, now it is c9"),
        ({"bump": 7}, (), "bump: 1000000000 was approved, now it is 7"),
        ({}, (Gate("quorum-healthy", "3 of 3 answer"),), "gate quorum-healthy: 3 of 3 answer"),
    ],
)
async def test_approval_is_void_after_cluster_changed(
    fakes: RestoreOnFakes, moved: dict[str, Any], shut: tuple[Gate, ...], message: str
) -> None:
    before = fakes.state
    async with fakes.worker():
        handle = await fakes.begin()
        digest = (await wait_for_approval_request(handle)).digest
        fakes.moved, fakes.shut = moved, shut
        await approve(handle, GivenApproval(digest, "bob"))
        result = await handle.result()
    assert (result.outcome, fakes.state) == (Outcome.REFUSED, before)
    assert all(machine.claim is None for machine in fakes.machines.values())
    assert result.error is not None
    assert (result.error.kind, result.error.exit_code) == ("not-approved", 5)
    assert result.error.message == f"the cluster has changed since the approval: {message}"
    assert result.decisions == ("approved by ann", "approved by bob (not proved)")


async def test_approved_restore_stops_when_cluster_cannot_be_surveyed_again(fakes: RestoreOnFakes) -> None:
    before = fakes.state
    async with fakes.worker():
        handle = await fakes.begin()
        digest = (await wait_for_approval_request(handle)).digest
        fakes.silent = "the store does not answer"
        await approve(handle, GivenApproval(digest, "bob"))
        result = await handle.result()
    assert (result.outcome, fakes.state) == (Outcome.REFUSED, before)
    assert "the store does not answer" in (result.error.message if result.error else "")


async def test_changed_plan_is_refused_with_difference(fakes: RestoreOnFakes) -> None:
    shown, before = fakes.plan.chosen, fakes.state
    fakes.moved = {"cluster_id": "c9"}
    async with fakes.worker():
        result = await (await fakes.begin(approved=shown.digest(), shown=shown)).result()
    assert (result.outcome, fakes.state) == (Outcome.REFUSED, before)
    assert "cluster id: c1 was approved, now it is c9" in (result.error.message if result.error else "")


async def test_break_glass_needs_no_second_person_and_is_recorded(fakes: RestoreOnFakes) -> None:
    async with fakes.worker():
        result = await (await fakes.begin(incident="INC-7", reason="everybody is asleep")).result()
    text = "break-glass by ann for incident INC-7: everybody is asleep"
    assert (result.outcome, result.decisions) == (Outcome.RESTORED, ("approved by ann", text))
    ((argv, code, tail),) = trail(fakes)
    assert argv[:2] == ["break-glass", fakes.operation]
    assert argv[-4:] == ["--incident", "INC-7", "--reason", "everybody is asleep"]
    assert (code, tail) == (0, text)


async def test_approval_of_requesting_person_is_recorded(fakes: RestoreOnFakes) -> None:
    fakes.people = 1
    async with fakes.worker():
        result = await (await fakes.begin(shown=fakes.plan.chosen)).result()
    assert (result.outcome, result.decisions) == (Outcome.RESTORED, ("approved by ann",))
    ((argv, code, tail),) = trail(fakes)
    assert (argv[:4], code, tail) == (
        ["approve", fakes.operation, "--digest", fakes.plan.chosen.digest()], 0, "approved by ann",
    )  # fmt: skip


async def test_break_glass_does_not_start_changed_plan(fakes: RestoreOnFakes) -> None:
    before = fakes.state
    async with fakes.worker():
        result = await (await fakes.begin(approved=NOBODY, incident="INC-7", reason="haste")).result()
    assert (result.outcome, fakes.state) == (Outcome.REFUSED, before)


async def test_wait_for_approval_survives_worker_restart(keyed: RestoreOnFakes) -> None:
    async with keyed.worker():
        handle = await keyed.begin()
        approval = await by(keyed, "bob", handle)
    async with keyed.worker():
        await approve(handle, approval)
        assert (await handle.result()).outcome == Outcome.RESTORED
