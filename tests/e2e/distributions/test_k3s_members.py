"""Replace a server, maintain, prove, undelete and drill on real K3s."""

import json
from pathlib import Path

import pytest

from deploy.lab.https import Caller
from deploy.lab.k3s import list_pod_processes
from deploy.lab.k3s_files import DATA_DIR
from deploy.lab.lab import READY_S, wreck
from deploy.lab.ready import api_identity, await_ready
from tests.support.e2e.drills import (
    assert_drill_is_complete,
    assert_drill_passes,
    list_failed_checks,
    run_operator_absent_drill,
    temporary_second_store,
)
from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.k3s_lab import K3S_MARKS
from tests.support.e2e.lab_secrets import SECRETS, create_secret, read_secret
from tests.support.e2e.logging_sudo import record_sudo
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.replaced_member import replace_member

pytestmark = K3S_MARKS
JOIN_FILE = "/etc/rancher/k3s/config.yaml.d/zz-quorate-join.yaml"
HEALTHY = ("--override-gate", "member-healthy", "--reason", "it is a test")


def test_backup_has_stored_the_tool_that_no_node_has(k3s: QuorateCli) -> None:
    assert run_on_node(k3s.lab, "command -v etcdutl || true") == ""
    assert "from the store has restored a sample" in k3s.run("doctor", "--verbose", k3s.cluster).stdout


def test_wiped_first_server_joins_again_and_keeps_its_pods(k3s: QuorateCli) -> None:
    lab, first = k3s.lab, k3s.lab.nodes[0]
    create_secret(lab, "before-the-wipe", "kept")
    pods = list_pod_processes(lab)
    wreck(lab, "wipe", first.name)
    result = replace_member(k3s, first.name)
    await_ready(lab, READY_S)
    assert (result["outcome"], read_secret(lab, first, "before-the-wipe")) == ("replaced", "kept")
    assert list_pod_processes(lab) == pods
    assert run_on_node(lab, f"ls {JOIN_FILE} 2>/dev/null || true") == ""
    assert any("founds a new cluster" in each for each in result["findings"])
    assert k3s.run("audit", "verify", result["operation"]).returncode == 0


def test_server_is_replaced_behind_a_logging_sudo_and_its_token_is_read_only_with_consent(k3s: QuorateCli) -> None:
    lab, name = k3s.lab, k3s.lab.nodes[2].name
    with record_sudo(lab) as is_logged:
        refused = k3s.json("replace-member", k3s.cluster, name, *HEALTHY, "--dry-run", exit_code=4)
        assert (refused["error"]["kind"], is_logged("^file.*/server/token")) == ("sudo-logged", False)
        assert replace_member(k3s, name, *HEALTHY)["outcome"] == "replaced"
        assert is_logged("^file.*/server/token")
    await_ready(lab, READY_S)


def test_server_with_another_token_is_refused_and_keeps_its_data(k3s: QuorateCli) -> None:
    lab, other = k3s.lab, "/etc/rancher/k3s/config.yaml.d/other.yaml"
    name = run_on_node(lab, f"cat {DATA_DIR}/name", 1)
    run_on_node(lab, f"echo 'token: other' | install -D /dev/stdin {other}", 1)
    try:
        refused = replace_member(k3s, lab.nodes[1].name, *HEALTHY, exit_code=4)
    finally:
        run_on_node(lab, f"rm {other}", 1)
    assert "cannot-join" in str(refused)
    assert run_on_node(lab, f"cat {DATA_DIR}/name", 1) == name


def test_server_that_cannot_reach_its_peer_is_never_stopped(k3s: QuorateCli) -> None:
    lab, pid = k3s.lab, "systemctl show -p MainPID --value k3s"
    rule = f"ip daddr {lab.nodes[0].address} tcp dport 6443 ct state new reject"
    before = run_on_node(lab, pid, 2)
    run_on_node(lab, f"nft 'table inet cut {{ chain out {{ type filter hook output priority 0; {rule}; }}; }}'", 2)
    try:
        result = replace_member(k3s, lab.nodes[2].name, *HEALTHY, exit_code=9)
    finally:
        run_on_node(lab, "nft delete table inet cut", 2)
    assert "cannot connect to" in str(result)
    assert run_on_node(lab, f"{pid}; ls -d {JOIN_FILE} {DATA_DIR}.quorate-replace* 2>/dev/null || true", 2) == before


