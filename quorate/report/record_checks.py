"""Build the checks of a report: expected and observed values from the record and the manifest."""

from collections.abc import Iterator

from quorate.backup.catalogue import Manifest
from quorate.common.times import format_utc_time
from quorate.drill.verdict import check_api_served
from quorate.engine.recovery_times import Check
from quorate.etcd.key_differences import describe_changed_kinds, summarize_routine_changes
from quorate.report.audit_acts import RecordedAct
from quorate.report.document import AuditTrail
from quorate.report.input import ReportInput
from quorate.runbooks.row import INCOMPLETE
from quorate.runbooks.table import get_runbook
from quorate.undelete.runbook import COMPARE_STEP

NOT_REACHED = "not reached"
SHORT_DIGEST_LENGTH = 16


def build_report_checks(evidence: ReportInput, trail: AuditTrail) -> tuple[Check, ...]:
    return (*check_operation(evidence), *check_manifest(evidence), check_audit_trail(trail))


def check_operation(evidence: ReportInput) -> tuple[Check, ...]:
    if evidence.drill:
        return evidence.drill.checks
    if evidence.abilities.restores_cluster:
        return tuple(check_restore(evidence))
    if evidence.abilities.proves_backup:
        return tuple(check_proof(evidence))
    if evidence.abilities.restores_deleted and evidence.word in {get_runbook(evidence.kind).success, INCOMPLETE}:
        return tuple(check_undelete(evidence))
    return tuple(check_steps(evidence))


def check_restore(evidence: ReportInput) -> Iterator[Check]:
    yield check_plan_digest(evidence)
    if not (evidence.plan and (first := evidence.plan.chosen.first_member)):
        yield check_step(evidence, "compare", "content-equal", "every node staged the same content")
        verified = "ids, keys, HashKV at one revision, a write through every member"
    else:
        if first.waiting:
            yield check_step(evidence, "agree", "content-equal", "HashKV at one revision, a write through each voter")
        verified = f"ids, revision, alarms and a write on {first.member}"
    yield check_step(evidence, "verify", "etcd-verified", verified)
    result, plan = evidence.stepped, evidence.plan
    if result:
        served, mark = result.served_revision, plan.high_water if plan else None
        above = (
            f"higher than every earlier revision ({mark})"
            if mark is not None
            else "higher than every earlier revision"
        )
        good = None if served is None or mark is None else served > mark
        yield Check("revision-above", above, str(served) if served is not None else NOT_REACHED, good)
        new, old = result.cluster_id, result.previous_cluster_id
        other = f"another one than {old or 'before'}"
        yield Check("cluster-id-new", other, new or NOT_REACHED, (new != old) if new else None)
    if any(each.id == "verify-api" for each in (result.steps if result else ())):
        yield check_step(evidence, "verify-api", "api-verified", "every API server ready, and a write through one")
    if result and (result.differences is not None or result.undiffered):
        yield Check(
            "differences-known",
            "the differences to the state before are known by kind",
            result.undiffered or describe_key_differences(evidence),
            None if result.undiffered else True,
        )


def describe_key_differences(evidence: ReportInput) -> str:
    differences = (evidence.stepped.differences if evidence.stepped else None) or ()
    kinds = [f"{each.subject}: {change}" for each in describe_changed_kinds(differences) for change in each.changes]
    return "; ".join(filter(None, (*kinds, summarize_routine_changes(differences)))) or "none"


def check_plan_digest(evidence: ReportInput) -> Check:
    """Check that the approved digest is that of the plan on record."""
    expected = evidence.plan.chosen.digest() if evidence.plan else ""
    given = [find_approved_digest(act) for act in evidence.acts if act.step == "approval" and act.done]
    observed = ", ".join(dict.fromkeys(filter(None, given)))
    good = None if not expected or not observed else observed == expected
    wanted = f"the recorded plan, {expected[:SHORT_DIGEST_LENGTH]}…" if expected else "the recorded plan"
    return Check(
        "plan-approved", wanted, f"{observed[:SHORT_DIGEST_LENGTH]}…" if observed else "no approval on record", good
    )


def find_approved_digest(act: RecordedAct) -> str:
    words = list(act.argv)
    return words[words.index("--digest") + 1] if "--digest" in words[:-1] else ""


def check_step(evidence: ReportInput, key: str, name: str, expected: str) -> Check:
    spell = evidence.steps_between(key)
    if spell and evidence.reached(key):
        return Check(name, expected, f"reached by {format_utc_time(spell[1])}", passed=True)
    failed = evidence.stepped and any(each.id == key and each.state == "failed" for each in evidence.stepped.steps)
    return Check(name, expected, "the step failed" if failed else NOT_REACHED, False if failed else None)


