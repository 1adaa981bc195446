"""If the daemon dies during an exact undelete, a timer starts the controllers of kubeadm and of K3s again."""

import pytest

from deploy.lab.quorate_yaml import build_tool_entry
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.k3s_lab import run_k3s_lab
from tests.support.e2e.labs import run_lab
from tests.support.mistakes.application import define_databases, run_shop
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


def has_default_account(shop, namespace):
    try:
        return "default" in shop.kubectl(f"-n {namespace} get serviceaccounts -o name")
    except AssertionError:  # the server of K3s restarts
        return False


def test_timer_starts_the_controllers_and_the_next_daemon_finishes(cluster):
    shop = cluster.shop
    shop.kubectl("delete configmap/web service/web")
    shop.kubectl("create quota none --hard=services=0")  # the step tries a rejected Service for some seconds
    with cluster.start_operation("undelete", "--namespace", "shop") as operation:
        cluster.kill_daemon_at(operation, "write", "free")
    shop.kubectl("delete quota none")
    shop.kubectl("create namespace witness")
    assert not has_default_account(shop, "witness")
    (overview,) = cluster.cli.json(exit_code=3)["clusters"]
    paused = next(each for each in overview["findings"] if each["level"] == "FAIL")
    assert (paused["id"], "up --detach" in paused["next"]) == ("controllers-paused", True)
    assert not {"control-plane", "frozen"} & {each["id"] for each in overview["findings"]}

    cluster.fire_timers()

    wait_until(lambda: has_default_account(shop, "witness"), deadline_s=180, poll_s=1)
    cluster.journey.start_daemon()
    assert cluster.cli.json("watch", operation)["outcome"] == "undeleted"
    assert (shop.list_differences(), cluster.list_timer_files()) == (set(), [])
