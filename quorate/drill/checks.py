"""Turn the results of a drill's operations into checks with expected and observed values."""

from collections.abc import Iterator, Mapping

from quorate.advice import advise
from quorate.converge import ActRun
from quorate.drill.targets import UNREACHABLE_ENDPOINT
from quorate.engine.operation import OperationResult
from quorate.engine.recovery_times import Check
from quorate.monitoring.notifications import SEVERITY_BY_OUTCOME
from quorate.runbook_table import get_runbook
from quorate.runbooks.backup import BackupResult
from quorate.runbooks.drill import DamagedBackup, DrillRequest, KeyFingerprint
from quorate.runbooks.prove import ProveResult
from quorate.scenario.fault import REPLACED_FILE_NOTE, HiddenFiles
from quorate.scenario.fields import Mistake
from quorate.text.released_strings import format_decision, parse_decisions


def check_operation_outcome(stage: str, ended: OperationResult) -> Check:
    """Check that the operation ended with the outcome that it is for."""
    kind = ended.operation.rpartition("-")[0]
    said = f"{ended.outcome}: {ended.error.message}" if ended.error else str(ended.outcome)
    expected = get_runbook(kind).success
    return Check(f"{stage}: {kind}", str(expected), said, ended.outcome == expected)


def list_manual_decisions(ended: OperationResult) -> tuple[str, ...]:
    """Report holds that a person had to resolve: in a real outage at night none may be available."""
    decided = [format_decision(each) for each in parse_decisions(ended.decisions) if each.step]
    return (f"{ended.operation} was held and needed a person to continue: {'; '.join(decided)}",) if decided else ()


def check_files_unchanged(stage: str, laid: HiddenFiles, ran: tuple[ActRun, ...]) -> Check:
    """Check that the laid files equal the original ones, as compared by the node when it put them back."""
    expected = f"all {len(laid.files)} are the same as before"
    compared = [each.tail for each in ran if each.act == str(laid.compare)]
    if not compared:
        return Check(
            f"{stage}: files", expected, "not compared: the node had already removed the fault by itself", None
        )
    others = [line for tail in compared for line in tail.splitlines() if line.startswith(REPLACED_FILE_NOTE)]
    return Check(
        f"{stage}: files", expected, "; ".join(others) or f"{len(laid.files)} of {len(laid.files)}", not others
    )


def check_reboot(stage: str, member: str, boots: tuple[str, str], absence: str) -> Check:
    """`boots` are the ids before and after the reboot, and `absence` says why the member is not back."""
    expected = f"{member} boots, and starts etcd by itself"
    observed = absence or f"etcd runs, and the boot id has changed from {boots[0]} to {boots[1]}"
    return Check(f"{stage}: rebooted", expected, observed, not absence)


def check_keys_restored(
    stage: str, before: KeyFingerprint, deleted: KeyFingerprint, after: KeyFingerprint
) -> tuple[Check, ...]:
    """Check that the keys are back. A restore keeps the revision of each key, so equal digests mean equal keys."""
    expected, observed = (f"{each.keys} keys, {each.digest[:12]}" for each in (before, after))
    gone = Check(f"{stage}: deleted", "no key is left", f"{deleted.keys} left of {before.keys}", deleted.keys == 0)
    return (gone, Check(f"{stage}: keys back", expected, observed, before == after and before.keys > 0))


def check_backup_outcome(stage: str, ended: BackupResult) -> Check:
    said = "; ".join((ended.outcome, *ended.findings))
    return Check(f"{stage}: backup", "verified", said, ended.outcome in {"verified", "degraded"})


def check_backup_without_store(stage: str, said: str, *, is_stored: bool, has_copies: bool) -> Check:
    """Check that a backup names the address of its unreachable store, and that it succeeds only with a copy."""
    return Check(
        f"{stage}: backup",
        f"it {'reaches another store' if has_copies else 'fails'} and names {UNREACHABLE_ENDPOINT}",
        said,
        UNREACHABLE_ENDPOINT in said and is_stored == has_copies,
    )


def describe_manual_restore(request: DrillRequest, mistake: Mistake) -> str:
    """Describe what a person has to do if the drill ended between the mistake and the restore."""
    override = ("--override-gate", "quorum-healthy", "--reason", request.operation)
    restore = advise("restore", request.cluster, "--snapshot", "latest", *override)
    return f"keys below {mistake.prefix} may be missing: {restore}"


def check_moment_served(proof: ProveResult) -> Iterator[Check]:
    """Check the newest moment of the change log, if the proof was asked for it."""
    expected = "the change log is sound, and the sandbox serves its newest moment"
    if proof.moment_problem:
        yield Check("moment-served", expected, proof.moment_problem, passed=False)
    elif proof.moment:
        yield Check("moment-served", expected, f"revision {proof.moment.revision}", passed=True)


def check_api_served(unserved: str | None, facts: Mapping[str, str]) -> tuple[Check, ...]:
    """Check the API server on the restored data; empty if none was requested."""
    if unserved is None:
        return ()
    expected = "an API server on the restored data is ready and reads every namespace and Secret"
    observed = (
        f"ready after {facts.get('readyz_s')} s, {facts.get('namespaces')} namespaces, {facts.get('secrets')} Secrets"
    )
    return (Check("api-served", expected, unserved or observed, not unserved),)


def check_damaged_backup_refused(stage: str, spoiled: DamagedBackup, proof: ProveResult) -> tuple[Check, ...]:
    """Check that a damaged backup was quarantined, an alarm sent, and the previous backup counts as newest."""
    said = "; ".join((proof.outcome, proof.snapshot, *proof.findings))
    bad, newest = proof.outcome == "unsound" and proof.snapshot == spoiled.twin, proof.newest or "no backup counts"
    rings = SEVERITY_BY_OUTCOME.get(proof.outcome, "nothing")
    observed = f"the outcome {proof.outcome} is reported as {rings}"
    return (
        Check(f"{stage}: refused", f"{spoiled.twin} is reported as unsound", said, bad),
        Check(f"{stage}: the one before", spoiled.sound, newest, newest == spoiled.sound),
        Check(f"{stage}: the alarm", "every webhook receives it, as critical", observed, rings == "critical"),
    )
