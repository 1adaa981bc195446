"""Give each finding a command that can begin. One rule orders the remedies of all faults.

If gates refuse a finding's command, the candidates are that command with overrides, the remedies of the findings that
close those gates, and the finding's later ways. The first candidate with the best `Standing` is advised.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import IntEnum, auto
from itertools import pairwise
from pkgutil import resolve_name
from typing import Any, NamedTuple

from quorate.cluster.data_source import MemberHoldings, RestoreOrigin, estimate_hashes, find_member_source
from quorate.cluster.late_answers import list_undecided
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput, NoAnswer, Unreachable
from quorate.diagnosis.advisor import is_restore_advised, list_command_words
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.silent_nodes import add_silent_nodes, assume_nodes_off, describe_gone_nodes, list_silent_nodes
from quorate.diagnosis.startup import advise_waiting, list_starting_members
from quorate.engine.gates import GateTable, list_gate_ids, list_gates, omit_gates
from quorate.engine.operation import OperationRequest
from quorate.engine.options import NO_OPTIONS, MembershipOptions, Options, ReplacementOptions
from quorate.engine.plan import Gate
from quorate.engine.recovery_option import RecoveryOption
from quorate.etcd.membership import get_member_list
from quorate.node.programs.restore_tool import advise_fetch, lacks_restore_tool
from quorate.restore.freeze import FREEZE_GATES
from quorate.restore.gates import CONTROL_PLANE_GATES, RESTORE_GATES, RestoreCase
from quorate.restore.replace_gates import REPLACE_GATES, ReplaceContext
from quorate.rolling.certificate_gates import ROTATION_GATES, RotationContext
from quorate.rolling.maintain import list_maintain_gates
from quorate.rolling.membership_context import MembershipContext, add_leaving_members
from quorate.rolling.membership_gates import get_membership_gates
from quorate.rolling.rolling_gates import CHANGE_GATES, RESTART_GATES, RollingContext
from quorate.runbooks.table import RUNBOOKS, find_runbook

SILENT_MEMBERS = ("member-lost", "voter-unknown")
# The findings whose remedies open each gate.
GATE_FINDINGS = {
    "member-down": SILENT_MEMBERS,
    "another-down": SILENT_MEMBERS,
    "quorum-at-risk": SILENT_MEMBERS,
    "no-quorum": ("cause-not-removed", "corrupt", *SILENT_MEMBERS),
    "cause-not-removed": ("cause-not-removed", "member-lost"),
    "node-unreachable": ("member-lost",),
    "learner": ("learner",),
    "config-differs": ("force-new-cluster",),
    "inventory-differs": ("voter-unknown",),
    "nospace": ("nospace",),
    "corrupt": ("corrupt", "member-lost"),
    "members-differ": ("data-differs", "corrupt"),
    "mixed-ids": ("mixed-ids",),
    "impostor": ("impostor",),
}
# The fact about each gate that only a person knows. Under that condition, the advice has the override.
GATE_CONDITIONS = {
    "member-down": "the silent members cannot be brought back now",
    "another-down": "the other member cannot be brought back now",
    "node-unreachable": "the silent machines cannot be reached now",
    "single-member": "a short outage is acceptable",
    "no-backup": "it cannot wait for a backup",
    "quorum-healthy": "you accept what this restore loses",
    "impostor": "the writes to the other cluster may be lost",
    "mixed-ids": "the writes to the other cluster may be lost",
    "corrupt": "this data is not the damaged one",
    "suspect": "this backup has the right data",
    "lineage": "this backup is from this cluster, before its id changed",
    "wal-not-replayed": "you accept the loss of the writes in its damaged log",
}
LOOKING_COMMANDS = frozenset({"page", "doctor", "inspect", "hosts", "snapshots", "status"})
RUNBOOK_NOUNS = {each.name: each.noun for each in RUNBOOKS if each.changes_nodes and each.noun}


class Standing(IntEnum):
    """How directly a command leads on, the best first."""

    ACTION = auto()  # it can begin, and changes the cluster
    DECISION = auto()  # it can begin if a person vouches for a fact
    LOOK = auto()  # it shows what a person has to mend
    BLOCKED = auto()  # only the page of a gate is left


class Candidate(NamedTuple):
    standing: Standing
    advice: Advice


@dataclass(frozen=True, slots=True)
class WayOut:
    """The findings of one cluster. `members` is its context without the nodes that are not members."""

    case: DiagnosisContext
    members: DiagnosisContext
    findings: Sequence[Finding]

    def correct_finding(self, finding: Finding) -> Finding:
        """Give the finding its first command. While a way without a loss leads out, it offers no restore."""
        advice = self.choose_candidate(finding, ()).advice
        ways = tuple(replace(way, command=str(add_silent_nodes(self.members, way.advice))) for way in finding.ways)
        if self.members.seen.has_majority and not is_restore_advised(advice.then or advice):
            ways = tuple(way for way in ways if not way.source) or ways
        return replace(finding, advice=advice, ways=ways)

    def choose_candidate(self, finding: Finding, waiting: tuple[Finding, ...]) -> Candidate:
        """Choose the first command. `waiting` has the findings that wait for this one, and so cannot come first."""
        (command, way), *later = list_attempts(finding)
        if way and way.id == "start-added" and later:
            restore = self.choose_candidate(replace(finding, advice=later[0][0]), waiting).advice
            condition = f"{command.comment}; if no machine has that address, run"
            return Candidate(Standing.DECISION, command.with_comment(condition, restore))
        own, gates = self.judge_command(finding, command, way)
        candidates = [own, *self.list_remedies(gates, (*waiting, finding))]
        if any(gate.id in GATE_FINDINGS for gate in gates) and way and not way.source:  # never one loss for a greater
            candidates += (self.judge_command(finding, *each)[0] for each in later)
        return min(candidates, key=lambda each: each.standing)

    def judge_command(
        self, finding: Finding, command: Advice, way: RecoveryOption | None
    ) -> tuple[Candidate, tuple[Gate, ...]]:
        """Complete a command with the options that it needs. Return it with the gates that refuse it."""
        planned = add_silent_nodes(self.members, command)
        gates = list_refusing_gates(self.case, self.members, planned, way)
        if closed := next((each for each in gates if not (each.overridable and each.id in GATE_CONDITIONS)), None):
            return self.advise_gate(finding, closed, planned), gates
        candidate, settings, seen = self.add_conditions(gates, planned), self.members.settings, self.members.seen
        is_restore = is_restore_advised(planned) and settings.has_nodes and not seen.store_error
        if is_restore and lacks_restore_tool(settings.etcd, seen.reachable.values()):
            return candidate._replace(advice=advise_fetch(self.case.name, then=candidate.advice)), gates
        return candidate, gates

    def add_conditions(self, gates: Sequence[Gate], planned: Advice) -> Candidate:
        """If a person has to vouch for something, advise a look that changes nothing, and then the command."""
        silent = list_silent_nodes(self.members) if "--without" in planned.arguments else ()
        conditions = [describe_gone_nodes(silent)] if silent else []
        if not (conditions := conditions + list(dict.fromkeys(GATE_CONDITIONS[each.id] for each in gates))):
            words = list_command_words(planned)
            is_look = words[:1] and words[0] in LOOKING_COMMANDS and "--wait" not in words
            return Candidate(Standing.LOOK if is_look else Standing.ACTION, planned)
        overrides = [word for gate in gates for word in ("--override-gate", gate.id)]
        reason = ("--reason", "why") if overrides and "--reason" not in planned.arguments else ()
        command = planned.with_comment("").with_arguments(*overrides, *reason)
        look = advise("page", "node-unreachable" if silent else gates[0].id)
        look = advise("doctor", self.case.name) if silent and self.members.seen.hides_majority else look
        return Candidate(Standing.DECISION, look.with_comment(f"if {', and '.join(conditions)}, run", command))

    def list_remedies(self, gates: Sequence[Gate], waiting: tuple[Finding, ...]) -> Iterator[Candidate]:
        """List the first commands of the findings that close these gates."""
        closing = {each for gate in gates for each in GATE_FINDINGS.get(gate.id, ())}
        if "member-lost" in closing and list_starting_members(self.members):
            yield Candidate(Standing.ACTION, advise_waiting(self.case))
        for other in (each for each in self.findings if each.id in closing and each not in waiting):
            standing, advice = self.choose_candidate(other, waiting)
            is_own = advice == other.advice and not advice.comment
            yield Candidate(standing, advice.with_comment(f"first, because {other.message}") if is_own else advice)

    def advise_gate(self, finding: Finding, gate: Gate, planned: Advice) -> Candidate:
        untrusted = (name for name, each in self.case.seen.unreachable.items() if each.has_untrusted_host_key)
        if gate.id == "node-unreachable" and (name := next(untrusted, "")):
            return Candidate(Standing.LOOK, self.case.advise_on_silent_node(name))
        command = list_command_words(planned)[0]
        refusal = f"this gate refuses {RUNBOOK_NOUNS.get(command, f'`{command}`')}"
        is_circle = any(each.id in GATE_FINDINGS.get(gate.id, ()) for each in self.findings if each != finding)
        refusal += ", and no command of Quorate can open it now" * is_circle
        page = advise("page", gate.id, comment=f"{refusal}; do what the page says, and then", then=planned)
        return Candidate(Standing.BLOCKED if is_circle else Standing.LOOK, page)


def list_attempts(finding: Finding) -> Iterator[tuple[Advice, RecoveryOption | None]]:
    """List the finding's command with its way, and then the restores that are ranked after that way."""
    place = next((number for number, way in enumerate(finding.ways) if way.advice == finding.advice), None)
    yield finding.advice, None if place is None else finding.ways[place]
    yield from ((way.advice, way) for way in (() if place is None else finding.ways[place + 1 :]) if way.source)


