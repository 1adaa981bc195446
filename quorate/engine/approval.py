"""The decisions of people: who may approve a plan and whether that counts, a choice at a hold, and a cancel."""

import re
from dataclasses import dataclass, replace

from quorate.common.actor_names import (
    NOT_VERIFIED,
    Actor,
    find_account_refusal,
    is_same_person,
    warn_of_unlisted_requester,
)
from quorate.common.advice import NO_ADVICE, Advice
from quorate.common.audit import SignedApproval
from quorate.common.errors import NotApproved, Refusal
from quorate.common.released_strings import APPROVED, BREAK_GLASS, RecordedDecision, format_decision, parse_actor
from quorate.common.ssh_signatures import SshSignature, format_fingerprint, format_signature
from quorate.common.times import format_iso_time
from quorate.engine.operation import AwaitedApproval, GivenApproval, Hold, find_approval_refusal
from quorate.engine.plan import HoldChoice
from quorate.inventory.policies import Approval

# Approvals: who may approve a plan, which bytes they sign, and whether an approval counts.

APPROVAL_NAMESPACE = "quorate-approve"


@dataclass(frozen=True, slots=True)
class ApprovalCheck:
    """One received approval, and the plan that awaits approval."""

    operation: str
    cluster: str
    awaiting: AwaitedApproval
    approval: GivenApproval
    requester: str = ""  # the person who asked for the operation, who does not count as the second person

    @property
    def message(self) -> str:
        return format_approval_message(self.cluster, self.operation, self.awaiting)


@dataclass(frozen=True, slots=True)
class ApprovalVerdict:
    """The person who approved, or the reason why the approval does not count."""

    name: str
    why_not: str = ""
    key: str = ""  # fingerprint of the signing key
    unproved: bool = False  # a second person without a key: anyone could have typed this name

    def __str__(self) -> str:
        if self.why_not:
            return f"denied: {self.why_not}"
        return format_decision(RecordedDecision(APPROVED, Actor(self.name, key=self.key, is_marked=self.unproved)))


@dataclass(frozen=True, slots=True)
class EmergencyOverride:
    """A break-glass: a plan is carried out without waiting for the second person."""

    operation: str
    cluster: str
    digest: str
    actor: str
    incident: str
    reason: str

    def __str__(self) -> str:
        decision = RecordedDecision(BREAK_GLASS, Actor(self.actor), incident=self.incident, reason=self.reason)
        return format_decision(decision)


def format_approval_message(cluster: str, operation: str, awaiting: AwaitedApproval) -> str:
    """Build the exact bytes that an approver signs: five lines, each ending with a line feed."""
    return (
        f"quorate-approve v1\ncluster {cluster}\noperation {operation}\ndigest {awaiting.digest}\n"
        f"expires {format_expiry(awaiting.until)}\n"
    )


def format_expiry(until: float) -> str:
    """Format the expiry as people see and sign it. It is never rounded up."""
    return format_iso_time(int(until))


def judge_approval(check: ApprovalCheck, signature: SshSignature | None, now: float) -> ApprovalVerdict:
    """Judge an approval. `signature` has already been verified over the message of this `check`."""
    name, key = check.approval.actor, ""
    if check.awaiting.signers:
        if signature is None:
            return ApprovalVerdict(
                name, f"it is not signed; this cluster needs an approval signed by {format_signers(check.awaiting)}"
            )
        key = format_fingerprint(signature.key)
        holder = next((each.name for each in check.awaiting.signers if each.key == signature.key), "")
        if not holder:
            return ApprovalVerdict(
                name, f"it is signed with {key}, which is not a key of {format_signers(check.awaiting)}", key
            )
        name = holder
    approval = replace(check.approval, actor=name)
    if now >= check.awaiting.until:
        return ApprovalVerdict(
            name, f"it arrived after the approval expired at {format_expiry(check.awaiting.until)}", key
        )
    refusal = find_approval_refusal(approval, check.awaiting)
    is_requester_first = name == check.requester and not check.awaiting.approved_by  # admission checked that name
    if check.awaiting.people > 1 and not is_requester_first:
        refusal = refusal or find_account_refusal(name, check.awaiting.approvers)
    if approval.login:
        refusal = refusal or find_browser_refusal(name, check.requester, check.awaiting)
    return ApprovalVerdict(name, refusal, key, unproved=not key and name != check.requester)


