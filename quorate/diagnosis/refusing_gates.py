"""Ask the gates of an advised command, as far as a survey can answer them. Some need the survey of a plan."""

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise
from pkgutil import resolve_name
from typing import Any

from quorate.advice import Advice
from quorate.cluster.agreement import estimate_hashes
from quorate.cluster.data_source import MemberHoldings, RestoreOrigin, find_member_source
from quorate.cluster.late_answers import list_undecided
from quorate.diagnosis.advisor import list_command_words
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.silent_nodes import assume_nodes_off
from quorate.engine.gates import GateTable, list_gate_ids, list_gates, omit_gates
from quorate.engine.operation import OperationRequest
from quorate.engine.options import NO_OPTIONS, MembershipOptions, Options, ReplacementOptions
from quorate.engine.plan import Gate
from quorate.engine.recovery_option import RecoveryOption
from quorate.errors import BadInput, NoAnswer, Unreachable
from quorate.etcd.membership import get_member_list
from quorate.restore.gates import CONTROL_PLANE_GATES, RESTORE_GATES, RestoreCase
from quorate.restore.replace_gates import REPLACE_GATES, ReplaceContext
from quorate.rolling.certificate_gates import ROTATION_GATES, RotationContext
from quorate.rolling.maintain_gates import list_maintain_gates
from quorate.rolling.membership_context import MembershipContext, add_leaving_members
from quorate.rolling.membership_gates import get_membership_gates
from quorate.rolling.rolling_gates import CHANGE_GATES, RESTART_GATES, RollingContext
from quorate.runbook_table import find_runbook
from quorate.runbooks.freeze import FREEZE_GATES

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
