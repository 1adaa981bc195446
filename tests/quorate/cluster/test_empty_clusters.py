"""What an operator is told where members hold different things, or cannot be read: the data that was comes first."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from quorate.cluster.data_source import find_member_source
from quorate.cluster.late_answers import describe_unreadable_members
from quorate.cluster.state import ClusterState, Lineage
from quorate.common.errors import CommandFailed, CredentialUnreadable, LoginRefused, NoAnswer, TlsRefused, Unreachable
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.quorum import get_quorum_state
from quorate.diagnosis.rules import collect_findings
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.members import EtcdStatus
from quorate.inventory.machines import Component
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.supervision.systemd import SystemdUnit
from quorate.restore.gates import list_restore_gates
from quorate.restore.thaw import plan_thaw
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import LIVE, etcd_status, inventory
from tests.support.operations_on_fakes import OperationsOnFakes
from tests.support.state_changes import build_state, change_state

FAR = 10**9
ARGV = ("/usr/bin/etcd",)
DB = {f"{LIVE}/member/snap/db": PathState("regular file", "etcd:etcd", "600", "1", 10**6)}
SILENT = NoAnswer("connection refused")
BEFORE = manifest(800, "c0")
BACKUP = manifest(FAR + 850, "c1").model_copy(update={"created_at": BACKUP_TIME + timedelta(hours=1)})
RESTORED = (Lineage("restore-1", "c0", "c1", FAR + 800),)


def node(state: str = "active", *, frozen: bool = False, listens: bool = True) -> NodeState:
    """With data."""
    runs = state == "active"
    bar = SystemdUnit("etcd", "etcd.service")
    drop_ins = (bar.drop_in,) if frozen else ()
    unit = UnitState("etcd.service", "loaded", state, pid=7 if runs else 0, argv=ARGV, drop_ins=drop_ins)
    flag = {bar.flag: PathState("regular file", "root:root", "600", "1", 0)}
    ports = frozenset({11}) if runs and listens else frozenset[int]()
    return NodeState(now=1.0, units={"etcd.service": unit}, paths={**DB, **(flag if frozen else {})}, listening=ports)


def log(cluster_id: str, revision: int, index: int, term: int = 2) -> LogPosition:
    return LogPosition(cluster_id, "1", term, index, index, revision)


WIPED, SURVIVOR = log("c0", 25, 61, term=5), log("c1", FAR + 900, 61)
FROZEN = build_state(
    nodes=dict.fromkeys("abc", node("inactive", frozen=True)),
    etcd=dict.fromkeys("abc", SILENT),
    manifests=(BEFORE, BACKUP),
    lineages=RESTORED,
    disks={"a": WIPED, "b": WIPED, "c": SURVIVOR},
)


@pytest.fixture
def settings(tmp_path: Path) -> Cluster:
    return inventory(tmp_path).clusters["demo"]


def case(seen: ClusterState, settings: Cluster) -> DiagnosisContext:
    return DiagnosisContext("demo", settings, seen, BACKUP_TIME + timedelta(hours=1))


def found(seen: ClusterState, settings: Cluster) -> dict[str, Finding]:
    return {each.id: each for each in collect_findings(case(seen, settings))}


def offered(seen: ClusterState, settings: Cluster, finding: str) -> list[tuple[str, str]]:
    return [(way.id, way.member) for way in found(seen, settings)[finding].ways]


def shut(member: str, seen: ClusterState, settings: Cluster) -> list[str]:
    gates = list_restore_gates(settings, seen, find_member_source(member, "demo", settings, seen)[1])
    return [gate.id for gate in gates if gate.id in {"newcomer", "not-the-newest", "lineage"}]


@pytest.mark.parametrize(("kind", "gates"), [(Unreachable.kind, ["not-the-newest"]), (CommandFailed.kind, [])])
def test_member_is_refused_if_the_link_broke_while_another_log_was_read(settings, kind, gates):
    seen = change_state(FROZEN, disks={"b": NoAnswer("it failed", kind), "c": SURVIVOR})
    assert shut("c", seen, settings) == gates


class TestEmptyClusterWithOldIds:
    def test_frozen_empty_cluster_leads_to_restore_from_survivor(self, settings: Cluster) -> None:
        findings = found(FROZEN, settings)
        assert {str(each.advice) for each in findings.values()} == {"quorate restore demo --from-member c"}
        assert "do not thaw it: a is at revision 25" in findings["frozen"].evidence
        assert offered(FROZEN, settings, "frozen") == [("from-member", "c"), ("backup", ""), ("suspect-state", "a")]

    def test_thaw_of_an_empty_cluster_needs_an_override(self, settings: Cluster, tmp_path: Path) -> None:
        offline = OperationsOnFakes(None, tmp_path)  # type: ignore[arg-type]
        request = replace(offline.request("thaw"), settings=settings)
        (gate,) = plan_thaw(request, FROZEN, {}).refusals
        assert (gate.id, "a is at revision 25" in gate.evidence) == ("impostor", True)
        assert plan_thaw(replace(request, overrides=("impostor",)), FROZEN, {}).refusals == ()

    def test_frozen_empty_cluster_does_not_lead_to_control_plane_start(self, settings: Cluster) -> None:
        component = Component(role="kube-apiserver", unit="kube-apiserver.service")
        whole = settings.model_copy(update={"control_plane": (component,)})
        assert {str(each.advice) for each in found(FROZEN, whole).values()} == {
            "quorate restore demo --from-member c"
        }

    def test_data_of_empty_cluster_is_refused_as_restore_source(self, settings: Cluster) -> None:
        assert {name: shut(name, FROZEN, settings) for name in "abc"} == {
            "a": ["newcomer"],
            "b": ["newcomer"],
            "c": [],
        }

    def test_empty_cluster_without_survivor_leads_to_backup_restore(self, settings: Cluster) -> None:
        seen = change_state(FROZEN, disks=dict.fromkeys("abc", WIPED))
        assert offered(seen, settings, "frozen") == [("backup", ""), ("suspect-state", "a")]

    def test_stopped_empty_cluster_is_not_started_again(self, settings: Cluster) -> None:
        seen = replace(FROZEN, nodes=dict.fromkeys("abc", node("inactive")))
        assert offered(seen, settings, "quorum-lost") == [
            ("from-member", "c"),
            ("backup", ""),
            ("suspect-state", "a"),
        ]

    def test_serving_empty_cluster_is_frozen_first(self, settings: Cluster) -> None:
        empty = etcd_status(cluster_id="c0", revision=25, raft_index=61)
        seen = change_state(
            FROZEN,
            nodes={"a": node(), "b": node(), "c": node("inactive")},
            etcd={"a": empty, "b": replace(empty, member_id="2"), "c": SILENT},
            reads={"a": 25, "b": 25},
            disks={"c": SURVIVOR},
        )
        findings = found(seen, settings)
        assert (list(findings), str(findings["impostor"].advice)) == (["impostor"], "quorate freeze demo")
        assert get_quorum_state(case(seen, settings)) == "impostor"
        stopped = replace(seen, nodes={**seen.nodes, "c": node("inactive", frozen=True)})
        assert {str(each.advice) for each in found(stopped, settings).values()} == {"quorate freeze demo"}

    def test_revision_clock_identifies_survivor_without_store(self, settings: Cluster) -> None:
        seen = change_state(
            FROZEN, manifests=(), lineages=(), store_error="no route", clock={"c0": 25, "c1": FAR + 880}
        )
        assert offered(seen, settings, "frozen") == [("from-member", "c"), ("suspect-state", "a")]

    def test_members_without_comparison_are_offered_with_remark(self, settings: Cluster) -> None:
        seen = change_state(FROZEN, manifests=(), lineages=(), store_error="no route")
        ways = found(seen, settings)["frozen"].ways
        assert [way.member for way in ways] == ["c", "a"]
        assert all("not compared with the backups: no route" in way.what for way in ways)


class TestReplacedCluster:
    OLD, NEW = log("c0", 845, 845, term=3), log("c1", FAR + 900, 217)

    def test_replaced_cluster_data_is_not_preferred_to_restored_data(self, settings: Cluster) -> None:
        seen = change_state(FROZEN, disks={"a": self.NEW, "b": self.OLD, "c": self.OLD})
        findings = found(seen, settings)
        assert str(findings["frozen"].advice) == "quorate restore demo --from-member a"
        assert "c0, which restore-1 has replaced; see a" in findings["frozen"].evidence
        assert {name: shut(name, seen, settings) for name in "abc"} == {
            "a": [],
            "b": ["not-the-newest"],
            "c": ["not-the-newest"],
        }

    def test_serving_replaced_cluster_is_frozen(self, settings: Cluster) -> None:
        old = etcd_status(cluster_id="c0", revision=845, raft_index=845)
        seen = change_state(
            FROZEN,
            nodes=dict.fromkeys("abc", node()),
            etcd={"a": etcd_status(cluster_id="c1", revision=FAR + 900, raft_index=217), "b": old, "c": old},
            reads=dict.fromkeys("abc", 845),
            disks={},
        )
        assert {str(each.advice) for each in found(seen, settings).values()} == {"quorate freeze demo"}


def test_member_in_replaced_cluster_is_replaced_while_majority_serves(settings: Cluster) -> None:
    """Its unit starts it again and again: the others refuse its messages, so it never answers."""
    seen = change_state(
        FROZEN,
        nodes={"a": node(), "b": node(), "c": node("activating")},
        etcd={each: etcd_status(each, cluster_id="c1", revision=FAR + 900, raft_index=61) for each in "ab"}
        | {"c": SILENT},
        reads=dict.fromkeys("ab", FAR + 900),
        disks={"c": WIPED},
    )
    lost = found(seen, settings)["member-lost"]
    assert str(lost.advice) == "quorate replace-member demo c"
    assert "another cluster, c0" in lost.ways[0].what


class TestUnreachableMembers:
    """Every unit is active: the cluster may well serve, only not us."""

    REASON = "it refuses the client certificate client.crt, which expired on 2026-11-20 10:45Z"

    def unseen(self, kind: str, reason: str = REASON, **changes: object) -> ClusterState:
        has_expired = (kind, reason) == (TlsRefused.kind, self.REASON)
        refused: dict[str, EtcdStatus | NoAnswer] = {
            name: NoAnswer(
                f"Status of {name} (https://{name}): {reason}",
                kind,
                has_expired_certificate=has_expired,
                problem=reason,
            )
            for name in "abc"
        }
        base = change_state(
            FROZEN, nodes=dict.fromkeys("abc", node()), etcd=refused, disks=dict.fromkeys("abc", SURVIVOR)
        )
        return change_state(base, **changes)  # type: ignore[arg-type]

    @pytest.mark.parametrize("kind", [TlsRefused.kind, LoginRefused.kind, CredentialUnreadable.kind])
    def test_cluster_that_refuses_client_is_not_reported_as_lost(self, kind: str, settings: Cluster) -> None:
        seen = self.unseen(kind)
        (finding,) = found(seen, settings).values()
        command = "rotate-certificates" if kind == TlsRefused.kind else "doctor"
        assert (finding.id, str(finding.advice), finding.ways) == ("unreadable", f"quorate {command} demo", ())
        assert get_quorum_state(case(seen, settings)) == "unknown"
        assert "a, b, c: it refuses the client certificate client.crt, which expired" in finding.message
        assert "do NOT restore" in finding.evidence
        gate = "auth-unproved" if kind == LoginRefused.kind else "unreadable"
        unseen = {each.id for each in list_restore_gates(settings, seen, BACKUP)} & {"auth-unproved", "unreadable"}
        assert unseen == {gate}  # whoever judges it names one gate

    def test_wrong_local_clock_is_named_with_refused_certificate(self, settings: Cluster) -> None:
        finding = found(self.unseen(TlsRefused.kind, asked_at=7201.0), settings)["unreadable"]
        assert "this machine's clock is 7200 s ahead of the nodes'" in finding.message
        assert str(finding.advice) == "quorate doctor demo"

    def test_stopped_members_count_as_down_despite_unusable_credentials(self, settings: Cluster) -> None:
        seen = self.unseen(CredentialUnreadable.kind, nodes=dict.fromkeys("abc", node("inactive")))
        assert found(seen, settings)["quorum-lost"].ways[0].id == "start"
        assert get_quorum_state(case(seen, settings)) == "lost"

    @pytest.mark.parametrize(
        ("states", "seen_as"),
        [
            (("active", "active", "active"), "unreadable"),
            (("active", "active", "inactive"), "quorum-lost"),
            (("activating", "activating", "activating"), "quorum-lost"),
        ],
    )
    def test_silent_listening_members_may_serve_other_clients(
        self, states: tuple[str, ...], seen_as: str, settings: Cluster
    ) -> None:
        """Those that have just started wait for one another."""
        nodes = {
            name: replace(node(state), listening=frozenset({11} if state != "inactive" else ()))
            for name, state in zip("abc", states, strict=True)
        }
        seen = self.unseen("unreachable", "no answer within 3 s", nodes=nodes)
        assert seen_as in found(seen, settings)

    def test_hanging_members_are_described_together_in_a_whole_sentence(self, settings: Cluster) -> None:
        nodes = dict.fromkeys("abc", replace(node(), listening=frozenset({11})))
        seen = self.unseen("unreachable", "it did not answer in time", nodes=nodes)
        assert describe_unreadable_members(settings, seen) == (
            "a, b, c: it accepts connections but does not answer (it did not answer in time)"
        )

    def test_member_without_leader_counts_as_observed(self, settings: Cluster) -> None:
        lone = etcd_status("1", cluster_id="c1", leader="", revision=FAR + 900)
        seen = self.unseen(
            "unreachable",
            etcd={"a": lone, "b": SILENT, "c": SILENT},
            nodes={"a": node(), "b": node("inactive"), "c": node("inactive")},
        )
        assert "quorum-lost" in found(seen, settings)


def test_backups_of_previous_cluster_id_count_during_restore(settings: Cluster) -> None:
    """Its new id is on no record before it is over."""
    claimed = replace(node(), claim="restore-2 4 1 verify members.verify")
    fresh = {each: etcd_status(each, cluster_id="c2", revision=2 * FAR, raft_index=9) for each in "abc"}
    seen = change_state(
        FROZEN, nodes=dict.fromkeys("abc", claimed), etcd=fresh, disks={}, reads=dict.fromkeys("abc", 2 * FAR)
    )
    during = DiagnosisContext("demo", settings, seen, BACKUP_TIME)
    assert (during.newest, during.is_newest_unlinked) == (BACKUP, False)
    over = replace(seen, nodes=dict.fromkeys("abc", node()))
    assert DiagnosisContext("demo", settings, over, BACKUP_TIME).is_newest_unlinked
