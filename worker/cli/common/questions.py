"""The questions that commands ask: to confirm a change, about other users, and those of `quorate init`."""

import sys
from collections.abc import Callable
from dataclasses import dataclass

from quorate.common.errors import BadInput, Detached, NotApproved
from worker.cli.common.context import CliContext
from worker.cli.common.output import print_warning
from worker.cli.views.terminal import get_columns, prepare_for_terminal, wrap_text
from worker.service.inputs import check_confirmed_name
lazy from worker.inventory_file import Settings
lazy from worker.runtime.daemon_status import is_daemon_running
lazy from worker.runtime.server_access import OPEN_SERVER_RISK, needs_statement, record_statement

# Let a person confirm a change with the name of the cluster.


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


# Ask whether this machine has other users, if the daemon would otherwise refuse to start.


def ask_about_other_users(settings: Settings) -> None:
    """Record a yes for all later starts. After any other answer, and without a terminal, the daemon refuses."""
    can_ask = sys.stdin.isatty() and sys.stderr.isatty()
    if not can_ask or settings.inventory.temporal.address or is_daemon_running(settings):
        return
    question = (
        f"If the daemon starts here, {OPEN_SERVER_RISK}. That gives them root on the nodes.\n"
        "Does this machine have no other users, neither people nor services? Type yes to state that: "
    )
    if needs_statement(settings.state) and ask_question(question).lower() == "yes":
        record_statement(settings.state)


# The questions of `quorate init` on a terminal.

ATTEMPTS = 3


@dataclass(frozen=True, slots=True)
class TerminalDialog:
    """Asks on stderr, so that stdout has only the result."""

    may_ask: bool

    @property
    def may_confirm_host_keys(self) -> bool:
        return sys.stdin.isatty()

    def show_notice(self, text: str) -> None:
        print_warning(wrap_for_terminal(text))

    def ask_yes(self, question: str) -> bool:
        return ask_line(f"{question} [y/N]").lower() in {"y", "yes"}

    def ask_value[T](self, question: str, parse: Callable[[str], T]) -> T:
        """Ask again after an answer for which `parse` raises BadInput. The last such error ends the command."""
        for _ in range(ATTEMPTS - 1):
            try:
                return parse(ask_line(question))
            except BadInput as error:
                print_warning(error.problem)
        return parse(ask_line(question))


def wrap_for_terminal(text: str) -> str:
    return "\n".join(wrap_text(line, get_columns(), "") for line in text.split("\n"))


def ask_line(question: str) -> str:
    """Read one answer. Ctrl-C ends the command, and Ctrl-D is an empty answer."""
    try:
        print(prepare_for_terminal(wrap_for_terminal(question)), end=" ", file=sys.stderr, flush=True)
        return input("").strip()
    except EOFError:
        print_warning("")
        return ""
    except KeyboardInterrupt:
        print_warning("")  # new line after the ^C
        raise Detached("nothing was written") from None
