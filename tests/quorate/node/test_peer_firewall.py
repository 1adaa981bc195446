"""Which plans close the peer port of a starting member."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.inventory.machines import EtcdSettings
from quorate.node.facts.probe import UnitState
from quorate.node.firewall.client_firewall import PeerFirewall
from quorate.restore.node_plans import build_peer_firewall
from tests.support.cluster.demo_cluster import inventory
from tests.support.demo_plans import plan

POD = EtcdSettings(manifest="/etc/kubernetes/manifests/etcd.yaml", data_dir="/var/lib/etcd")
UNIT = EtcdSettings(unit="etcd.service", data_dir="/var/lib/etcd")
METRICS = {"listen-metrics-urls": "http://127.0.0.1:2381"}


@pytest.mark.parametrize(
    ("etcd", "flags", "firewall"),
    [
        (POD, METRICS, PeerFirewall((2380,), 2381)),
        (POD, {}, None),
        (UNIT, METRICS, None),
        (UNIT, {"experimental-initial-corrupt-check": "True"}, PeerFirewall((2380,), 0, 3)),
        (UNIT, {"feature-gates": "A=false,InitialCorruptCheck=true"}, PeerFirewall((2380,), 0, 3)),
        (UNIT, {"experimental-initial-corrupt-check": "false"}, None),
    ],
)
def test_pod_with_metrics_port_and_unit_with_corruption_check_get_peer_firewall(
    tmp_path: Path, etcd: EtcdSettings, flags: dict[str, str], firewall: PeerFirewall | None
) -> None:
    settings = inventory(tmp_path).clusters["demo"].model_copy(update={"etcd": etcd})
    member = settings.members[0].model_copy(update={"peer_urls": ("https://10.0.0.1:2380",)})
    assert build_peer_firewall(settings, member, UnitState(etcd.process, merged_flags=flags)) == firewall


def test_digest_leaves_out_peer_firewall() -> None:
    chosen = plan().chosen
    shares = tuple(replace(share, peers=PeerFirewall((2380,), 2381)) for share in chosen.shares)
    assert replace(chosen, shares=shares).digest() == chosen.digest()


@pytest.mark.parametrize("etcd", [POD, UNIT])
@pytest.mark.parametrize("url", ["http://127.0.0.1:$(METRICS_PORT)", "http://[::1:2381", "http://127.0.0.1:238100"])
def test_unreadable_metrics_url_does_not_prevent_plan(tmp_path: Path, etcd: EtcdSettings, url: str) -> None:
    settings = inventory(tmp_path).clusters["demo"].model_copy(update={"etcd": etcd})
    unit = UnitState(etcd.process, merged_flags={"listen-metrics-urls": url})
    assert build_peer_firewall(settings, settings.members[0], unit) is None
