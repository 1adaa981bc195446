"""The remedy of a finding in words."""

from quorate.diagnosis.finding import Remedy
lazy from quorate.diagnosis.remedy_guards import get_least_wait_s


def describe_remedy(remedy: Remedy) -> str:
    start = describe_remedy_start(remedy) if remedy.mode == "act" else "it asks first"
    title = f"remedy, {remedy.advice.comment}" if remedy.advice.comment else "remedy"
    return f"{title}: {remedy.runbook}, {len(remedy.steps)} steps; {start}"


def describe_remedy_start(remedy: Remedy) -> str:
    """Say when the daemon starts a remedy by itself, and what keeps it from doing so."""
    if remedy.earliest_at is None:
        minutes = get_least_wait_s(remedy.fault) / 60
        return f"the daemon starts it after it has seen the fault for {minutes:.0f} minutes, at the earliest"
    obstacles = f"; it waits because of {remedy.waits_for}" if remedy.waits_for else ""
    return f"the daemon starts it at {remedy.earliest_at:%H:%M} UTC at the earliest{obstacles}"
