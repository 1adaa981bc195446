"""Drills on real nodes: what is broken on purpose is mended in every ending, and what they say is what was seen."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from deploy.lab.lab import Lab, digest, load, node_exec, wreck
from tests.support.e2e.drills import (
    SHORT_SCENARIO,
    drop_claims,
    list_drill_operations,
    list_failed_checks,
    map_checks_not_passed,
    read_all_traces,
    run_operator_absent_drill,
    start_drill,
    temporary_second_store,
    write_short_scenario,
)
from tests.support.e2e.etcd_keys import etcdctl_argv
from tests.support.e2e.labs import run_daemon_with_backup, run_lab
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.monitoring.webhook_server import run_webhook_server
from tests.support.waiting import wait_until
from worker.scenarios import list_shipped_scenarios

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def drilled_lab() -> Iterator[Lab]:
    """Three members, and a machine that is nobody's."""
    for made in run_lab("d", members=3, etcd="3.6", control_plane="none", sandbox=True):
        load(made, 20)
        yield made


@pytest.fixture(scope="module")
def drilled(drilled_lab: Lab) -> Iterator[QuorateCli]:
    yield from run_daemon_with_backup(drilled_lab)


def unchanged(quorate: QuorateCli, before: dict[str, list[str]]) -> None:
    """With what etcd said on the node that is otherwise."""
    after = read_all_traces(quorate)
    other = [name for name in before if after[name] != before[name]]
    said = ["journalctl", "-u", "etcd.service", "-n", "40", "--no-pager", "-o", "short-precise"]
    assert after == before, "\n".join(node_exec(quorate.lab, name, said)[1] for name in other)


def acted(quorate: QuorateCli, known: set[str], act: str) -> bool:
    """Whether the drill that is new has recorded that it is about to do this."""
    trails = (quorate.trail(operation) for operation in list_drill_operations(quorate) - known)
    return any(act in " ".join(each.get("argv", ())) for trail in trails for each in trail)


def leader(quorate: QuorateCli) -> str:
    members = json.loads(quorate.run("inspect", quorate.cluster, "-o", "json").stdout)["members"]
    return next(str(each["name"]) for each in members if each["role"] == "leader")


def test_nightly_sandbox_drills_pass_and_leave_nothing(drilled: QuorateCli, nights: int) -> None:
    before, containers = read_all_traces(drilled), running(drilled.cluster)
    for _ in range(nights):
        snapshot = drilled.backup()["snapshot"]
        result = drilled.json("drill", "start", "restore-sandbox", drilled.cluster)
        assert (result["outcome"], result["snapshot"], list_failed_checks(result)) == ("passed", snapshot, [])
        assert 0 < result["clock"]["quorum"] - result["clock"]["declared"] < result["duration_s"]
        assert result["lost"]["least_s"] <= result["lost"]["most_s"] < 60
        (proof,) = result["operations"]
        for operation in (result["operation"], proof):
            assert drilled.run("audit", "verify", operation).returncode == 0
    unchanged(drilled, before)
    assert running(drilled.cluster) == containers


def running(lab: str) -> list[str]:
    only = f"label=quorate-lab={lab}"
    completed = subprocess.run(["docker", "ps", "-aq", "--filter", only], capture_output=True, text=True, check=True)
    return sorted(completed.stdout.split())


def test_leader_failover_drill_loses_no_acknowledged_write(
    drilled: QuorateCli,
) -> None:
    before, first = read_all_traces(drilled), leader(drilled)
    result = drilled.json("drill", "start", "leader-failover", drilled.cluster)
    assert (result["outcome"], list_failed_checks(result)) == ("passed", [])
    assert result["resources"][0]["place"] == first
    assert [each["name"] for each in result["resources"]] == ["etcd.service is stopped", "etcd.service is killed"]
    assert all(each["destroyed"] > each["made"] for each in result["resources"])
    writes = next(each for each in result["probed"]["tries"] if each["verb"] == "write")
    assert writes["made"] > 100
    assert any(gap["verb"] in {"read", "write"} for gap in result["probed"]["gaps"]), (
        "a killed leader costs an election"
    )
    unchanged(drilled, before)
    ask = etcdctl_argv("get", "quorate/probe", "--prefix", "--keys-only")
    assert node_exec(drilled.lab, drilled.lab.machines[0].name, ask) == (0, "")


