"""A restore of a lost quorum that starts one member first, and what goes wrong before clients are let in."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from deploy.lab.lab import digest, load, node_exec, wreck
from deploy.lab.link import read_carried_bytes, run_link
from deploy.lab.spec import Link
from tests.support.e2e.backup_policy import find_stored_objects
from tests.support.e2e.etcd_auth import OLD_PASSWORD, run_etcdctl, write_password
from tests.support.e2e.etcd_keys import etcdctl_argv, put_key
from tests.support.e2e.lost_quorum import DATA_DIR, LostQuorum, list_steps, run_cluster
from tests.support.e2e.node_programs import TOOL_PATH, slow_restore_tool
from tests.support.e2e.quorate_cli import list_leftovers
from tests.support.e2e.running_operations import wait_for_operation, wait_for_result
from tests.support.e2e.two_stores import StoreServer
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
MARKED_KEY = "/journal-of-a-damaged-page"
# Bytes 8 and 9 of a page say which kind of page it is.
DAMAGE_PAGES = f"""db={DATA_DIR}/member/snap/db
for at in $(grep -obUa {MARKED_KEY} $db | cut -d: -f1); do
    printf ww | dd of=$db bs=1 seek=$((at / 4096 * 4096 + 8)) conv=notrunc 2>/dev/null
done"""
OTHER_TOKEN_TOOL = f"""#!/bin/sh
[ "$2" = restore ] && exec {TOOL_PATH}.real "$@" --initial-cluster-token=other
exec {TOOL_PATH}.real "$@"
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[LostQuorum]:
    yield from run_cluster("f", members=3, etcd="3.6")


@contextmanager
def restore_with_other_token(cluster: LostQuorum) -> Iterator[None]:
    wrap = f"mv {TOOL_PATH} {TOOL_PATH}.real; echo '{OTHER_TOKEN_TOOL}' >{TOOL_PATH}; chmod 755 {TOOL_PATH}"
    cluster.run_script(cluster.survivor, wrap)
    try:
        yield
    finally:
        cluster.run_script(cluster.survivor, f"mv {TOOL_PATH}.real {TOOL_PATH}")


def test_log_of_a_survivor_that_was_killed_under_a_writer_is_replayed_on_a_copy(cluster: LostQuorum) -> None:
    lab, journal, (first, second, survivor) = cluster.lab, cluster.journal, cluster.lab.nodes
    cluster.add_drop_in("batch", "Environment=ETCD_BACKEND_BATCH_INTERVAL=1h")  # its database gets no write
    cluster.run_script(survivor, "systemctl restart etcd")
    cluster.remove_drop_in("batch")
    with journal.keep_writing():
        wreck(lab, "wipe", first.name)
        journal.wait_for_writes(40)  # each of them needs the survivor
        wreck(lab, "stop", survivor.name)
    wreck(lab, "wipe", second.name)
    last, hashes = journal.writes[-1], cluster.hash_files()
    plan = cluster.cli.json("plan", "restore", lab.name, *cluster.source)
    result = cluster.restore_under_writer(*cluster.source)
    assert "logs" in list_steps(result)
    assert any("--unit=quorate-scratch-" in command for _, command in cluster.cli.acts(result["operation"]))
    # The survivor may not have learned that the last write was committed. The plan then names that entry.
    assert journal.take_lost_writes() in (
        [],
        [last] * any("its log" in each or "the log" in each for each in plan["losses"]),
    )
    cluster.assert_kept_files(result["operation"], hashes)
    assert cluster.run_script(survivor, f"ls -d {DATA_DIR}.*-copy* 2>/dev/null || true") == ""
    cluster.assert_whole_cluster()


def test_quorum_that_comes_back_after_the_plan_undoes_the_restore_and_serves_again(cluster: LostQuorum) -> None:
    cli = cluster.cli
    cluster.lose_majority("stop")
    before = [list_leftovers(cli, node) for node in cluster.lab.nodes]
    with cluster.journal.keep_writing():
        with cluster.pause_after_plan():
            waiting = cli.begin_restore(*cluster.source)
            cluster.wait_for_step(wait_for_operation(cli, waiting), "claim")
            for node in cluster.lab.nodes[:2]:
                wreck(cluster.lab, "start", node.name)
            cluster.wait_for_members()
            cluster.journal.wait_for_writes()
        code, result = wait_for_result(waiting)
    assert (code, result["outcome"], list_steps(result, "failed")) == (9, "undone", {"logs"})
    assert [list_leftovers(cli, node) for node in cluster.lab.nodes] == before
    cluster.assert_whole_cluster()


