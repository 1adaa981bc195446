"""Approve the plan of a waiting operation: what it awaits, which text an approver signs, and the approval itself."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.advice import Advice, advise
from quorate.engine.approval import format_approval_message
from quorate.engine.operation import AwaitedApproval, GivenApproval
from quorate.errors import BadInput, Refusal
from worker.service.operations.steering import OperationControl

if TYPE_CHECKING:
    from worker.runtime.operations_client import OperationRun

DIGEST_MIN = 12


@dataclass(frozen=True, slots=True)
class PendingApproval:
    """An operation, and the approval that it awaits."""

    run: OperationRun
    awaiting: AwaitedApproval

    @property
    def message(self) -> str:
        """The text that an approver signs."""
        return format_approval_message(self.run.cluster, self.run.operation, self.awaiting)

    @property
    def usable_keys(self) -> set[str]:
        """The public keys of the people who may approve, and have not done so yet."""
        return {each.key for each in self.awaiting.signers if each.name not in self.awaiting.approved_by}

    def complete_digest(self, digest: str) -> str:
        """Complete a shortened digest, if it is long enough to be unique."""
        full_digest = self.awaiting.digest
        return full_digest if len(digest) >= DIGEST_MIN and full_digest.startswith(digest) else digest

    def check_digest(self, digest: str) -> None:
        if self.complete_digest(digest) != self.awaiting.digest:
            raise Refusal(f"the plan that awaits approval has digest {self.awaiting.digest}, not {digest}")

    def check_has_signers(self) -> None:
        """Refuse a key or a signature where the inventory has no key to check it with."""
        if not self.awaiting.signers:
            raise BadInput(
                f"{self.run.cluster} has no SSH keys of approvers in the inventory, so a signature cannot be checked"
            )

    def needs_signature(self, digest: str) -> bool:
        """Whether the approval has to be signed. An approval of another plan than the awaited one is never signed."""
        return bool(self.awaiting.signers) and self.complete_digest(digest) == self.awaiting.digest


async def read_pending_approval(control: OperationControl) -> PendingApproval:
    """Return the approval that the operation awaits now. Refusal if there is none."""
    run = control.run
    awaiting = (await control.client.read_status(run)).awaiting if run.is_open else None
    if awaiting is None:
        raise Refusal(f"{run.operation} does not wait for an approval", next=advise("watch", run.operation))
    return PendingApproval(run, awaiting)


async def send_approval(
    control: OperationControl,
    pending: PendingApproval,
    *,
    digest: str,
    actor: str,
    signature: str = "",
    update_id: str | None = None,
) -> str:
    """Send the approval, and return the operation's answer. The operation checks digest, person and signature."""
    approval = GivenApproval(pending.complete_digest(digest), actor, signature, pending.awaiting.until, control.login)
    return str(await control.client.send_update(control.run, "approve", approval, update_id=update_id))


def advise_handing_in(operation: str, digest: str) -> Advice:
    """Return the command that approves with a signature that was made elsewhere."""
    return advise("approve", operation, "--digest", digest, "--signature", "message.sig")
