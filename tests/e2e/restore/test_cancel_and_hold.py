"""What a person may do to a restore that runs: cancel it, retry it, give it up."""

import json
import subprocess
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import pytest

from deploy.lab.lab import Node, digest, load, node_exec
from deploy.lab.wreck import run_checked, wreck
from tests.support.e2e.etcd_keys import etcdctl_argv, find_highest_revision, get_key, put_key
from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.node_programs import TOOL_PATH, slow_restore_tool, without_etcd_program
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers
from tests.support.e2e.running_operations import wait_for_operation, wait_for_result
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
OVERRIDE = ("--override-gate", "quorum-healthy", "--reason", "it is a test")


@pytest.fixture(scope="module")
def quorate(bare: QuorateCli) -> QuorateCli:
    load(bare.lab, 4)
    bare.backup()
    return bare


def test_restore_cancelled_while_staging_changes_nothing(quorate: QuorateCli) -> None:
    before, node = digest(quorate.lab), quorate.lab.nodes[1]
    with quorate.begin_restore(*OVERRIDE) as waiting:
        with slow_restore_tool(quorate, node):
            operation = wait_for_operation(quorate, waiting)
            wait_until(
                lambda: any("snapshot restore" in " ".join(each.get("argv", ())) for each in quorate.trail(operation))
            )
            cancelled = quorate.json("cancel", operation, "--as", "kim")
        run_checked(quorate.lab, node, "mv", f"{TOOL_PATH}.real", TOOL_PATH)
        code, result = wait_for_result(waiting)
    assert "as soon as this step has ended: Restore the snapshot beside" in cancelled["done"]
    assert (code, result["outcome"], result["error"]["kind"]) == (9, "undone", "cancelled")
    assert result["decisions"][-1] == "cancelled by kim"
    assert digest(quorate.lab) == before
    assert [list_leftovers(quorate, each) for each in quorate.lab.nodes] == [[], [], []]
    assert quorate.run("audit", "verify", operation).returncode == 0
    again = quorate.json("cancel", operation, exit_code=4)
    assert again["error"]["message"] == f"{operation} has ended"


def two_people(product: QuorateCli, **policy: object) -> AbstractContextManager[None]:
    """One approval is not enough until the block ends."""
    return temporary_cluster_fields(product, approval={"people": 2, **policy})


def to_sign(product: QuorateCli, approve: tuple[str, ...]) -> str:
    """As soon as an approval is awaited."""
    said: list[str] = []

    def there() -> bool:
        done = product.run(*approve, "--print-message")
        said[:] = [done.stdout]
        return done.returncode == 0

    wait_until(there, poll_s=0.2)
    return said[0]


def test_second_person_approves_with_ssh_key_from_other_machine(quorate: QuorateCli, tmp_path: Path) -> None:
    """The message travels one way and the signature the other; another key is denied meanwhile."""
    for name in ("kim", "lee"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(tmp_path / name)], check=True)
    kim = {"name": "kim", "ssh_key": (tmp_path / "kim.pub").read_text().strip()}
    before = digest(quorate.lab)
    with two_people(quorate, approvers=[kim]), quorate.begin_restore(*OVERRIDE, "--as", "ann") as waiting:
        operation = wait_for_operation(quorate, waiting)
        wait_until((quorate.state / "operations" / operation / "plan.json").exists)
        approve = ("approve", operation, "--digest", quorate.json("operations", "show", operation)["digest"])
        (tmp_path / "message").write_text(to_sign(quorate, approve))
        shown = quorate.json("approve", operation, exit_code=2)
        listed = next(
            each for each in quorate.json("operations", "ls")["operations"] if each["operation"] == operation
        )
        denied = quorate.json(*approve, "--key", str(tmp_path / "lee"), exit_code=5)
        sign = ["ssh-keygen", "-q", "-Y", "sign", "-n", "quorate-approve", "-f", "kim", "message"]
        subprocess.run(sign, cwd=tmp_path, check=True)
        approved = quorate.json(*approve, "--signature", str(tmp_path / "message.sig"))
        code, result = wait_for_result(waiting)
    assert (listed["state"], listed["waits_for"]) == ("running", "approval")
    assert (listed["approval"]["approvers"], listed["approval"]["reason"]) == (["kim"], "it is a test")
    assert shown["error"]["next"] == listed["approval"]["command"]
    assert " ".join(approve) in shown["error"]["next"]
    assert "not a key of kim" in denied["error"]["message"]
    assert (code, result["outcome"], digest(quorate.lab)) == (0, "restored", before)
    assert approved["done"] == result["decisions"][1]
    assert approved["done"].startswith("approved by kim with the key SHA256:")
    said = [
        (each.get("exit"), each.get("tail", "")) for each in quorate.trail(operation) if each["event"] == "outcome"
    ]
    own, no, yes = said[:3]
    assert own == (0, result["decisions"][0])
    assert (no[0], no[1][:8]) == (5, "denied: ")
    assert yes == (0, approved["done"])
    assert quorate.run("audit", "verify", operation).returncode == 0


