"""A person who knows nothing but what the screen says: runs `quorate`, then whatever the last `next:` line says."""

import os
import re
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass

from tests.support.cli.fast_command import QUORATE
from tests.support.e2e.quorate_cli import QuorateCli

NEXT_LINE = re.compile(r"^\s*(?:next|your decision): (.+)$(?:\n +# (?!--)(.+))?", re.MULTILINE)
OVERRIDE_WORDS = re.compile(r"--(override-gate|reason|break-glass|powered-off|incident|accept|as)\b|\bapprove\b")
MAX_STEPS = 6
TIMEOUT_S = 600.0


@dataclass(frozen=True, slots=True)
class TypedCommand:
    """One command as it was printed, and what it answered."""

    command: str
    exit_code: int
    said: str

    @property
    def next(self) -> str:
        """The last command that it advises, with its comment; "" if it advises nothing."""
        found = NEXT_LINE.findall(self.said)
        return "  # ".join(filter(None, found[-1])).strip() if found else ""

    def __str__(self) -> str:
        return f"$ {self.command}\n{self.said.strip()}\n[exit {self.exit_code}]"


def type_command(product: QuorateCli, command: str) -> TypedCommand:
    """Through a shell, in the directory of the inventory, without a terminal."""
    environment = os.environ | {
        "PATH": f"{QUORATE.parent}:{os.environ['PATH']}",
        "QUORATE_CONFIG": str(product.config),
    }
    ran = subprocess.run(
        ["bash", "-c", command],
        cwd=product.config.parent,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    return TypedCommand(command, ran.returncode, ran.stdout)


def follow_next_lines(product: QuorateCli, steps: int = MAX_STEPS) -> tuple[TypedCommand, ...]:
    """Up to so many commands, each the last advice of the one before; after one that advises nothing, `quorate`.

    It ends where `quorate` itself advises nothing any more, where a person has to do something and no command goes on
    from there, and where a command comes back that was typed already.
    """
    trail = [type_command(product, "quorate")]
    while len(list_advised_commands(trail)) < steps or trail[-1].command != "quorate":
        command = trail[-1].next or "quorate"
        if command == trail[-1].command:
            break
        again = command in list_advised_commands(trail)
        trail.append(type_command(product, command))
        if again or (get_open_question(command) and not trail[-1].next):
            break
    return tuple(trail)


def list_advised_commands(trail: Iterable[TypedCommand]) -> list[str]:
    """What was typed because it was advised; to look is not."""
    return [each.command for each in trail if each.command != "quorate"]


def get_open_question(command: str) -> str:
    """What it leaves to a person, as the comment behind it says; or nothing."""
    return command.partition("  # ")[2]


def list_advised_overrides(trail: Iterable[TypedCommand]) -> list[str]:
    """Advice with what only a person may add who has judged: an override, a reason, the yes of somebody else."""
    return [each.next for each in trail if OVERRIDE_WORDS.search(each.next)]


def list_repeated_commands(trail: tuple[TypedCommand, ...]) -> list[str]:
    """What was typed twice, looking aside."""
    typed = list_advised_commands(trail)
    return sorted({command for command in typed if typed.count(command) > 1})


def format_session(trail: tuple[TypedCommand, ...]) -> str:
    return "\n\n".join(map(str, trail))
