"""Approvals: who may approve a plan, which bytes they sign, and whether an approval counts."""

from dataclasses import dataclass, replace
from datetime import UTC, datetime

from quorate.engine.operation import AwaitedApproval, GivenApproval, find_approval_refusal
from quorate.errors import NotApproved
from quorate.ssh_signatures import SshSignature, format_fingerprint

APPROVAL_NAMESPACE = "quorate-approve"
UNPROVED_APPROVAL = "not proved"


@dataclass(frozen=True, slots=True)
class ApprovalCheck:
    """One received approval, and the plan that awaits approval."""

    operation: str
    cluster: str
    awaiting: AwaitedApproval
    approval: GivenApproval
    requester: str = ""  # the person who asked for the operation, who does not count as the second person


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
        proof = f" with the key {self.key}" if self.key else f" ({UNPROVED_APPROVAL})" if self.unproved else ""
        return f"approved by {self.name}{proof}"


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
        return f"break-glass by {self.actor} for incident {self.incident}: {self.reason}"


def format_approval_message(cluster: str, operation: str, awaiting: AwaitedApproval) -> str:
    """Build the exact bytes that an approver signs: five lines, each ending with a line feed."""
    return (
        f"quorate-approve v1\ncluster {cluster}\noperation {operation}\ndigest {awaiting.digest}\n"
        f"expires {format_expiry(awaiting.until)}\n"
    )


def format_expiry(until: float) -> str:
    return datetime.fromtimestamp(int(until), UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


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
    return ApprovalVerdict(
        name, find_approval_refusal(approval, check.awaiting), key, unproved=not key and name != check.requester
    )


def format_signers(awaiting: AwaitedApproval) -> str:
    return ", ".join(f"{each.name} ({format_fingerprint(each.key)})" for each in awaiting.signers)


def require_approval_namespace(signature: SshSignature) -> SshSignature:
    """Return the signature; NotApproved if it was made for another purpose, such as a commit."""
    if signature.namespace != APPROVAL_NAMESPACE:
        raise NotApproved(f"this signature was made for {signature.namespace!r}, not for {APPROVAL_NAMESPACE!r}")
    return signature