@pytest.mark.long
def test_restore_cancelled_before_approval_changes_nothing(quorate: QuorateCli) -> None:
    before = digest(quorate.lab)
    with two_people(quorate), quorate.begin_restore(*OVERRIDE, "--as", "ann") as waiting:
        operation = wait_for_operation(quorate, waiting)
        cancelled = quorate.json("cancel", operation)
        code, result = wait_for_result(waiting)
    assert cancelled["done"].endswith("no step had started, so nothing was changed")
    assert (code, result["outcome"], result["error"]["kind"]) == (5, "refused", "not-approved")
    assert digest(quorate.lab) == before
    assert [list_leftovers(quorate, each) for each in quorate.lab.nodes] == [[], [], []]
    assert quorate.run("audit", "verify", operation).returncode == 0


def test_held_restore_refuses_cancel_and_accepts_retry(quorate: QuorateCli) -> None:
    before, node = digest(quorate.lab), quorate.lab.nodes[1]
    with without_etcd_program(quorate, node):
        held = quorate.restore(*OVERRIDE, exit_code=10)
        operation = held["operation"]
        assert (held["outcome"], held["error"]["kind"]) == ("held", "held")
        assert f"held at step start: {node.name}" in held["error"]["message"]
        assert f"quorate --config {quorate.config} retry {operation}" in held["error"]["next"]
        refused = quorate.json("cancel", operation, exit_code=4)
        assert "nothing is undone any more" in refused["error"]["message"]
        assert quorate.json("watch", operation, exit_code=10)["where"] == held["where"]
    assert quorate.json("retry", operation, "--as", "kim")["done"] == "retry at step start by kim"
    result = quorate.json("watch", operation)
    assert (result["outcome"], result["decisions"][-1]) == ("restored", "retry at step start by kim")
    assert digest(quorate.lab) == before
    assert quorate.run("audit", "verify", operation).returncode == 0


def hashes(product: QuorateCli, revision: int) -> list[dict[str, Any]]:
    """What every member says of all keys at one revision."""
    ask = etcdctl_argv("endpoint", "hashkv", f"--rev={revision}", "-w", "json")
    answer = [json.loads(node_exec(product.lab, node.name, ask)[1])[0]["HashKV"] for node in product.lab.nodes]
    return [{key: each[key] for key in ("hash", "compact_revision")} for each in answer]


def cluster_id(product: QuorateCli) -> str:
    members = node_exec(product.lab, product.lab.nodes[0].name, etcdctl_argv("member", "list", "-w", "json"))[1]
    return str(json.loads(members)["header"]["cluster_id"])


@pytest.mark.long
def test_rollback_serves_same_data_as_before_restore(quorate: QuorateCli) -> None:
    put_key(quorate, "/after-the-backup")
    at, node = find_highest_revision(quorate), quorate.lab.nodes[1]
    before = (digest(quorate.lab), cluster_id(quorate), hashes(quorate, at))
    with without_etcd_program(quorate, node):
        held = quorate.restore(*OVERRIDE, exit_code=10)
    operation = held["operation"]
    assert f"rollback {operation}" in held["error"]["next"]
    refused = quorate.json("skip", operation, exit_code=4)
    assert "possible: retry, rollback, abort" in refused["error"]["message"]
    result = quorate.json("rollback", operation, "--as", "kim", exit_code=9)
    assert (result["outcome"], result["decisions"][-1]) == ("undone", "rollback at step start by kim")
    kept = f"/var/lib/etcd/default.quorate-{operation}-g1"
    assert [where.partition("the restored data in ")[2] for where in result["where"]] == [kept]
    assert (digest(quorate.lab), cluster_id(quorate), hashes(quorate, at)) == before
    assert find_highest_revision(quorate) >= at
    assert [list_leftovers(quorate, each) for each in quorate.lab.nodes] == [[kept]] * 3
    assert quorate.run("audit", "verify", operation).returncode == 0
    assert quorate.json("watch", operation, exit_code=9) == result
    for each in quorate.lab.nodes:
        run_checked(quorate.lab, each, "rm", "-r", kept)


@pytest.mark.long
def test_write_after_a_flushed_firewall_refuses_the_rollback_and_survives_the_retry(quorate: QuorateCli) -> None:
    flushed, broken, client = quorate.lab.nodes
    program, _, *options = etcdctl_argv("--command-timeout=2s", "put", "/after-the-flush", "x")
    put = [program, f"--endpoints=https://{flushed.address}:2379", *options]
    with without_etcd_program(quorate, broken):
        operation = quorate.restore(*OVERRIDE, exit_code=10)["operation"]
        run_checked(quorate.lab, flushed, "nft", "delete", "table", "inet", "quorate")
        run_checked(quorate.lab, client, *put)
        refused = quorate.json("rollback", operation, exit_code=10)
        assert "rollback" not in refused["error"]["next"]
        quorate.json("rollback", operation, exit_code=4)
        quorate.json("retry", operation)
        wait_until(lambda: node_exec(quorate.lab, client.name, put)[0] != 0)
        quorate.json("watch", operation, exit_code=10)
    quorate.json("retry", operation)
    assert quorate.json("watch", operation)["outcome"] == "restored"
    assert get_key(quorate, "/after-the-flush") == "x"
    quorate.backup()


