"""Steer an operation: approve it, resolve its hold, cancel it, or accept what it has made worse."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.common.advice import Advice, advise
from quorate.common.control_characters import show_invisible
from quorate.common.errors import BadInput, Failed, Refusal, StillRunning
from quorate.engine.approval import format_approval_message
from quorate.engine.operation import AwaitedApproval, GivenApproval, Hold, HoldResolution, find_resolution_refusal
from quorate.engine.plan import HoldChoice
from quorate.runbooks.table import get_abilities
from worker.service.server_query import ignore, open_operations
from worker.state.recorded_facts import RegressionRecords
lazy from quorate.runbooks.row import RunbookResult
lazy from worker.inventory_file import Settings
lazy from worker.state.recorded_nodes import RecordedNodes

if TYPE_CHECKING:
    from worker.runtime.operations_client import OperationRun, OperationsClient


RECORDED_S = 30.0
REASON_LENGTH_MAX = 500


@dataclass(frozen=True, slots=True)
class OperationControl:
    """One operation, and the connection to the server that has it."""

    client: OperationsClient
    run: OperationRun
    login: str = ""  # how the person has logged in to the console; "" at a terminal

    async def resolve_hold(self, choice: str, actor: str) -> str:
        """Resolve the present hold with a `HoldChoice`, and say what was done. Refusal if there is no hold."""
        run, operation = self.run, self.run.operation
        hold = (await self.client.read_status(run)).hold
        if hold is None or not run.is_open:
            if choice == "rollback" and get_abilities(run.kind).restores_cluster and not run.is_open:
                raise Refusal(
                    f"{operation} has ended, and clients may have written since; to return to the previous data, "
                    "restore what it has kept",
                    next=advise("plan restore", run.cluster, "--from-kept", operation),
                )
            raise Refusal(
                f"{operation} is not held, so there is nothing to {choice}", next=advise("watch", operation)
            )
        await self.send_choice(hold.number, HoldChoice(choice), actor, hold)
        return f"{choice} at step {hold.step} by {actor}"

    async def send_choice(self, number: int, choice: HoldChoice, actor: str, present_hold: Hold | None) -> None:
        """Send the choice for the hold with that number. The same choice a second time is the same Update."""
        operation, resolution = self.run.operation, HoldResolution(number, choice, actor, self.login)
        # The server would repeat its answer to an earlier hold, as if the present one were resolved.
        if present_hold and (refusal := find_resolution_refusal(resolution, present_hold)):
            raise Refusal(f"{operation}: {refusal}", next=advise("watch", operation))
        await self.client.send_update(self.run, "resolve", resolution, update_id=f"{operation}/{number}/{choice}")

    async def abort(self, actor: str) -> RunbookResult:
        """End a held operation, and wait until its outcome is recorded. An unavailable store delays that."""
        await self.resolve_hold("abort", actor)
        try:
            return await asyncio.wait_for(self.client.read_result(self.run), RECORDED_S)
        except TimeoutError:
            raise StillRunning(
                f"{self.run.operation} is aborted, but its outcome is not recorded yet",
                next=advise("watch", self.run.operation),
            ) from None

    async def cancel(self, actor: str, update_id: str | None = None, *, reason: str = "") -> str:
        """Stop the operation, and say what happens next. Refusal if it cannot be undone."""
        if not self.run.is_cancellable:
            raise Refusal(f"{self.run.operation} is a {self.run.kind}, which cannot be undone; it ends by itself")
        reason = " ".join(reason.split())
        if len(reason) > REASON_LENGTH_MAX:
            raise BadInput(
                f"the reason has {len(reason)} characters, and {REASON_LENGTH_MAX} are allowed; nothing was cancelled"
            )
        effect = await self.client.send_update(
            self.run, "cancel", actor, self.login, show_invisible(reason), update_id=update_id
        )
        return f"cancelled by {actor}: {effect}"


@asynccontextmanager
async def control_operation(
    settings: Settings, operation: str, warn: Callable[[str], None] = ignore
) -> AsyncIterator[OperationControl]:
    """Connect, and find the operation. BadInput if the server does not have it."""
    async with open_operations(settings, warn) as client:
        yield OperationControl(client, await client.find_run(operation))


def accept_regressions(settings: Settings, operation: str) -> list[str]:
    """End the findings about what the operation has made worse or left on former nodes, and describe them."""
    records = RegressionRecords(settings.operations, settings.state)
    nodes = RecordedNodes(settings.operations, settings.state)
    open_records = () if "/" in operation else records.list_open_of_operation(operation)
    former_nodes = () if "/" in operation else nodes.list_unlisted(operation, settings.inventory, time.time())
    if not (open_records or former_nodes):
        raise BadInput(f"nothing is known to be worse since {operation}", next=advise("status"))
    try:
        records.close(open_records)
        nodes.settle(former_nodes)
    except OSError as error:
        raise Failed(f"the acceptance cannot be noted in {settings.state}: {error}") from error
    copies = (f"the former node {each.name} may still have a copy of the database" for each in former_nodes)
    return [*(each.regression.message for each in open_records), *copies]


# Approve the plan of a waiting operation: what it awaits, which text an approver signs, and the approval itself.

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
