"""Members whose etcd hears clients only on loopback, as that of k0s does."""

import pytest

from quorate.cluster.outage_causes import list_dial_targets
from quorate.common.errors import BadInput
from quorate.etcd.members import build_etcd_target
from quorate.inventory.models import Cluster
from quorate.inventory.parser import K0S_LOOPBACK, list_member_warnings
from quorate.node.firewall.block_removed import list_member_addresses
from quorate.node.flags.etcd_servers_flag import list_removed_urls
from quorate.rolling.api_servers import ApiProcess, choose_servers
from tests.support.daemon.edited_inventory import build_inventory
from tests.support.rolling.rolling_states import entry, url

LOOPBACK = "https://127.0.0.1:2379"


def build_cluster(client_url: str = LOOPBACK, *, forward: bool = True) -> Cluster:
    members = [entry(name, client_urls=[client_url]) for name in "abc"]
    return build_inventory(members=members, ssh={"forward": forward}).cluster("demo")


@pytest.mark.parametrize("client_url", [LOOPBACK, "https://localhost:2379", "https://[::1]:2379"])
def test_each_member_is_reached_through_its_own_node(client_url: str) -> None:
    cluster = build_cluster(client_url)
    targets = [build_etcd_target(cluster, member) for member in cluster.members]
    assert [each.through.host for each in targets if each.through] == ["10.0.0.1", "10.0.0.2", "10.0.0.3"]


def test_equal_loopback_urls_without_forward_are_refused_with_the_remedy() -> None:
    with pytest.raises(BadInput, match=r"set `ssh\.forward: true`"):
        build_cluster(forward=False)


def test_other_equal_client_urls_are_refused_despite_forward() -> None:
    with pytest.raises(BadInput, match="two members have the client URL"):
        build_cluster(url("a"))


def test_k0s_at_the_addresses_of_its_nodes_gets_a_warning() -> None:
    assert list(list_member_warnings(build_inventory(distribution="k0s").cluster("demo"))) == [K0S_LOOPBACK]


def test_removed_member_takes_no_loopback_address_with_it() -> None:
    gone = build_cluster().members[2:]
    assert (list(list_member_addresses(gone)), list_removed_urls(gone)) == (["10.0.0.3"], ())


def test_nodes_dial_only_the_peer_ports_of_each_other() -> None:
    cluster = build_cluster()
    assert list_dial_targets(cluster, cluster.members[0]) == ("10.0.0.2:2380", "10.0.0.3:2380")


def test_api_server_is_not_given_the_loopback_url_of_another_member() -> None:
    api = ApiProcess("outside", "kube-apiserver.service", (url("a"),))
    assert choose_servers(api, build_cluster().members, "abc") == (url("a"),)
