"""Nodes that a restore has left out stay fenced until they join again, so that they cannot form the old cluster."""

import json
from pathlib import Path
from typing import Any

import pytest

from deploy.lab.lab import node_exec, wreck
from quorate.node.firewall.block_removed import BLOCK_RULES_FILE
from tests.support.e2e.api_servers import UNIT_FILE, is_api_server_ready, restart_api_servers, run_on_all_nodes
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers, run_on_node
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
PROCESSES = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
BACK_S = 120.0


def fence_files(quorate: QuorateCli) -> dict[str, Path]:
    """The operations of the daemon that have fenced a node, by its name."""
    outcomes = (quorate.state / "operations").glob("fence-*/outcome.json")
    return {json.loads(path.read_text())["member"]: path.parent for path in outcomes}


def active(quorate: QuorateCli, number: int) -> list[str]:
    name = quorate.lab.nodes[number].name
    code, output = node_exec(quorate.lab, name, ["systemctl", "is-active", *PROCESSES])
    return [] if code and not output.strip() else output.split()


def stopped(quorate: QuorateCli, number: int) -> bool:
    found = active(quorate, number)
    return len(found) == len(PROCESSES) and not {"active", "activating", "reloading"} & set(found)


def left_out(quorate: QuorateCli) -> dict[str, dict[str, Any]]:
    """The findings about nodes that were left out, by the node that they name."""
    found = quorate.json("inspect", quorate.cluster, exit_code=3)["findings"]
    about = [each for each in found if each["id"] == "left-out"]
    return {node.name: each for node in quorate.lab.nodes for each in about if node.name in each["message"]}


@pytest.mark.long
def test_returning_left_out_nodes_are_fenced_and_rejoin(whole: QuorateCli) -> None:
    made, (first, second, third) = whole.lab, whole.lab.nodes
    for node in (second, third):
        wreck(made, "stop-node", node.name)
    gone = [
        word
        for node in (second, third)
        for word in ("--without", node.name, "--powered-off", f"{node.name}=it is a test")
    ]
    result = whole.restore("--from-member", first.name, *gone)
    assert result["outcome"] == "restored"
    assert any("2 of the 3 members of the old cluster" in each for each in result["findings"])
    assert set(left_out(whole)) == {second.name, third.name}

    for node in (second, third):
        wreck(made, "start-node", node.name)
    wait_until(lambda: set(fence_files(whole)) == {second.name, third.name}, BACK_S, poll_s=0.2)
    assert stopped(whole, 1)
    assert stopped(whole, 2)
    for operation in fence_files(whole).values():
        assert whole.run("audit", "verify", operation.name).returncode == 0
    found = left_out(whole)
    assert found[second.name]["next"].endswith(f"replace-member {whole.cluster} {second.name}")

    whole.down()
    wreck(made, "stop-node", second.name)
    wreck(made, "start-node", second.name)
    wait_until(lambda: on_or_failed(whole, 1), BACK_S, poll_s=0.5)
    assert stopped(whole, 1), "a reboot without a daemon starts nothing"
    whole.up()
    assert whole.json("thaw", whole.cluster, "--confirm", whole.cluster, exit_code=4)["error"]["next"]

    words = ("replace-member", whole.cluster, second.name, "--confirm", whole.cluster)
    assert whole.json(*words)["outcome"] == "replaced"
    assert set(active(whole, 1)) == {"active"}
    rules = run_on_node(made, f"cat {BLOCK_RULES_FILE}")
    assert (second.address in rules, third.address in rules) == (False, True)
    assert set(left_out(whole)) == {third.name}

    override = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
    assert whole.restore("--from-member", first.name, *override)["outcome"] == "restored"
    for number in range(3):
        tables = run_on_node(made, f"nft list tables; ls {BLOCK_RULES_FILE} 2>&1 || true", number)
        assert "quorate-absent" not in tables
        assert "No such file" in tables
        assert set(active(whole, number)) == {"active"}
    assert "left-out" not in whole.run("inspect", whole.cluster).stdout
    assert set(fence_files(whole)) == {second.name, third.name}


def on_or_failed(quorate: QuorateCli, number: int) -> bool:
    """Whether systemd has done all that it does at a start."""
    output = node_exec(quorate.lab, quorate.lab.nodes[number].name, ["systemctl", "is-system-running"])[1]
    return output.strip() in {"running", "degraded"}


@pytest.mark.long
def test_skipped_join_fences_blocks_and_unlists_its_node_until_it_is_replaced(whole: QuorateCli) -> None:
    lab, (broken, _, survivor) = whole.lab, whole.lab.nodes
    drop_in = "/etc/systemd/system/etcd.service.d/broken.conf"
    servers = ",".join(node.client_url for node in lab.nodes)  # an earlier `--without` has shortened the lists
    run_on_all_nodes(whole, f"sed -i 's|--etcd-servers=[^ ]*|--etcd-servers={servers}|' {UNIT_FILE}")
    restart_api_servers(whole)
    wreck(lab, "quorum-loss")
    run_on_node(lab, f"printf '[Service]\\nExecStartPre=/bin/false\\n' | install -D /dev/stdin {drop_in}")
    run_on_node(lab, "systemctl daemon-reload")
    held = whole.restore("--from-member", survivor.name, exit_code=10)
    assert [each["id"] for each in held["steps"] if each["state"] == "failed"] == [f"start:{broken.name}"]
    assert all(is_api_server_ready(whole, number) for number in range(3))

    whole.json("skip", held["operation"])
    result = whole.json("watch", held["operation"])
    assert (result["outcome"], result["worse"]) == ("restored", [])
    assert stopped(whole, 0)
    assert node_exec(lab, broken.name, ["systemctl", "start", "kube-apiserver"])[0] != 0
    for number in (1, 2):
        assert broken.address in run_on_node(lab, "nft list table inet quorate-absent", number)
        assert broken.client_url not in run_on_node(lab, f"cat {UNIT_FILE}", number)
        assert is_api_server_ready(whole, number)
    assert left_out(whole)[broken.name]["next"].endswith(f"replace-member {whole.cluster} {broken.name}")

    run_on_node(lab, f"rm {drop_in}; systemctl daemon-reload")
    assert whole.json("replace-member", whole.cluster, broken.name, "--confirm", whole.cluster)["worse"] == []
    for number in range(3):
        assert set(active(whole, number)) == {"active"}
        assert "quorate" not in run_on_node(lab, "nft list tables", number)
        learner_data = [f"/var/lib/etcd/default.quorate-{held['operation']}-g1"]  # etcd has run on it, so it stays
        assert list_leftovers(whole, lab.nodes[number]) == ([] if number else learner_data)
    wait_until(lambda: is_api_server_ready(whole, 0), BACK_S, poll_s=0.5)
    assert whole.json("inspect", whole.cluster)["findings"] == []
