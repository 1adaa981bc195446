"""Check approvals, and record them and the other decisions of people in the audit trail."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import timedelta

from temporalio import activity
from temporalio.client import WorkflowExecutionStatus, WorkflowUpdateFailedError
from temporalio.exceptions import ApplicationError

from activities.attempt import report_progress
from activities.engine.audited import OpenJournal
from activities.engine.services import Services
from quorate.common.audit import DECISION_STEP, AuditedAct, SignedApproval
from quorate.common.converge import ActRun
from quorate.common.errors import Failed, NotApproved, Unreachable
from quorate.common.ssh_signatures import SshSignature, parse_signature
from quorate.drill.runbook import ApproveInput
from quorate.engine.approval import (
    ApprovalCheck,
    ApprovalVerdict,
    Decision,
    EmergencyOverride,
    build_reason_option,
    build_signed_approval,
    check_passkey_origin,
    format_expiry,
    judge_approval,
    require_approval_namespace,
)
from quorate.engine.operation import AwaitedApproval, GivenApproval, OperationProgress

# Check approvals and record the result, even a refusal; give one that was granted in advance.

ANSWER_TIMEOUT = timedelta(seconds=4)
POLL_S = 0.5
APPROVAL_STEP = "approval"


@dataclass(frozen=True)
class ApprovalActivities:
    services: Services
    get_console_origin: Callable[[], str] = str  # by the inventory in force; "" without a console

    @activity.defn(name="approvals.check")
    def check_approval(self, request: ApprovalCheck) -> ApprovalVerdict:
        """Check the approval.

        A valid signature is recorded with its message and key, so that an auditor needs only OpenSSH.
        """
        journal, approval = self.services.journals(request.operation), request.approval
        signature_words = ("--signature", approval.signature) if approval.signature else ()
        argv = (
            "approve",
            request.operation,
            "--digest",
            approval.digest,
            "--expires",
            format_expiry(approval.until),
            *signature_words,
            *build_reason_option(request.awaiting.reason),
        )
        verdict, evidence = self._judge_approval(request)
        act = AuditedAct(request.operation, APPROVAL_STEP, request.cluster, argv, approval.actor)
        sequence = journal.intent(replace(act, login=approval.login, signed_approval=evidence))
        exit_code = NotApproved.exit_code if verdict.why_not else 0
        journal.outcome(sequence, ActRun("approve", exit_code, str(verdict), self.services.clock.time()))
        return verdict

    def _judge_approval(self, request: ApprovalCheck) -> tuple[ApprovalVerdict, SignedApproval | None]:
        try:
            signature = self._verify_signature(request)
        except NotApproved as error:
            return ApprovalVerdict(request.approval.actor, str(error)), None
        verdict = judge_approval(request, signature, self.services.clock.time())
        if signature is None or verdict.why_not:
            return verdict, None
        return verdict, build_signed_approval(verdict.name, signature, request.message)

    def _verify_signature(self, request: ApprovalCheck) -> SshSignature | None:
        """Verify the signature. Return None if the inventory lists no keys, because it would prove nothing."""
        if not request.awaiting.signers or not request.approval.signature:
            return None
        signature = require_approval_namespace(parse_signature(request.approval.signature))
        check_passkey_origin(signature, self.get_console_origin())
        self.services.signatures.prove(signature, request.message.encode())
        return signature

    @activity.defn(name="approvals.break_glass")
    def record_override(self, override: EmergencyOverride) -> None:
        """Record that a person has started the operation without the approval of a second one."""
        justification = ("--incident", override.incident, "--reason", override.reason)
        argv = ("break-glass", override.operation, "--digest", override.digest, *justification)
        journal = self.services.journals(override.operation)
        sequence = journal.intent(
            AuditedAct(override.operation, APPROVAL_STEP, override.cluster, argv, override.actor)
        )
        journal.outcome(sequence, ActRun("break-glass", 0, str(override), self.services.clock.time()))


@dataclass(frozen=True)
class PreapprovalActivities:
    @activity.defn(name="drill.approve")
    async def approve_in_advance(self, task: ApproveInput) -> str:
        """Approve the operation's present plan.

        Return "" if it ended without asking. NotApproved has the operation's message.
        """
        handle = activity.client().get_workflow_handle(task.workflow)
        while True:
            report_progress(f"waits until {task.operation} asks")
            description = await handle.describe(rpc_timeout=ANSWER_TIMEOUT)
            if description.status is not WorkflowExecutionStatus.RUNNING:
                return ""
            if await description.memo_value("operation", default="") == task.operation:
                awaiting = await description.memo_value("awaiting", None, type_hint=AwaitedApproval)
                if awaiting and task.actor not in awaiting.approved_by:
                    return await self._send_approval(task, awaiting)
            await asyncio.sleep(POLL_S)

    @activity.defn(name="drill.has_begun")
    async def has_operation_begun(self, workflow_id: str) -> bool:
        """Tell whether the operation of a drill is approved, and has not ended."""
        handle = activity.client().get_workflow_handle(workflow_id)
        progress = await handle.query("progress", result_type=OperationProgress, rpc_timeout=ANSWER_TIMEOUT)
        return progress.phase not in {"planning", "approval", "done"}

    async def _send_approval(self, task: ApproveInput, awaiting: AwaitedApproval) -> str:
        approval = GivenApproval(awaiting.digest, task.actor, until=awaiting.until)
        handle = activity.client().get_workflow_handle(task.workflow)
        try:
            return str(
                await handle.execute_update(
                    "approve", approval, id=f"{task.operation}-{awaiting.digest[:12]}", rpc_timeout=ANSWER_TIMEOUT
                )
            )
        except WorkflowUpdateFailedError as error:
            message = error.cause.message if isinstance(error.cause, ApplicationError) else str(error.cause)
            raise NotApproved(f"{task.operation}: {message}") from error


# Record a person's choice at a hold, or their cancel, in the audit trail.


@dataclass(frozen=True)
class DecisionActivities:
    journals: OpenJournal

    @activity.defn(name="decisions.record")
    def record_decision(self, decision: Decision) -> None:
        """Record the decision. A full disk is Unreachable, which is retried: it must not end the operation."""
        operation, actor = decision.operation, decision.actor
        argv = (decision.verb, operation, *decision.arguments, "--at", format_expiry(decision.at))
        act = AuditedAct(operation, DECISION_STEP, decision.cluster, argv, actor, login=decision.login)
        journal = self.journals(operation)
        try:
            journal.outcome(journal.intent(act), ActRun(decision.verb, 0, f"{decision.verb} by {actor}", decision.at))
        except Failed as error:
            raise Unreachable(f"{error}; the write is repeated until it succeeds") from error
