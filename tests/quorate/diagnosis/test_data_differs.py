"""What a backup has seen of members that differ is a finding until one of them was replaced."""

from pathlib import Path

import pytest

from quorate.backup.catalogue import ManifestMember
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.rules import collect_findings
from quorate.etcd.consistency_checks import compare_member_hashes
from quorate.etcd.members import HashKV
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.cluster_states import HEALTHY
from tests.support.cluster.demo_cluster import inventory
from tests.support.state_changes import change_state


@pytest.mark.parametrize(
    ("backed_up", "hashes", "found"),
    [("123", (7, 7), []), ("123", (7, 8), ["data-differs"]), ("124", (7, 8), [])],
)
def test_differing_members_are_a_finding_until_one_is_replaced(
    backed_up: str, hashes: tuple[int, int], found: list[str], tmp_path: Path
) -> None:
    mine, other = (HashKV(each, 41, 0) for each in hashes)
    findings = compare_member_hashes("a", mine, {"b": other}).findings
    peers = tuple(
        ManifestMember(name=name, id=each, peer_urls=()) for name, each in zip("abc", backed_up, strict=True)
    )
    outcome = "degraded" if findings else "verified"
    newest = manifest().model_copy(update={"findings": findings, "outcome": outcome, "members": peers})
    seen = change_state(HEALTHY, manifests=(newest,))
    told = collect_findings(DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME))
    assert [each.id for each in told] == found
    assert all(str(each.advice) == "quorate replace-member demo --odd-one-out" for each in told)
