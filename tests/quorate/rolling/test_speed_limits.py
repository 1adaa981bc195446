"""What `preflight` measures, how it judges the figures, and when it refuses."""

import socket
import subprocess
from dataclasses import replace
from math import inf

import pytest

from quorate.common.errors import BadInput
from quorate.engine.gates import list_gates
from quorate.etcd.latencies import subtract_buckets
from quorate.node.speed_test import DiskSpeed, RoundTrips, build_network_test, parse_disk_test, parse_network_test
from quorate.rolling.preflight import (
    PREFLIGHT_GATES,
    PreflightPlan,
    add_machines,
    judge_disk,
    judge_load,
    judge_round_trips,
    read_timing,
)
from tests.support.cluster.demo_cluster import LIVE
from tests.support.rolling.rolling_states import etcd_node, observe, settings


@pytest.mark.parametrize(
    ("figures", "verdicts"),
    [
        ((100, 0.009, 0.02), ["good", "good"]),
        ((100, 0.009, 0.03), ["good", "slow"]),
        ((100, 0.05, None), ["slow"]),
        ((3, 4.0, None), ["unfit"]),
        ((3, 0.001, 0.001), ["unknown"]),
    ],
)
def test_disk_is_judged_by_the_limits_of_etcd(figures, verdicts) -> None:
    judged = judge_disk("a", DiskSpeed("member", *figures))
    assert [(each.verdict, bool(each.advice)) for each in judged] == [(each, each != "good") for each in verdicts]


@pytest.mark.parametrize(
    ("trips", "flags", "verdict"),
    [
        (RoundTrips((0.001,) * 9), {}, "good"),
        (RoundTrips((0.001, 0.001, 0.2)), {}, "slow"),
        (RoundTrips((0.001,), lost=1), {}, "slow"),
        (RoundTrips((0.15,)), {}, "unfit"),
        (RoundTrips((0.15,)), {"heartbeat-interval": "250", "election-timeout": "2500"}, "good"),
        (RoundTrips(lost=3), {}, "unfit"),
    ],
)
def test_round_trip_is_judged_by_the_timing_of_the_members(trips, flags, verdict) -> None:
    assert judge_round_trips("a", "b", trips, read_timing(flags)).verdict == verdict


@pytest.mark.parametrize(
    ("times_s", "verdict"), [([0.01] * 140, "good"), ([0.01] * 130, "slow"), ([0.6] * 150, "slow"), ([], "slow")]
)
def test_load_needs_its_rate_and_no_slow_write(times_s, verdict) -> None:
    assert judge_load("a", times_s, 1).verdict == verdict


def test_histogram_counts_only_the_measured_time_also_across_a_restart() -> None:
    early, late = ((0.01, 900.0), (inf, 900.0)), ((0.01, 901.0), (inf, 950.0))
    assert subtract_buckets(late, early) == ((0.01, 1), (inf, 50))
    assert subtract_buckets(early, late) == early


def test_times_of_dd_are_read_in_both_notations() -> None:
    printed = "2300 bytes (2.3 kB) copied, 8.1e-05 s, 28 MB/s\n2300 bytes (2.3 kB) copied, 0.25 s, 9 kB/s\n"
    assert parse_disk_test(printed) == DiskSpeed("dd", 2, 0.25)


def test_open_and_closed_ports_both_have_round_trips() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listening, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        test = build_network_test([f"http://127.0.0.1:{each.getsockname()[1]}" for each in (listening, closed)], 2)
        found = parse_network_test(subprocess.check_output(test.argv, text=True))
    assert [(len(each.times_s), each.lost, each.open) for each in found.values()] == [(2, 0, True), (2, 0, False)]


@pytest.mark.parametrize(
    ("seen", "load", "gates"),
    [
        (observe(new="d"), False, []),
        (observe(new="d"), True, ["production-load"]),
        (observe(new="d", quota_bytes=16 << 20), True, ["production-load", "no-room"]),
        (observe(new="d", nodes={"d": replace(etcd_node("d"), spaces={LIVE: 1 << 20})}), False, ["no-room"]),
    ],
)
def test_preflight_writes_neither_to_production_nor_to_what_is_full(seen, load, gates) -> None:
    plan = PreflightPlan("demo", settings("abcd"), seen, ("d",), 60, load)
    assert [gate.id for gate in list_gates(PREFLIGHT_GATES, plan)] == gates


def test_further_machine_gets_the_ports_of_the_members() -> None:
    assert add_machines(settings(), ["fd00::9"]).members[-1].peer_urls == ("https://[fd00::9]:2380",)
    for host in ("10.0.0.2", "root@x"):
        with pytest.raises(BadInput):
            add_machines(settings(), [host])