# Ask the gates of an advised command, as far as a survey can answer them. Some need the survey of a plan.

# The gates of a restore that refuse every source, and those that need to know the data.
NODE_GATE_IDS = frozenset(
    {
        *("node-unreachable", "certificate", "clock-skew", "learner", "second-etcd", "encryption-key-missing"),
        *("majority-unreachable", "pki-differs", "not-mounted", *list_gate_ids(CONTROL_PLANE_GATES)),
    }
)
SOURCE_GATE_IDS = frozenset({"quorum-healthy", "impostor", "mixed-ids", "corrupt", "wal-not-replayed", "lineage"})
SIZE_GATE_IDS = frozenset({"layout", "suspect", "no-space", "quota", "no-bump", "config-differs"})
MEMBERSHIP_GATE_IDS = frozenset({*list_gate_ids(CHANGE_GATES), "inventory-differs", "even-size"})
REPLACE_PLAN_GATE_IDS = ("member-healthy", "no-program", "cannot-join", "keys-differ", "rancher-agent")

type Words = tuple[str, ...]
type GateList = Callable[[DiagnosisContext, Words, RecoveryOption | None], Iterator[Gate]]  # a row's `early_gates`


def list_refusing_gates(
    case: DiagnosisContext, members: DiagnosisContext, advice: Advice, way: RecoveryOption | None
) -> tuple[Gate, ...]:
    """List the gates that refuse the command. `members` is the context without the nodes that are not members.

    A node that may only be slow refuses nothing yet, because an operation waits longer for it.
    """
    command, _, *options = (*list_command_words(advice), "", "")
    runbook = find_runbook(command)
    if runbook is None or not case.settings.is_managed(command):
        return ()
    gates: Iterable[Gate] = ()
    if runbook.restores_cluster:
        gates = list_restore_gates(assume_nodes_off(members), tuple(options), way)
    elif runbook.early_gates and case.store and not list_undecided(case.settings, case.seen):
        list_early_gates: GateList = resolve_name(runbook.early_gates)
        gates = list_early_gates(case if runbook.resizes_cluster else members, tuple(options), way)
    return tuple(gate for gate in gates if gate.id not in list_values(tuple(options), "--override-gate"))


