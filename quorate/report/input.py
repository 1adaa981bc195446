"""The input of a report: the record of an operation, and related facts from the store and the inventory."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from pydantic import TypeAdapter, ValidationError

from quorate.backup.catalogue import Manifest
from quorate.common.advice import advise
from quorate.common.audit import APPROVAL_STEP, DECISION_STEP, find_broken_records, find_requester, is_chain_sealed
from quorate.common.errors import BadInput
from quorate.common.operation_ids import parse_operation_time
from quorate.drill.runbook import DataLoss, DrillResult
from quorate.engine.operation import OperationResult
from quorate.engine.plan import Plan
from quorate.engine.recovery_times import RecoveryTimes
from quorate.report.audit_acts import RecordedAct, read_recorded_acts
from quorate.report.document import ComparedOperation
from quorate.runbooks.row import Abilities
from quorate.runbooks.table import find_runbook, get_abilities, get_operation_kind

DRILL_RESULT_ADAPTER: TypeAdapter[DrillResult] = TypeAdapter(DrillResult)
RESTORE_RESULT_ADAPTER: TypeAdapter[OperationResult] = TypeAdapter(OperationResult)


@dataclass(frozen=True, slots=True)
class SnapshotProvenance:
    """What the store has about a snapshot; `why_not` says why it has nothing."""

    manifest: Manifest | None = None
    signature: str = ""  # who signed it and whether that is trusted, as text
    signed: bool | None = None  # None: unknown
    lock: str = ""
    standing: tuple[str, ...] = ()  # its marks since then
    why_not: str = ""


COMMAND_TITLES = {  # of operations that are no runbook
    "browse": "Reading of a backup",
    "extract": "Reading of a backup",
    "fence": "Fence of a node that a restore left out",
    "fetch": "Download of etcd's release",
    "mark": "Mark on a backup",
    "renew": "Renewal of Quorate's own certificates",
}
CANARY_LEASE = ("lease", "kube-system/quorate-canary")
UNKNOWN_PROVENANCE, UNKNOWN_LOSS = SnapshotProvenance(), DataLoss()


@dataclass(frozen=True)
class ReportInput:
    """The input. `lost` is the data loss by the revision clock; `before` are earlier operations of the same kind."""

    operation: str
    cluster: str
    outcome: Mapping[str, Any]
    chains: Mapping[str, list[str]]
    plan: Plan | None = None
    where: str = ""
    rto_s: float | None = None
    rpo_s: float | None = None
    owner: str = ""  # owner of the findings
    close_within_s: float | None = None
    provenance: SnapshotProvenance = UNKNOWN_PROVENANCE
    lost: DataLoss = UNKNOWN_LOSS
    lost_how: str = ""
    before: tuple[ComparedOperation, ...] = ()
    carried: tuple[ReportInput, ...] = ()  # operations that a drill has run
    has_change_log: bool = False
    has_present_objectives: bool = False  # the record has none, so they are those of today's inventory

    @property
    def kind(self) -> str:
        return get_operation_kind(self.operation)

    @property
    def abilities(self) -> Abilities:
        return get_abilities(self.kind)

    @property
    def noun(self) -> str:
        return get_operation_noun(self.kind)

    @property
    def word(self) -> str:
        return str(self.outcome.get("outcome", ""))

    @property
    def own(self) -> tuple[str, ...]:
        """Findings of the operation itself; first what it has left worse."""
        if self.drill:
            return self.drill.findings
        worse = (f"worse than before: {each['message']}" for each in self.outcome.get("worse") or ())
        return (*worse, *map(str, self.outcome.get("findings") or ()))

    @cached_property
    def acts(self) -> tuple[RecordedAct, ...]:
        return read_recorded_acts(self.chains)

    @cached_property
    def broken(self) -> tuple[str, ...]:
        return find_broken_records(self.chains, 1 if self.outcome else 0)

    @property
    def sealed(self) -> bool:
        return any(is_chain_sealed(lines) for lines in self.chains.values())

    @property
    def asked(self) -> float:
        """Time of the request, from the ULID in the operation's id."""
        try:
            return parse_operation_time(self.operation)
        except ValueError:
            return min((act.at for act in self.acts), default=0.0)

    @property
    def ended(self) -> float:
        """The end of the last act or step. A step that only reads has no act."""
        steps = self.stepped.steps if self.stepped else ()
        step_ends = (each.started + (each.duration_s or 0.0) for each in steps if each.started)
        drill_end = (self.asked + self.drill.duration_s,) if self.drill else ()  # its operations have their own acts
        return max((*(act.until or act.at for act in self.acts), *step_ends, *drill_end), default=self.asked)

    @property
    def actor(self) -> str:
        return find_requester((act.step, act.actor) for act in self.acts)

    @cached_property
    def drill(self) -> DrillResult | None:
        return self.read(DRILL_RESULT_ADAPTER) if "scenario" in self.outcome else None

    @cached_property
    def stepped(self) -> OperationResult | None:
        """The result, if it has steps; any runbook may have them."""
        return self.read(RESTORE_RESULT_ADAPTER) if "steps" in self.outcome and "snapshot" in self.outcome else None

    def read[T](self, kind: TypeAdapter[T]) -> T:
        try:
            return kind.validate_python(dict(self.outcome))
        except ValidationError as error:
            raise BadInput(
                f"the record of {self.operation} is invalid: {error.errors()[0]['msg']}",
                next=advise("operations show", self.operation),
            ) from error

    def first(self, fits: Callable[[RecordedAct], bool]) -> RecordedAct | None:
        return next(filter(fits, self.acts), None)

    def steps_between(self, key: str) -> tuple[float, float] | None:
        """Return begin and end of a step of the result, over all nodes."""
        own = [step for step in (self.stepped.steps if self.stepped else ()) if step.id == key and step.started]
        if not own:
            return None
        ends = [(step.started or 0.0) + (step.duration_s or 0.0) for step in own]
        return min(step.started or 0.0 for step in own), max(ends)

    def reached(self, key: str) -> bool:
        own = [step for step in (self.stepped.steps if self.stepped else ()) if step.id == key]
        return bool(own) and all(step.state == "done" for step in own)


