"""Let a person confirm a change with the name of the cluster."""

import sys

from quorate.errors import BadInput, Detached, NotApproved
from worker.cli.common.context import CliContext
from worker.cli.common.output import print_warning
from worker.service.requester import check_confirmed_name


def check_confirmation(cli: CliContext, verb: str, cluster: str, confirm: str) -> None:
    """Check before any node is asked that a confirmation is possible: without a terminal there is no prompt."""
    check_confirmed_name(cluster, confirm)
    if not confirm and not sys.stdin.isatty():
        raise BadInput(
            f"`quorate {verb}` has to be confirmed, but there is no terminal to ask on: add --confirm {cluster}",
            next=cli.rebuild_command("--confirm", cluster),
        )


def ask_for_name(cli: CliContext, question: str, cluster: str) -> None:
    """Ask for the cluster's name. NotApproved for any other answer."""
    answer = ask_question(f"\n{question} {cluster}? Type its name to confirm: ")
    if answer != cluster:
        cli.draft.update(outcome="refused")
        raise NotApproved(f"{answer!r} is not {cluster!r}; nothing was started")


def ask_question(question: str) -> str:
    """Return the line that the person types; "" at the end of the input."""
    print_warning(question, end="")
    try:
        return input().strip()
    except EOFError:
        print_warning("")
        return ""
    except KeyboardInterrupt:
        print_warning("")  # new line after the ^C
        raise Detached("nothing was started") from None