def test_drill_can_apply_two_faults_to_one_member(drilled: QuorateCli, tmp_path: Path) -> None:
    """A stage gives its node back for good, and the next one takes it anew."""
    before = read_all_traces(drilled)
    text = yaml.safe_load(Path(write_short_scenario(tmp_path, at=drilled.lab.nodes[1].name)).read_text())
    (first,) = text["stages"]
    text["stages"] = [first, {**first, "title": "And again", "fault": {**first["fault"], "kind": "kill"}}]
    file = tmp_path / "twice.yaml"
    file.write_text(yaml.safe_dump(text))
    result = drilled.json("drill", "start", str(file), drilled.cluster)
    assert (result["outcome"], list_failed_checks(result)) == ("passed", [])
    assert [each["name"] for each in result["resources"]] == ["etcd.service is stopped", "etcd.service is killed"]
    unchanged(drilled, before)


def test_partitioned_member_refuses_writes_and_catches_up(drilled: QuorateCli) -> None:
    before = read_all_traces(drilled)
    result = drilled.json("drill", "start", "network-partition", drilled.cluster)
    assert (result["outcome"], list_failed_checks(result)) == ("passed", [])
    refused = [each for each in result["checks"] if each["id"].endswith("minority-refuses")]
    assert len(refused) == 2
    assert {each["name"] for each in result["resources"]} == {"disconnected from its peers"}
    unchanged(drilled, before)


def test_drill_replaces_wiped_member_while_others_serve(drilled: QuorateCli) -> None:
    before = read_all_traces(drilled)
    result = drilled.json("drill", "start", "member-loss", drilled.cluster, "--confirm", drilled.cluster)
    assert (result["outcome"], list_failed_checks(result)) == ("passed", [])
    assert [each.rpartition("-")[0] for each in result["operations"]] == ["replace-member"]
    after = read_all_traces(drilled)  # but for what the operation has left of its own record there
    assert {name: drop_claims(lines) for name, lines in after.items()} == {
        name: drop_claims(lines) for name, lines in before.items()
    }
    assert [line for lines in after.values() for line in lines if "drill" in line] == []


def test_quorum_loss_drill_restores_cluster_and_measures_rto_and_rpo(
    drilled: QuorateCli,
) -> None:
    snapshot = drilled.backup()["snapshot"]
    result = drilled.json("drill", "start", "quorum-loss", drilled.cluster, "--confirm", drilled.cluster)
    assert (result["outcome"], result["snapshot"], list_failed_checks(result)) == ("passed", snapshot, [])
    clock = result["clock"]
    assert clock["declared"] < clock["approved"] < clock["first_write"] < clock["handed_back"]
    assert 0 <= result["lost"]["least_s"] <= result["lost"]["most_s"]
    assert any("approved by" in each for each in result["people"])
    (operation,) = result["operations"]
    assert drilled.json("operations", "show", operation)["outcome"]["outcome"] == "restored"
    assert [line for lines in read_all_traces(drilled).values() for line in lines if "drill" in line] == []
    for each in drilled.lab.nodes:
        assert node_exec(drilled.lab, each.name, ["sh", "-c", "ls -d /var/lib/etcd/*drill*"])[0] == 2
    drilled.json("tidy", drilled.cluster, "--older-than", "1s", "--confirm", drilled.cluster)


def test_deleted_keys_drill_restores_exactly_those_keys(drilled: QuorateCli) -> None:
    result = drilled.json("drill", "start", "data-loss", drilled.cluster, "--confirm", drilled.cluster)
    assert (result["outcome"], list_failed_checks(result)) == ("passed", [])
    (back,) = [each for each in result["checks"] if each["id"].endswith("keys back")]
    assert back["observed"].startswith("100 keys, ")
    ask = etcdctl_argv("get", "quorate/drilled/", "--prefix", "--keys-only")
    assert node_exec(drilled.lab, drilled.lab.machines[0].name, ask) == (0, "")
    drilled.json("tidy", drilled.cluster, "--older-than", "1s", "--confirm", drilled.cluster)