def get_operation_title(kind: str) -> str:
    """Return the title of a kind of operation: `Restore`, `Proof by a restore`, `Member replacement`."""
    runbook = find_runbook(kind)
    return runbook.title if runbook else COMMAND_TITLES.get(kind, kind.replace("-", " ").capitalize())


def get_operation_noun(kind: str) -> str:
    """Return the same for the middle of a sentence."""
    title = get_operation_title(kind)
    return title[0].lower() + title[1:]


def name_one_operation(kind: str) -> str:
    noun = get_operation_noun(kind)
    return f"{'an' if noun[0] in 'aeiou' else 'a'} {noun}"


def is_success(kind: str, outcome: str) -> bool:
    runbook = find_runbook(kind)
    return runbook is not None and outcome == runbook.success


def get_recovery_times(evidence: ReportInput) -> RecoveryTimes:
    """Return the recovery times in the record; a drill has measured its own."""
    if drill := evidence.drill:
        ends = RecoveryTimes(declared=drill.clock.declared, handed_back=drill.clock.handed_back)
        return ends if has_joint_clock(drill) else drill.clock
    approved = [act.until for act in evidence.acts if act.step == "approval" and act.done]
    started = find_start_time(evidence)
    # The trail also has the first of two approvals, after which the operation may have been refused.
    is_approved = (evidence.stepped.approved_at or evidence.stepped.steps) if evidence.stepped else started
    return RecoveryTimes(
        declared=evidence.asked or None,
        approved=max((at for at in approved if at), default=None) if is_approved else None,
        started=started,
        first_write=find_first_write(evidence.acts) if evidence.abilities.restores_cluster else None,
        api_write=find_first_api_write(evidence.acts) if evidence.abilities.restores_cluster else None,
        handed_back=find_release_time(evidence),
    )


def has_joint_clock(drill: DrillResult) -> bool:
    """Tell whether a record is from a version whose clock ran from the first fault to the end of the last one."""
    faults = [each for each in drill.resources if each.kind == "fault"]
    return not drill.timeline and any(0 < one.destroyed <= other.made for one in faults for other in faults)


def find_start_time(evidence: ReportInput) -> float | None:
    """Return the start from the result, else from the audit trail."""
    if evidence.stepped and (own := [step.started for step in evidence.stepped.steps if step.started]):
        return min(own)
    return min((act.at for act in evidence.acts if act.step not in {APPROVAL_STEP, DECISION_STEP}), default=None)


def find_first_write(done: Iterable[RecordedAct]) -> float | None:
    """Return the time of the first write to a restored cluster: the canary of the verification."""
    puts = [act.until for act in done if act.step == "verify" and act.argv[:2] == ("etcd", "put") and act.done]
    return min((at for at in puts if at), default=None)


def find_first_api_write(done: Iterable[RecordedAct]) -> float | None:
    """Return the time of the first lease that a restored API server has written; None without one."""
    leases = [
        act.until for act in done if act.step in {"ready", "verify-api"} and act.argv[:2] == CANARY_LEASE and act.done
    ]
    return min((at for at in leases if at), default=None)


def find_release_time(evidence: ReportInput) -> float | None:
    """Return when the nodes were released after a success; None after an undo."""
    last = evidence.steps_between("release")
    return last[1] if last and evidence.reached("release") and is_success(evidence.kind, evidence.word) else None
