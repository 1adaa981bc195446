"""After a restore by hand the cluster has another id, and no record links it with the id of its backups."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from quorate.backup.catalogue import LATEST, find_backup
from quorate.cluster.state import ClusterState
from quorate.common.errors import BadInput
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.recovery_options import offer_backup_restore
from quorate.diagnosis.rules import collect_findings
from quorate.etcd.members import ListedMember
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.cluster_states import HEALTHY
from tests.support.cluster.demo_cluster import etcd_status, inventory
from tests.support.state_changes import change_state
from worker.service.diagnosis.cluster_health import ClusterHealth, summarize_health
from worker.service.diagnosis.overview import Overview, ServerState
from worker.service.json.overview import build_cluster_answer

BACKUP = manifest()


def restore_by_hand(tmp_path: Path, seen: ClusterState = HEALTHY) -> DiagnosisContext:
    cluster = inventory(tmp_path).clusters["demo"]
    rows = tuple(ListedMember(f"{each.name}9", f"{each.name}-new", each.peer_urls, ()) for each in cluster.members)
    etcd = {name: replace(etcd_status(f"{name}9", members=rows), cluster_id="c2") for name in "abc"}
    return DiagnosisContext("demo", cluster, replace(seen, etcd=etcd), BACKUP_TIME)


def test_backup_from_before_a_restore_by_hand_is_shown_with_a_warning(tmp_path: Path) -> None:
    case = restore_by_hand(tmp_path)
    (finding,) = collect_findings(case)
    assert (finding.id, finding.level, str(finding.advice)) == ("backup-other-id", "WARN", "quorate backup demo")
    assert f"{BACKUP.id} has the cluster id c1, and the members have c2" in finding.evidence
    summary = summarize_health(ClusterHealth(case, (finding,)))
    assert summary.format_newest_backup(summary.surveyed_at).endswith(" ago, other id")
    shown = build_cluster_answer(summary, Overview((summary,), ServerState())).to_json()
    assert (shown["newest_backup"]["snapshot"], shown["backup_has_other_id"]) == (BACKUP.id, True)


def test_old_backup_with_another_id_is_a_failure(tmp_path: Path) -> None:
    (finding,) = collect_findings(replace(restore_by_hand(tmp_path), now=BACKUP_TIME + timedelta(days=3)))
    assert (finding.id, finding.level) == ("backup-other-id", "FAIL")


def test_first_backup_after_a_restore_by_hand_ends_the_warning(tmp_path: Path) -> None:
    case = restore_by_hand(tmp_path, change_state(HEALTHY, manifests=(BACKUP, manifest(cluster_id="c2"))))
    assert (collect_findings(case), case.newest) == ((), manifest(cluster_id="c2"))


def test_backup_with_another_id_is_offered_by_its_name(tmp_path: Path) -> None:
    way = offer_backup_restore(restore_by_hand(tmp_path))
    assert way
    assert way.command == f"quorate restore demo --snapshot {BACKUP.id}"


def test_latest_names_the_backup_with_another_id_and_does_not_choose_it() -> None:
    with pytest.raises(BadInput, match=f"The newest is {BACKUP.id} with the id c1, and the cluster has c2"):
        find_backup((BACKUP,), LATEST, "demo", {"c2"})
