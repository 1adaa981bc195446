"""What a person may start from a browser: approve, resolve a hold, cancel, or start a run that changes no node."""

import hashlib
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import cache
from typing import Any

from temporalio.client import Client, ScheduleActionStartWorkflow

from quorate.admission.scheduled_runs import DueDrill
from quorate.common.actor_names import find_account_refusal
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput, NotApproved, Refusal, StillRunning, Unreachable
from quorate.common.ssh_signatures import Signer, format_signature
from quorate.engine.approval import APPROVAL_NAMESPACE, describe_consequence, find_browser_refusal, format_expiry
from quorate.engine.operation import GivenApproval, describe_cancel, find_approval_refusal
from quorate.engine.passkeys import PasskeyAssertion, build_challenge, find_passkey_signer, is_passkey_for
from quorate.engine.plan import HoldChoice
from quorate.engine.temporal_names import BACKUP_TASK, parse_schedule_scenario
from quorate.ports import SignatureVerifier
from quorate.remote.command import Ticket
from quorate.runbooks.table import find_runbook, get_lock
from worker.inventory_file import Settings
from worker.runtime.operations_client import OperationsClient
from worker.runtime.wiring import Wiring
from worker.scenarios import find_scenario
from worker.service.console.authentication import Person
from worker.service.console.operation_detail import Face, OperationDetail
from worker.service.inputs import make_operation_id
from worker.service.operations.open_operation import advise_approval
from worker.service.operations.steering import OperationControl, PendingApproval, send_approval
from worker.service.schedules.schedule_actions import (
    ScheduleEntry,
    parse_schedule_id,
    record_server_call,
    trigger_schedule,
)
from worker.service.schedules.schedule_status import advise_schedule_command, describe_schedule, format_schedule_owner
from worker.service.server_query import query_server

# Approve, resolve a hold or cancel from a browser: who may, and what they have to confirm.
#
# A page may be old, so each answer names what the person saw. The operation then checks it like one from a terminal.
#
# The id of an Update follows from the answer, so Temporal carries out two taps once. A browser never gives the first
# approval: with `people: 1`, one touch would then begin a restore.

CHOICES_TO_CONFIRM = (HoldChoice.ROLLBACK, HoldChoice.ABORT)


@dataclass(frozen=True, slots=True)
class OfferedChoice:
    name: HoldChoice
    consequence: str
    needs_cluster_name: bool


@dataclass(frozen=True, slots=True)
class SteeringOffer:
    """The answers that a person may give to an operation now. The page and the check of an answer both read them."""

    detail: OperationDetail
    person: Person
    origin: str  # `console.url`, or "" if the inventory has none

    @property
    def pending(self) -> PendingApproval:
        """The awaited approval. Refusal if there is none."""
        status = self.detail.status
        if not (status and status.awaiting):
            raise Refusal(f"{self.detail.operation} does not wait for an approval")
        return PendingApproval(status.run, status.awaiting)

    @property
    def approval_refusal(self) -> str:
        """Why this person cannot approve here, or ""."""
        name, awaiting = self.person.name, self.pending.awaiting
        approval = GivenApproval(awaiting.digest, name, until=awaiting.until)
        refusal = find_browser_refusal(name, self.detail.actor, awaiting) or find_approval_refusal(approval, awaiting)
        if refusal := refusal or find_account_refusal(name, awaiting.approvers):
            return refusal
        if not awaiting.approvers and not self.person.can_operate:
            return f"this cluster lists no approvers, so an operator has to approve, and {name} may only view"
        if awaiting.signers and not self.passkeys:
            return f"the approval has to be signed, and the plan lists no passkey of {name} for this console"
        return "" if self.detail.plan else "the plan cannot be shown"

    @property
    def passkeys(self) -> list[Signer]:
        signers = self.pending.awaiting.signers
        return [each for each in signers if each.name == self.person.name and is_passkey_for(each.key, self.origin)]

    @property
    def challenge(self) -> str:
        return build_challenge(APPROVAL_NAMESPACE, self.pending.message)

    @property
    def expiry(self) -> str:
        return format_expiry(self.pending.awaiting.until)

    @property
    def approval_advice(self) -> Advice:
        return advise_approval(self.pending.awaiting, self.detail.operation)

    @property
    def choices(self) -> list[OfferedChoice]:
        if not (self.detail.status and (hold := self.detail.status.hold)):
            return []
        return [
            OfferedChoice(each, describe_consequence(each, hold), each in CHOICES_TO_CONFIRM) for each in hold.choices
        ]

    @property
    def cancel_refusal(self) -> str:
        """Why this person cannot cancel, or "". Before the first step, an approver may cancel too."""
        if not (status := self.detail.status):
            return "it has already ended"
        if not status.run.is_cancellable:
            return f"a {status.run.kind} cannot be undone; it ends by itself"
        if status.progress and status.progress.cancelled_by:
            return f"{status.progress.cancelled_by} has already cancelled it; {self.cancel_effect}"
        if status.progress and status.progress.cancel_refusal:
            return status.progress.cancel_refusal
        is_approver = status.awaiting and self.person.name in status.awaiting.approvers
        return "" if is_approver or self.person.can_operate else f"{self.person.name} is not an operator"

    @property
    def cancel_effect(self) -> str:
        if (runbook := find_runbook(self.detail.kind)) and runbook.cancel_effect:
            return runbook.cancel_effect
        progress = self.detail.status.progress if self.detail.status else None
        return (
            describe_cancel(progress.phase, progress.title)
            if progress
            else "everything is undone, if it still can be"
        )

    def check_cluster_name(self, typed_name: str) -> None:
        if typed_name.strip() != self.detail.cluster:
            raise BadInput(f"type the name of the cluster, {self.detail.cluster}, to confirm; nothing was changed")


