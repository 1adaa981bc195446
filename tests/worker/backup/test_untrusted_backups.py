"""A newer backup of an untrusted signer is named wherever the newest backup is chosen, and is never chosen."""

from datetime import timedelta
from pathlib import Path

import pytest
import yaml

from quorate.backup.catalogue import Manifest
from quorate.backup.signatures import find_untrusted_backups, list_untrusted_backups, sign_manifest
from quorate.cluster.state import ClusterState
from quorate.common.ssh_signatures import format_fingerprint
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.recovery_options import offer_backup_restore
from quorate.diagnosis.rules import diagnose_backups
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.restore.runbook import plan_restore
from tests.support.backup.manifests import manifest
from tests.support.backup.signing import FOREIGN_KEY, OWN_SIGNERS, SIGNING_KEY
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.surveyed_cluster import SurveyedCluster
from tests.support.state_changes import change_state
from worker.service.doctor.protection import check_other_signers

TRUST = (SIGNING_KEY.public_key,)
BOTH_KEYS = {"trust": [*TRUST, FOREIGN_KEY.public_key]}
FINGERPRINT = format_fingerprint(FOREIGN_KEY.public_key)
OLDER, NEWER = sign_manifest(manifest(41), SIGNING_KEY), sign_manifest(manifest(42), FOREIGN_KEY)


def read_trust_line(text: str) -> object:
    return yaml.safe_load(text.rpartition("to this line:")[2])


def with_backups(seen: ClusterState, *manifests: Manifest) -> ClusterState:
    return change_state(seen, manifests=manifests, untrusted=dict(find_untrusted_backups(manifests, OWN_SIGNERS)))


@pytest.fixture
def case(tmp_path: Path) -> DiagnosisContext:
    whole = inventory(tmp_path)
    settings = whole.clusters["demo"].model_copy(update={"trust": TRUST})
    seen = SurveyedCluster(tmp_path).surveyor().survey("demo", settings, whole.stores["here"])
    (own,) = seen.manifests
    later = own.model_copy(update={"revision": own.revision + 1, "id": f"{own.id}1", "signature": ""})
    seen = with_backups(seen, own, sign_manifest(later, FOREIGN_KEY))
    return DiagnosisContext("demo", settings, seen, own.created_at + timedelta(seconds=90))


def test_way_to_recover_names_newer_backup_and_offers_the_trusted_one(case: DiagnosisContext) -> None:
    own, newer = case.seen.manifests
    way = offer_backup_restore(case)
    assert way
    assert way.what.startswith(f"restore {own.id}, the newest backup of a trusted signer")
    assert all(each in way.loses for each in (f"quorate snapshots show {newer.id}", "1 min old", FINGERPRINT))
    assert way.command == f"quorate restore demo --snapshot {own.id}"


def test_plan_names_newer_backup_and_keeps_its_digest(case: DiagnosisContext, tmp_path: Path) -> None:
    own, newer = case.seen.manifests
    for snapshot in ("latest", own.id):
        request = OperationRequest(
            "restore-1",
            "demo",
            case.settings,
            inventory(tmp_path).stores["here"],
            "ann",
            RestoreOptions(snapshot=snapshot),
        )
        plan, plain = plan_restore(request, case.seen), plan_restore(request, with_backups(case.seen, own))
        (added,) = (each for each in plan.losses if "NEWER" in each)
        assert (newer.id in added, FINGERPRINT in added) == (True, True)
        assert plan.chosen.digest() == plain.chosen.digest()


def test_finding_and_doctor_give_the_line_to_paste(case: DiagnosisContext) -> None:
    (finding,) = (each for each in diagnose_backups(case) if each.id == "manifest-unsigned")
    (check,) = check_other_signers("demo", case.settings, case.seen)
    assert read_trust_line(finding.evidence) == read_trust_line(check.evidence) == BOTH_KEYS
    assert (check.state, check.additions) == ("WARN", ())


def test_false_signature_offers_no_key_and_hides_no_other_backup() -> None:
    forged = manifest(43).model_copy(update={"signature": NEWER.signature})
    reasons = find_untrusted_backups((OLDER, NEWER, forged), OWN_SIGNERS)
    found = list_untrusted_backups((OLDER, NEWER, forged), reasons, (OLDER,))
    assert [(each.manifest, each.signer_key) for each in found] == [(forged, ""), (NEWER, FOREIGN_KEY.public_key)]
    assert list_untrusted_backups((NEWER,), reasons, (manifest(44),)) == ()


def test_commands_lead_from_latest_to_a_line_that_makes_the_backup_count(tmp_path: Path, capsys: Capture) -> None:
    cli = InProcessCli(tmp_path, capsys)
    plain = cli.config.read_text()
    cli.config.write_text(f'{plain}    trust: ["{TRUST[0]}"]\n')
    cli.keep_snapshot(OLDER)
    cli.keep_snapshot(NEWER)
    _, out, err = cli("snapshots", "show", "demo/latest")
    assert (OLDER.id in out, f"quorate snapshots show {NEWER.id}" in err) == (True, True)
    rows = cli("snapshots", "ls", "demo")[1].splitlines()
    assert [row.split()[0] for row in rows if "UNTRUSTED" in row] == [NEWER.id]
    cli.config.write_text(plain + cli("snapshots", "show", NEWER.id)[1].splitlines()[-1])
    _, out, err = cli("snapshots", "show", "demo/latest")
    assert (NEWER.id in out, err) == (True, "")


def test_fingerprint_in_trust_says_where_the_key_is(tmp_path: Path, capsys: Capture) -> None:
    cli = InProcessCli(tmp_path, capsys)
    cli.config.write_text(f'{cli.config.read_text()}    trust: ["{FINGERPRINT}"]\n')
    code, _, err = cli("snapshots", "ls")
    assert (code, "quorate snapshots show ID" in err) == (2, True)
