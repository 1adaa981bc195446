"""The conditions that the daemon waits for before it starts a remedy, and the findings that show it."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from quorate.diagnosis.finding import Finding
from quorate.inventory.remedy_policy import FaultKind


@dataclass(frozen=True, slots=True)
class RemedyWait:
    """The wait of one remedy, as of the daemon's survey at the time `surveyed`."""

    fault: FaultKind
    member: str
    surveyed: float
    earliest: float
    waits_for: str = ""


def add_remedy_wait(finding: Finding, waits: Iterable[RemedyWait]) -> Finding:
    remedy = finding.remedy
    for wait in waits:
        if remedy and (wait.fault, wait.member) == (remedy.fault, remedy.member):
            earliest_at = datetime.fromtimestamp(round(wait.earliest), UTC)
            return replace(finding, remedy=replace(remedy, earliest_at=earliest_at, waits_for=wait.waits_for))
    return finding
