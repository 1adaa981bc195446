"""What it means for a cluster that no daemon runs, or that the daemon does not run the operation on its nodes."""

from collections.abc import Sequence
from dataclasses import replace

from quorate.common.advice import Advice, advise
from quorate.diagnosis.advisor import START_DAEMON
from quorate.diagnosis.finding import Finding


def add_missing_daemon(findings: Sequence[Finding], *, has_schedule: bool) -> tuple[Finding, ...]:
    """Report that scheduled backups are not taken, and that an operation was interrupted."""
    evidence = "the inventory has `backup.schedule`, but only a daemon takes these backups"
    missing = Finding("no-daemon", "WARN", "no daemon runs, so no scheduled backup is taken", evidence, START_DAEMON)
    return (*map(mark_interrupted, findings), *([missing] if has_schedule else []))


def mark_interrupted(finding: Finding) -> Finding:
    if finding.id not in {"admission-fence", "controllers-paused"}:
        return finding
    advice = START_DAEMON.with_comment("the daemon continues the undelete")
    return replace(finding, message=f"an undelete was interrupted: {finding.message}", advice=advice)


def advise_adoption(
    findings: Sequence[Finding], cluster: str, claim: str, instead: Advice | None = None
) -> tuple[Finding, ...]:
    """Replace the advice to watch an operation that the daemon does not run: there is nothing to watch."""
    watch = advise("watch", claim)
    adopt = advise("adopt", cluster, comment=f"this daemon does not run {claim}; only if no other daemon does")
    return tuple(replace(each, advice=instead or adopt) if each.advice == watch else each for each in findings)
