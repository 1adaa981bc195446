"""How the setup talks with the person who runs it: by questions, or by the flags to add when they run it again."""

from collections.abc import Callable
from typing import Protocol

from quorate.common.advice import Advice, advise

REPEAT = advise("init …")  # stands for the command that was typed


class SetupDialog(Protocol):
    """The front end of the setup."""

    @property
    def may_ask(self) -> bool:
        """Whether somebody sees questions. If not, a missing answer is an error that names its flag."""

    @property
    def may_confirm_host_keys(self) -> bool:
        """Whether somebody can answer the question about a host key."""

    def show_notice(self, text: str) -> None: ...

    def ask_yes(self, question: str) -> bool: ...

    def ask_value[T](self, question: str, parse: Callable[[str], T]) -> T:
        """Return the parsed answer. If `parse` raises BadInput, the question may be asked again."""


def advise_repeat(*flags: str, comment: str = "") -> Advice:
    """Advise to run the typed command again, with these flags."""
    return REPEAT.with_arguments(*flags).with_comment(comment)
