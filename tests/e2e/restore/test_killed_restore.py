"""Killing any process of ours at any instant changes nothing about the outcome."""

import json
import shutil
import subprocess
import time
from collections import Counter

import pytest

from deploy.lab.lab import Node, digest, load
from quorate.restore.runbook import RESTORE_STEPS
from tests.support.e2e.inventory_edits import trust_keys
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.running_operations import wait_for_operation
from tests.support.e2e.undone_restore import read_node, slow_command
from tests.support.waiting import wait_until
from worker.service.setup.keys import read_signing_key

pytestmark = [pytest.mark.lab, pytest.mark.long]
OVERRIDE = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
LIVE = "/var/lib/etcd/default"


def at_step(product: QuorateCli, step: str, known: set[str]) -> bool:
    """Whether the new operation has recorded that it is about to act in that step."""
    new = [path.name for path in (product.state / "operations").glob("restore-*") if path.name not in known]
    return bool(new) and acts_at(product, step, new[0])


def acts_at(product: QuorateCli, step: str, operation: str) -> bool:
    return any(
        record["event"] == "intent" and record["step"] == step and record["argv"] != ["look"]
        for record in product.trail(operation)
    )


def once(product: QuorateCli, operation: str) -> None:
    """No rename and no restore had an effect twice on one node."""
    effects = [each for each in product.acts(operation) if " -T " in each[1] or "snapshot restore" in each[1]]
    assert effects
    assert [each for each, times in Counter(effects).items() if times > 1] == []


@pytest.mark.parametrize(
    ("victims", "step"),
    [
        (("daemon",), "stage"),
        (("daemon",), "swap"),
        (("temporal",), "stage"),
        (("temporal", "daemon"), "swap"),
    ],
)
def test_restore_completes_after_any_process_is_killed(bare: QuorateCli, victims: tuple[str, ...], step: str) -> None:
    load(bare.lab, 24)
    before = digest(bare.lab)
    bare.backup()
    known = {path.name for path in (bare.state / "operations").glob("restore-*")}
    with bare.begin_restore(*OVERRIDE) as waiting:
        wait_until(lambda: at_step(bare, step, known))
        for victim in victims:
            bare.kill(victim)
        if "daemon" in victims:
            wait_until(lambda: bare.run("up", "--detach").returncode == 0, poll_s=0.5)
        answer, output = waiting.communicate(timeout=200)
    assert waiting.returncode == 0, answer + output
    result = json.loads(answer)
    assert result["outcome"] == "restored"
    assert digest(bare.lab) == before
    once(bare, result["operation"])
    assert bare.run("audit", "verify", result["operation"]).returncode == 0


def test_restore_continues_after_long_daemon_outage(bare: QuorateCli) -> None:
    load(bare.lab, 24)
    before = digest(bare.lab)
    bare.backup()
    known = {path.name for path in (bare.state / "operations").glob("restore-*")}
    with bare.begin_restore(*OVERRIDE) as waiting:
        wait_until(lambda: at_step(bare, "swap", known))
        for victim in ("temporal", "daemon"):
            bare.kill(victim)
        away_s = 2 * next(step.patience_s for step in RESTORE_STEPS if step.key == "swap") + 60
        began = time.monotonic()
        wait_until(lambda: time.monotonic() - began > away_s, away_s + 10, poll_s=1)
        wait_until(lambda: bare.run("up", "--detach").returncode == 0, poll_s=0.5)
        answer, output = waiting.communicate(timeout=200)
    assert waiting.returncode == 0, answer + output
    assert json.loads(answer)["outcome"] == "restored"
    assert digest(bare.lab) == before


