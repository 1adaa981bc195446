"""One member with a small quota: a closed client port, old revisions near the quota, a voter that never starts."""

from collections.abc import Iterator

import pytest

from activities.adapters.etcd import etcd_rpc_pb2 as rpc
from activities.adapters.etcd.client import GrpcEtcd
from activities.adapters.etcd.connection import CALL_S, call_etcd
from tests.support.e2e.labs import run_daemon_with_backup, run_lab
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.replaced_member import etcd_target
from tests.support.e2e.rolling_work import edit_cluster, override, temporary_inventory
from tests.support.etcd.etcd_processes import ETCD_CLIENTS
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
QUOTA_MIB = 64
CLOSE_CLIENT_PORT = (
    "nft 'add table inet test; add chain inet test in { type filter hook input priority 0; }; "
    "add rule inet test in iifname != lo tcp dport 2379 drop'"
)
UNUSED_PEER_URL = "https://127.0.0.1:2390"


@pytest.fixture(scope="module")
def single() -> Iterator[QuorateCli]:
    for made in run_lab("g", members=1, etcd="3.6", control_plane="none", quota_mib=QUOTA_MIB):
        yield from run_daemon_with_backup(made)


def test_backup_reads_disk_metrics_through_the_node(single: QuorateCli) -> None:
    with temporary_inventory(single):
        with edit_cluster(single) as cluster:
            cluster["ssh"]["forward"] = True
        run_on_node(single.lab, CLOSE_CLIENT_PORT)
        try:
            result = single.backup()
        finally:
            run_on_node(single.lab, "nft delete table inet test")
    assert [note for note in result["notes"] if "disk latency" in note] == []


def test_maintain_removes_old_revisions_near_the_quota(single: QuorateCli) -> None:
    with ETCD_CLIENTS.at(etcd_target(single.lab, single.lab.nodes[0])) as etcd:
        while etcd.look().db_in_use_bytes < 0.82 * (QUOTA_MIB << 20):
            etcd.put("large", bytes(1 << 19))
    (quota,) = single.json("inspect", single.cluster, exit_code=3)["findings"]
    assert "old revisions" in quota["evidence"]
    assert f"maintain {single.cluster} --override-gate single-member" in quota["next"]
    single.json("maintain", single.cluster, "--confirm", single.cluster, *override("single-member"))
    (member,) = single.json("inspect", single.cluster)["members"]
    assert member["db_bytes"] < 8 << 20


def test_voter_that_never_started_is_named(single: QuorateCli) -> None:
    with ETCD_CLIENTS.at(etcd_target(single.lab, single.lab.nodes[0])) as etcd:
        assert isinstance(etcd, GrpcEtcd)
        added = rpc.MemberAddRequest(peerURLs=[UNUSED_PEER_URL])
        call_etcd(etcd.channel, "Cluster/MemberAdd", added, rpc.MemberAddResponse, CALL_S)
        wait_until(lambda: not etcd.look().leader)
    lost, *_ = single.json("inspect", single.cluster, exit_code=3)["findings"]
    assert lost["message"] == "quorum is lost: 1 of 2 members answer, 2 are needed"
    assert lost["evidence"] == f"the voter at {UNUSED_PEER_URL} was added and never started"
    assert [way["id"] for way in lost["ways"]][:2] == ["start-added", "from-member"]