@pytest.mark.long
def test_aborted_restore_leaves_bars_and_claims_and_names_data(quorate: QuorateCli) -> None:
    node = quorate.lab.nodes[1]
    with without_etcd_program(quorate, node):
        operation = quorate.restore(*OVERRIDE, exit_code=10)["operation"]
    try:
        aborted = quorate.json("abort", operation, "--as", "kim", exit_code=10)
        assert (aborted["outcome"], aborted["decisions"][-1]) == ("held", "abort at step start by kim")
        live, kept = "/var/lib/etcd/default", f"/var/lib/etcd/default.before-{operation}"
        assert [where.partition(" the previous data is in ")[2] for where in aborted["where"]] == [
            f"{kept}, the restored data in {live}"
        ]
        for each in quorate.lab.nodes:
            run_checked(quorate.lab, each, "test", "-d", live, "-a", "-d", kept)
            assert any(path.endswith("/claim") for path in list_leftovers(quorate, each))
            assert any("00-quorate" in path for path in list_leftovers(quorate, each))
        assert quorate.json("watch", operation, exit_code=10) == aborted
        shown = quorate.run("operations", "show", operation).stdout
        assert all(said in shown for said in ("abort at step start by kim", kept, "page steps/restore"))
        assert quorate.run("audit", "verify", operation).returncode == 0
        assert quorate.json("retry", operation, exit_code=4)["error"]["kind"] == "refused"
        refused = quorate.restore(*OVERRIDE, exit_code=4)
        assert [gate["id"] for gate in refused["refusals"]] == ["claimed"]
        assert operation in refused["error"]["message"]
    finally:
        by_hand(quorate, operation)


def by_hand(product: QuorateCli, operation: str) -> None:
    """The rest of the page, so that the cluster serves again and is nobody's; a backup at once, as it says."""
    home = f"/var/lib/quorate/{product.cluster}"
    rest = (
        "nft delete table inet quorate",
        "rm -rf /var/lib/quorate/fence /etc/systemd/system/*/0?-quorate-*",
        "systemctl daemon-reload",
        "systemctl start --no-block etcd.service",
        f"mv -T {home}/claim {home}/{operation}/released",
    )
    for node in product.lab.nodes:
        run_checked(product.lab, node, "sh", "-c", "; ".join(rest))
    wait_until(lambda: product.run("backup", product.cluster).returncode == 0, poll_s=0.5)


@pytest.mark.long
def test_cluster_stays_frozen_through_reboot_and_rollback(quorate: QuorateCli) -> None:
    lab, name = quorate.lab, quorate.cluster
    put_key(quorate, "before-the-freeze")
    before = digest(lab)
    assert quorate.json("freeze", name, "--confirm", name, exit_code=4)["error"]["kind"] == "refused"
    result = quorate.json("freeze", name, "--confirm", name, *OVERRIDE)
    assert (result["outcome"], result["error"]) == ("frozen", None)
    assert {step["id"] for step in result["steps"]} == {"claim", "note", "bar", "fence", "release"}
    wreck(lab, "reboot", lab.nodes[0].name)
    wait_until(lambda: all(fenced(quorate, node) for node in lab.nodes))
    first = quorate.json("inspect", name, exit_code=3)["findings"][0]
    assert (first["id"], first["next"].endswith(f"thaw {name}")) == ("frozen", True)

    with without_etcd_program(quorate, lab.nodes[1]):
        held = quorate.json("restore", name, "--confirm", name, exit_code=10)
        assert quorate.json("rollback", held["operation"], exit_code=9)["outcome"] == "undone"
    assert all(fenced(quorate, node) for node in lab.nodes)

    assert quorate.json("thaw", name, "--confirm", name)["outcome"] == "thawed"
    assert digest(lab) == before
    assert quorate.json("inspect", name)["findings"] == []
    assert quorate.run("audit", "verify", result["operation"]).returncode == 0

    kept = f"/var/lib/etcd/default.quorate-{held['operation']}-g1"
    assert [list_leftovers(quorate, node) for node in lab.nodes] == [[kept]] * 3
    rows = {row["path"]: row for row in quorate.json("tidy", name, "--older-than", "1s")["kept"]}
    assert (rows[kept]["remove"], "no verified backup" in rows[kept]["reason"]) == (False, True)
    quorate.backup()
    assert quorate.json("tidy", name, "--older-than", "1s", "--confirm", name)["outcome"] == "tidied"
    assert [list_leftovers(quorate, node) for node in lab.nodes] == [[]] * 3
    assert (digest(lab), quorate.json("inspect", name)["findings"]) == (before, [])


def fenced(product: QuorateCli, node: Node) -> bool:
    """It answers, and its etcd is down and refuses to start."""
    script = "systemctl is-system-running >/dev/null; ! pidof etcd && ! systemctl start etcd.service"
    return node_exec(product.lab, node.name, ["sh", "-c", script])[0] == 0
