"""Read an advised command into what its planner takes. Only the options that advice has are known here."""

import shlex
import time
from dataclasses import dataclass, replace
from datetime import UTC

from quorate.advice import Advice, advise
from quorate.backup.catalogue import LATEST
from quorate.continuous.moment_choice import MomentChoice, parse_moment_choice
from quorate.engine.options import LayOptions, Options, RestoreOptions, build_options
from quorate.engine.undeletion import UndeleteChoice
from quorate.errors import BadInput
from quorate.runbook import NAME_ARGUMENT, SCOPE_FLAGS, SOURCE_FLAGS, Abilities
from quorate.runbook_table import RUNBOOKS, get_abilities, get_runbook
from worker.inventory_file import Settings
from worker.service.mistakes.revert import RevertQuery
from worker.service.operations.requests import choose_default_moment

SWITCHES = ("--cluster-scoped", "--exact", "--on-member")
GATE_FLAGS = ("--override-gate", "--reason")
FLAGS_BY_RUNBOOK = {each.name: each.console_flags for each in RUNBOOKS if each.console_flags is not None}


@dataclass(frozen=True, slots=True)
class PlanCommand:
    """A command that shows a plan before it changes anything."""

    runbook: str
    cluster: str
    options: tuple[tuple[str, str], ...] = ()  # flag and value; a switch has itself as its value

    @property
    def abilities(self) -> Abilities:
        return get_abilities(self.runbook)

    @property
    def words(self) -> tuple[str, ...]:
        """The words after the cluster."""
        pairs = ((value,) if flag in {NAME_ARGUMENT, *SWITCHES} else (flag, value) for flag, value in self.options)
        return tuple(word for pair in pairs for word in pair)

    @property
    def advice(self) -> Advice:
        return advise(self.runbook, self.cluster, *self.words)

    def list_values(self, *flags: str) -> tuple[str, ...]:
        return tuple(value for flag, value in dict.fromkeys(self.options) if flag in flags)

    def get_value(self, flag: str) -> str:
        return dict(self.options).get(flag, "")

    def get_number(self, flag: str) -> int | None:
        if (text := self.get_value(flag)) and not (text.isdecimal() and int(text)):
            raise BadInput(f"{flag} {text!r}: expected a whole number from 1 on")
        return int(text) if text else None

    def with_option(self, flag: str, *values: str) -> PlanCommand:
        return replace(self, options=(*self.options, *((flag, each) for each in values)))

    def without_options(self, *flags: str) -> PlanCommand:
        return replace(self, options=tuple(each for each in self.options if each[0] not in flags))


def parse_plan_command(cluster: str, text: str) -> PlanCommand:
    """Parse a command without the program and the cluster, such as `restore --at latest`."""
    try:
        words = iter(shlex.split(text))
    except ValueError as error:
        raise BadInput(f"command {text!r}: {error}") from error
    command = PlanCommand(next(words, ""), cluster)
    if (flags := FLAGS_BY_RUNBOOK.get(command.runbook)) is None:
        raise BadInput(f"command {command.runbook!r}: expected one of {', '.join(FLAGS_BY_RUNBOOK)}")
    for word in words:
        flag = word if word.startswith("-") else NAME_ARGUMENT
        is_second_member = (
            flag == NAME_ARGUMENT and not command.abilities.restores_versions and command.get_value(NAME_ARGUMENT)
        )
        if flag not in {*flags, *GATE_FLAGS} or is_second_member:
            raise BadInput(f"the console cannot plan {command.runbook} with {word!r}; use --dry-run in a terminal")
        if not (value := word if flag in {NAME_ARGUMENT, *SWITCHES} else next(words, "")):
            raise BadInput(f"{flag or 'an argument'} needs a value")
        command = command.with_option(flag, value)
    needed = get_runbook(command.runbook).needed_flag
    if needed and not (command.get_number(needed) and len(command.list_values(*SCOPE_FLAGS)) == 1):
        raise BadInput(f"the console plans {command.runbook} only with {needed} and one of {', '.join(SCOPE_FLAGS)}")
    return command


def find_plan_command(advice: Advice) -> PlanCommand | None:
    """Return the advised command, or the one that follows it; None if the console can plan neither."""
    match (*advice.command.split()[1:], *advice.arguments) if advice.runs_quorate else ():
        case ("plan", runbook, cluster, *words) | (runbook, cluster, *words) if runbook in FLAGS_BY_RUNBOOK:
            try:
                return parse_plan_command(cluster, shlex.join((runbook, *words)))
            except BadInput:
                return None
    return find_plan_command(advice.then) if advice.then else None


def read_moment(command: PlanCommand) -> MomentChoice | None:
    at, revision = command.get_value("--at") or None, command.get_number("--revision")
    return parse_moment_choice(at, revision, now=time.time(), zone=UTC)


def read_node_options(settings: Settings, command: PlanCommand) -> Options:
    """Read the options of a runbook that changes nodes."""
    if command.abilities.restores_files:
        return LayOptions(command.get_value("--node"))
    if not command.abilities.restores_cluster:
        return build_options(
            command.runbook, member=command.get_value(NAME_ARGUMENT), remove=command.list_values("--remove")
        )
    is_source_named = bool(command.list_values(*SOURCE_FLAGS))
    return RestoreOptions(
        snapshot=command.get_value("--snapshot") or LATEST,
        from_member=command.get_value("--from-member"),
        from_kept=command.get_value("--from-kept"),
        powered_off=command.list_values("--powered-off"),
        without=command.list_values("--without"),
        moment=read_moment(command) if is_source_named else choose_default_moment(settings, command.cluster),
    )


def read_undelete_choice(settings: Settings, command: PlanCommand) -> UndeleteChoice:
    is_default_exact = settings.get_cluster(command.cluster).undeletes_exactly
    return UndeleteChoice(
        command.get_value("--namespace"),
        on_member=bool(command.get_value("--on-member")),
        is_exact=is_default_exact or bool(command.list_values("--exact", "--prefix")),
        prefix=command.get_value("--prefix"),
        deletion=command.get_number("--deletion") or 0,
    )


def read_revert_query(command: PlanCommand) -> RevertQuery:
    namespace, prefix = command.get_value("--namespace"), command.get_value("--prefix")
    return RevertQuery(namespace, prefix, command.list_values(NAME_ARGUMENT), read_moment(command))