def test_store_loss_drill_restores_from_second_store(drilled: QuorateCli, tmp_path: Path) -> None:
    with temporary_second_store(drilled, tmp_path):
        result = drilled.json("drill", "start", "store-away", drilled.cluster, "--confirm", drilled.cluster)
    assert (result["outcome"], list_failed_checks(result)) == ("passed", [])
    (restore,) = [each for each in result["operations"] if each.startswith("restore-")]
    plan = drilled.json("operations", "show", restore)["plan"]
    assert plan["chosen"]["store"]["directory"] == str(tmp_path / "copies")
    drilled.json("tidy", drilled.cluster, "--older-than", "1s", "--confirm", drilled.cluster)


def test_bad_backup_drill_uses_previous_backup(drilled: QuorateCli) -> None:
    before = read_all_traces(drilled)
    result = drilled.json("drill", "start", "bad-backup", drilled.cluster)
    assert (result["outcome"], list_failed_checks(result)) == ("passed", [])
    (twin,) = result["resources"]
    assert twin["destroyed"] > twin["made"]
    assert twin["name"] != result["snapshot"]
    known = drilled.json("snapshots", "ls", drilled.cluster)["snapshots"]
    assert twin["name"] not in [each["snapshot"] for each in known]
    assert result["snapshot"] in [each["snapshot"] for each in known]
    unchanged(drilled, before)


@pytest.mark.parametrize("act", ["timers.target.wants", "systemctl stop etcd.service"])
def test_drill_continues_after_daemon_death(drilled: QuorateCli, tmp_path: Path, act: str) -> None:
    before, known = read_all_traces(drilled), list_drill_operations(drilled)
    with start_drill(drilled, write_short_scenario(tmp_path), drilled.cluster) as waiting:
        wait_until(lambda: acted(drilled, known, act))
        drilled.kill("daemon")
        wait_until(lambda: drilled.run("up", "--detach").returncode == 0, poll_s=0.5)
        answer, output = waiting.communicate(timeout=200)
    result = json.loads(answer)
    not_passed = map_checks_not_passed(result)
    # The probe does not run until the daemon is back. If that takes longer than the gap may last, the gap is unknown.
    assert (waiting.returncode, not_passed) in [(0, {}), (3, {"write-gap": None})], answer + output
    unchanged(drilled, before)
    assert drilled.run("audit", "verify", result["operation"]).returncode == 0


@pytest.mark.parametrize(
    ("kind", "laid"), [("stop", "! systemctl -q is-active etcd"), ("cut", "nft list tables | grep -q quorate_drill")]
)
def test_drill_repairs_node_that_rebooted_under_fault(
    drilled: QuorateCli, tmp_path: Path, kind: str, laid: str
) -> None:
    before = read_all_traces(drilled)

    def hit() -> list[str]:
        return [node.name for node in drilled.lab.nodes if node_exec(drilled.lab, node, ["sh", "-c", laid])[0] == 0]

    with start_drill(drilled, write_short_scenario(tmp_path, kind, "follower"), drilled.cluster) as waiting:
        wait_until(lambda: bool(hit()), poll_s=0.1)
        wreck(drilled.lab, "reboot", hit()[0])
        answer, output = waiting.communicate(timeout=200)
    result = json.loads(answer)
    assert result["outcome"] in {"passed", "failed", "stopped"}, answer + output
    assert [each["removal"] for each in result["resources"] if each["removal"]] == []
    wait_until(lambda: read_all_traces(drilled) == before, poll_s=1.0)


