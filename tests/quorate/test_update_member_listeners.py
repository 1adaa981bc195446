"""`update-member` leaves no listener and no probe at an address that the member gives up."""

from dataclasses import replace

import pytest

from quorate.node.leaf_files import NodeLeaves
from quorate.node.other_etcd import OtherEtcd
from quorate.rolling.address_gates import AddressContext, check_probes
from quorate.rolling.certificate_gates import RotationContext
from quorate.runbooks.update_member import plan_update
from tests.support.demo_cluster import LIVE
from tests.support.rolling_states import entry, etcd_node, observe, request, settings, url

NEW = {"peer_urls": ["https://10.0.0.9:2380"], "client_urls": ["https://10.0.0.9:2379"]}


def build_move(*flags: str, urls: dict[str, list[str]] = NEW, **inventory: object) -> AddressContext:
    cluster = settings(members=[entry("a"), entry("b"), entry("c", **urls)], **inventory)
    return AddressContext(request(cluster, member="c"), observe(nodes={"c": etcd_node("c", flags=flags)}), {})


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