def check_requester_name(name: str, rules: Approval, advice: Advice = NO_ADVICE) -> None:
    """Refuse a shared account as the first of two people. The person behind it could approve under their own name."""
    if rules.people > 1 and (refusal := find_account_refusal(name, rules.names)):
        raise Refusal(f"{refusal}; nothing was started", next=advice)


def describe_requester(awaiting: AwaitedApproval) -> str:
    """Name the requester for an approver. No request is signed, so the name is never proved."""
    warning = warn_of_unlisted_requester(parse_actor(awaiting.requester), awaiting.approvers)
    return "; ".join(filter(None, (f"requested by {awaiting.requester} ({NOT_VERIFIED})", warning)))


def find_browser_refusal(name: str, requester: str, awaiting: AwaitedApproval) -> str:
    """Return why this person cannot approve in a browser, or "". A first approval there would begin the change."""
    if is_same_person(name, requester):
        return f"{name} has asked for this operation, so another person has to approve it"
    if not awaiting.approved_by:
        return "nobody has confirmed this plan at a terminal yet, and a browser gives only the second approval"
    return ""


def build_signed_approval(name: str, signature: SshSignature, message: str) -> SignedApproval:
    """Build the evidence. A principal is a list of patterns, so spaces, commas and the like become `_`."""
    principal = re.sub(r"[^\w.@+-]", "_", name)
    allowed_signers = f'{principal} namespaces="{APPROVAL_NAMESPACE}" {signature.key}\n'
    return SignedApproval(principal, allowed_signers, message, format_signature(signature))


def format_signers(awaiting: AwaitedApproval) -> str:
    return ", ".join(f"{each.name} ({format_fingerprint(each.key)})" for each in awaiting.signers)


def require_approval_namespace(signature: SshSignature) -> SshSignature:
    """Return the signature; NotApproved if it was made for another purpose, such as a commit."""
    if signature.namespace != APPROVAL_NAMESPACE:
        raise NotApproved(f"this signature was made for {signature.namespace!r}, not for {APPROVAL_NAMESPACE!r}")
    return signature


def check_passkey_origin(signature: SshSignature, console_origin: str) -> None:
    """NotApproved if a passkey has signed on another site than the console, which may have shown another plan."""
    if signature.browser and not console_origin:
        raise NotApproved("it is signed with a passkey, but the inventory has no console")
    if signature.browser and (origin := signature.browser.plain_origin) != console_origin:
        raise NotApproved(f"the passkey has signed on {origin}, not on {console_origin}")


# A person's decision about an operation that has begun: a choice at a hold, or a cancel.


@dataclass(frozen=True, slots=True)
class Decision:
    """One decision, as the audit trail records it."""

    operation: str
    cluster: str
    verb: str  # `cancel`, or a `HoldChoice`
    actor: str
    login: str  # how the actor had logged in to the console; "" at a terminal
    at: float  # when the operation accepted it
    arguments: tuple[str, ...] = ()


def build_reason_option(reason: str) -> tuple[str, ...]:
    return ("--reason", reason) if reason else ()


def describe_consequence(choice: HoldChoice, hold: Hold) -> str:
    """Say what follows from a choice. The terminal and the console show the same words."""
    match choice:
        case HoldChoice.RETRY if hold.is_undoing:
            return "Quorate tries the undo of this step again, and then undoes the earlier steps."
        case HoldChoice.RETRY:
            return "Quorate runs the step again, and continues. If the step fails again, the operation is held again."
        case HoldChoice.SKIP:
            return "Quorate continues without this step. What the step has not done is left to you."
        case HoldChoice.ROLLBACK:
            return "Quorate undoes every step. The cluster returns to its earlier state, with the faults it had then."
        case HoldChoice.ABORT:
            return "Quorate ends the operation and undoes nothing. Nodes stay claimed; what is stopped stays stopped."
