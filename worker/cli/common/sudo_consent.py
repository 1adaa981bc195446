"""Ask for consent if a plan can be made only from keys or data that sudo would record."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from quorate.common.advice import Advice
from quorate.common.errors import SudoLogged
from quorate.engine.operation import OperationRequest, consent_to_sudo_log
from worker.cli.common.context import CliContext
from worker.cli.common.operation_options import SharedOptions, advise_real_command
from worker.cli.common.output import print_warning
from worker.cli.common.questions import ask_for_name

CONSENT_NOTICE = (
    "This plan needs keys or data from there. If you confirm, sudo's log gets them on every node where it is on, "
    "even if the plan is refused later."
)


def plan_with_consent[T](
    cli: CliContext,
    shared: SharedOptions,
    request: OperationRequest[Any],
    make_plan: Callable[[OperationRequest[Any]], T],
) -> T:
    """Plan without consent first, so that nobody is asked in vain. A dry run never gives the consent."""
    if shared.dry_run:
        with advise_consent(advise_real_command(cli)):
            return make_plan(request)
    try:
        return make_plan(request)
    except SudoLogged as error:
        print_warning(f"warning: {error}.\n{CONSENT_NOTICE}")
    if not shared.confirm:
        ask_for_name(cli, "Let sudo's log have keys and data of", request.cluster)
    return make_plan(consent_to_sudo_log(request))


@contextmanager
def advise_consent(real_command: Advice) -> Iterator[None]:
    """Lead from a command that asks no question to the one that asks for the consent."""
    try:
        yield
    except SudoLogged as error:
        message = f"{error}. Or run the next command, which asks for your consent for one operation"
        raise SudoLogged(message, next=real_command) from error
