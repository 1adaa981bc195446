"""The advisor: choose the one next command from all findings, and tell which findings only follow from others."""

import shlex
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.runbooks.table import NODE_COMMANDS, get_abilities

if TYPE_CHECKING:  # `--help` loads this module, and a finding needs pydantic
    from quorate.diagnosis.finding import Finding

START_DAEMON = advise("up", "--detach")
ROOT_OPTIONS = ("--config", "--timeout")  # each has a value, and stands before the command
DAEMON_COMMANDS = NODE_COMMANDS | {"adopt", "watch", "backup", "drill", "schedule"}

WITHOUT_WRITES = ("backup-late", "schedule-run", "log-stuck", "log-behind", "restore-unproved", "drill-due")
WITHOUT_API = ("leader-stale", "api-unreachable")
# By the id of a finding, the findings that follow from it.
CONSEQUENCES = {
    "quorum-lost": (*WITHOUT_WRITES, "timed-out", "node-unreachable", "no-backup", "no-daemon", "nospace"),
    "majority-unreachable": WITHOUT_WRITES,
    "frozen": (*WITHOUT_WRITES, "quorum-lost", "control-plane"),
    "impostor": ("backup-suspect", "backup-other-id", "backup-late", "schedule-run", "log-gap", *WITHOUT_API),
    "not-mounted": ("quorum-lost", "impostor", "mixed-ids", "data-deleted", "frozen"),
    "nospace": ("quota", *WITHOUT_API),
    "no-daemon": ("backup-late", "log-stuck", "log-behind"),
    "webhook-blocks": ("leader-stale",),
}


@dataclass(frozen=True, slots=True)
class DaemonPresence:
    """Whether an operation could start now."""

    is_running: bool = True
    is_started_by_restore: bool = False  # a confirmed restore starts the daemon by itself


RUNNING_DAEMON = DaemonPresence()


def list_causes(findings: Sequence[Finding]) -> tuple[Finding, ...]:
    """List the findings of one cluster that follow from no other one, the most urgent first."""
    consequences = {each for finding in findings for each in CONSEQUENCES.get(finding.id, ())}
    causes = (each for each in findings if each.id not in consequences)
    return tuple(sorted(causes, key=lambda each: each.level != "FAIL"))


def choose_urgent_finding(findings: Iterable[Finding]) -> Finding | None:
    """Choose the finding of one cluster whose command a person should run first; None if nothing is wrong."""
    return next((each for each in list_causes(tuple(findings)) if each.level != "NOTE"), None)


def choose_next(findings: Sequence[Finding], daemon: DaemonPresence) -> Advice:
    """Choose the one command for a cluster. If that command needs the daemon and none runs, its start comes first."""
    if (urgent := choose_urgent_finding(findings)) is None:
        return NO_ADVICE
    advice = urgent.advice
    if daemon.is_running:
        return advice
    if is_restore_advised(advice) and any(each.id == "log-not-offsite" for each in findings):
        return START_DAEMON.with_comment("stores the writes that wait on this machine; then", advise("status"))
    if not needs_daemon(advice) or (is_restore_advised(advice) and daemon.is_started_by_restore):
        return advice
    return START_DAEMON.with_comment("no daemon runs; then", advice) if urgent.ways else START_DAEMON


def list_command_words(advice: Advice) -> tuple[str, ...]:
    """List the words of a command of Quorate, without the program and its root options."""
    try:
        words = (*shlex.split(advice.command), *advice.arguments)[1:] if advice.runs_quorate else ()
    except ValueError:  # a stored line that a shell would not accept either
        return ()
    while words and words[0] in ROOT_OPTIONS:
        words = words[2:]
    return words


def get_command_name(advice: Advice) -> str:
    """Return the command of Quorate that the advice carries out; "" for a dry run, or for another program."""
    words = list_command_words(advice)
    return words[0] if words and "--dry-run" not in words else ""


def is_restore_advised(advice: Advice) -> bool:
    return get_abilities(get_command_name(advice)).restores_cluster


def find_restored_cluster(advice: Advice) -> str:
    """Return the cluster whose restore is advised, or its plan; "" for any other advice."""
    match list_command_words(advice):
        case ("restore", cluster, *_) | ("plan", "restore", cluster, *_):
            return cluster
    return ""


def needs_daemon(advice: Advice) -> bool:
    return get_command_name(advice) in DAEMON_COMMANDS
