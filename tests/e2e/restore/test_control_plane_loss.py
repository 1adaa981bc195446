"""A control plane is lost on purpose, a node's files by mistake: the bundle brings them back, and nothing else."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.lab.age import OURS
from deploy.lab.lab import node_exec, wreck
from tests.support.e2e.api_servers import is_api_server_ready
from tests.support.e2e.backup_policy import temporary_backup_policy
from tests.support.e2e.drills import (
    drop_claims,
    list_drill_operations,
    list_failed_checks,
    map_checks_not_passed,
    read_all_traces,
    start_drill,
)
from tests.support.e2e.labs import run_lab
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.waiting import wait_until
from worker.scenarios import list_shipped_scenarios

pytestmark = pytest.mark.lab
PKI = "/etc/kubernetes/pki"
STATE = f"""
cd {PKI}; for f in * ../*.conf; do echo "$f $(stat -c '%U:%G %a %Y' "$f") $(sha256sum <"$f")"; done
systemctl is-active etcd kube-apiserver kube-controller-manager kube-scheduler || true
"""
EVERYWHERE = range(3)


@pytest.fixture(scope="module")
def whole() -> Iterator[QuorateCli]:
    for made in run_lab("l", members=3, etcd="3.6", control_plane="systemd"):
        product = QuorateCli(made, Path(made.config))
        product.up()
        try:
            assert product.backup()["outcome"] == "verified"
            yield product
        finally:
            product.down()


def state(whole: QuorateCli) -> list[str]:
    return [run_on_node(whole.lab, STATE, number) for number in EVERYWHERE]


def hidden(whole: QuorateCli) -> list[str]:
    """Second names of ours, on any node."""
    return [
        name
        for number in EVERYWHERE
        for name in run_on_node(whole.lab, "find /etc /usr/lib/systemd -name '*.quorate-*'", number).split()
    ]


def ready(whole: QuorateCli) -> bool:
    return all(is_api_server_ready(whole, number) for number in EVERYWHERE)


def own(lines: dict[str, list[str]]) -> dict[str, list[str]]:
    return {name: drop_claims(each) for name, each in lines.items()}


def quick(tmp_path: Path, **limits: str) -> str:
    text = yaml.safe_load(list_shipped_scenarios()["control-plane-loss"].read_text())
    file = tmp_path / "quick.yaml"
    file.write_text(yaml.safe_dump({**text, "scenario": "quick", "limits": limits}))
    return str(file)


def checked(result: dict[str, Any], ending: str) -> dict[str, Any]:
    (found,) = [each for each in result["checks"] if each["id"].endswith(ending)]
    return dict(found)


def acted(whole: QuorateCli, known: set[str], act: str) -> bool:
    """Whether a drill that is new, or the operation that it has begun, is about to do this."""
    kinds = (path.name for path in (whole.state / "operations").glob("*") if path.name not in known)
    return any(act in " ".join(each.get("argv", ())) for name in kinds for each in whole.trail(name))


def operations(whole: QuorateCli) -> set[str]:
    return {path.name for path in (whole.state / "operations").glob("*")}


@pytest.mark.long
def test_drill_restores_keys_of_all_api_servers_from_bundle(whole: QuorateCli) -> None:
    before, lines = state(whole), own(read_all_traces(whole))
    result = whole.json("drill", "start", "control-plane-loss", whole.cluster, "--confirm", whole.cluster)
    assert (result["outcome"], list_failed_checks(result), result["findings"]) == ("passed", [], [])
    assert state(whole) == before
    assert (hidden(whole), own(read_all_traces(whole)), ready(whole)) == ([], lines, True)
    assert sorted(each["place"] for each in result["resources"]) == sorted(each.name for each in whole.lab.nodes)
    assert all(each["destroyed"] > each["made"] for each in result["resources"])
    (away,) = [each["name"] for each in result["resources"] if "are hidden" in each["name"]]
    count = int(away.partition(", ")[2].split()[0])
    assert count >= 7
    assert checked(result, "stage 1: files")["observed"] == f"{count} of {count}"
    assert checked(result, "nothing-lost")["passed"]
    lost = {each["verb"]: each["failed"] for each in result["probed"]["tries"] if each["surface"] == "apiserver"}
    assert min(lost.values()) > 0
    assert 0 < result["clock"]["first_write"] - result["clock"]["declared"] < result["duration_s"]
    assert result["lost"] == {"least_s": None, "most_s": None}
    (operation,) = result["operations"]
    laid = whole.json("operations", "show", operation)["outcome"]
    assert (laid["outcome"], laid["snapshot"]) == ("laid", result["snapshot"])
    for each in (result["operation"], operation):
        assert whole.run("audit", "verify", each).returncode == 0
        report = whole.run("report", each, "-f", "md")
        assert (report.returncode, each in report.stdout) == (0, True), report.stdout + report.stderr


def test_lay_restores_lost_files_and_keeps_existing_ones(whole: QuorateCli) -> None:
    """Keys, a kubeconfig, and a file that is there and is another one than in the bundle."""
    before = state(whole)
    run_on_node(whole.lab, f"mkdir /root/away; cp -a {PKI}/* /root/away; rm {PKI}/ca.crt {PKI}/apiserver.*", 1)
    mine = run_on_node(whole.lab, f"echo '# mine' >> {PKI}/sa.pub; stat -c '%i %Y' {PKI}/sa.pub; cat {PKI}/sa.pub", 1)
    run_on_node(whole.lab, "mv /etc/kubernetes/scheduler.conf /root/away; systemctl kill -s KILL kube-apiserver", 1)
    node = whole.lab.nodes[1].name
    result = whole.json("lay", whole.cluster, "--node", node, "--confirm", whole.cluster)
    assert (result["outcome"], result["member"]) == ("laid", node)
    (finding,) = result["findings"]
    assert finding.endswith(f"differs from the bundle: {PKI}/sa.pub: other content")
    assert run_on_node(whole.lab, f"stat -c '%i %Y' {PKI}/sa.pub; cat {PKI}/sa.pub", 1) == mine
    run_on_node(whole.lab, f"mv /root/away/sa.pub {PKI}/sa.pub; rm -r /root/away", 1)
    assert (state(whole), hidden(whole), ready(whole)) == (before, [], True)
    again = whole.json("lay", whole.cluster, "--node", node, "--confirm", whole.cluster, exit_code=4)
    assert "has all files that" in again["error"]["message"]
    assert whole.run("audit", "verify", result["operation"]).returncode == 0
    secret = (whole.lab.folder / OURS).read_text().split()[-1]
    text = "".join(path.read_text() for path in whole.state.rglob("*.json*"))
    assert secret not in text
    assert "PRIVATE KEY" not in text


@pytest.mark.long
def test_lay_holds_when_api_server_stays_down_and_rollback_removes_files(whole: QuorateCli) -> None:
    """A file that is there and is wrong: the API server starts on nothing that is laid beside it."""
    run_on_node(whole.lab, f"mkdir /root/away; cp -a {PKI}/ca.crt {PKI}/apiserver.crt /root/away", 2)
    run_on_node(
        whole.lab,
        f"rm {PKI}/ca.crt; echo wrong > {PKI}/apiserver.crt; systemctl restart --no-block kube-apiserver",
        2,
    )
    node = whole.lab.nodes[2].name
    try:
        held = whole.json("lay", whole.cluster, "--node", node, "--confirm", whole.cluster, exit_code=10)
        assert (held["outcome"], "kube-apiserver.service" in held["error"]["message"]) == ("held", True)
        assert run_on_node(whole.lab, f"stat -c %h {PKI}/ca.crt", 2) == "2"
        assert f"differs from the bundle: {PKI}/apiserver.crt: " in held["error"]["message"]
        assert whole.json("rollback", held["operation"], exit_code=9)["outcome"] == "undone"
        assert node_exec(whole.lab, node, ["ls", f"{PKI}/ca.crt"])[0] == 2
        assert hidden(whole) == []
    finally:
        run_on_node(whole.lab, f"cp -a /root/away/* {PKI}; rm -r /root/away; systemctl restart kube-apiserver", 2)
    wait_until(lambda: ready(whole), deadline_s=120, poll_s=0.5)


@pytest.mark.long
def test_unreadable_bundle_fails_drill_and_files_are_put_back(whole: QuorateCli) -> None:
    before = state(whole)
    with temporary_backup_policy(whole.lab, identities=[]):
        argv = ("drill", "start", "control-plane-loss", whole.cluster, "--confirm", whole.cluster)
        result = whole.json(*argv, exit_code=10)
    assert result["outcome"] == "failed"
    assert "cannot be opened" in checked(result, "stage 1: lay")["observed"]
    assert any("stage 1: lay" in each for each in result["findings"])
    assert (state(whole), hidden(whole), ready(whole)) == (before, [], True)


@pytest.mark.parametrize(
    "act",
    [
        pytest.param("mv -T /etc/kubernetes/pki", marks=pytest.mark.long),
        pytest.param("tar -C / -x", marks=pytest.mark.long),
        pytest.param("ln -T", marks=pytest.mark.long),
    ],
)
def test_control_plane_drill_continues_after_daemon_death(whole: QuorateCli, act: str) -> None:
    before, lines, known = state(whole), own(read_all_traces(whole)), operations(whole)
    with start_drill(whole, "control-plane-loss", whole.cluster, "--confirm", whole.cluster) as waiting:
        wait_until(lambda: acted(whole, known, act), deadline_s=120)
        whole.kill("daemon")
        wait_until(lambda: whole.run("up", "--detach").returncode == 0, poll_s=0.5)
        answer, output = waiting.communicate(timeout=300)
    result = json.loads(answer)
    # The probe has stopped with the daemon, for longer than the gaps that the scenario allows.
    not_passed = map_checks_not_passed(result)
    assert (waiting.returncode, not_passed) == (3, {"write-gap": None, "read-gap": None}), answer + output
    assert (state(whole), hidden(whole), own(read_all_traces(whole))) == (before, [], lines)


@pytest.mark.long
def test_control_plane_drill_puts_files_back_after_node_reboot(whole: QuorateCli) -> None:
    """The timer that would put them back does not outlive a reboot; the drill does."""
    before, lines = state(whole), own(read_all_traces(whole))
    with start_drill(whole, "control-plane-loss", whole.cluster, "--confirm", whole.cluster) as waiting:
        wait_until(lambda: bool(bare(whole)), deadline_s=120)
        wreck(whole.lab, "reboot", whole.lab.nodes[bare(whole)[0]].name)
        answer, output = waiting.communicate(timeout=300)
    result = json.loads(answer)
    assert result["outcome"] in {"passed", "failed"}, answer + output
    assert [each["removal"] for each in result["resources"] if each["removal"]] == []
    wait_until(lambda: (state(whole), hidden(whole), own(read_all_traces(whole))) == (before, [], lines), poll_s=1.0)
    assert whole.run("audit", "verify", result["operation"]).returncode == 0


def bare(whole: QuorateCli) -> list[int]:
    """Nodes whose files are away."""
    return [number for number in EVERYWHERE if run_on_node(whole.lab, f"find {PKI} -name '*.quorate-*'", number)]


@pytest.mark.long
def test_nodes_put_files_back_when_quorate_is_gone(whole: QuorateCli, tmp_path: Path) -> None:
    before, lines, known = state(whole), own(read_all_traces(whole)), list_drill_operations(whole)
    file, all_known = quick(tmp_path, duration="30s", recover="20s"), operations(whole)
    with start_drill(whole, file, whole.cluster) as waiting:  # nobody says yes, so nothing is laid
        wait_until(lambda: acted(whole, all_known, "mv -T /etc/kubernetes/pki"), deadline_s=120)
        wait_until(lambda: bool(hidden(whole)), deadline_s=20)
        whole.kill("daemon")
        whole.kill("temporal")
        waiting.terminate()
        waiting.communicate()
    wait_until(lambda: (hidden(whole), own(read_all_traces(whole))) == ([], lines), deadline_s=180, poll_s=1.0)
    wait_until(lambda: state(whole) == before, deadline_s=60, poll_s=1.0)
    whole.up()
    (operation,) = list_drill_operations(whole) - known
    wait_until((whole.state / "operations" / operation / "outcome.json").exists, deadline_s=180, poll_s=0.5)
    wait_until(lambda: (state(whole), hidden(whole), ready(whole)) == (before, [], True), deadline_s=120, poll_s=1.0)
    assert read_all_traces(whole).keys() == lines.keys()
