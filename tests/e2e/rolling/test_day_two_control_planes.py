"""The runbooks between two disasters with API servers: beside the members, and on another machine."""

from collections.abc import Iterator

import pytest
import yaml

from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import SYSTEM_MAPS, call_api, list_members, on_node, override, run_runbook

pytestmark = [pytest.mark.lab, pytest.mark.long]
LISTED_SERVERS = r"tr '\0' '\n' </proc/$(pidof kube-apiserver)/cmdline | sed -n 's/^--etcd-servers=//p'"


@pytest.fixture(scope="module", params=["external", "systemd"])
def served(request: pytest.FixtureRequest) -> Iterator[QuorateCli]:
    for quorate in work.run_changing_lab("a", members=1, control_plane=request.param, spares=3):
        work.name_authority(quorate)
        yield quorate


def assert_api_server_lists_members(quorate: QuorateCli) -> None:
    members = list_members(quorate)
    listed = on_node(quorate, (quorate.lab.outside or members)[-1], LISTED_SERVERS)
    assert sorted(listed.split(",")) == sorted(each.client_url for each in members)


def test_preflight_measures_members_that_serve_an_api(served: QuorateCli) -> None:
    work.run_preflight(served)


def test_zone_labels_of_nodes_refuse_a_majority_in_one_zone(served: QuorateCli) -> None:
    with work.temporary_inventory(served):
        work.enlist(served, 2)
        zones = dict(zip((each.name for each in list_members(served)), ("east", "west", "west"), strict=True))
        for name, zone in zones.items():
            metadata = {"name": name, "labels": {"topology.kubernetes.io/zone": zone}}
            call_api(served, "POST", "/api/v1/nodes", {"metadata": metadata})
        try:
            assert work.list_refusals(served, "scale", *work.BUSY_MACHINE) == ["zone-majority"]
            with work.edit_cluster(served) as cluster:
                cluster["members"][-1]["zone"] = "north"
            assert served.json("scale", served.cluster, *work.BUSY_MACHINE, "--dry-run")["outcome"] == "planned"
        finally:
            for name in zones:
                call_api(served, "DELETE", f"/api/v1/nodes/{name}")


def test_api_servers_and_kubeadms_endpoints_follow_a_migration(served: QuorateCli) -> None:
    def build_config() -> dict[str, object]:
        endpoints = [each.client_url for each in list_members(served)]
        return {"kind": "ClusterConfiguration", "etcd": {"external": {"caFile": "/ca.crt", "endpoints": endpoints}}}

    data = {"ClusterConfiguration": yaml.safe_dump(build_config())}
    call_api(served, "POST", SYSTEM_MAPS, {"metadata": {"name": "kubeadm-config"}, "data": data})
    work.migrate(served, list_members(served))
    assert_api_server_lists_members(served)
    data = call_api(served, "GET", f"{SYSTEM_MAPS}/kubeadm-config")["data"]
    assert yaml.safe_load(data["ClusterConfiguration"]) == build_config()


def test_api_servers_follow_a_cluster_that_grows_and_shrinks(served: QuorateCli) -> None:
    work.grow(served, 2)
    assert_api_server_lists_members(served)
    work.start_failed_member(served, list_members(served)[0])
    work.shrink(served, list_members(served)[:2])
    assert_api_server_lists_members(served)


def test_api_servers_follow_a_member_to_another_address(served: QuorateCli) -> None:
    work.move(served, list_members(served)[0])
    assert_api_server_lists_members(served)


def test_api_servers_get_new_certificates_and_a_new_authority(served: QuorateCli) -> None:
    node, show = (served.lab.outside or list_members(served))[0], "cat /etc/kubernetes/pki/apiserver-etcd-client.crt"
    before = on_node(served, node, show)
    work.assert_whole(served, run_runbook(served, "rotate-certificates"), "rotated")
    assert on_node(served, node, show) != before
    work.rotate_authority(served)
    assert (
        on_node(served, node, "cat /etc/kubernetes/pki/etcd-ca.crt")
        == (served.lab.folder / "pki/ca.crt").read_text().strip()
    )


def test_api_servers_write_after_maintenance_and_upgrade(served: QuorateCli) -> None:
    work.assert_whole(
        served, run_runbook(served, "maintain", *override("not-worth-it", "single-member")), "maintained"
    )
    result = work.upgrade(served, *work.name_release("3.7"))
    assert ("ready", "done") in {(step["id"], step["state"]) for step in result["steps"]}
