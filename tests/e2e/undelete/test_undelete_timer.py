"""If the daemon dies behind the fence, a timer restarts the controllers of kubeadm or K3s, and the fence ends."""

from contextlib import suppress

import pytest

from deploy.lab.quorate_yaml import build_tool_entry
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.k3s_lab import run_k3s_lab
from tests.support.e2e.labs import run_lab
from tests.support.mistakes.application import define_databases, run_shop
from tests.support.mistakes.seeds import OWNED
from tests.support.mistakes.small_cluster import SmallCluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]


@pytest.fixture(params=["kubeadm", "k3s"])
def cluster(request, tmp_path):
    is_k3s = request.param == "k3s"
    for lab in run_k3s_lab("t3", members=1) if is_k3s else run_lab("tk", control_plane="static-pods", members=1):
        with begin_journey(lab, tmp_path, **{"etcd": build_tool_entry(lab.spec)} if is_k3s else {}) as journey:
            define_databases(lab, "shop")
            journey.protect()
            with run_shop(lab, "shop") as shop:
                yield SmallCluster(journey, shop)


def read_leader(shop):
    return shop.kubectl("-n kube-system get lease kube-controller-manager -o jsonpath={.spec.holderIdentity}")


def test_fence_outlives_the_old_controllers_and_the_next_daemon_finishes(cluster):
    shop, leader = cluster.shop, read_leader(cluster.shop)
    shop.kubectl("delete db/orders service/web")
    shop.wait_until_missing(*OWNED)
    shop.kubectl("create quota none --hard=services=0")  # the step tries a rejected Service for some seconds
    with cluster.start_operation("undelete", "--namespace", "shop") as operation:
        cluster.kill_daemon_at(operation, "write", "service/web")
    shop.kubectl("delete quota none")
    with pytest.raises(AssertionError, match=f"{operation} is writing this object back"):
        shop.kubectl("label secret/orders refused=yes")
    (overview,) = cluster.cli.json(exit_code=3)["clusters"]
    fence = next(each for each in overview["findings"] if each["id"] == "admission-fence")
    assert "up --detach" in fence["next"]

    def has_new_leader():
        with suppress(AssertionError):  # the server of K3s restarts
            return read_leader(shop) != leader and cluster.list_fence_objects()

    wait_until(has_new_leader, deadline_s=180, poll_s=2)
    wait_until(lambda: not cluster.list_fence_objects(), deadline_s=300, poll_s=2)
    cluster.journey.start_daemon()
    assert cluster.cli.json("watch", operation)["outcome"] == "undeleted"
    assert (shop.list_differences(), cluster.list_timers(), cluster.list_fence_objects()) == (set(), [], [])
