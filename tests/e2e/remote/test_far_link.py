"""Quorate is far from its cluster and its store. The link counts the bytes, and no test compares times."""

import os
import threading
from contextlib import contextmanager

import pytest

from deploy.lab.clients import connect_etcd
from deploy.lab.lab import digest, load, node_exec, wreck
from deploy.lab.link import drop_link, read_carried_bytes, run_link
from deploy.lab.load import build_key, encode_base64
from deploy.lab.process import poll_until
from deploy.lab.s3 import connect_store
from deploy.lab.spec import LINKS, Link
from tests.support.e2e.etcd_keys import get_key, put_key
from tests.support.e2e.inventory_edits import temporary_cluster_fields, temporary_fields
from tests.support.e2e.quorate_cli import list_leftovers, run_on_node
from tests.support.e2e.running_operations import wait_for_operation, wait_for_result
from tests.support.remote.far_link import run_far_link

pytestmark = [pytest.mark.lab, pytest.mark.skipif(os.geteuid() != 0, reason="a link needs root")]
HEALTHY = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
WITHOUT_LOG = ("--override-gate", "wal-not-replayed", "--reason", "it is a test")


@contextmanager
def move_away(quorate, link):
    """Start the daemon again behind the link, because its open connections would stay near."""
    quorate.json("down")
    (quorate.lab.folder / "state/links.json").unlink(missing_ok=True)
    with run_link(quorate.lab, link):
        quorate.json("up", "--detach")
        yield


def list_all_leftovers(quorate):
    return [path for node in quorate.lab.nodes for path in list_leftovers(quorate, node)]


def list_attempts(quorate, step):
    return {each["attempt"] for each in quorate.trail() if each.get("step") == step}


def test_restore_at_300_ms_lets_the_clients_in_again(bare):
    load(bare.lab, 6)
    put_key(bare, "before")
    with move_away(bare, LINKS["far"]):
        backup = bare.backup()
        assert backup["outcome"] == "verified"
        assert read_carried_bytes(bare.lab).received < backup["size_bytes"], "the member compresses its stream"
        put_key(bare, "after")
        result = bare.restore(*HEALTHY)
    assert (result["outcome"], result["revision"]) == ("restored", backup["revision"])
    assert list_attempts(bare, "verify") == {1}
    put_key(bare, "later")
    assert [bool(get_key(bare, key)) for key in ("before", "after", "later")] == [True, False, True]
    assert not list_all_leftovers(bare)


@pytest.mark.long
def test_data_of_a_survivor_crosses_the_link_only_in_the_backup_afterwards(bare):
    load(bare.lab, 40)
    stored_bytes, before = bare.backup()["stored_bytes"], digest(bare.lab)
    with move_away(bare, LINKS["far"]):
        wreck(bare.lab, "quorum-loss")
        start = read_carried_bytes(bare.lab)
        with bare.begin_restore("--from-member", bare.lab.nodes[-1].name) as run:
            operation = wait_for_operation(bare, run)
            assert poll_until(lambda: any(each.get("step") == "verify" for each in bare.trail(operation)), 120, 0.1)
            served = read_carried_bytes(bare.lab)
            _, result = wait_for_result(run)
        assert bare.backup()["outcome"] == "verified"  # it waits for the one that the restore has started
    assert (result["outcome"], result["findings"], digest(bare.lab).sha256) == ("restored", [], before.sha256)
    assert max(served.sent - start.sent, served.received - start.received) < stored_bytes / 2
    assert not list_all_leftovers(bare)