def test_survivor_whose_files_are_deleted_is_not_stopped_before_its_data_is_copied(cluster: LostQuorum) -> None:
    cli, survivor = cluster.cli, cluster.survivor
    cluster.lose_majority()
    pid = cluster.run_script(survivor, "pidof etcd")
    with cluster.pause_after_plan():
        waiting = cli.begin_restore(*cluster.source)
        cluster.wait_for_step(wait_for_operation(cli, waiting), "claim")
        # Without its directories, etcd would end by itself within 30 s.
        cluster.run_script(survivor, f"find {DATA_DIR} -type f -delete")
    code, undone = wait_for_result(waiting)
    assert (code, undone["outcome"], list_steps(undone, "failed")) == (9, "undone", {"bar"})
    assert cluster.run_script(survivor, "pidof etcd") == pid
    assert cluster.type("quorate", 3).next == f"quorate restore {cli.cluster} --from-member {survivor.name}"
    result = cluster.restore_under_writer(*cluster.source)
    assert list_steps(result) & {"take", "logs"} == {"take"}
    cluster.assert_whole_cluster()


def test_damaged_page_undoes_the_restore_and_the_next_source_is_advised(cluster: LostQuorum) -> None:
    cli, survivor = cluster.cli, cluster.survivor
    cluster.journal.write_keys()
    put_key(cli, MARKED_KEY)
    with cluster.journal.keep_writing():
        cluster.journal.wait_for_writes(100)  # the plan reads the last page
    cli.backup()
    cluster.lose_majority()
    cluster.run_script(survivor, f"systemctl stop etcd; {DAMAGE_PAGES}")
    hashes = cluster.hash_files()
    undone = cli.restore(*cluster.source, exit_code=9)
    assert (undone["error"]["kind"], list_steps(undone, "failed")) == ("corrupt", {"stage"})
    assert cluster.hash_files() == hashes
    advice = cluster.type(f"quorate watch {undone['operation']}", 9).next
    assert (advice.split()[:2], "--from-member" in advice) == (["quorate", "restore"], False)
    assert cluster.type("quorate", 3).next == advice
    cluster.type(advice, 2)  # the first approval does not cover it
    assert cluster.hash_files() == hashes
    cluster.confirm(advice)
    result = cli.json("watch", max(path.name for path in (cli.state / "operations").glob("restore-*")))
    assert all(each.revision > result["revision"] for each in cluster.journal.take_lost_writes())
    cluster.assert_kept_files(result["operation"], hashes)
    cluster.assert_whole_cluster()


def test_cancel_after_the_stop_and_a_rollback_leave_a_survivor_that_is_restored_without_a_freeze(
    cluster: LostQuorum,
) -> None:
    cli, survivor = cluster.cli, cluster.survivor
    cluster.lose_majority()
    with slow_restore_tool(cli, survivor):
        waiting = cli.begin_restore(*cluster.source)
        operation = wait_for_operation(cli, waiting)
        cluster.wait_for_step(operation, "stage")
        cli.json("cancel", operation)
    code, cancelled = wait_for_result(waiting)
    cluster.run_script(survivor, f"mv {TOOL_PATH}.real {TOOL_PATH}")
    assert (code, cancelled["outcome"]) == (9, "undone")
    assert {"fence", "undo-fence"} <= list_steps(cancelled)
    assert any(survivor.name in each and "answers no client" in each for each in cancelled["findings"])
    advice = f"quorate restore {cli.cluster} --from-member {survivor.name}"
    assert cluster.type("quorate", 3).next == advice

    cluster.note_files_at_next_restore()
    with restore_with_other_token(cluster):
        held = cli.restore(*cluster.source, exit_code=10)
    assert list_steps(held, "failed") == {"verify"}
    cluster.assert_kept_files(held["operation"])
    assert cli.json("rollback", held["operation"], exit_code=9)["outcome"] == "undone"
    assert cluster.type("quorate", 3).next == advice

    cluster.note_files_at_next_restore()
    result = cluster.restore_under_writer(*cluster.source)
    assert "logs" in list_steps(result)
    cluster.assert_kept_files(result["operation"])
    cluster.assert_whole_cluster()