def test_wiped_members_do_not_start_at_boot_and_get_their_data_back(drilled: QuorateCli) -> None:
    lab, known, before = drilled.lab, list_drill_operations(drilled), digest(drilled.lab)
    is_wiped = ["sh", "-c", "test -d /var/lib/etcd/default.drill-*[0-9A-Z] -a ! -e /var/lib/etcd/default"]
    has_timer = ["sh", "-c", "systemctl is-system-running --wait; systemctl is-active 'quorate-drill-*.timer'"]

    def list_wiped() -> list[str]:
        return [node.name for node in lab.nodes if node_exec(lab, node.name, is_wiped)[0] == 0]

    with start_drill(drilled, "quorum-loss", drilled.cluster) as waiting:
        wait_until(lambda: len(list_wiped()) == 2, poll_s=0.5)
        wiped = list_wiped()
        for name in wiped:
            wreck(lab, "reboot", name)
        wait_until(lambda: all(node_exec(lab, name, has_timer)[1].split()[-1:] == ["active"] for name in wiped))
        assert list_wiped() == wiped
        (operation,) = list_drill_operations(drilled) - known
        drilled.json("cancel", operation)
        answer, output = waiting.communicate(timeout=200)
    result = json.loads(answer)
    assert (result["outcome"], [each["removal"] for each in result["resources"]]) == ("stopped", ["", ""]), output
    assert digest(lab) == before
    traces = [line for lines in read_all_traces(drilled).values() for line in lines]
    assert [line for line in traces if "drill" in line or "wiped" in line] == []


def test_node_removes_fault_when_quorate_is_gone(drilled: QuorateCli, tmp_path: Path) -> None:
    before, known = read_all_traces(drilled), list_drill_operations(drilled)
    text = (
        SHORT_SCENARIO.replace("KIND", "stop")
        .replace("AT", "follower")
        .replace("recover: 60s", "recover: 1s")
        .replace("hold: 4s", "hold: 1s")
    )
    file = tmp_path / "short.yaml"
    file.write_text(text)
    with start_drill(drilled, str(file), drilled.cluster) as waiting:
        wait_until(lambda: acted(drilled, known, "systemctl stop etcd"))
        drilled.kill("daemon")
        drilled.kill("temporal")
        waiting.terminate()
        waiting.communicate()

    def lifted() -> bool:
        now = read_all_traces(drilled)
        return all(drop_claims(now[name]) == drop_claims(before[name]) for name in now)

    wait_until(lifted, deadline_s=120, poll_s=1.0)
    drilled.up()
    wait_until(
        lambda: read_all_traces(drilled) == before, deadline_s=120, poll_s=1.0
    )  # it is taken up again, and ends
    (operation,) = list_drill_operations(drilled) - known
    wait_until((drilled.state / "operations" / operation / "outcome.json").exists, deadline_s=120, poll_s=0.5)


def test_cancelled_drill_removes_fault_and_has_no_verdict(drilled: QuorateCli, tmp_path: Path) -> None:
    before, known = read_all_traces(drilled), list_drill_operations(drilled)
    file = Path(write_short_scenario(tmp_path))
    file.write_text(file.read_text().replace("hold: 4s", "hold: 60s"))
    with start_drill(drilled, str(file), drilled.cluster) as waiting:
        wait_until(lambda: acted(drilled, known, "systemctl stop etcd.service"))
        (operation,) = list_drill_operations(drilled) - known
        assert drilled.run("cancel", operation).returncode == 0
        answer, output = waiting.communicate(timeout=120)
    result = json.loads(answer)
    assert (waiting.returncode, result["outcome"]) == (9, "stopped"), answer + output
    assert "stopped early: cancelled by" in result["findings"][0]
    unchanged(drilled, before)


def test_drill_is_refused_on_unsteady_cluster(drilled: QuorateCli, tmp_path: Path) -> None:
    run_on_node(drilled.lab, "systemctl stop etcd.service", 2)
    try:
        before = read_all_traces(drilled)
        answer = drilled.json("drill", "start", write_short_scenario(tmp_path), drilled.cluster, exit_code=4)
        assert "the cluster is not steady before the drill: before: every-member" in answer["error"]["message"]
        unchanged(drilled, before)
    finally:
        run_on_node(drilled.lab, "systemctl start etcd.service", 2)


