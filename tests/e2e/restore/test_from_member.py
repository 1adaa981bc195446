"""A quorum that is lost while one disk is sound: what that member holds comes back, not only the last backup."""

import json

import pytest

from deploy.lab.lab import digest, load, node_exec, wreck
from tests.support.e2e.etcd_keys import find_highest_revision, get_key, put_key
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers, run_on_node
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
HEALTHY = ("--override-gate", "quorum-healthy", "--reason", "it is a test")


def stop_everywhere(product: QuorateCli, *nodes: int) -> None:
    """As a power cut leaves them: killed, and with nobody to start them again."""
    for node in nodes:
        run_on_node(product.lab, "systemctl kill -s KILL etcd; systemctl stop etcd", node)


def put_works(product: QuorateCli, key: str) -> bool:
    """Not while the others elect a leader."""
    try:
        put_key(product, key)
    except AssertionError:
        return False
    return True


def list_step_ids(answer: dict) -> set[str]:
    return {step["id"] for step in answer["steps"]}


def check_record_of_restore(product: QuorateCli, result: dict, survivor: str) -> None:
    """The data was never in the store, so the record names the member. Every node has kept data to tidy."""
    report = json.loads(product.run("report", result["operation"], "-f", "json").stdout)["document"]
    assert report["verdict"]["judgement"].startswith("PASSED"), report["verdict"]
    assert [each for each in report["checks"] if not each["passed"]] == []
    assert (report["provenance"], f"member:{survivor} is the data on" in report["unproven"]) == ([], True)
    kept = [each["place"] for each in report["resources"] if each["kind"] == "kept data"]
    assert sorted(kept) == [node.name for node in product.lab.nodes]
    assert all(each["destroyed"] for each in report["resources"] if not each["kind"].startswith("kept"))
    assert product.json("audit", "verify", result["operation"])["sealed"]


def test_restore_from_answering_member_recovers_every_write(bare: QuorateCli) -> None:
    load(bare.lab, 4)
    put_key(bare, "after-the-backup")
    before, highest = digest(bare.lab), find_highest_revision(bare)
    wreck(bare.lab, "quorum-loss")
    survivor = next(n.name for n in bare.lab.nodes if node_exec(bare.lab, n.name, ["pidof", "etcd"])[0] == 0)
    result = bare.restore("--from-member", survivor)
    assert (result["outcome"], result["revision"]) == ("restored", highest)
    assert digest(bare.lab) == before
    assert get_key(bare, "after-the-backup") == "x"
    assert (result["differences"], result["compared_revision"]) == ([], highest)
    assert not list_step_ids(result) & {"take", "list"}
    assert list_step_ids(result) >= {f"promote:{node.name}" for node in bare.lab.nodes if node.name != survivor}
    assert result["served_revision"] > highest
    wait_until(lambda: bare.json("snapshots", "ls")["snapshots"][0]["revision"] >= result["served_revision"])
    assert bare.json("inspect", bare.cluster)["findings"] == []
    assert [list_leftovers(bare, node) for node in bare.lab.nodes] == [[], [], []]
    check_record_of_restore(bare, result, survivor)
    kept = bare.json("plan", "restore", bare.cluster, "--from-kept", result["operation"], *HEALTHY)
    assert (kept["from_member"], list_step_ids(kept) >= {"replay", "take"}) == (survivor, True)


def test_restore_from_member_of_a_serving_cluster_stores_its_snapshot(bare: QuorateCli) -> None:
    name, before = bare.lab.nodes[0].name, digest(bare.lab)
    result = bare.restore("--from-member", name, *HEALTHY)
    assert (result["outcome"], digest(bare.lab)) == ("restored", before)
    assert list_step_ids(result) >= {"take", "compare", "list"}
    listed = bare.json("snapshots", "show", result["snapshot"])
    assert f"taken from {name} alone by {result['operation']}" in str(listed)


def test_restore_from_killed_member_has_the_writes_of_its_log(bare: QuorateCli) -> None:
    """If its database lacks the newest writes, etcd replays them on a copy, of which nothing is left."""
    name = bare.lab.nodes[2].name
    for number in range(3):
        put_key(bare, f"/late/{number}")
    before = digest(bare.lab)
    stop_everywhere(bare, 0, 1, 2)
    for node in (0, 1):
        run_on_node(bare.lab, "rm -rf /var/lib/etcd/default/*", node)
    result = bare.restore("--from-member", name)
    assert result["outcome"] == "restored"
    assert digest(bare.lab) == before
    assert run_on_node(bare.lab, "ls -d /var/lib/etcd/default.*-copy* 2>/dev/null || true", 2) == ""
    assert run_on_node(bare.lab, "systemctl list-units --all --no-legend 'quorate-scratch-*'", 2).strip() == ""


@pytest.mark.long
def test_keys_that_only_a_stopped_member_had_are_reported_from_its_kept_data(bare: QuorateCli) -> None:
    load(bare.lab, 4)
    put_key(bare, "/kept/changed")
    stop_everywhere(bare, 1)
    wait_until(lambda: put_works(bare, "/kept/changed"))
    put_key(bare, "/kept/new")
    run_on_node(bare.lab, "systemctl stop etcd", 0)
    stop_everywhere(bare, 2)
    override = ("--override-gate", "not-the-newest", "--reason", "it is a test")
    result = bare.restore("--from-member", bare.lab.nodes[1].name, *override)
    (kept,) = (each for each in result["differences"] if each["kind"] == "/kept")
    assert {"-/kept/new"} <= set(kept["names"]) <= {"-/kept/new", "</kept/changed", "-/kept/changed"}
    assert (len(kept["names"]), result["compared_revision"] > result["revision"]) == (2, True)


