"""`quorate approve`: approve the plan of a waiting operation, with a signature if the inventory lists keys."""

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import BadInput, Refusal
from worker.cli.common.context import CliContext, cli_context, json_errors
from worker.cli.common.dry_run import DryRunOption, end_dry_run
from worker.cli.common.options import ActorOption, OperationId, OutputOption
from worker.cli.common.output import OutputForm, print_document, print_json, print_text, print_warning
from worker.cli.views.open_operation import (
    approval_json,
    format_approval,
    format_approval_command,
)
from worker.service.inputs import get_actor

if TYPE_CHECKING:
    from quorate.engine.operation import AwaitedApproval
    from worker.runtime.operations_client import OperationRun, OperationsClient

from worker.cli.common.operation_query import run_steering_command, send_to_operation
from worker.cli.operations import render_operation

DIGEST_MIN = 12
DigestOption = Annotated[
    str, typer.Option("--digest", metavar="DIGEST", help="Approve the plan with this digest. Read the plan first.")
]
ApproverKeyOption = Annotated[
    Path | None,
    typer.Option(
        "--key",
        metavar="FILE",
        help="Sign with this SSH key. Give the private or the public file. The default is a key of your SSH agent.",
    ),
]
SignatureOption = Annotated[
    Path | None,
    typer.Option(
        "--signature",
        metavar="FILE",
        help="Use this signature, which you have made elsewhere over the output of --print-message.",
    ),
]
PrintMessageOption = Annotated[
    bool, typer.Option("--print-message", help="Print the message that you have to sign, and approve nothing.")
]


def approve(
    ctx: typer.Context,
    operation: OperationId,
    *,
    digest: DigestOption = "",
    key: ApproverKeyOption = None,
    signature: SignatureOption = None,
    print_message: PrintMessageOption = False,
    dry_run: DryRunOption = False,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Approve a plan that waits for a second person.

    Without --digest, the command shows the plan and the full command that approves it, and approves nothing. If the
    inventory lists the keys of approvers, your SSH key signs the approval.
    """
    from quorate.engine.operation import GivenApproval

    here = cli_context(ctx)
    if dry_run or not digest:
        return show_awaited_approval(here, operation, digest, output, dry_run=dry_run)
    if sum((key is not None, signature is not None, print_message)) > 1:
        raise BadInput("expected one of --key, --signature, --print-message")
    if print_message:
        return print_approval_message(here, operation, digest, output)

    async def send(client: "OperationsClient", found: "OperationRun") -> str:
        awaiting = await get_awaited_approval(client, found)
        whole = complete_digest(digest, awaiting)
        proof = sign_approval(found, awaiting, whole, key, signature)
        return str(await client.update(found, "approve", GivenApproval(whole, get_actor(who), proof, awaiting.until)))

    return run_steering_command(here, operation, send, output)


def show_awaited_approval(here: CliContext, operation: str, digest: str, output: OutputForm, *, dry_run: bool) -> int:
    """Show the awaited approval. Unless that was all that was asked for, fail: nothing has been approved."""
    from worker.service.record_lookup import find_record

    with json_errors(here, output, {"operation": operation, "done": None}) as fields:
        found, awaiting = send_to_operation(here.settings(), operation, find_awaited_approval)
        fields["approval"] = approval_json(awaiting, operation, here)
        if digest:
            check_digest(digest, awaiting)
        if output is OutputForm.TABLE:
            print_text(render_operation(find_record(here.wiring(), operation), here))
            print_text(f"{found.operation} {format_approval(awaiting, operation, here)}")
        if dry_run:
            following = here.format_advice(format_approval_command(awaiting, operation))
            return end_dry_run(here, output, fields, fields["approval"], following=following)
        raise BadInput(
            "nothing was approved: add --digest with the digest of the plan that you have read",
            next=format_approval_command(awaiting, operation),
        )


async def find_awaited_approval(
    client: "OperationsClient", found: "OperationRun"
) -> "tuple[OperationRun, AwaitedApproval]":
    return found, await get_awaited_approval(client, found)


def check_digest(digest: str, awaiting: "AwaitedApproval") -> None:
    if complete_digest(digest, awaiting) != awaiting.digest:
        raise Refusal(f"the plan that awaits approval has digest {awaiting.digest}, not {digest}")


def print_approval_message(here: CliContext, operation: str, digest: str, output: OutputForm) -> int:
    """Print exactly the bytes to sign, and on standard error how to sign them."""
    from quorate.engine.approval import APPROVAL_NAMESPACE, format_approval_message

    async def ask(client: "OperationsClient", found: "OperationRun") -> str:
        awaiting = await get_awaited_approval(client, found)
        check_digest(digest, awaiting)
        return format_approval_message(found.cluster, found.operation, awaiting)

    with json_errors(here, output, {"operation": operation, "message": None}):
        text = send_to_operation(here.settings(), operation, ask)
    hand_in = here.format_advice(f"quorate approve {operation} --digest {digest} --signature message.sig")
    if output is OutputForm.JSON:
        print_json({"operation": operation, "message": text, "next": hand_in})
    else:
        print_document(text)
        print_warning(
            f"to sign it:  ssh-keygen -Y sign -n {APPROVAL_NAMESPACE} -f KEY message\nthen:        {hand_in}"
        )
    return 0


async def get_awaited_approval(client: "OperationsClient", found: "OperationRun") -> "AwaitedApproval":
    """Return the approval that the operation awaits now. Refusal if there is none."""
    awaiting = (await client.glimpse_of(found)).awaiting if found.open else None
    if awaiting is None:
        raise Refusal(f"{found.operation} does not wait for an approval", next=f"quorate watch {found.operation}")
    return awaiting


def complete_digest(digest: str, awaiting: "AwaitedApproval") -> str:
    """Complete a shortened digest, if it is long enough to be unique."""
    return awaiting.digest if len(digest) >= DIGEST_MIN and awaiting.digest.startswith(digest) else digest


def sign_approval(
    found: "OperationRun", awaiting: "AwaitedApproval", digest: str, key: Path | None, signature: Path | None
) -> str:
    """Return the signature if one is required. A digest of another plan than the awaited one is never signed."""
    from quorate.engine.approval import format_approval_message
    from worker.cli.common.approval_signature import sign_with_agent, sign_with_key

    if not awaiting.signers and (key or signature):
        raise BadInput(
            f"{found.cluster} has no SSH keys of approvers in the inventory, so a signature cannot be checked"
        )
    if not awaiting.signers or digest != awaiting.digest:
        return ""
    if signature:
        return read_signature(signature)
    text = format_approval_message(found.cluster, found.operation, awaiting)
    return sign_with_key(text, key) if key else sign_with_agent(text, awaiting)


def read_signature(path: Path) -> str:
    from activities.user_files import read_user_file

    try:
        return sys.stdin.read() if str(path) == "-" else read_user_file(path).decode()
    except (OSError, UnicodeDecodeError) as error:
        raise BadInput(f"--signature {path}: {error}") from error
