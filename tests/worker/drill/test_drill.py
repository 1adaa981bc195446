"""Whether a drill may be held, on whom its fault is laid, what it has shown, and when the next one is due."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from quorate.admission.scheduled_runs import SCHEDULE_ACTOR
from quorate.common.converge import ActRun
from quorate.common.errors import BadInput, NoAnswer, Refusal
from quorate.drill.authorization import build_drill_request
from quorate.drill.coverage import DrillRun, list_drill_coverage
from quorate.drill.faults import REPLACED_FILE_NOTE, HiddenFiles, NetworkCut, StoppedProcess
from quorate.drill.prove import ProveResult, describe_unserved
from quorate.drill.runbook import (
    ApiServerFiles,
    DataLoss,
    DrillObservations,
    DrillRequest,
    DrillResult,
    DrillSituation,
    MemberState,
)
from quorate.drill.scenario import Fault, Proven
from quorate.drill.steady_state import ClusterReadings, FaultObservation, explain_uncompared, find_stop_condition
from quorate.drill.steady_state import run_fault_checks as watching
from quorate.drill.steady_state import run_steady_checks as steadiness
from quorate.drill.targets import (
    build_fault_input,
    choose_fault_members,
    describe_failed_checks,
    find_claim_owner,
    select_api_files,
    select_steady_checks,
)
from quorate.drill.verdict import build_drill_result, check_files_unchanged, check_operation_outcome
from quorate.engine.operation import OperationResult
from quorate.engine.recovery_times import Check, CreatedResource, OutageGap, ProbeResult, ProbeTries
from quorate.etcd.members import EtcdStatus, HashKV
from quorate.inventory.models import Inventory
from quorate.inventory.parser import parse_inventory
from quorate.node.supervision.systemd import SystemdUnit
from quorate.runbooks.row import DrillVerdict, Outcome
from tests.support.drill.drill_workflow import INVENTORY_TEXT, INVENTORY_WITH_DRILLS
from worker.scenarios import find_scenario

SANDBOX = INVENTORY_TEXT + "    sandbox: {host: 10.9.9.9}\n"
FAILOVER, PROOF = find_scenario("leader-failover"), find_scenario("restore-sandbox")
NOW = datetime(2026, 11, 29, 12, tzinfo=UTC)
MEMBERS = tuple(MemberState(name, name == "b", f"id-{name}", "3.6.14") for name in "abc")
THERE = DrillSituation(
    MEMBERS, {name: SystemdUnit("etcd", "etcd.service", (2379,)) for name in "abc"}, firewalls=("a", "b", "c")
)


LOSS, PKI = find_scenario("control-plane-loss"), "/etc/kubernetes/pki"
KEY = f"{PKI}/apiserver.key"
API = SystemdUnit("kube-apiserver", "kube-apiserver.service", (6443,))
LOST = replace(THERE, exposed=ApiServerFiles("demo/1", dict.fromkeys("abc", API), dict.fromkeys("abc", (KEY,))))


def inventory(text: str = INVENTORY_WITH_DRILLS) -> Inventory:
    return parse_inventory(text, "q.yaml")


def asked(text: str = INVENTORY_WITH_DRILLS, production: str = "") -> DrillRequest:
    return build_drill_request(inventory(text), "demo", FAILOVER, "drill-1", "ada", production)


class TestAllowed:
    def test_drill_faults_need_permission_in_inventory(self) -> None:
        with pytest.raises(Refusal, match="not marked `drills: allowed`; nothing was started"):
            asked(INVENTORY_TEXT)

    def test_drill_on_production_needs_cluster_name_as_confirmation(self) -> None:
        production = INVENTORY_WITH_DRILLS.replace("    environment: staging\n", "")
        with pytest.raises(Refusal, match="demo is production") as raised:
            asked(production)
        assert "--in-production demo" in raised.value.next
        assert asked(production, "demo").scenario == FAILOVER
        with pytest.raises(BadInput, match="'other', but the cluster is 'demo'"):
            asked(production, "other")

    def test_scenario_without_faults_needs_no_permission(self) -> None:
        assert build_drill_request(inventory(SANDBOX), "demo", PROOF, "drill-1", "ada").prove
        with pytest.raises(Refusal, match="needs a sandbox"):
            build_drill_request(inventory(INVENTORY_TEXT), "demo", PROOF, "drill-1", "ada")

    def test_scenario_that_needs_api_server_is_refused_without_one(self) -> None:
        needs = PROOF.needs.model_copy(update={"api_server": True})
        asking = PROOF.model_copy(update={"needs": needs})
        with pytest.raises(Refusal, match=r"needs an API server for the sandbox \(sandbox.api_server\)"):
            build_drill_request(inventory(SANDBOX), "demo", asking, "drill-1", "ada")
        named = SANDBOX.replace("host: 10.9.9.9", "host: 10.9.9.9, api_server: /opt/kube-apiserver")
        proving = build_drill_request(inventory(named), "demo", asking, "drill-1", "ada").prove
        assert proving
        assert proving.api_server == "/opt/kube-apiserver"

    def test_all_unmet_needs_of_scenario_are_reported_together(self) -> None:
        wrong = FAILOVER.stages[0].model_copy(update={"fault": Fault(kind="stop", at="z")})
        changed = FAILOVER.model_copy(
            update={"stages": (wrong,), "needs": FAILOVER.needs.model_copy(update={"members": 5})}
        )
        with pytest.raises(Refusal, match="needs 5 members and a member z"):
            build_drill_request(inventory(), "demo", changed, "drill-1", "ada")

    def test_drill_policy_accepts_duration_or_details(self) -> None:
        text = INVENTORY_TEXT + "    drills:\n      scenarios:\n        restore-sandbox: 1d\n"
        drills = inventory(text).clusters["demo"].drills
        assert drills and not drills.allowed
        assert drills.scenarios["restore-sandbox"].within == 86400
        with pytest.raises(BadInput, match="clusters.demo.drills"):
            inventory(INVENTORY_TEXT + "    drills: forbidden\n")


class TestDrillTarget:
    @pytest.mark.parametrize(
        ("at", "found"), [("leader", ("b",)), ("follower", ("a",)), ("c", ("c",)), ("majority", ("b", "a"))]
    )
    def test_fault_target_is_chosen_from_current_roles(self, at: str, found: tuple[str, ...]) -> None:
        assert choose_fault_members(Fault(kind="stop", at=at), THERE) == found

    def test_fault_on_leader_is_refused_without_leader(self) -> None:
        none = replace(THERE, members=tuple(replace(each, leads=False) for each in MEMBERS))
        with pytest.raises(Refusal, match="no leader"):
            choose_fault_members(Fault(kind="stop", at="leader"), none)

    def test_fault_timer_on_node_exceeds_planned_duration(self) -> None:
        task = build_fault_input(asked(), 1, FAILOVER.stages[0], "b", THERE)
        assert (task.node.cluster, task.node.name) == ("drill", "b")
        assert isinstance(task.laid, StoppedProcess)
        assert task.laid.after_s == 15 + 90 + 30
        assert task.laid.claim == "/var/lib/quorate/demo/claim"

    def test_network_fault_blocks_all_peer_ports_and_needs_nft(self) -> None:
        stage = find_scenario("network-partition").stages[0]
        task = build_fault_input(asked(), 1, stage, "a", THERE)
        assert isinstance(task.laid, NetworkCut)
        assert task.laid.ports == (1,)
        with pytest.raises(Refusal, match="a has no /usr/sbin/nft"):
            build_fault_input(asked(), 1, stage, "a", replace(THERE, firewalls=()))

    def test_control_plane_loss_kills_all_api_servers_and_hides_files_of_one(self) -> None:
        stage = LOSS.stages[0]
        assert stage.fault and choose_fault_members(stage.fault, LOST) == ("a", "b", "c")
        first, *others = (build_fault_input(asked(), 1, stage, name, LOST).laid for name in "abc")
        assert isinstance(first, HiddenFiles)
        assert (first.files, first.stopped.process, first.stopped.how) == ((KEY,), API, "kill")
        assert [(type(each), each.process) for each in others if isinstance(each, StoppedProcess)] == [
            (StoppedProcess, API)
        ] * 2

    @pytest.mark.parametrize(
        ("exposed", "message"),
        [
            (ApiServerFiles("demo/1", {"b": API}, {"a": ("x",)}), "the process of the API server on a is unknown"),
            (ApiServerFiles("demo/1", {"a": API}, {"a": ()}), "the bundle of demo/1 has no file of a"),
        ],
    )
    def test_fault_without_possible_repair_is_refused(self, exposed: ApiServerFiles, message: str) -> None:
        with pytest.raises(Refusal, match=f"{message}.*; no fault was caused"):
            build_fault_input(asked(), 1, LOSS.stages[0], "a", replace(LOST, exposed=exposed))

    def test_control_plane_loss_keeps_files_that_etcd_uses(self) -> None:
        flags = {
            "kube-apiserver": {"etcd-cafile": f"{PKI}/etcd/ca.crt", "audit-policy-file": "/etc/audit.yaml"},
            "etcd": {"trusted-ca-file": f"{PKI}/etcd/ca.crt", "cert-file": f"{PKI}/etcd/server.crt"},
            "kube-scheduler": {"kubeconfig": "/etc/kubernetes/scheduler.conf"},
        }
        told = (f"{PKI}/etcd/ca.crt", f"{PKI}/etcd/server.crt", "/etc/audit.yaml", "/etc/kubernetes/scheduler.conf")
        assert select_api_files((KEY, *told), flags) == ("/etc/audit.yaml", KEY)

    def test_drill_is_refused_on_claimed_or_unreachable_nodes(self) -> None:
        assert find_claim_owner(THERE) == ""
        assert find_claim_owner(replace(THERE, holders={"a": "restore-9"})) == "a belongs to operation restore-9"
        assert find_claim_owner(replace(THERE, silent={"c": "timed out"})) == "c refuses the login: timed out"


def etcd(name: str, leader: str = "b", revision: int = 9, **more: object) -> EtcdStatus:
    return EtcdStatus("c1", f"id-{name}", "3.6.14", revision, 2, 5, 5, f"id-{leader}" if leader else "", 1, 1, **more)  # type: ignore[arg-type]


class TestSteadiness:
    ALL = ("quorum", "every-member", "no-alarms", "same-data", "every-apiserver")
    GOOD = ClusterReadings(
        members={name: etcd(name) for name in "abc"},
        reads=dict.fromkeys("abc", ""),
        hashes={name: HashKV(7, 9, 1) for name in "abc"},
        apis={"https://a": ""},
    )

    def test_healthy_cluster_passes_steady_checks(self) -> None:
        assert all(each.passed for each in steadiness(self.ALL, self.GOOD, "before"))

    @pytest.mark.parametrize(
        ("change", "wrong"),
        [
            ({"reads": {"a": "", "b": "x", "c": "x"}}, {"quorum", "every-member"}),
            ({"reads": {"a": "", "b": "", "c": "x"}}, {"every-member"}),
            ({"members": {**GOOD.members, "a": etcd("a", leader="a")}}, {"quorum"}),
            ({"members": {**GOOD.members, "a": etcd("a", learner=True)}}, {"every-member"}),
            ({"members": {**GOOD.members, "a": etcd("a", alarms=(("id-a", "NOSPACE"),))}}, {"no-alarms"}),
            ({"hashes": {**GOOD.hashes, "a": HashKV(8, 9, 1)}}, {"same-data"}),
            ({"hashes": {**GOOD.hashes, "a": HashKV(7, 9, 2)}}, {"same-data"}),
            ({"hashes": {**GOOD.hashes, "a": NoAnswer("away")}}, {"same-data"}),
            ({"apis": {"https://a": "not ready"}}, {"every-apiserver"}),
        ],
    )
    def test_failed_steady_checks_are_named(self, change: dict[str, object], wrong: set[str]) -> None:
        found = steadiness(self.ALL, replace(self.GOOD, **change), "before")  # type: ignore[arg-type]
        assert {each.id.removeprefix("before: ") for each in found if each.passed is False} == wrong
        assert all(name in describe_failed_checks(found) for name in wrong)

    def test_steady_check_without_comparison_is_undecided(self) -> None:
        (found,) = steadiness(("same-data",), replace(self.GOOD, uncompared="too large"), "before")
        assert (found.passed, found.observed) == (None, "too large")

    def test_steady_checks_skip_api_servers_without_control_plane(self) -> None:
        assert "every-apiserver" not in select_steady_checks(asked())


class TestWatching:
    def look(self, at: float, leader: str = "", *, refused: str | None = None, serve: str = "bc") -> FaultObservation:
        members = {"a": NoAnswer("away"), "b": etcd("b", leader), "c": etcd("c", leader)}
        return FaultObservation(at, members, {name: "" if name in serve else "no" for name in "abc"}, refused)

    def test_new_leader_counts_when_majority_follows_it(self) -> None:
        looks = [self.look(1.0), self.look(2.5, "c")]
        (found,) = watching(("another-leader",), "a", looks, "stage 1")
        assert (found.passed, found.observed) == (True, "c, 1.5 s after the first observation")
        (none,) = watching(("another-leader",), "a", looks[:1], "stage 1")
        assert none.passed is False

    def test_majority_serves_check_uses_last_observation(self) -> None:
        first, last = self.look(1.0, serve=""), self.look(2.0)
        assert watching(("majority-serves",), "a", [first, last], "s")[0].passed
        assert watching(("majority-serves",), "a", [last, first], "s")[0].passed is False
        assert watching(("majority-serves",), "a", [], "s")[0].passed is False

    def test_write_accepted_by_minority_fails_check(self) -> None:
        refused, taken = self.look(1.0, refused="deadline"), self.look(2.0, refused="")
        assert watching(("minority-refuses",), "a", [refused, refused], "s")[0].passed
        assert watching(("minority-refuses",), "a", [refused, taken, refused], "s")[0].passed is False
        assert watching(("minority-refuses",), "a", [self.look(1.0)], "s")[0].passed is None

    def test_drill_stops_when_writes_fail_for_too_long(self) -> None:
        """Reads go on where space is exhausted."""
        good = replace(self.look(1.0), wrote="")
        bad = [replace(self.look(at), wrote="no space") for at in (2.0, 30.0, 32.0)]
        assert find_stop_condition([good, *bad[:2]], 30) == ""
        assert find_stop_condition([good, *bad], 30) == "no member accepted a write for 31 s: no space"
        assert find_stop_condition([*bad, self.look(33.0)], 30) == ""
        assert find_stop_condition([], 30) == ""


GOOD_PROBE = ProbeResult(
    100.0,
    160.0,
    (ProbeTries("etcd", "read", 90, 0), ProbeTries("etcd", "write", 90, 4)),
    (OutageGap("etcd", "write", 110.5, 112.0),),
)
SEEN = DrillObservations(99.0, 161.0, 110.0, (Check("before: quorum", "x", "y", passed=True),), probed=GOOD_PROBE)


class TestVerdict:
    def test_drill_passes_when_all_expectations_are_met(self) -> None:
        result = build_drill_result(asked(), SEEN)
        assert (result.outcome, result.findings) == (DrillVerdict.PASSED, ())
        assert result.clock.rto_s == 2.0
        assert (result.clock.detected, result.clock.quorum, result.clock.workload) == (110.5, 110.0, 112.0)
        assert {each.id for each in result.checks} == {"before: quorum", "write-gap", "read-gap", "nothing-lost"}

    @pytest.mark.parametrize(
        ("probed", "message"),
        [
            (
                replace(GOOD_PROBE, gaps=(OutageGap("etcd", "write", 110.0, 121.0),)),
                "write-gap: 11.00 s, expected at most 10",
            ),
            (replace(GOOD_PROBE, gaps=(OutageGap("etcd", "read", 110.0),)), "read-gap: 50.00 s"),
            (replace(GOOD_PROBE, lost=("writes 3 to 4 were acknowledged and are lost",)), "nothing-lost: writes 3"),
        ],
    )
    def test_unmet_expectation_fails_drill_with_expected_and_observed(
        self, probed: ProbeResult, message: str
    ) -> None:
        result = build_drill_result(asked(), replace(SEEN, probed=probed))
        assert result.outcome is DrillVerdict.FAILED
        assert any(each.startswith(message) for each in result.findings), result.findings

    def test_unmeasured_expectation_is_a_drill_finding(self) -> None:
        result = build_drill_result(asked(), replace(SEEN, probed=None))
        assert result.outcome is DrillVerdict.FINDINGS
        assert "write-gap is unknown: no write was tried" in result.findings
        assert result.clock.rto_s is None

    def test_remaining_fault_is_a_finding_with_removal_command(self) -> None:
        left = CreatedResource("fault", "b", "etcd.service is stopped", 110.0, removal="ssh b sudo …")
        result = build_drill_result(asked(), replace(SEEN, resources=(left,)))
        assert result.outcome is DrillVerdict.FINDINGS
        assert "fault on b was not removed: etcd.service is stopped; remove it: ssh b sudo …" in result.findings

    @pytest.mark.parametrize(
        "seen",
        [
            replace(SEEN, restored=OperationResult("restore-1", Outcome.REFUSED, "demo/1", 1)),
            replace(SEEN, probed=replace(GOOD_PROBE, gaps=(OutageGap("etcd", "write", 110.5),))),
        ],
    )
    def test_drill_without_recovery_has_no_recovery_time(self, seen: DrillObservations) -> None:
        held = asked()
        measured = replace(held, scenario=held.scenario.model_copy(update={"proof": (Proven(check="rto"),)}))
        (check,) = (each for each in build_drill_result(measured, seen).checks if each.id == "rto")
        assert (check.observed, check.passed) == ("not measured", None)

    def test_stopped_drill_has_no_verdict(self) -> None:
        result = build_drill_result(asked(), replace(SEEN, stopped="cancelled by bob"))
        assert result.outcome is DrillVerdict.STOPPED
        assert result.findings[0] == "stopped early: cancelled by bob"


class TestBundleDrill:
    HIDE = HiddenFiles(StoppedProcess(API, "t", 1.0, "/claim", "kill"), (KEY,), "drill-1")

    def ran(self, *said: str) -> tuple[ActRun, ...]:
        return tuple(ActRun(str(self.HIDE.compare), 0, each) for each in said)

    @pytest.mark.parametrize(
        ("message", "passed"), [(("",), True), ((f"{REPLACED_FILE_NOTE}{KEY}",), False), (("", ""), True), ((), None)]
    )
    def test_file_check_uses_comparison_made_on_node(self, message: tuple[str, ...], passed: bool | None) -> None:
        assert check_files_unchanged("stage 1", self.HIDE, self.ran(*message)).passed is passed

    @pytest.mark.parametrize("outcome", ["laid", Outcome.UNDONE, Outcome.REFUSED])
    def test_lay_check_of_drill_passes_only_for_outcome_laid(self, outcome: Outcome) -> None:
        ended = OperationResult("lay-1", outcome, "demo/1", 1, member="a")
        check = check_operation_outcome("stage 1", ended)
        assert (check.id, check.expected, check.passed) == ("stage 1: lay", "laid", outcome == "laid")

    def test_control_plane_drill_recovery_ends_with_api_server_write(self) -> None:
        gap = OutageGap("apiserver", "write", 11.0, 25.0)
        tries = (ProbeTries("etcd", "write", 9, 0), ProbeTries("apiserver", "write", 9, 2))
        probed = ProbeResult(1.0, 30.0, tries, (gap,))
        held = replace(asked(), scenario=LOSS)
        result = build_drill_result(held, DrillObservations(5.0, 30.0, declared=10.0, probed=probed))
        assert result.clock.rto_s == 15.0
        assert (
            build_drill_result(asked(), DrillObservations(5.0, 30.0, declared=10.0, probed=probed)).clock.rto_s
            == 15.0
        )


class TestProofDrill:
    PROVED = ProveResult("prove-1", "proved", "demo/1", times={"claim": 101.0, "start": 104.0, "remove": 106.0})

    def judged(self, seen: DrillObservations) -> DrillResult:
        text = SANDBOX + "    objectives: {rto: 15m, rpo: 30m}\n"
        return build_drill_result(build_drill_request(inventory(text), "demo", PROOF, "drill-1", "ada"), seen)

    def test_sandbox_drill_recovery_time_ends_with_etcd_answer(self) -> None:
        result = self.judged(DrillObservations(100.0, 107.0, proved=self.PROVED, lost=DataLoss(0.0, 60.0)))
        assert (result.outcome, result.clock.rto_s) == (DrillVerdict.PASSED, 4.0)

    @pytest.mark.parametrize(
        ("proof", "lost", "failing"),
        [
            (replace(PROVED, outcome="unsound"), DataLoss(0.0, 60.0), "backup-proved"),
            (None, DataLoss(0.0, 60.0), "backup-proved"),
            (PROVED, DataLoss(0.0, 3600.0), "rpo"),
            (replace(PROVED, times={"start": 2000.0}), DataLoss(0.0, 60.0), "sandbox-time"),
        ],
    )
    def test_sandbox_drill_fails_for_missed_objective_or_missing_proof(
        self, proof: ProveResult | None, lost: DataLoss, failing: str
    ) -> None:
        result = self.judged(DrillObservations(100.0, 107.0, proved=proof, lost=lost))
        assert result.outcome is DrillVerdict.FAILED
        assert failing in [each.id for each in result.checks if each.passed is False]

    def test_serving_sandbox_api_server_adds_check_and_time(self) -> None:
        times = {**self.PROVED.times, "serve": 105.0}
        facts = {"readyz_s": "1.00", "namespaces": "4", "secrets": "2"}
        proof = replace(self.PROVED, times=times, facts=facts, unserved="")
        result = self.judged(DrillObservations(100.0, 107.0, proved=proof, lost=DataLoss(0.0, 60.0)))
        assert (result.outcome, result.clock.readyz, result.clock.rto_s) == (DrillVerdict.PASSED, 105.0, 5.0)
        served = next(each for each in result.checks if each.id == "api-served")
        assert served.observed == "ready after 1.00 s, 4 namespaces, 2 Secrets"

    def test_failing_sandbox_api_server_fails_drill_but_not_backup(self) -> None:
        why = "it answers 500"
        degraded = replace(self.PROVED, outcome="degraded", unserved=why, findings=(describe_unserved(why),))
        result = self.judged(DrillObservations(100.0, 107.0, proved=degraded, lost=DataLoss(0.0, 60.0)))
        passed = {each.id: each.passed for each in result.checks}
        assert (result.outcome, result.clock.readyz) == (DrillVerdict.FAILED, None)
        assert (passed["backup-proved"], passed["api-served"]) == (True, False)
        left = replace(degraded, findings=("something is left", describe_unserved(why)))
        result = self.judged(DrillObservations(100.0, 107.0, proved=left, lost=DataLoss(0.0, 60.0)))
        assert {each.id: each.passed for each in result.checks}["backup-proved"] is False

    def test_sandbox_drill_without_api_server_has_no_api_check(self) -> None:
        result = self.judged(DrillObservations(100.0, 107.0, proved=self.PROVED, lost=DataLoss(0.0, 60.0)))
        assert "api-served" not in [each.id for each in result.checks]

    def test_only_write_gap_proof_accepts_and_needs_limit(self) -> None:
        with pytest.raises(ValueError, match="expected at_most"):
            Proven(check="write-gap")
        with pytest.raises(ValueError, match="expected at_most"):
            Proven(check="rto", at_most=3.0)


class TestDue:
    POLICY = INVENTORY_TEXT + "    drills: {scenarios: {leader-failover: 90d, restore-sandbox: 1d}}\n"

    def held(self, scenario_: str, verdict: str, hours: float) -> DrillRun:
        return DrillRun("demo", scenario_, f"drill-{hours}", verdict, NOW - timedelta(hours=hours))

    def why(self, *held: DrillRun) -> dict[str, str]:
        return {each.scenario: each.why_due for each in list_drill_coverage(inventory(self.POLICY), held, NOW)}

    def test_drill_that_never_ran_is_due(self) -> None:
        assert self.why() == {"leader-failover": "it has never run", "restore-sandbox": "it has never run"}

    def test_recently_passed_drill_is_not_due(self) -> None:
        found = self.why(self.held("restore-sandbox", "passed", 20), self.held("leader-failover", "passed", 99))
        assert set(found.values()) == {""}

    def test_drill_is_due_when_last_success_is_too_old(self) -> None:
        found = self.why(self.held("restore-sandbox", "passed-with-findings", 25))
        assert found["restore-sandbox"] == "the last good one is 1 d 1 h old, at most 1 d 0 h is allowed"

    def test_failed_drill_is_due_again_only_while_the_inventory_requires_it(self) -> None:
        found = self.why(self.held("restore-sandbox", "passed", 3), self.held("restore-sandbox", "failed", 2))
        assert "the last one failed" in found["restore-sandbox"]
        assert self.why(self.held("network-partition", "failed", 1))["network-partition"] == ""

    def test_stopped_drill_does_not_count_as_run(self) -> None:
        assert self.why(self.held("restore-sandbox", "stopped", 1))["restore-sandbox"] == ("it was never completed")

    def test_drills_of_removed_cluster_are_ignored(self) -> None:
        gone = replace(self.held("restore-sandbox", "failed", 1), cluster="gone")
        assert [each.cluster for each in list_drill_coverage(inventory(), (gone,), NOW)] == []


def test_drill_records_are_read_and_others_skipped(tmp_path: Path) -> None:
    from worker.service.records.operation_history import list_recorded_drills

    good = tmp_path / "drill-01M8MSVM5FQJEXAK1SFXAHZPVG"
    good.mkdir()
    (good / "cluster").write_text("demo")
    (good / "outcome.json").write_text(
        '{"scenario": "restore-sandbox", "outcome": "passed", "clock": {"declared": 5.0, "quorum": 7.5}}'
    )
    (tmp_path / "drill-broken").mkdir()
    (tmp_path / "drill-broken" / "outcome.json").write_text("{")
    (found,) = list_recorded_drills(tmp_path)
    assert (found.cluster, found.scenario, found.verdict, found.rto_s) == ("demo", "restore-sandbox", "passed", 2.5)


@pytest.mark.parametrize("approvers", ["[]", "[ada]"])
def test_scenario_of_ones_own_does_not_lower_approval_to_the_requester(approvers: str) -> None:
    shipped = find_scenario("operator-absent")
    own = shipped.model_copy(update={"needs": shipped.needs.model_copy(update={"approvers": False})})
    text = f"{INVENTORY_WITH_DRILLS}    approval: {{people: 2, approvers: {approvers}}}\n"
    with pytest.raises(Refusal, match="needs two named approvers"):
        build_drill_request(parse_inventory(text, "quorate.yaml"), "demo", own, "drill-1", "ada")


@pytest.mark.parametrize(
    ("actor", "compare_mib", "is_compared"),
    [("kim", None, True), ("kim", 20, False), (SCHEDULE_ACTOR, None, False), (SCHEDULE_ACTOR, 30, True)],
)
def test_drill_compares_large_members_if_a_person_has_started_it_or_the_inventory_allows_it(
    actor: str, compare_mib: int | None, *, is_compared: bool
) -> None:
    assert (not explain_uncompared(22 << 20, compare_mib, actor)) == is_compared