@pytest.mark.parametrize("has_daemon", [True, False], ids=["plan-of-the-command", "plan-of-the-operation"])
def test_survivor_is_restored_while_the_only_store_is_frozen(cluster: LostQuorum, has_daemon: bool) -> None:
    cli = cluster.cli
    cluster.lose_majority()
    if not has_daemon:
        cli.down()
    with StoreServer(cluster.lab.folder / "s3", cluster.lab.s3).freeze():
        plan = cli.json("plan", "restore", cli.cluster, *cluster.source)
        assert any("No store can be read" in each for each in plan["losses"])
        cli.json("plan", "restore", cli.cluster, exit_code=6)
        result = cli.restore(*cluster.source)
        assert any("waits in the state directory" in each for each in result["findings"])
        assert result["next"].endswith(f" backup {cli.cluster}")
        cluster.assert_whole_cluster()
    wait_until(lambda: find_stored_objects(cluster.lab, f"{result['operation']}/outcome.json"), 180, poll_s=1)
    wait_until(lambda: cli.run("backup", cli.cluster).returncode == 0, 180, poll_s=1)


def test_survivor_with_passwords_is_restored_with_its_users(cluster: LostQuorum) -> None:
    lab, cli = cluster.lab, cluster.cli
    cluster.journal.write_keys()
    run_etcdctl(lab, "user", "add", f"root:{OLD_PASSWORD}")
    run_etcdctl(lab, "auth", "enable")
    write_password(lab, OLD_PASSWORD)
    cli.reload()
    run_etcdctl(lab, "put", "with-a-password", "kept", password=OLD_PASSWORD)
    cluster.note_files_at_next_restore()
    wreck(lab, "quorum-loss")
    result = cli.restore(*cluster.source)
    assert "logs" in list_steps(result)
    assert run_etcdctl(lab, "get", "with-a-password", "--print-value-only", password=OLD_PASSWORD) == "kept"
    assert all(node_exec(lab, node.name, etcdctl_argv("get", "with-a-password"))[0] for node in lab.nodes)
    cluster.assert_kept_files(result["operation"])
    run_etcdctl(lab, "auth", "disable", password=OLD_PASSWORD)
    write_password(lab, None)
    cli.reload()
    cluster.assert_whole_cluster()


@pytest.mark.skipif(os.geteuid() != 0, reason="a link needs root")
def test_backup_is_sent_to_one_node_if_the_link_is_the_limit(cluster: LostQuorum) -> None:
    lab, cli = cluster.lab, cluster.cli
    load(lab, 24, seed=2)
    cluster.journal.write_keys()
    backup, before = cli.backup(), digest(lab)
    for node in lab.nodes:
        wreck(lab, "wipe", node.name)
    cli.json("down")
    (cli.state / "links.json").unlink(missing_ok=True)
    with run_link(lab, Link(0.08, 10)):
        cli.up()
        result = cli.restore("--snapshot", backup["snapshot"])
        sent_bytes = read_carried_bytes(lab).sent
        cli.down()
    cli.up()
    assert "logs" in list_steps(result)
    assert [step["host"] for step in result["steps"] if step["id"] == "stage"] == [lab.nodes[0].name]
    assert sent_bytes < 3 * backup["stored_bytes"], "one copy for the node, and the new backup for the store"
    assert digest(lab) == before
    cluster.assert_whole_cluster()


@pytest.fixture
def other_cluster(request: pytest.FixtureRequest) -> Iterator[LostQuorum]:
    members, version = request.param
    yield from run_cluster("v", members=members, etcd=version)


@pytest.mark.parametrize(
    ("other_cluster", "step"),
    [
        pytest.param((5, "3.5"), "logs", id="five-of-3.5"),
        pytest.param((3, "3.7"), "logs", id="3.7"),
        pytest.param((3, "3.4"), "take", id="3.4"),  # the tool of 3.4.23 cannot raise the revision
    ],
    indirect=["other_cluster"],
)
def test_survivor_is_restored_in_other_sizes_and_versions(other_cluster: LostQuorum, step: str) -> None:
    other_cluster.lose_majority()
    result = other_cluster.restore_under_writer(*other_cluster.source)
    assert list_steps(result) & {"take", "logs"} == {step}
    if step == "logs":
        other_cluster.assert_kept_files(result["operation"])
    other_cluster.assert_whole_cluster()
