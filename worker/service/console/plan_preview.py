"""Make the plan of a command only to show it. Nothing is changed or recorded, and no sandbox starts."""

import shlex
import time
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import dataclass, field, replace
from datetime import UTC

from quorate.backup.catalogue import LATEST
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput
from quorate.continuous.moment_choice import MomentChoice, parse_moment_choice
from quorate.continuous.object_keys import name_key
from quorate.engine.operation import OperationRequest
from quorate.engine.options import LayOptions, Options, RestoreOptions, build_options
from quorate.engine.plan import Plan
from quorate.engine.undeletion import UndeleteChoice, Undeletion, Untouched
from quorate.restore.distributions import add_untried_gate
from quorate.runbooks.row import NAME_ARGUMENT, SCOPE_FLAGS, SOURCE_FLAGS, Abilities
from quorate.runbooks.table import RUNBOOKS, get_abilities, get_runbook
from quorate.undelete import runbook
from quorate.undelete.selection import list_wanted_keys
from worker.inventory_file import Settings
from worker.runtime.wiring import Wiring
from worker.service.changes import read_deletion
from worker.service.inputs import Requester
from worker.service.operations.plan_and_run import make_plan
from worker.service.operations.plans import has_only_overridable_gates, use_other_store
from worker.service.operations.requests import build_request, choose_default_moment
from worker.service.undelete.revert import RevertQuery, build_revert_request, prepare_revert
from worker.service.undelete.undelete import SourceSearch, build_undelete_request, plan_undelete, use_source

# Read an advised command into what its planner takes. Only the options that advice has are known here.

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


# Call the planner of the command.

OVERRIDE_ROUNDS = 2  # an override can change the plan, so that a further gate refuses


@dataclass(frozen=True, slots=True)
class PlanPreview:
    """A plan, which has names and never a value. Its command lacks only the person and their reason."""

    command: PlanCommand
    plan: Plan
    needs_sandbox: bool = False  # the plan then has only its source and its steps, and its digest means nothing
    deleted_names: tuple[str, ...] = ()  # by the change log, in place of the objects of such a plan
    made_at: float = field(default_factory=time.time)

    @property
    def changes_nothing(self) -> bool:
        undeletion, reversion = self.plan.chosen.undeletion, self.plan.chosen.reversion
        is_empty = (undeletion and undeletion.is_empty) or (reversion and not reversion.items)
        return bool(is_empty) and not (self.needs_sandbox or self.plan.refusals)


class SilentProgress:
    """A `Progress` that shows nothing."""

    def track_step(self, key: str) -> AbstractContextManager[None]:  # noqa: ARG002 - as in the protocol
        return nullcontext()

    def report_activity(self, text: str) -> None:
        pass

    def show_note(self, note: str) -> None:
        pass


def preview_plan(wiring: Wiring, command: PlanCommand, person: str) -> PlanPreview:
    """Plan the command. If overrides would let it run, plan it again with them, because the digest covers them."""
    preview = run_planner(wiring, command.without_options(*GATE_FLAGS), person)
    for _ in range(OVERRIDE_ROUNDS):
        if preview.plan.refusals and has_only_overridable_gates(preview.plan):
            gate_ids = dict.fromkeys(gate.id for gate in preview.plan.refusals)
            preview = run_planner(wiring, preview.command.with_option("--override-gate", *gate_ids), person)
    return replace(preview, command=pin_source(preview.command, preview.plan), plan=replace(preview.plan, reason=""))


def pin_source(command: PlanCommand, plan: Plan) -> PlanCommand:
    """Name the source of a restore, because `latest` may be other data when the person runs the command."""
    if not command.abilities.restores_cluster or plan.refusals:
        return command
    words = plan.list_source_options()
    source = zip(words[::2], words[1::2], strict=True)
    return replace(command, options=(*source, *command.without_options(*SOURCE_FLAGS).options))


def run_planner(wiring: Wiring, command: PlanCommand, person: str) -> PlanPreview:
    settings, cluster, store = wiring.settings, command.cluster, command.get_value("--store")
    requester = Requester(person, command.list_values("--override-gate"), reason="the plan is only read")
    if command.abilities.restores_deleted:
        choice = read_undelete_choice(settings, command)
        request = build_undelete_request(settings, cluster, requester, choice, store=store)
        return (preview_exact_undelete if choice.is_exact else outline_undelete)(wiring, command, request)
    if command.abilities.restores_versions:
        query = read_revert_query(command)
        request = build_revert_request(settings, cluster, requester, query, store=store)
        return PlanPreview(command, prepare_revert(wiring, request, query).plan)
    options = read_node_options(settings, command)
    request = build_request(settings, command.runbook, cluster, requester, options, store=store)
    return PlanPreview(command, use_other_store(make_plan(wiring, command.runbook, request), store))


def preview_exact_undelete(wiring: Wiring, command: PlanCommand, request: OperationRequest) -> PlanPreview:
    """Plan it, and drop the records that the planner keeps for steps that will not run."""
    try:
        planned = plan_undelete(wiring, request, None, SilentProgress(), store=command.get_value("--store"))
        return PlanPreview(command, planned.plan)
    finally:
        wiring.exact_activities.kept_records.forget_operation(request)
        wiring.exact_activities.kept_nodes.forget_operation(request)
        wiring.prefix_activities.kept.forget_operation(request)


def outline_undelete(wiring: Wiring, command: PlanCommand, request: OperationRequest) -> PlanPreview:
    """Plan an undelete through the API as far as that is possible without reading its objects in the sandbox."""
    choice = runbook.get_choice(request)
    with closing(SourceSearch(wiring, command.cluster, command.get_value("--store"), SilentProgress())) as search:
        source = next(search.iterate_sources(choice, None))
    nothing = Undeletion(choice.namespace, (), source.moment, (), (), ())
    plan = runbook.plan_undelete(use_source(request, source), source.manifest, nothing, Untouched(), ())
    plan = add_untried_gate(plan, request, wiring.list_tried_distributions)
    burst = read_deletion(
        search.log, search.index, choice.deletion, lambda each: bool(list_wanted_keys(each, choice))
    )
    names = tuple(sorted(name_key(key, choice.namespace) for key in burst.keys))
    return PlanPreview(command, plan, needs_sandbox=True, deleted_names=names)
