"""`quorate set-flags` on K3s, whose etcd takes its flags from `etcd-arg`."""

import pytest
import yaml

from tests.support.e2e import rolling_work as work
from tests.support.e2e.flag_changes import QUOTA_MIB, fill_and_follow_advice
from tests.support.e2e.k3s_lab import K3S_MARKS
from tests.support.waiting import wait_until

pytestmark = K3S_MARKS


@pytest.fixture(scope="module")
def small():
    yield from work.run_changing_lab("f3", control_plane="distribution", shape="k3s", quota_mib=QUOTA_MIB)


def test_full_quota_is_raised_in_the_file_that_sets_it(small):
    def has_ending_server():
        restarts = "systemctl show -p NRestarts --value k3s"
        return any(int(work.on_node(small, node, restarts)) > 1 for node in small.lab.nodes)

    fill_and_follow_advice(small, lambda: wait_until(has_ending_server, 120, 1))
    for node in small.lab.nodes:
        config = yaml.safe_load(work.on_node(small, node, "cat /etc/rancher/k3s/config.yaml"))
        assert config["etcd-arg"] == [f"quota-backend-bytes={128 << 20}"]


def test_flags_that_are_set_nowhere_get_a_file_of_their_own(small):
    words = ("corrupt-check-time=12h", "auto-compaction-retention=1h", "snapshot-count=5000")
    with work.lose_no_write(small):
        result = work.run_runbook(small, "set-flags", *words)
    assert (result["outcome"], result["worse"]) == ("configured", [])
    for node in small.lab.nodes:
        flags = yaml.safe_load(work.on_node(small, node, "cat /var/lib/rancher/k3s/server/db/etcd/config"))
        assert (flags["snapshot-count"], flags["corrupt-check-time"]) == (5000, 12 * 3600 * 10**9)
        assert flags["quota-backend-bytes"] in {QUOTA_MIB << 20, 128 << 20}