@dataclass(frozen=True, slots=True)
class ConsoleSteering:
    """Sends the answers of one person to one operation."""

    offer: SteeringOffer
    control: OperationControl
    verifier: SignatureVerifier

    async def approve(self, *, digest: str, until: str, typed_name: str, assertion: PasskeyAssertion) -> None:
        """Approve the plan that the page has shown. A passkey confirms that, or the name if no keys are listed."""
        offer, actor = self.offer, self.offer.person.name
        async with self.send_once("approve", digest, until, assertion.signature) as update_id:
            pending = offer.pending
            if offer.approval_refusal:
                raise NotApproved(offer.approval_refusal)
            pending.check_digest(digest)
            if until != offer.expiry:
                raise Refusal(f"the awaited approval expires at {offer.expiry}, not at {until}")
            signature = self.build_signature(assertion) if pending.awaiting.signers else ""
            if not signature:
                offer.check_cluster_name(typed_name)
            await send_approval(
                self.control, pending, digest=digest, actor=actor, signature=signature, update_id=update_id
            )

    def build_signature(self, assertion: PasskeyAssertion) -> str:
        offer = self.offer
        if not assertion.signature:
            raise NotApproved(
                "the approval has to be signed, and no passkey has signed it", next=offer.approval_advice
            )
        match = find_passkey_signer(
            assertion,
            offer.passkeys,
            self.verifier,
            origin=offer.origin,
            namespace=APPROVAL_NAMESPACE,
            message=offer.pending.message,
        )
        if match is None:
            raise NotApproved(f"the plan does not list this passkey for {offer.person.name}; nothing was approved")
        return format_signature(match[1])

    async def resolve_hold(self, *, run_id: str, hold: str, choice: str, typed_name: str) -> None:
        """Resolve the hold with that number. A later hold may have another reason, which the person has not read."""
        person, status = self.offer.person, self.offer.detail.status
        if not person.can_operate:
            raise Refusal(f"{person.name} is not an operator")
        if choice not in tuple(HoldChoice) or not (hold.isdecimal() and len(hold) < 10):
            raise BadInput(f"expected the number of a hold, and one of the choices {', '.join(HoldChoice)}")
        if run_id and run_id != self.control.run.run_id:  # each run counts its holds from 1
            raise Refusal(f"hold {hold} is over; the operation has been adopted since then")
        if choice in CHOICES_TO_CONFIRM:
            self.offer.check_cluster_name(typed_name)
        await self.control.send_choice(int(hold), HoldChoice(choice), person.name, status.hold if status else None)

    async def cancel(self, *, typed_name: str, reason: str) -> None:
        """Cancel the operation. That needs the name of the cluster, unless it only waits for approval."""
        async with self.send_once("cancel") as update_id:
            if refusal := self.offer.cancel_refusal:
                raise Refusal(f"{self.control.run.operation} is not cancelled: {refusal}")
            if self.offer.detail.face is not Face.APPROVAL:
                self.offer.check_cluster_name(typed_name)
            await self.control.cancel(self.offer.person.name, update_id, reason=reason)

    @asynccontextmanager
    async def send_once(self, *answer: str) -> AsyncIterator[str]:
        """Yield the id of the Update. A second tap shares it, and is not refused for what the first has done."""
        update_id = hashlib.sha256(repr((self.offer.person.name, *answer)).encode()).hexdigest()
        # The server would repeat a failure for the same id, also after its cause has gone.
        while await self.control.client.has_update_succeeded(self.control.run, update_id) is False:
            update_id = hashlib.sha256(update_id.encode()).hexdigest()
        try:
            yield update_id
        except Refusal, NotApproved:
            if not await self.control.client.has_update_succeeded(self.control.run, update_id):
                raise


