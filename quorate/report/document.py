"""The report of an operation as one value, which is sealed and from which every format is rendered.

Times are seconds since 1970. None means unknown, and the rendered report says so.
"""

from dataclasses import dataclass, field

from pydantic import TypeAdapter

from quorate.common.audit import canonical_json
from quorate.engine.recovery_times import Check, CreatedResource, ProbeResult
from quorate.runbooks.row import Judgement

REPORT_FORMAT = "quorate/report/v1"
RETEST_DAYS = 30  # after a failure, if the inventory has no other policy


@dataclass(frozen=True, slots=True)
class ReportVerdict:
    judgement: Judgement
    outcome: str  # outcome of the operation
    sentence: str


@dataclass(frozen=True, slots=True)
class ObjectiveFigure:
    """A measured time, as an interval if `least_s` and `most_s` differ; `met` is None if it cannot be decided."""

    name: str
    least_s: float | None
    most_s: float | None
    objective_s: float | None
    met: bool | None
    how: str
    is_estimate: bool = False  # it may miss its objective, but cannot meet it

    @property
    def known(self) -> bool:
        return self.most_s is not None


@dataclass(frozen=True, slots=True)
class ReportFact:
    label: str
    value: str


@dataclass(frozen=True, slots=True)
class ClockReading:
    """One reading of the clock with its definition; `why` says why it is missing."""

    name: str
    definition: str
    at: float | None
    why: str = ""


@dataclass(frozen=True, slots=True)
class Participant:
    name: str
    part: str


@dataclass(frozen=True, slots=True)
class TimelineBar:
    """A period in which people or machines worked."""

    label: str
    who: str  # people | machine | fault
    since: float
    until: float
    state: str = "done"
    places: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ActEntry:
    """One act of the audit trail; `exit` is its code, or a word if there is none."""

    at: str
    place: str
    step: str
    actor: str
    command: str
    exit: str
    took_s: float | None
    said: str = ""


@dataclass(frozen=True, slots=True)
class Deviation:
    what: str
    reason: str = ""


@dataclass(frozen=True, slots=True)
class ReportFinding:
    """A finding; empty `owner` and `due` are fields to fill in by hand."""

    what: str
    owner: str = ""
    due: str = ""


@dataclass(frozen=True, slots=True)
class ComparedOperation:
    """One operation, for the comparison with others of its kind."""

    operation: str
    kind: str
    began: float
    outcome: str
    judgement: Judgement
    rto_s: float | None = None
    rpo_least_s: float | None = None
    rpo_most_s: float | None = None
    duration_s: float | None = None
    scenario: str = ""  # of a drill
    is_rto_estimate: bool = False


@dataclass(frozen=True, slots=True)
class ComplianceControl:
    """One requirement of a framework and the evidence in this report; without evidence it is not covered."""

    id: str
    asks: str
    evidence: str = ""
    parts: tuple[str, ...] = ()  # headings in this report
    why_not: str = ""


@dataclass(frozen=True, slots=True)
class AuditChain:
    name: str
    first: int
    last: int
    head: str


@dataclass(frozen=True, slots=True)
class AuditTrail:
    """The audit records behind the report; `broken` lists gaps and changes in them."""

    chains: tuple[AuditChain, ...] = ()
    sealed: bool = False
    broken: tuple[str, ...] = ()

    @property
    def records(self) -> int:
        return sum(each.last - each.first + 1 for each in self.chains)


@dataclass(frozen=True, slots=True)
class Report:
    """The report. All of it was recorded or observed; unknown values are empty and rendered as unknown."""

    operation: str
    kind: str
    cluster: str
    title: str
    made_at: float
    made_by: str
    version: str
    verdict: ReportVerdict
    rto: ObjectiveFigure
    rpo: ObjectiveFigure
    scope: tuple[ReportFact, ...] = ()
    scenario: tuple[ReportFact, ...] = ()
    clock: tuple[ClockReading, ...] = ()
    people: tuple[Participant, ...] = ()
    people_s: float | None = None
    machine_s: float | None = None
    time_notes: tuple[str, ...] = ()
    bars: tuple[TimelineBar, ...] = ()
    duration_s: float | None = None
    probe: ProbeResult | None = None
    watched: ProbeResult | None = None  # the tries of the inventory's checks
    periods: tuple[TimelineBar, ...] = ()  # the faults and the steps of a drill, beside the probe
    scenario_text: str = ""
    unprobed: str = ""  # why there was no probe
    provenance: tuple[ReportFact, ...] = ()
    unproven: str = ""  # why the snapshot has no more proof than its manifest
    checks: tuple[Check, ...] = ()
    log: tuple[ActEntry, ...] = ()
    deviations: tuple[Deviation, ...] = ()
    decisions: tuple[str, ...] = ()
    resources: tuple[CreatedResource, ...] = ()
    unlisted: str = ""  # why the created resources are unknown
    findings: tuple[ReportFinding, ...] = ()
    retest_due: str = ""
    notes: tuple[str, ...] = ()
    compared: tuple[ComparedOperation, ...] = ()  # earlier operations, the newest first
    controls: tuple[ComplianceControl, ...] = ()
    trail: AuditTrail = field(default_factory=AuditTrail)
    sealed_by: str = ""  # fingerprint of the key
    where: str = ""
    format: str = REPORT_FORMAT


REPORT_ADAPTER: TypeAdapter[Report] = TypeAdapter(Report)


def encode_report(report: Report) -> str:
    """Encode canonically: equal reports give equal bytes."""
    return canonical_json(REPORT_ADAPTER.dump_python(report, mode="json"))