def check_proof(evidence: ReportInput) -> Iterator[Check]:
    """Compare the record of a proof with the manifest once more."""
    findings = [str(each) for each in evidence.outcome.get("findings") or ()]
    proved = evidence.word in {"proved", "degraded"} if evidence.word else None
    said = "; ".join(findings) if proved is False and findings else evidence.word or NOT_REACHED
    yield Check("restored-as-manifest", "the data of an etcd started from it equals the manifest", said, proved)
    facts, wanted = evidence.outcome.get("facts") or {}, get_manifest_figures(evidence.provenance.manifest)
    for name, what in (("content", "content digest"), ("hash", "HashKV"), ("revision", "revision")):
        if name in facts:
            value = wanted.get(name)
            expected = f"the {what} of the manifest, {value or 'which is not available'}"
            yield Check(f"restored-{name}", expected, str(facts[name]), str(facts[name]) == value if value else None)
    yield from check_api_served(evidence.outcome.get("unserved"), facts)


def get_manifest_figures(manifest: Manifest | None) -> dict[str, str]:
    if manifest is None:
        return {}
    content = {"content": manifest.content.digest} if manifest.content else {}
    hashed = {"hash": str(manifest.hash_kv.hash)} if manifest.hash_kv else {}
    return {**content, **hashed, "revision": str(manifest.revision)}


def check_undelete(evidence: ReportInput) -> Iterator[Check]:
    """Show what the comparison has found, in place of the fact that it has run."""
    yield from (each for each in check_steps(evidence) if not each.id.startswith(f"{COMPARE_STEP.key}@"))
    if evidence.stepped and (done := evidence.stepped.undeleted):
        subjects = ", ".join(dict.fromkeys(each.subject for each in (*done.failed, *done.lost)))
        yield Check("nothing-lost", "nothing is missing or different", subjects or "no loss on record", not subjects)


def check_steps(evidence: ReportInput) -> Iterator[Check]:
    """Check that each step was done, for runbooks without checks of their own."""
    for each in evidence.stepped.steps if evidence.stepped else ():
        good = {"done": True, "failed": False}.get(each.state)
        yield Check(f"{each.id}@{each.host}", "done", each.state, good)


def check_manifest(evidence: ReportInput) -> Iterator[Check]:
    manifest = evidence.provenance.manifest
    if manifest is None:
        return
    if evidence.abilities.stores_backup:
        yield from check_backup_manifest(manifest, evidence)
    if evidence.provenance.signature:
        yield Check(
            "manifest-signed", "a trusted signature", evidence.provenance.signature, evidence.provenance.signed
        )


def check_backup_manifest(manifest: Manifest, evidence: ReportInput) -> Iterator[Check]:
    """List what the manifest says was proved before it was written, and check that the record agrees."""
    yield Check("trailer", "the hash from etcd matches the data", manifest.db_sha256, manifest.verification.trailer)
    yield Check(
        "read-back",
        "the store returns the data that was sent",
        manifest.stored_sha256,
        manifest.verification.read_back,
    )
    opened = manifest.verification.decrypted
    said = "decrypted and compared" if opened else "no identity here could decrypt it"
    yield Check("opened", "an identity decrypts it", said if manifest.encryption else "not encrypted", opened or None)
    if manifest.hash_kv:
        observed = f"{manifest.hash_kv.hash} at revision {manifest.hash_kv.revision}"
        yield Check("hash-kv", "the members' HashKV at its revision", observed, passed=True)
    else:
        yield Check("hash-kv", "the members' HashKV at its revision", "not measured", passed=None)
    if manifest.pages:
        torn = manifest.pages.torn
        pages = f"{manifest.pages.used} in use and sound, {torn} free ones damaged"
        yield Check("pages", "every page in use can be read", pages, passed=True)
    same = evidence.outcome.get("sha256") == manifest.sha256
    yield Check("record-agrees", "the record and the manifest have the same sha256", manifest.sha256, same)


def check_audit_trail(trail: AuditTrail) -> Check:
    expected = "sealed, and no record changed, missing or reordered"
    if trail.broken:
        return Check("audit-trail", expected, "; ".join(trail.broken), passed=False)
    if not trail.chains:
        return Check("audit-trail", expected, "there is no audit trail", passed=None)
    sealing = "sealed" if trail.sealed else "not sealed yet"
    return Check("audit-trail", expected, f"{trail.records} records, {sealing}", trail.sealed or None)
