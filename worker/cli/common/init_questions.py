"""The questions of `quorate init` on a terminal."""

import sys
from collections.abc import Callable
from dataclasses import dataclass

from quorate.errors import BadInput, Detached
from worker.cli.common.output import print_warning
from worker.cli.views.format import wrap_text
from worker.cli.views.terminal import get_columns, prepare_for_terminal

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
                print_warning(str(error).removesuffix("; nothing was done"))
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