@pytest.mark.long
def test_data_of_a_survivor_without_a_log_reaches_each_node_once_and_the_store_afterwards(bare):
    load(bare.lab, 40)
    stored_bytes, before = bare.backup()["stored_bytes"], digest(bare.lab)
    fields = {"ssh": {"forward": True}, "objectives": {"rto": "20s"}}
    with temporary_cluster_fields(bare, **fields), move_away(bare, LINKS["far"]):
        assert "which misses the RTO" in bare.run("doctor", "-o", "json").stdout  # it also measures the rate
        wreck(bare.lab, "quorum-loss")
        run_on_node(bare.lab, "systemctl stop etcd; rm -r /var/lib/etcd/default/member/wal", 2)
        start = read_carried_bytes(bare.lab)
        result = bare.restore("--from-member", bare.lab.nodes[-1].name, *WITHOUT_LOG)
        end = read_carried_bytes(bare.lab)
    assert (result["outcome"], result["findings"], result["steps"][-1]["id"]) == ("restored", [], "upload")
    assert digest(bare.lab).sha256 == before.sha256
    assert end.sent - start.sent < 4.8 * stored_bytes
    assert end.received - start.received < 2.8 * stored_bytes  # the member's snapshot, and the read-back
    objects = connect_store(bare.lab.s3).list_objects_v2(Bucket=bare.lab.s3.bucket)["Contents"]
    taken_at = result["snapshot"].partition("/")[2].partition("-")[0]
    assert any(taken_at in each["Key"] and each["Key"].endswith("manifest.json") for each in objects)
    assert not list_all_leftovers(bare)


@pytest.mark.long
def test_transfer_that_a_drop_has_broken_continues_where_it_was(bare):
    load(bare.lab, 60)
    stored_bytes, before = bare.backup()["stored_bytes"], digest(bare.lab)

    def drop_late():
        half = ["sh", "-c", "find /var/lib/etcd -name incoming -size +35M | grep -q ."]
        if poll_until(lambda: node_exec(bare.lab, bare.lab.nodes[0], half)[0] == 0, 120, 0.2):
            drop_link(bare.lab)

    with move_away(bare, Link(0.02, 20)):  # so near that a connection does not outlive the drop
        (dropper := threading.Thread(target=drop_late)).start()
        result = bare.restore(*HEALTHY)
        dropper.join()
        sent_bytes = read_carried_bytes(bare.lab).sent
    assert (result["outcome"], digest(bare.lab).sha256) == ("restored", before.sha256)
    assert max(list_attempts(bare, "stage")) > 1
    assert sent_bytes < 4 * stored_bytes
    assert not list_all_leftovers(bare)


@pytest.mark.long
def test_restore_that_is_planned_during_a_drop_is_not_refused(bare):
    bare.backup()
    before = digest(bare.lab)
    with move_away(bare, LINKS["region"]):
        wreck(bare.lab, "quorum-loss")
        drop_link(bare.lab)
        result = bare.restore("--from-member", bare.lab.nodes[-1].name)
    assert (result["outcome"], digest(bare.lab).sha256) == ("restored", before.sha256)


@pytest.mark.long
def test_backup_of_50_mib_reaches_the_store_at_8_mbit(bare):
    etcd = connect_etcd(bare.lab, bare.lab.etcd.endpoints[0])
    for number in range(50):  # random values do not shrink in a backup
        pair = {"key": encode_base64(build_key(number)), "value": encode_base64(os.urandom(1 << 20))}
        etcd.call("POST", "/v3/kv/put", pair)
    with (
        run_far_link(mbit_s=8) as link,
        temporary_fields(bare, {"stores": {"offsite": {"s3": {"endpoint": link.route_url(bare.lab.s3.endpoint)}}}}),
    ):
        result = bare.backup()
    assert (result["outcome"], result["stored_bytes"] > 50 << 20) == ("verified", True)
    assert 0 < link.carried_bytes["up"] - result["stored_bytes"] < 1 << 20, "each part is sent once"


@pytest.mark.long
def test_undo_after_the_snapshot_of_a_member_clears_the_nodes_and_keeps_the_copy(bare):
    load(bare.lab, 40)
    before = digest(bare.lab)
    with (
        move_away(bare, Link(0.02, 20)),
        bare.begin_restore("--from-member", bare.lab.nodes[0].name, *HEALTHY) as run,
    ):
        operation = wait_for_operation(bare, run)
        assert poll_until(lambda: any(each.get("step") == "take" for each in bare.trail(operation)), 120)
        bare.json("cancel", operation)
        _, result = wait_for_result(run)
    assert (result["outcome"], digest(bare.lab), list_attempts(bare, "stage")) == ("undone", before, set())
    assert not list_all_leftovers(bare)
    assert len(result["findings"]) == len(list(bare.state.glob("unsent/**/manifest.json"))) == 1