def test_restore_from_member_without_log_needs_override(bare: QuorateCli) -> None:
    """What is loaded here was written to the database long before: nothing is missing but what nobody can know."""
    name = bare.lab.nodes[2].name
    load(bare.lab, 4)
    wait_until(lambda: put_works(bare, "the-last"))
    before = digest(bare.lab)
    stop_everywhere(bare, 0, 1)
    run_on_node(bare.lab, "systemctl stop etcd", 2)
    for node in (0, 1):
        run_on_node(bare.lab, "rm -rf /var/lib/etcd/default/*", node)
    run_on_node(bare.lab, "rm -rf /var/lib/etcd/default/member/wal", 2)
    refused = bare.json("plan", "restore", bare.cluster, "--from-member", name, exit_code=4)
    assert [gate["id"] for gate in refused["refusals"]] == ["wal-not-replayed"]
    assert any("only the log" in loss for loss in refused["losses"])
    override = ("--override-gate", "wal-not-replayed", "--reason", "nothing else is left")
    result = bare.restore("--from-member", name, *override)
    assert (result["outcome"], digest(bare.lab)) == ("restored", before)
    assert list_step_ids(result) >= {"replay", "take"}
    assert run_on_node(bare.lab, "ls -d /var/lib/etcd/default.*-copy* 2>/dev/null || true", 2) == ""


def test_kept_data_is_restored_after_clients_were_admitted(bare: QuorateCli) -> None:
    """Over a cluster that serves, so somebody has to say so; what was written since the restore is given up."""
    bare.backup()
    put_key(bare, "younger-than-the-backup")
    wanted = digest(bare.lab)
    why = ("--override-gate", "quorum-healthy", "--reason", "the wrong backup")
    wrong = bare.restore(*why)
    put_key(bare, "younger-than-the-restore")
    highest = find_highest_revision(bare)
    refused = bare.json("rollback", wrong["operation"], exit_code=4)
    assert f"--from-kept {wrong['operation']}" in refused["error"]["next"]
    plan = bare.json("plan", "restore", bare.cluster, "--from-kept", wrong["operation"], exit_code=4)
    assert [gate["id"] for gate in plan["refusals"]] == ["quorum-healthy"]
    served = wrong["served_revision"]
    lost = f"at least {highest - served} revisions: it started at {served}, the cluster is now at {highest}"
    assert any(lost in loss for loss in plan["losses"])
    result = bare.restore("--from-kept", wrong["operation"], *why)
    assert (result["outcome"], digest(bare.lab)) == ("restored", wanted)
    assert result["served_revision"] > highest
    assert (get_key(bare, "younger-than-the-backup"), get_key(bare, "younger-than-the-restore")) == ("x", "")
    assert bare.json("inspect", bare.cluster)["findings"] == []


def test_restore_from_member_that_lags_needs_override(bare: QuorateCli) -> None:
    names = [node.name for node in bare.lab.nodes]
    stop_everywhere(bare, 1)
    wait_until(lambda: put_works(bare, "without-the-second"))
    stop_everywhere(bare, 0, 2)
    refused = bare.json("plan", "restore", bare.cluster, "--from-member", names[1], exit_code=4)
    (gate,) = [gate for gate in refused["refusals"] if gate["id"] == "not-the-newest"]
    assert names[0] in gate["evidence"]
    assert bare.json("plan", "restore", bare.cluster, "--from-member", names[0])["refusals"] == []
    for node in range(3):
        run_on_node(bare.lab, "systemctl start --no-block etcd", node)


def test_restore_from_wiped_member_is_refused(bare: QuorateCli) -> None:
    answer = bare.json("plan", "restore", bare.cluster, "--from-member", "nobody", exit_code=2)
    assert "has no member 'nobody'" in answer["error"]["message"]


def test_restore_without_lost_nodes_keeps_them_out(bare: QuorateCli) -> None:
    """The last test of this lab: it ends with one member.

    A node that was given up comes back with its old data while no daemon runs, which would stop it.
    """
    names = [node.name for node in bare.lab.nodes]
    backup = bare.backup()
    for name in names[1:]:
        wreck(bare.lab, "stop-node", name)
    refused = bare.json("plan", "restore", bare.cluster, "--without", names[1], "--without", names[2], exit_code=4)
    assert [gate["id"] for gate in refused["refusals"]] == ["majority-unreachable"]
    vouched = [word for name in names[1:] for word in ("--without", name, "--powered-off", f"{name}=it is a test")]
    result = bare.restore("--snapshot", backup["snapshot"], *vouched)
    assert result["outcome"] == "restored"
    assert any(f"quorate replace-member {bare.cluster}" in finding for finding in result["findings"])
    put_key(bare, "served-by-one")
    bare.down()
    wreck(bare.lab, "start-node", names[2])
    wait_until(lambda: node_exec(bare.lab, names[2], ["pidof", "etcd"])[0] == 0, poll_s=0.2)
    for port, here, there in ((2379, 0, 2), (2379, 2, 0), (2380, 2, 0)):
        address = bare.lab.nodes[there].address
        code, _ = node_exec(bare.lab, names[here], ["bash", "-c", f"exec 3<>/dev/tcp/{address}/{port}"])
        assert code != 0, f"{names[here]} reaches {address}:{port}"
    run_on_node(bare.lab, "systemctl restart etcd", 0)
    wait_until(lambda: put_works(bare, "after-a-restart"))
    assert get_key(bare, "served-by-one") == "x"
