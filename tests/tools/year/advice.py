"""A person who types `quorate` after a fault, and then each `next:` line word for word."""

import re
import shlex
from typing import TYPE_CHECKING

from tests.tools.year.site import CommandError

if TYPE_CHECKING:
    from subprocess import CompletedProcess

    from tests.tools.year.site import Site

NEXT_LINE = re.compile(r"^ *next: (.+)$", re.MULTILINE)
AFTER_PAGE = re.compile(r"and then: (.+)$", re.MULTILINE)
FORBIDDEN_WORDS = frozenset({"--confirm", "--override-gate", "--break-glass", "--powered-off", "#"})
DOWNLOAD = "fetch-etcd"  # a lab asks no server outside this machine
COMMANDS_MAX = 6
USAGE_ERROR = 2


def follow_advice(
    site: Site, runbook: str, gates: tuple[str, ...] = (), *, after: CompletedProcess[str] | None = None
) -> list[str]:
    """Follow the lines until one starts the runbook, and return its words after the cluster. The caller confirms it.

    CommandError for a loop, a usage error or a dead end. The page of one of `gates` tells the person to go on.
    `after` is the answer of a command that the person has typed in place of `quorate`.
    """
    typed: list[list[str]] = []
    words: list[str] = []
    for _ in range(COMMANDS_MAX):
        confirmation = ("--confirm", site.cluster) if "freeze" in words else ()
        ran, after = after or site.product.run(*words, *confirmation), None
        lines = NEXT_LINE.findall(ran.stdout + ran.stderr)
        if lines and lines[-1].split()[-2:] in [["page", gate] for gate in gates]:
            lines = AFTER_PAGE.findall(ran.stdout + ran.stderr)
        if ran.returncode == USAGE_ERROR or not (lines or (words and not ran.returncode)):
            raise CommandError(f"the advice ends at `quorate {shlex.join(words)}`: {ran.stdout}{ran.stderr}")
        program, *words = shlex.split(lines[-1]) if lines else ["quorate"]
        words = words[2:] if words[:1] == ["--config"] else words
        if program != "quorate" or {*FORBIDDEN_WORDS, DOWNLOAD}.intersection(words) or (words and words in typed):
            raise CommandError(f"after {typed}, this advice cannot be followed: {lines[-1]}")
        command = words[2:] if words[:1] == ["--timeout"] else words  # operations wait long by themselves
        if command[:2] == [runbook, site.cluster]:
            return command[2:]
        typed.append(words)
    raise CommandError(f"the advice does not lead to `{runbook}`: {typed}")