@pytest.mark.parametrize(
    ("choice", "exit_code", "outcome"),
    [("rollback", 9, "undone"), ("retry", 0, "restored")],
)
def test_restore_is_adopted_after_loss_of_all_state(
    bare: QuorateCli, choice: str, exit_code: int, outcome: str
) -> None:
    """Daemon, Temporal, its database, records: nothing is left but the inventory."""
    bare.backup()
    before = digest(bare.lab)
    known = {path.name for path in (bare.state / "operations").glob("restore-*")}
    with bare.begin_restore(*OVERRIDE) as waiting:
        wait_until(lambda: at_step(bare, "swap", known))
        lost_key = lost(bare, waiting)
    bare.up()
    held = bare.json("adopt", bare.cluster, exit_code=10)
    assert held["outcome"] == "held"
    if choice == "retry":  # given up, taken up again, and struck once more
        assert bare.json("abort", held["operation"], exit_code=10)["outcome"] == "held"
        assert bare.json("adopt", bare.cluster, exit_code=10)["operation"] == held["operation"]
        bare.json("retry", held["operation"])
        wait_until(lambda: acts_at(bare, "start", held["operation"]))
        bare.kill("daemon")
        wait_until(lambda: bare.run("up", "--detach").returncode == 0, poll_s=0.5)
    result = bare.json("rollback" if choice == "rollback" else "watch", held["operation"], exit_code=exit_code)
    assert result["outcome"] == outcome
    assert digest(bare.lab) == before
    bare.json("adopt", bare.cluster, exit_code=2)
    assert bare.run("audit", "verify", held["operation"]).returncode == 0
    trust_keys(bare, lost_key)  # the adoption has not needed it
    bare.reload()
    bare.backup()  # of a lineage that is on record
    assert bare.json("inspect", bare.cluster)["findings"] == []


def lost(product: QuorateCli, waiting: subprocess.Popen[str]) -> str:
    """Lose the state directory and the waiting command. Return the public key that this machine had."""
    key = read_signing_key(product.state)
    for victim in ("daemon", "temporal"):
        product.kill(victim)
    waiting.kill()
    waiting.communicate()
    shutil.rmtree(product.state)
    return key


def test_rollback_is_adopted_after_loss_of_all_state(bare: QuorateCli) -> None:
    """On one node no data has its name at that moment."""
    bare.backup()
    node = bare.lab.nodes[1]
    before = digest(bare.lab), [read_node(bare, each) for each in bare.lab.nodes]
    with slow_command(bare, node, "mv", f"-T {LIVE}.before-* {LIVE}"):
        with bare.begin_restore(*OVERRIDE) as waiting:
            with slow_command(bare, node, "mv", f"-T {LIVE} {LIVE}.before-*"):
                operation = wait_for_operation(bare, waiting)
                wait_until(lambda: acts_at(bare, "swap", operation))
                bare.json("cancel", operation)
            wait_until(
                lambda: f"{LIVE}.quorate-{operation}-g1" in names(bare, node) and LIVE not in names(bare, node)
            )
            lost_key = lost(bare, waiting)
        run_on_node(bare.lab, "kill $(pidof -x mv)", bare.lab.nodes.index(node))
    bare.up()
    held = bare.json("adopt", bare.cluster, exit_code=10)
    assert "adopted at the undo of swap" in held["error"]["message"]
    kept = f"in {LIVE}.before-{operation} if that exists, else in {LIVE}"
    assert [where.partition(" is ")[2] for where in held["where"]] == [kept]
    assert bare.json("cancel", operation, exit_code=4)["error"]["kind"] == "refused"
    bare.json("retry", operation)
    result = bare.json("watch", operation, exit_code=9)
    assert (result["outcome"], result["where"], result["findings"]) == ("undone", [], [])
    assert (digest(bare.lab), [read_node(bare, each) for each in bare.lab.nodes]) == before
    trust_keys(bare, lost_key)  # the adoption has not needed it
    bare.reload()
    assert bare.json("inspect", bare.cluster)["findings"] == []
    assert bare.run("audit", "verify", operation).returncode == 0


def names(product: QuorateCli, node: Node) -> list[str]:
    return run_on_node(product.lab, "echo /var/lib/etcd/*", product.lab.nodes.index(node)).split()
