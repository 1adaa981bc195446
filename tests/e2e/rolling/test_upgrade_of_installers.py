"""`upgrade` and `update-member` on nodes as Kubespray leaves them: dropped variables, and an etcd for events."""

from collections.abc import Iterator

import pytest

from deploy.lab import kubespray
from deploy.lab.binaries import ETCD
from deploy.lab.lab import Node
from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import on_node, override, run_runbook

pytestmark = [pytest.mark.lab, pytest.mark.long]
GATES = override("no-rehearsal", "single-member")
UNITS = ("etcd", kubespray.EVENTS)


@pytest.fixture(scope="module")
def sprayed() -> Iterator[QuorateCli]:
    yield from work.run_changing_lab("upgrade", members=3, etcd="3.5", shape="kubespray", next_etcd="3.6")


def read_running_versions(quorate: QuorateCli) -> set[str]:
    script = "/proc/$(systemctl show -p MainPID --value {})/exe --version | head -n 1"
    return {on_node(quorate, node, script.format(unit)).split()[-1] for node in quorate.lab.nodes for unit in UNITS}


def run_etcdctl(quorate: QuorateCli, node: Node, words: str) -> str:
    return on_node(quorate, node, f"export $(grep ^ETCDCTL_ /etc/etcd.env); etcdctl {words}")


def test_etcd_for_events_goes_up_and_back_with_the_members(sprayed: QuorateCli) -> None:
    first, events = sprayed.lab.nodes[0], f"ETCDCTL_ENDPOINTS={kubespray.get_events_url(sprayed.lab.nodes[0])}"
    ask_events = f"export $(grep ^ETCDCTL_ /etc/etcd.env) {events}; etcdctl"
    on_node(sprayed, first, f"{ask_events} put event kept")
    plan = sprayed.run("upgrade", sprayed.cluster, *work.name_release("3.6"), *GATES, "--dry-run").stdout
    assert "ETCD_PROXY in /etc/etcd.env" in " ".join(plan.split())

    result = run_runbook(sprayed, "upgrade", *work.name_release("3.6"), *GATES)
    assert (result["worse"], read_running_versions(sprayed)) == ([], {ETCD["3.6"].version})
    assert not any("v2 API" in each for each in result["findings"])

    run_etcdctl(sprayed, first, "downgrade enable 3.5")
    result = run_runbook(sprayed, "upgrade", *work.name_release("3.6"), *GATES)
    assert {step["id"] for step in result["steps"]} & {"cancel", f"restart:{first.name}"} == {"cancel"}

    result = run_runbook(sprayed, "upgrade", *work.name_release("3.5"), *GATES)
    assert (result["worse"], read_running_versions(sprayed)) == ([], {ETCD["3.5"].version})
    assert on_node(sprayed, first, f"{ask_events} get event --print-value-only") == "kept"


def test_listener_for_metrics_moves_with_its_member(sprayed: QuorateCli) -> None:
    node = sprayed.lab.nodes[0]
    setting = f"ETCD_LISTEN_METRICS_URLS=http://{node.address}:2391"
    on_node(sprayed, node, f"sed -i /LISTEN_METRICS/d /etc/etcd.env; echo {setting} >>/etc/etcd.env")
    on_node(sprayed, node, "systemctl restart etcd")
    moved = work.renumber(sprayed, node)
    assert run_runbook(sprayed, "update-member", node.name)["outcome"] == "updated"
    listening = on_node(sprayed, node, "ss -Hltn")
    assert (f"{moved.address}:2391" in listening, f"{node.address}:2391" in listening) == (True, False)
