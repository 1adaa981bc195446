"""Servers of K3s that start again and again are brought back by the lines `next:` alone."""

from deploy.lab.lab import READY_S, wreck
from deploy.lab.ready import await_ready
from tests.support.e2e.k3s_lab import K3S_MARKS
from tests.support.e2e.lab_secrets import create_secret, read_secret
from tests.support.e2e.next_commands import type_command
from tests.support.e2e.pods import run_on_all_nodes
from tests.support.e2e.quorate_cli import run_on_node

pytestmark = K3S_MARKS


def confirm_advice(quorate, expected):
    overview = type_command(quorate, "quorate --fresh")
    assert (overview.exit_code, "FAIL" in overview.said, overview.next) == (3, True, expected), overview
    done = type_command(quorate, f"{overview.next} --confirm {quorate.cluster}")
    assert done.exit_code == 0, done


def test_survivor_that_restarts_is_stopped_by_the_restore(k3s):
    lab = k3s.lab
    create_secret(lab, "after-the-backup", "kept")
    wreck(lab, "quorum-loss")
    run_on_node(lab, "systemctl kill --kill-who=main --signal=KILL k3s", 2)
    confirm_advice(k3s, f"quorate restore {lab.name} --from-member {lab.nodes[2].name}")
    await_ready(lab, READY_S)
    assert read_secret(lab, lab.nodes[0], "after-the-backup") == "kept"


def test_servers_that_a_reset_has_dropped_join_again(k3s):
    lab = k3s.lab
    run_on_all_nodes(lab, "sh", "-c", "systemctl kill --kill-who=main --signal=KILL k3s; systemctl stop k3s")
    run_on_node(lab, "timeout 240 k3s server --cluster-reset && timeout 240 systemctl start k3s")
    run_on_all_nodes(lab, "systemctl", "start", "--no-block", "k3s")
    for node in lab.nodes[1:]:
        confirm_advice(k3s, f"quorate replace-member {lab.name} {node.name}")
    await_ready(lab, READY_S)
