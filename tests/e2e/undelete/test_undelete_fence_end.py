"""No admission fence stays: not after a daemon that is dead for longer than its lease, and not after a restore."""

import json

import pytest

from quorate.kubernetes.admission_fence import FenceScope, build_binding, build_policy
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.labs import run_lab
from tests.support.mistakes.application import define_databases, run_shop
from tests.support.mistakes.seeds import OWNED
from tests.support.mistakes.small_cluster import SmallCluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    for lab in run_lab("fe", members=1, control_plane="systemd"):
        define_databases(lab, "shop")
        with begin_journey(lab, tmp_path_factory.mktemp("fence")) as journey:
            journey.protect()
            with run_shop(lab, "shop", deletes_orphans=True) as shop:
                yield SmallCluster(journey, shop)


@pytest.mark.parametrize(
    ("step", "word"),
    [
        ("fence", "validatingadmissionpolicies/quorate-fence"),
        ("restart", "stop"),
        ("lift", "txn"),
        ("compare", "create"),
    ],
)
def test_operation_continues_after_its_fence_and_its_timers_have_ended(cluster, step, word):
    """`test_undelete_timer.py` has the step `write`."""
    shop = cluster.shop
    shop.kubectl("delete db/orders")
    shop.wait_until_missing(*OWNED)
    with cluster.start_operation("undelete", "--namespace", "shop") as operation:
        cluster.kill_daemon_at(operation, step, word)
    wait_until(lambda: not (cluster.list_fence_objects() or cluster.list_timers()), deadline_s=420, poll_s=3)
    wait_until(shop.is_known_to_garbage_collector, deadline_s=180, poll_s=1)
    wait_until(lambda: step == "fence" or not shop.list_differences(), deadline_s=120, poll_s=1)
    cluster.journey.start_daemon()
    assert cluster.cli.json("watch", operation)["outcome"] == "undeleted"
    assert (shop.list_differences(), shop.restores, cluster.list_fence_objects()) == (set(), [], [])


def test_restore_of_a_backup_with_a_fence_ends_the_fence(cluster):
    shop, scope = cluster.shop, FenceScope(namespaces=("shop",))
    uid = shop.kubectl("create -o jsonpath={.metadata.uid} -f -", text=json.dumps(build_binding("undelete-1")))
    shop.kubectl("create -f -", text=json.dumps(build_policy("undelete-1", scope, user="nobody", binding_uid=uid)))
    snapshot = cluster.cli.json("backup", "prod")["snapshot"]
    cluster.run(f"quorate restore prod --snapshot {snapshot} --override-gate quorum-healthy --reason test")
    assert cluster.list_fence_objects() == []
    shop.kubectl("create configmap accepted")
