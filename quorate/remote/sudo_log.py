"""Find out whether sudo records the input and output of a command, and keep secrets out of that log.

To record them, sudo gives the command pipes of its own. So the streams are compared before and behind sudo.
"""

import shlex
from collections.abc import Mapping

from quorate.common.advice import advise
from quorate.common.errors import NoAnswer, SudoLogged
from quorate.remote.command import Node

SUDO_LOG_LINE = "allow_sudo_log: true"
SUDO_LOG_PAGE = advise("page", "needs", comment="has the lines for sudoers")
SECRET_REFUSED_EXIT = 113
PRINT_SUDO_LOG = r"""printf 'sudo-log\t%s\n' "${QUORATE_SUDO_LOG-}" """

_STREAMS = '"$(readlink /proc/$$/fd/0 /proc/$$/fd/1)"'
_BEFORE_SUDO = f'exec sudo -n sh -c "$0" {_STREAMS} "$@"'
_BEHIND_SUDO = f'[ "$0" = {_STREAMS} ] || export QUORATE_SUDO_LOG=yes; exec "$@"'
_REFUSE_SECRET = f'[ -z "${{QUORATE_SUDO_LOG-}}" ] || exit {SECRET_REFUSED_EXIT}; exec "$@"'


def must_avoid_sudo_log(node: Node) -> bool:
    """Tell whether commands pass through sudo, and the inventory does not let its log have secrets."""
    return node.ssh.sudo and not node.ssh.allow_sudo_log


def add_watched_sudo(line: str) -> str:
    """Run a simple command with sudo. It gets the variable QUORATE_SUDO_LOG if sudo records its streams."""
    return f"{shlex.join(('sh', '-c', _BEFORE_SUDO, _BEHIND_SUDO))} {line}"


def guard_secret(line: str) -> str:
    """Let a simple command below `add_watched_sudo` end with SECRET_REFUSED_EXIT before it prints into a log."""
    return f"{shlex.join(('sh', '-c', _REFUSE_SECRET, 'secret'))} {line}"


def describe_sudo_log(names: str) -> str:
    return (
        f"sudo on {names} records input and output, so Quorate sends no keys or data through it; switch that log "
        f"off for Quorate's account, or add `{SUDO_LOG_LINE}` to `ssh` in the inventory"
    )


def build_sudo_log_refusal(names: str) -> SudoLogged:
    return SudoLogged(describe_sudo_log(names), next=SUDO_LOG_PAGE)


def require_sudo_consent(answers: Mapping[str, object]) -> None:
    """Raise SudoLogged if a node was not read for lack of consent. The command then asks for it, and plans again."""
    silent = {name: each for name, each in answers.items() if isinstance(each, NoAnswer)}
    if names := [name for name, each in silent.items() if each.kind == SudoLogged.kind]:
        raise build_sudo_log_refusal(", ".join(sorted(names)))