def test_server_that_does_not_start_is_held_and_joins_after_a_retry(k3s: QuorateCli) -> None:
    lab, failing = k3s.lab, "/etc/systemd/system/k3s.service.d/failing.conf"
    lay = f"printf '[Service]\\nExecStartPre=/bin/false\\n' | install -D -m 644 /dev/stdin {failing}"
    run_on_node(lab, f"{lay}; systemctl daemon-reload", 2)
    try:
        held = replace_member(k3s, lab.nodes[2].name, *HEALTHY, exit_code=10)
    finally:
        run_on_node(lab, f"rm {failing}; systemctl daemon-reload", 2)
    k3s.json("retry", held["operation"])
    assert k3s.json("watch", held["operation"])["outcome"] == "replaced"


def test_every_member_is_defragmented(k3s: QuorateCli) -> None:
    little = ("--override-gate", "not-worth-it", "--reason", "it is a test")
    result = k3s.json("maintain", k3s.cluster, *little, "--confirm", k3s.cluster)
    done = {step["id"] for step in result["steps"] if step["state"] == "done"}
    assert result["outcome"] == "maintained"
    assert {f"defrag:{node.name}" for node in k3s.lab.nodes} <= done


def test_encrypted_secret_is_undeleted_through_a_sandbox_on_a_member(k3s: QuorateCli) -> None:
    lab = k3s.lab
    create_secret(lab, "deleted", "comes back")
    k3s.backup()
    Caller(lab.nodes[0].api_url, api_identity(lab)).call("DELETE", f"{SECRETS}/deleted")
    result = k3s.json("undelete", k3s.cluster, "--namespace", "default", "--on-member", "--confirm", k3s.cluster)
    assert (result["outcome"], read_secret(lab, lab.nodes[0], "deleted")) == ("undeleted", "comes back")


@pytest.mark.parametrize("scenario", ["restore-sandbox", "bad-backup", "leader-failover", "network-partition"])
def test_drill_passes(k3s: QuorateCli, scenario: str) -> None:
    with temporary_cluster_fields(k3s, sandbox="member"):
        assert_drill_passes(k3s, scenario)


def test_drill_in_a_sandbox_without_an_api_server_is_refused(k3s: QuorateCli, tmp_path: Path) -> None:
    (tmp_path / "etcd").write_text("a program")
    with temporary_cluster_fields(k3s, sandbox="member", etcd={"programs": str(tmp_path)}):
        error = k3s.json("drill", "start", "restore-sandbox", k3s.cluster, exit_code=4)["error"]
    assert (error["kind"], "kube-apiserver" in error["message"], "page prove" in error["next"]) == (
        "refused",
        True,
        True,
    )


def test_drill_of_a_lost_member_has_a_finding_only_if_it_wipes_the_first_server(k3s: QuorateCli) -> None:
    """The drill takes a follower, so the last election decides which server it is."""
    k3s.backup()
    done = k3s.run("drill", "start", "member-loss", k3s.cluster, "--confirm", k3s.cluster, "-o", "json")
    result = json.loads(done.stdout)
    assert_drill_is_complete(k3s, result)
    is_first = [each["place"] for each in result["resources"]] == [k3s.lab.nodes[0].name]
    findings = ["founds a new cluster" in each for each in result["findings"]]
    expected = (3, "passed-with-findings", [True]) if is_first else (0, "passed", [])
    assert (done.returncode, result["outcome"], findings) == expected


@pytest.mark.parametrize("scenario", ["quorum-loss", "data-loss", "store-away"])
def test_drill_with_a_restore_passes_and_names_the_agents(k3s: QuorateCli, tmp_path: Path, scenario: str) -> None:
    with temporary_second_store(k3s, tmp_path):
        k3s.backup()
        result = k3s.json("drill", "start", scenario, k3s.cluster, "--confirm", k3s.cluster)
    assert (result["outcome"], list_failed_checks(result)) == ("passed", [])
    assert any("k3s-agent.service" in each for each in result["hints"])


def test_drill_without_the_usual_approver_passes(k3s: QuorateCli) -> None:
    result = run_operator_absent_drill(k3s)
    assert any("k3s-agent.service" in each for each in result["hints"])


def test_drill_that_stops_only_api_servers_is_refused(k3s: QuorateCli) -> None:
    refused = k3s.json("drill", "start", "control-plane-loss", k3s.cluster, "--confirm", k3s.cluster, exit_code=4)
    assert "apart from etcd" in str(refused)
