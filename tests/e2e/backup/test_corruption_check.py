"""Units that start together with etcd's initial corruption check, as Kubespray installs them."""

import pytest

from deploy.lab.lab import wreck
from tests.support.e2e.rolling_work import on_node, override, run_changing_lab

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture
def quorate():
    yield from run_changing_lab("check", members=3, shape="kubespray")


def assert_no_member_waited_for_a_peer(quorate):
    for node in quorate.lab.nodes:
        last_start = "_SYSTEMD_INVOCATION_ID=$(systemctl show -p InvocationID --value etcd)"
        journal = on_node(quorate, node, f"journalctl -o cat {last_start}")
        assert "initial corruption checking passed" in journal
        assert [line for line in journal.splitlines() if "hash kv" in line and "deadline exceeded" in line] == []
        assert "quorate" not in on_node(quorate, node, "nft list tables")


def test_members_do_not_wait_for_each_other_in_a_restore_or_a_thaw(quorate):
    quorate.backup()
    wreck(quorate.lab, "quorum-loss")
    assert quorate.restore()["outcome"] == "restored"
    assert_no_member_waited_for_a_peer(quorate)

    confirmed = (quorate.cluster, "--confirm", quorate.cluster)
    quorate.json("freeze", *confirmed, *override("quorum-healthy"))
    quorate.json("thaw", *confirmed)
    assert_no_member_waited_for_a_peer(quorate)
