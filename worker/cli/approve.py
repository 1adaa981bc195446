"""`quorate approve`: approve the plan of a waiting operation, with a signature if the inventory lists keys."""

from pathlib import Path
from typing import Annotated

import typer

from quorate.common.errors import BadInput
from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.operation_options import DryRunOption, end_dry_run
from worker.cli.common.operation_query import run_steering_command, send_to_operation
from worker.cli.common.options import ActorOption, OperationId, OutputOption
from worker.cli.common.output import OutputForm, print_document, print_json, print_text, print_warning
from worker.cli.views.open_operation import format_approval
from worker.service.answer import ABSENT
from worker.service.inputs import get_actor
from worker.service.json.open_operation import DecisionAnswer, build_approval_answer
from worker.service.operations.open_operation import advise_while_unapproved, needs_passkey
lazy from quorate.engine.approval import APPROVAL_NAMESPACE
lazy from worker.cli.common.approval_signature import sign_approval
lazy from worker.cli.views.recorded_outcome import render_record
lazy from worker.service.operations.steering import (
    OperationControl,
    advise_handing_in,
    read_pending_approval,
    send_approval,
)
lazy from worker.service.records.record_lookup import find_record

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
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Approve a plan that waits for a second person.

    Without --digest, the command shows the plan and the full command that approves it, and approves nothing. If the
    inventory lists the keys of approvers, your SSH key signs the approval.

    To end the findings about an operation that has ended, use `quorate accept`. To take over an operation whose
    daemon is lost, use `quorate adopt`.
    """
    cli = get_cli_context(ctx, output)
    if dry_run or not digest:
        return show_awaited_approval(cli, operation, digest, dry_run=dry_run)
    if sum((key is not None, signature is not None, print_message)) > 1:
        raise BadInput("expected one of --key, --signature, --print-message")
    if print_message:
        return print_approval_message(cli, operation, digest)

    async def sign_and_send(control: OperationControl) -> str:
        pending = await read_pending_approval(control)
        proof = sign_approval(pending, digest, key, signature)
        return await send_approval(control, pending, digest=digest, actor=get_actor(actor_option), signature=proof)

    return run_steering_command(cli, operation, sign_and_send)


def show_awaited_approval(cli: CliContext, operation: str, digest: str, *, dry_run: bool) -> int:
    """Show the awaited approval. Unless that was all that was asked for, fail: nothing has been approved."""
    with cli.open_answer(DecisionAnswer, operation=operation) as answer:
        pending = send_to_operation(cli.open_settings(), operation, read_pending_approval)
        answer.approval = build_approval_answer(pending.awaiting, operation)
        if digest:
            pending.check_digest(digest)
        if not cli.is_json:
            print_text(render_record(find_record(cli.build_wiring(), operation), cli.style, is_open=True))
            waiting = format_approval(pending.awaiting, operation, cli.format_advice, cli.console_url)
            print_text(f"{operation} {waiting}")
        advice = advise_while_unapproved(pending.awaiting, operation)
        if dry_run:
            return end_dry_run(cli, answer, answer.approval, advice=advice)
        if needs_passkey(pending.awaiting):
            raise BadInput("nothing was approved: a passkey approves only in the console", next=advice)
        raise BadInput(
            "nothing was approved: add --digest with the digest of the plan that you have read", next=advice
        )


def print_approval_message(cli: CliContext, operation: str, digest: str) -> int:
    """Print exactly the bytes to sign, and on standard error how to sign them."""
    with cli.open_answer(DecisionAnswer, operation=operation, done=ABSENT, message=None) as answer:
        pending = send_to_operation(cli.open_settings(), operation, read_pending_approval)
        pending.check_digest(digest)
    advice = advise_handing_in(operation, digest)
    if cli.is_json:
        answer.message, answer.next = pending.message, advice
        print_json(answer.to_json(cli.format_advice))
    else:
        print_document(pending.message)
        print_warning(f"to sign it:  ssh-keygen -Y sign -n {APPROVAL_NAMESPACE} -f KEY message")
        print_warning(f"then:        {cli.format_advice(advice)}")
    return 0
