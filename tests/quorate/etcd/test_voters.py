"""The quorum is counted from etcd's own list of members."""

from dataclasses import replace

from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.rules import collect_findings
from quorate.etcd.members import ListedMember
from quorate.rolling.membership_context import MembershipContext, add_leaving_members
from quorate.rolling.scale import plan_scale
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.rolling.rolling_states import observe, refused, request, row, settings, step_keys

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


def test_advice_for_a_voter_that_never_started_leads_to_a_plan_that_removes_it() -> None:
    rows = (*map(row, "abc"), UNSTARTED)
    seen = observe(members=rows)
    (finding,) = collect_findings(DiagnosisContext("demo", settings(), seen, BACKUP_TIME))
    assert str(finding.advice).startswith("quorate scale demo --remove f00 --dry-run")
    asked = request(add_leaving_members(settings(), rows, ("f00",)), remove=("f00",))
    plan = plan_scale(MembershipContext(asked, seen, {}))
    assert (refused(plan), step_keys(plan, "remove")) == ([], ["remove:f00"])


def test_unknown_voter_stays_a_finding_beside_a_member_that_has_not_joined() -> None:
    seen = observe(new="e", members=tuple(map(row, "abcd")))
    findings = collect_findings(DiagnosisContext("demo", settings("abce"), seen, BACKUP_TIME))
    (finding,) = (each for each in findings if each.id == "voter-unknown")
    assert finding.message == "the cluster has 4 voters and needs 3, the inventory has 3 of them"
    assert finding.evidence == "the voter d is not in the inventory; `scale` would also add e, which has not joined"