def list_values(words: Words, option: str) -> Words:
    return tuple(value for word, value in pairwise(words) if word == option)


def select_gates[Case](table: GateTable[Case], gate_ids: Collection[str]) -> GateTable[Case]:
    return tuple(rule for rule in table if rule.id in gate_ids)


def build_request(case: DiagnosisContext, options: Options = NO_OPTIONS) -> OperationRequest[Any]:
    assert case.store, "the caller has checked it"
    return OperationRequest("", case.name, case.settings, case.store, "", options)


def find_origin(case: DiagnosisContext, words: Words, way: RecoveryOption | None) -> RestoreOrigin | None:
    """Find the data of a way. A moment is judged by its backup; a file, and data that was not read, by nothing."""
    if way is None or way.source is None or way.source.modified_at:
        return None
    if not way.member:
        named = (each for each in case.seen.manifests if each.id in list_values(words, "--snapshot"))
        return next(named, case.newest)
    is_read = way.member in case.seen.answering or not is_log_unknown(case, way.member)
    with suppress(BadInput):
        return find_member_source(way.member, case.name, case.settings, case.seen)[1] if is_read else None
    return None


def is_log_unknown(case: DiagnosisContext, name: str) -> bool:
    position = case.seen.log_positions.get(name)
    return position is None or (isinstance(position, NoAnswer) and position.kind == Unreachable.kind)


