"""The quorum is counted from etcd's own list of members."""

from dataclasses import replace

from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.rules import collect_findings
from quorate.etcd.members import ListedMember
from tests.support.manifests import BACKUP_TIME
from tests.support.rolling_states import observe, row, settings

UNSTARTED = ListedMember("f00", "", ("https://10.0.0.9:2380",), ())


def test_voter_that_never_started_is_counted_named_and_offered_first() -> None:
    seen = replace(observe("a", members=(row("a"), UNSTARTED), leader=""), reads={})
    (lost,) = collect_findings(DiagnosisContext("demo", settings("a"), seen, BACKUP_TIME))
    assert lost.message == "quorum is lost: 1 of 2 members answer, 2 are needed"
    assert lost.evidence == "the voter at https://10.0.0.9:2380 was added and never started"
    assert [way.id for way in lost.ways] == ["start-added", "from-member", "backup"]


def test_voter_outside_the_inventory_is_a_finding_while_the_quorum_holds() -> None:
    seen = observe(members=tuple(map(row, "abcd")))
    (finding,) = collect_findings(DiagnosisContext("demo", settings(), seen, BACKUP_TIME))
    assert (finding.id, finding.evidence) == ("voter-unknown", "the voter d is not in the inventory")
    assert (seen.voters, seen.quorum) == (4, 3)


def test_learner_does_not_count() -> None:
    assert observe(members=(*map(row, "abc"), row("d", learner=True))).quorum == 2


def test_list_of_another_cluster_does_not_count() -> None:
    assert observe(down="bc", members=(row("a"),), cluster_id="beef").quorum == 2
