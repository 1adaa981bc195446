"""Advice: the command that a person should run next. It is a value until it is printed or stored."""

import re
import shlex
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace

PROGRAM = "quorate"
COMMENT_MARK = "  # "
DECISION_FLAGS = {  # only a person may add them, so no `next:` has one
    "--confirm": "carries this out without a further question",
    "--override-gate": "goes on although a gate refuses",
    "--break-glass": "goes on without a second person",
    "--powered-off": "is your word that this machine is off and stays off",
}


@dataclass(frozen=True, slots=True)
class Advice:
    """A command with its arguments, and a comment that says why or when to run it.

    `command` is shell text, and is printed as it is. It names a command of Quorate, such as `quorate snapshots ls`,
    or it is a whole line for another program. Each of `arguments` is one word, and is quoted when it is printed.
    `then` is a second command, which ends the comment. `Advice()` is no advice, and is false.
    """

    command: str = ""
    arguments: tuple[str, ...] = ()
    comment: str = ""
    then: Advice | None = None

    def __bool__(self) -> bool:
        return bool(self.command)

    def __str__(self) -> str:
        return self.format_line()

    @property
    def runs_quorate(self) -> bool:
        return self.command.startswith(f"{PROGRAM} ") or (self.command == PROGRAM and bool(self.arguments))

    @property
    def words(self) -> tuple[str, ...]:
        """The program, its subcommands and its arguments, however they are divided between the two fields."""
        return (*self.command.split(), *self.arguments)

    def with_comment(self, comment: str, then: Advice | None = None) -> Advice:
        return replace(self, comment=comment, then=then)

    def with_arguments(self, *arguments: str) -> Advice:
        """Return the advice with these arguments after those that it has."""
        return replace(self, arguments=(*self.arguments, *arguments))

    def format_command(self, *, config: str = "", timeout_s: float = 0.0) -> str:
        """Format the command without its comment. A command of Quorate gets the root options that it lacks."""
        line = " ".join((self.command, *map(shlex.quote, self.arguments)))
        if not self.runs_quorate or self.words[1:2] == ("--config",):
            return line
        options = ["--config", shlex.quote(config)] if config else []
        if timeout_s and self.words[1:2] != ("--timeout",):
            options += ["--timeout", f"{timeout_s:g}s"]
        return " ".join((PROGRAM, *options, line.removeprefix(f"{PROGRAM} ")))

    def format_comment(self, *, config: str = "") -> str:
        """Format the comment, with the second command at its end."""
        return ": ".join(filter(None, (self.comment, self.then.format_line(config=config) if self.then else "")))

    def format_line(self, *, config: str = "", timeout_s: float = 0.0) -> str:
        """Format the command and its comment as one line that a shell accepts."""
        line, comment = self.format_command(config=config, timeout_s=timeout_s), self.format_comment(config=config)
        return f"{line}{COMMENT_MARK}{comment}" if comment else line


NO_ADVICE = Advice()
AdviceFormat = Callable[[Advice], str]  # how a front end writes advice; `str` writes it without root options


def advise(command: str, *arguments: str, comment: str = "", then: Advice | None = None) -> Advice:
    """Advise a command of Quorate: `advise("snapshots ls", "prod")` is `quorate snapshots ls prod`."""
    return Advice(f"{PROGRAM} {command}", arguments, comment, then)


def decode_advice(line: str) -> Advice:
    """Read advice from a payload or a stored file, which hold it as one line. Formatting it gives the same line."""
    command, remarks = split_comment(line)
    comment, separator, following = remarks.partition(f": {PROGRAM} ")
    then = decode_advice(f"{PROGRAM} {following}") if separator else None
    advice = Advice(*_split_arguments(command), comment, then)
    return advice if str(advice) == line else Advice(line)


def split_comment(line: str) -> tuple[str, str]:
    """Split a line into its command and its comment. A mark inside a quoted argument begins no comment."""
    for mark in re.finditer(COMMENT_MARK, line):
        with suppress(ValueError):
            shlex.split(line[: mark.start()])
            return line[: mark.start()], line[mark.end() :]
    return line, ""


def explain_decisions(command: str) -> list[str]:
    """Say what each flag of a command means that only a person may add."""
    words = command.split()
    return [f"{flag} {meaning}" for flag, meaning in DECISION_FLAGS.items() if flag in words]


def _split_arguments(line: str) -> tuple[str, tuple[str, ...]]:
    """Split a line of Quorate after its first word. Any other line is a command without arguments."""
    try:
        words = shlex.split(line)
    except ValueError:
        return line, ()
    if len(words) < 2 or words[0] != PROGRAM or shlex.join(words) != line:
        return line, ()
    return shlex.join(words[:2]), tuple(words[2:])