async def open_steering(
    client: OperationsClient, offer: SteeringOffer, verifier: SignatureVerifier
) -> ConsoleSteering:
    """Find the run of the operation, also if the first of two taps has just ended it."""
    detail = offer.detail
    if detail.is_server_silent:
        raise Unreachable("Temporal does not answer, so nothing was sent", next=advise("doctor"))
    run = await client.read_latest_run(client.names.workflow(detail.cluster, get_lock(detail.kind)))
    if run is None or run.operation != detail.operation:
        raise Refusal(f"{detail.operation} has ended", next=advise("operations show", detail.operation))
    return ConsoleSteering(offer, OperationControl(client, run, offer.person.login), verifier)


# Start a scheduled run for a front end that must never begin a change of a cluster.


async def trigger_safe_run(wiring: Wiring, schedule_id: str, actor: str) -> str:
    """Start a run now, and record who asked. Return its operation; "" if the run waits or was skipped.

    Refusal, with the command for a terminal, if the run may change the cluster.
    """
    settings = wiring.settings
    name = parse_schedule_id(settings, schedule_id)
    if name.is_maintenance or (
        name.drill and not await query_server(settings, lambda server: has_safe_drill(server.client, schedule_id))
    ):
        raise Refusal(
            f"{format_schedule_owner(schedule_id)} may change the cluster, so you can start it only at a terminal",
            next=advise_schedule_command("run-now", schedule_id),
        )
    fields: dict[str, Any] = {"cluster": name.cluster, "schedule": schedule_id, "run": ""}

    async def send_trigger() -> str:
        try:
            run = (await trigger_schedule(settings, name)).run
        except StillRunning as error:  # the server has the request, so this is no failure
            return str(error)
        fields["run"] = run.operation
        return run.operation or run.reason

    ticket = Ticket(make_operation_id("schedule-run"), 1, 1, "run-now", actor)
    words = ("schedule", "run-now", schedule_id)
    await record_server_call(
        wiring, ticket, words, send_trigger, cluster=name.cluster, outcome="triggered", fields=fields
    )
    return str(fields["run"])


async def has_safe_drill(client: Client, schedule_id: str) -> bool:
    """Examine the scenario that the server would start. Its file may have been edited since it was scheduled."""
    description = await describe_schedule(client, schedule_id)
    if description is None or not isinstance(action := description.schedule.action, ScheduleActionStartWorkflow):
        return False
    (due,) = await description.data_converter.decode(action.args, [DueDrill])
    return not due.request.scenario.changes_cluster


def list_safe_schedules(settings: Settings, entries: Iterable[ScheduleEntry]) -> set[str]:
    """List the ids of the schedules that, by the inventory, change no cluster. A front end offers only these."""

    @cache
    def is_safe_scenario(name: str) -> bool:
        try:
            return not find_scenario(name).changes_cluster
        except BadInput:
            return False

    def is_safe_drill(entry: ScheduleEntry) -> bool:
        cluster, scenario = settings.inventory.clusters.get(entry.cluster), parse_schedule_scenario(entry.id)
        policy = cluster.drills.scenarios.get(scenario) if cluster and cluster.drills else None
        return policy is not None and is_safe_scenario(policy.file or scenario)

    return {each.id for each in entries if each.task == BACKUP_TASK or is_safe_drill(each)}