def list_restore_gates(case: DiagnosisContext, words: Words, way: RecoveryOption | None) -> Iterator[Gate]:
    origin = find_origin(case, words, way)
    has_sizes = all(case.settings.etcd.data_dir in node.spaces for node in case.seen.reachable.values())
    gate_ids = NODE_GATE_IDS.union(SOURCE_GATE_IDS if origin else (), SIZE_GATE_IDS if origin and has_sizes else ())
    judged = RestoreCase(case.settings, case.seen, origin or MemberHoldings("", ""))
    return list_gates(select_gates(RESTORE_GATES, gate_ids), judged)


def list_replacement_gates(case: DiagnosisContext, words: Words, way: RecoveryOption | None) -> Iterator[Gate]:
    name = way.member if way and words[0] == "--odd-one-out" else words[0]
    for member in (each for each in case.settings.members if each.name == name):
        request = build_request(case, ReplacementOptions(name))
        context = ReplaceContext(request, case.seen, estimate_hashes(case.seen), member)
        yield from list_gates(omit_gates(REPLACE_GATES, *REPLACE_PLAN_GATE_IDS), context)


def list_membership_gates(case: DiagnosisContext, words: Words, _way: RecoveryOption | None) -> Iterator[Gate]:
    rows, leaving = get_member_list(case.seen.answering), list_values(words, "--remove")
    whole = replace(case, settings=add_leaving_members(case.settings, rows, leaving))
    context = MembershipContext(
        build_request(whole, MembershipOptions(leaving)), case.seen, estimate_hashes(case.seen)
    )
    return list_gates(select_gates(get_membership_gates(context), MEMBERSHIP_GATE_IDS), context)


def list_migration_gates(case: DiagnosisContext, words: Words, way: RecoveryOption | None) -> Iterator[Gate]:
    everybody = (word for row in get_member_list(case.seen.answering) for word in ("--remove", row.name or row.id))
    return list_membership_gates(case, words if "--remove" in words else tuple(everybody), way)


def build_rolling_context(case: DiagnosisContext) -> RollingContext:
    """Build the context of work that frees space. Under NOSPACE it does not compare the members first."""
    context = RollingContext(build_request(case), case.seen, estimate_hashes(case.seen))
    return replace(context, hashes={}) if context.nospace and not case.seen.corrupt_ids else context


def list_flag_gates(case: DiagnosisContext, _words: Words, _way: RecoveryOption | None) -> Iterator[Gate]:
    table = () if case.settings.distribution else omit_gates(RESTART_GATES, "nospace")  # K3s restarts all at once
    return list_gates(table, RollingContext(build_request(case), case.seen, estimate_hashes(case.seen)))


def list_rotation_gates(case: DiagnosisContext, _words: Words, _way: RecoveryOption | None) -> Iterator[Gate]:
    """List the gates of a rotation. After an expiry, it asks for no quorum and no backup."""
    has_expired = not case.seen.has_quorum or any(each.id == "certificate" for each in case.causes)
    gate_ids = {"impostor", "node-unreachable", *(() if has_expired else ("member-down", "no-backup"))}
    return list_gates(select_gates(ROTATION_GATES, gate_ids), RotationContext(build_request(case), case.seen, {}))


def list_space_gates(case: DiagnosisContext, _words: Words, _way: RecoveryOption | None) -> Iterator[Gate]:
    return list_maintain_gates(build_rolling_context(case))


def list_freeze_gates(case: DiagnosisContext, _words: Words, _way: RecoveryOption | None) -> Iterator[Gate]:
    return list_gates(FREEZE_GATES, case.seen)