def test_failed_drill_is_notified_with_expected_and_observed(drilled: QuorateCli, tmp_path: Path) -> None:
    """By the daemon that has held it, of its own accord."""
    before, text = read_all_traces(drilled), drilled.config.read_text()
    file = Path(write_short_scenario(tmp_path, kind="kill"))
    file.write_text(file.read_text().replace("at_most: 10s", "at_most: 0s"))  # and a killed leader costs an election
    with run_webhook_server() as hook:
        (tmp_path / "url").write_text(hook.url)
        told = {"webhooks": [{"form": "json", "url": f"file:{tmp_path / 'url'}"}]}
        try:
            drilled.down()
            drilled.config.write_text(yaml.safe_dump({**yaml.safe_load(text), "notify": told}))
            drilled.up()
            result = drilled.json("drill", "start", str(file), drilled.cluster, exit_code=10)
            wait_until(lambda: bool(hook.bodies))
        finally:
            drilled.down()
            drilled.config.write_text(text)
            drilled.up()
    (notification,) = hook.bodies
    assert (notification["kind"], notification["outcome"], notification["operation"]) == (
        "drill",
        "failed",
        result["operation"],
    )
    assert "write-gap" in notification["why"]
    unchanged(drilled, before)


def test_drill_is_refused_while_claim_of_former_drill_exists(drilled: QuorateCli) -> None:
    """One that could not lift its fault; whoever has removed it by hand has removed that too."""
    node, claim = drilled.lab.nodes[2].name, "/var/lib/quorate/drill/claim"
    left = f"mkdir -p {Path(claim).parent} && echo 'drill-before-2 7 1 lift' >{claim}"
    assert node_exec(drilled.lab, node, ["sh", "-c", left])[0] == 0
    before = read_all_traces(drilled)
    error = drilled.json("drill", "start", "leader-failover", drilled.cluster, exit_code=4)["error"]
    assert f"{node} belongs to operation drill-before-2; no fault was caused" in error["message"]
    unchanged(drilled, before)
    assert node_exec(drilled.lab, node, ["rm", claim])[0] == 0


def test_drill_faults_are_refused_without_permission_in_inventory(drilled: QuorateCli, tmp_path: Path) -> None:
    text = yaml.safe_load(drilled.config.read_text())
    for change, said in (
        ({"drills": None}, "not marked `drills: allowed`"),
        ({"environment": "production"}, "is production"),
    ):
        settings = {**text["clusters"][drilled.cluster], **change}
        file = tmp_path / "quorate.yaml"
        file.write_text(yaml.safe_dump({**text, "clusters": {drilled.cluster: settings}}))
        other = QuorateCli(drilled.lab, file)
        answer = other.json("drill", "start", "leader-failover", drilled.cluster, exit_code=4)
        assert said in answer["error"]["message"]
        assert answer["operation"] is None


def test_drill_list_shows_last_runs_and_due_scenarios(drilled: QuorateCli, tmp_path: Path) -> None:
    text = yaml.safe_load(drilled.config.read_text())
    text["clusters"][drilled.cluster]["drills"] = {"scenarios": {"quarterly": "90d", "restore-sandbox": "1d"}}
    file = tmp_path / "quorate.yaml"
    file.write_text(yaml.safe_dump(text))
    other = QuorateCli(drilled.lab, file)
    drilled.backup()
    drilled.json("drill", "start", "restore-sandbox", drilled.cluster)
    rows = {each["scenario"]: each for each in other.json("drill", "ls")["drills"]}
    assert (rows["restore-sandbox"]["outcome"], rows["restore-sandbox"]["due"]) == ("passed", None)
    due = {each["scenario"]: each["due"] for each in other.json("drill", "due", exit_code=3)["due"]}
    due.pop("short", "")  # of another test, which had no second to become steady again
    assert due == {"quarterly": "it has never run"}
    assert {each["scenario"] for each in other.json("drill", "ls")["scenarios"]} == set(list_shipped_scenarios())


def test_operator_absent_drill_is_approved_by_second_person(drilled: QuorateCli) -> None:
    assert run_operator_absent_drill(drilled)["clock"]["readyz"] is None
