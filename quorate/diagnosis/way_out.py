"""Give each finding a command that can begin. One rule orders the remedies of all faults.

If gates refuse a finding's command, the candidates are that command with overrides, the remedies of the findings that
close those gates, and the finding's later ways. The first candidate with the best `Standing` is advised.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum, auto
from typing import NamedTuple

from quorate.advice import Advice, advise
from quorate.diagnosis.advisor import is_restore_advised, list_command_words
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.refusing_gates import list_refusing_gates
from quorate.diagnosis.silent_nodes import add_silent_nodes, describe_gone_nodes, list_silent_nodes
from quorate.diagnosis.startup import advise_waiting, list_starting_members
from quorate.engine.plan import Gate
from quorate.engine.recovery_option import RecoveryOption
from quorate.node.programs.restore_tool import advise_fetch, lacks_restore_tool
from quorate.runbook_table import RUNBOOKS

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
