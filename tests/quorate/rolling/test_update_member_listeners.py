"""`update-member` leaves no listener and no probe at an address that the member gives up."""

from dataclasses import replace

import pytest

from quorate.engine.options import MemberOptions
from quorate.etcd.members import ListedMember
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.tls.leaf_files import PEER_CLIENT, LeafCertificate, LeafPlace, NodeLeaves, OtherEtcd
from quorate.node.tls.leaf_renewal import AuthorityKey
from quorate.rolling.certificate_gates import RotationContext
from quorate.rolling.update_member import AddressContext, check_addresses, check_probes, plan_update
from tests.support.cluster.demo_cluster import LIVE
from tests.support.rolling.rolling_states import entry, etcd_node, observe, request, row, settings, url

NEW = {"peer_urls": ["https://10.0.0.9:2380"], "client_urls": ["https://10.0.0.9:2379"]}


def build_move(*flags: str, urls: dict[str, list[str]] = NEW, **inventory: object) -> AddressContext:
    cluster = settings(members=[entry("a"), entry("b"), entry("c", **urls)], **inventory)
    return AddressContext(request(cluster, MemberOptions("c")), observe(nodes={"c": etcd_node("c", flags=flags)}), {})


@pytest.mark.parametrize(
    ("flag", "old", "new"),
    [
        (
            "listen-metrics-urls",
            "http://10.0.0.3:2381,http://127.0.0.1:2381",
            "http://10.0.0.9:2381,http://127.0.0.1:2381",
        ),
        ("listen-client-http-urls", "https://10.0.0.3:2378", "https://10.0.0.9:2378"),
        ("listen-client-urls", f"{url('c')},{url('c', 4001)}", "https://10.0.0.9:4001,https://10.0.0.9:2379"),
        ("listen-metrics-urls", "http://0.0.0.0:2381,unix://metrics:0", None),
        ("listen-metrics-urls", "http://10.9.9.9:2381", None),
    ],
)
def test_every_listener_at_the_former_address_moves(flag: str, old: str, new: str | None) -> None:
    assert build_move(f"--{flag}={old}").choose_final_listeners().get(flag) == new


def test_listener_stays_at_an_address_that_the_member_keeps_for_clients() -> None:
    case = build_move("--listen-metrics-urls=http://10.0.0.3:2381", urls={"peer_urls": NEW["peer_urls"]})
    assert "listen-metrics-urls" not in case.choose_final_listeners()


@pytest.mark.parametrize(("host", "is_refused"), [("10.0.0.3", True), ("127.0.0.1", False)])
def test_probe_of_a_static_pod_at_the_former_address_is_refused(host: str, is_refused: bool) -> None:
    manifest = "/etc/kubernetes/manifests/etcd.yaml"
    case = build_move(etcd={"data_dir": LIVE, "manifest": manifest})
    case = replace(case, files={("c", manifest): {manifest: f"livenessProbe:\n  httpGet:\n    host: {host}\n"}})
    assert bool(check_probes(case)) == is_refused


def test_second_etcd_that_stays_at_the_former_address_is_left_to_a_person() -> None:
    case, events = build_move(), OtherEtcd("c", "etcd-events.service", "https://127.0.0.1:2383", url("c", 2382))
    plan = plan_update(case, RotationContext(case.request, case.seen, {"c": NodeLeaves(other_etcds=(events,))}))
    assert plan.afterwards == (
        "etcd-events.service on c stays at https://10.0.0.3:2382: move it before you remove that address",
    )


def build_move_from_name(*flags: str, resolved: dict[str, str]) -> AddressContext:
    """The member was advertised as c.test and listens at 10.0.0.3, which its node no longer has."""
    named = ListedMember("c", "c", ("https://c.test:2380",), ("https://c.test:2379",))
    node = replace(etcd_node("c", flags=flags), signs=NodeDiagnostics(addresses=frozenset({"10.0.0.9"})))
    return replace(build_move(), seen=observe(nodes={"c": node}, members=(*map(row, "ab"), named)), resolved=resolved)


@pytest.mark.parametrize("resolved", [{"c.test": "10.0.0.3"}, {"c.test": "10.0.0.9"}, {}])
def test_listeners_move_whatever_the_former_name_resolves_to(resolved: dict[str, str]) -> None:
    case = build_move_from_name("--listen-metrics-urls=http://10.0.0.3:2381", resolved=resolved)
    assert case.choose_final_listeners() == {
        "listen-peer-urls": "https://10.0.0.9:2380",
        "listen-client-urls": "https://10.0.0.9:2379",
        "listen-metrics-urls": "http://10.0.0.9:2381",
    }
    assert (check_addresses(case), case.can_listen_twice) == ("", False)


def test_listener_that_would_stay_at_an_address_that_the_node_lacks_is_refused() -> None:
    listeners = "http://10.9.9.9:2381,http://0.0.0.0:2382,http://127.0.0.2:2381,unix://metrics:0"
    assert check_addresses(build_move_from_name(f"--listen-metrics-urls={listeners}", resolved={})) == (
        "--listen-metrics-urls would keep http://10.9.9.9:2381, but no interface of c has that address"
    )


@pytest.mark.parametrize(("names", "adds"), [(("10.0.0.3",), [("10.0.0.9",)]), ((), [])])
def test_pair_for_connections_to_peers_gets_the_new_address_if_it_has_names(names, adds) -> None:
    case = build_move()
    leaf = LeafCertificate(LeafPlace(PEER_CLIENT, "/dial.crt", "/dial.key"), Certificate("CN=c", 0, 1, names), "ca")
    found = {"c": NodeLeaves((leaf,), {"ca": AuthorityKey("/ca.crt", "/ca.key", "c")})}
    plan = plan_update(case, RotationContext(case.request, case.seen, found))
    assert [each.adds for share in plan.chosen.shares for each in share.renews] == adds
