"""The answers of `quorate drill`."""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

from worker.service.answer import ABSENT, Answer, ErrorAnswer
from worker.service.json.results import ResultAnswer

if TYPE_CHECKING:
    from quorate.drill.coverage import DrillCoverage
    from quorate.drill.scenario import Scenario


class DrillClockAnswer(Answer):
    declared: float | None
    """The fault took effect. Of several, it is that with the longest outage."""
    detected: float | None
    """Quorate found the problem."""
    approved: float | None
    """Enough people had approved."""
    started: float | None
    """The first step after the approval began."""
    quorum: float | None
    """The members had a leader again and answered a linearizable read."""
    readyz: float | None
    """An API server reported that it is ready."""
    first_write: float | None
    """etcd acknowledged the first write."""
    api_write: float | None
    """An API server acknowledged the first write."""
    workload: float | None
    """The reads and writes of the probe no longer failed."""
    handed_back: float | None
    """Everything was verified, and the operation blocked nothing any more."""


class DrillCheckAnswer(Answer):
    id: str
    """The name of the check."""
    expected: str
    """What the scenario requires."""
    observed: str
    """What the drill has seen."""
    passed: bool | None
    """True if the check passed. It is null if it could not be made."""


class DrillAnswer(ResultAnswer, heading="quorate drill start"):
    operation: str
    outcome: str
    """The verdict of the drill, or `planned` after `--dry-run`."""
    cluster: str
    scenario: str
    hypothesis: str
    """What the scenario expects to happen."""
    clock: DrillClockAnswer
    """The moments of the recovery, in seconds since 1970. A moment that was not reached is null."""
    checks: Sequence[DrillCheckAnswer]
    """One object for each check of the drill."""
    probed: Mapping[str, Any] | None
    """What the probe has observed: its requests, its gaps and its lost writes."""
    outage_s: float | None
    """The time in which requests of the probe failed or waited, or in which the probe did not run. It is null if the
    drill has no fault, or if the outage had not ended."""
    watched: Mapping[str, Any] | None
    """The same as `probed` for your own checks, whose names are in `surface`."""
    timeline: Sequence[Mapping[str, Any]]
    """The steps of the drill, each with `title`, `since`, `until` and `state`."""
    moment: Mapping[str, Any] | None
    """The moment of the change log that the drill has restored."""
    has_caused_fault: bool
    """True if a fault has taken effect."""
    environment: str
    """The environment of the cluster when the drill began."""
    scenario_text: str
    """The text of the scenario when the drill began."""
    scenario_sha256: str
    """The SHA-256 of that text in UTF-8."""
    lost: Mapping[str, Any]
    """The bounds of the time span of lost writes, as `least_s` and `most_s`."""
    rto_objective_s: float | None
    """The recovery time that the inventory allows."""
    rpo_objective_s: float | None
    """The loss of writes that the inventory allows."""
    resources: Sequence[Mapping[str, Any]]
    """The processes, directories and faults that the drill has created, and when it removed them."""
    operations: Sequence[str]
    """The ids of the operations that the drill has run."""
    people: Sequence[Any]
    """The people who took part, with the requester and the approvers."""
    facts: Mapping[str, Any]
    """Further observations, as texts by name."""
    findings: Sequence[str]
    """Sentences that say what is wrong. If a fault could not be lifted, its command is here."""
    hints: Sequence[str]
    """What every restore leaves for you to do, such as restarting agents. Hints do not change the outcome."""
    duration_s: float
    plan: Mapping[str, Any] = ABSENT
    """The [scenario](docs/reference/scenarios.md) with all its defaults. The field appears only with `--dry-run`."""


class LastDrill(Answer, heading="The last drill"):
    cluster: str
    scenario: str
    operation: str | None
    """The id of the last drill."""
    outcome: str | None
    """The verdict of the last drill."""
    held_at: datetime | None
    """The time of the last drill."""
    within_s: float | None
    """The longest time between two drills that the inventory allows."""
    due: str | None
    """Why the drill is due. It is null if it is not due."""


class ListedScenario(Answer):
    scenario: str
    title: str
    """What happens in it."""
    faults: bool
    """True if it causes faults on the cluster."""


class DrillList(Answer, heading="quorate drill ls, due, validate"):
    scenarios: Sequence[ListedScenario] = ()
    """The scenarios that come with Quorate. Only `ls` has this field."""
    drills: Sequence[LastDrill] = ()
    """The [last drill](#the-last-drill) of each cluster and scenario that has run or is required. Only `ls` has this
    field."""
    error: ErrorAnswer | None = None


class DueDrills(Answer):
    due: Sequence[LastDrill] = ()
    """The same for the [drills](#the-last-drill) that are due. Only `due` has this field."""
    error: ErrorAnswer | None = None


class ValidatedScenario(Answer):
    scenario: str
    """The name of the scenario in the file. Only `validate` has this field."""
    checks: Sequence[str] = ()
    """The checks of the inventory that the file names. Only `validate` has this field."""
    file: Path
    """The file that was checked. Only `validate` has this field."""
    error: ErrorAnswer | None = None


def build_drill_list(scenarios: Iterable[Scenario], drills: Iterable[DrillCoverage]) -> DrillList:
    listed = [ListedScenario.build_from(each) for each in scenarios]
    return DrillList(scenarios=listed, drills=build_last_drills(drills))


def build_last_drills(drills: Iterable[DrillCoverage]) -> list[LastDrill]:
    return [
        LastDrill.build_from(
            drill,
            operation=drill.operation or None,
            outcome=drill.verdict or None,
            held_at=drill.held,
            due=drill.why_due or None,
        )
        for drill in drills
    ]
