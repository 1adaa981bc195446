"""Findings about one of several stores: it cannot be read, or it lacks what the others have."""

from collections.abc import Iterator

from quorate.advice import advise
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding


def diagnose_single_stores(case: DiagnosisContext) -> Iterator[Finding]:
    """Both are warnings, because backups and restores go on with the stores that work."""
    listing = case.seen.backups
    for name, reason in listing.unread_stores.items():
        message = f"the store {name} cannot be read"
        yield Finding("store-unreachable", "WARN", message, reason, advise("doctor", case.name))
    for gap in listing.gaps:
        evidence = f"the daemon delivers this as soon as it can; the last error: {gap.error}"
        yield Finding("store-incomplete", "WARN", gap.describe(), evidence, advise("snapshots ls", case.name))
