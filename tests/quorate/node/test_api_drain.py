"""Which API servers leave a member while it is defragmented, and which connections are closed for that."""

import pytest

from quorate.engine.operation_records import encode_plan, get_type_adapter
from quorate.engine.plan import Plan
from quorate.node.firewall.api_drain import (
    ApiConnection,
    ApiDrain,
    build_drain,
    has_other_connections,
    parse_api_connections,
)
from quorate.rolling.maintain import plan_maintain
from tests.support.rolling.rolling_states import OUTSIDE, api_node, observe, request, settings, url

MIB = 1 << 20
ALL = tuple(map(url, "abc"))
LISTING = """\
0      0       10.0.1.1:49656   10.0.0.2:2379  users:(("kube-apiserver",pid=45,fd=17))
0      31      [fd00::9]:34698  [fd00::2]:2379  users:(("kube-apiserver",pid=45,fd=64))
0      0       10.0.1.1:50000   10.0.0.2:2379  users:(("cilium-agent",pid=46,fd=3))
0      0       10.0.1.1:50001   10.0.0.2:2379  users:(("sshd",pid=47,fd=9))
0      0       10.0.1.1:50002   10.0.0.2:2379
"""


def plan(servers=ALL, kubernetes=OUTSIDE, **status) -> Plan:
    sizes = {"db_bytes": 1400 * MIB, "db_in_use_bytes": 700 * MIB}
    seen = observe(nodes={"api": api_node(*servers)}, **sizes | status)
    return plan_maintain(request(settings(kubernetes=kubernetes)), seen, {})


def test_api_server_with_other_members_is_claimed_and_drained() -> None:
    made = plan()
    assert made.get_step("defrag:b").detail.drains == (ApiDrain("api", (url("b"),), (url("a"), url("c"))),)
    assert [each.member for each in made.chosen.shares] == ["a", "b", "c", "api"]
    assert "a write that is under way at that moment may fail" in made.losses[-1]
    assert get_type_adapter(Plan).validate_json(encode_plan(made)).chosen.digest() == made.chosen.digest()


@pytest.mark.parametrize(
    "changes",
    [
        {"servers": (url("a"),)},
        {"servers": ("https://etcd.example.com:2379",)},
        {"servers": (url("a"), url("f"))},
        {"kubernetes": {**OUTSIDE, "drain_members": False}},
    ],
    ids=["one-member", "proxy", "other-is-no-member", "switched-off"],
)
def test_api_server_is_not_drained_and_the_plan_tells_its_wait(changes) -> None:
    made = plan(**changes)
    assert not any(step.detail for step in made.chosen.steps)
    assert made.losses[-1].startswith("requests to the API servers on api wait up to 35 s")


@pytest.mark.parametrize("status", [{"db_in_use_bytes": 30 * MIB}, {"alarms": (("a", "NOSPACE"),)}])
def test_small_or_full_database_announces_no_drain_and_keeps_the_digest(status) -> None:
    assert "disconnected" not in "".join(plan(**status).losses)
    assert plan(**status).chosen.digest() == plan().chosen.digest()


def test_drain_closes_only_connections_of_api_servers() -> None:
    refusal, closing = build_drain(parse_api_connections(LISTING), 64.2)
    assert closing.argv[-1] == "( dst 10.0.0.2:2379 or dst [fd00::2]:2379 ) and ( sport = :34698 or sport = :49656 )"
    assert refusal.stdin.count("2379 timeout 65s") == 2
    assert "ip6 daddr fd00::2 " in refusal.stdin


@pytest.mark.parametrize(("pids", "expected"), [((1, 1), True), ((1,), False), ((2, 2), False), ((), False)])
def test_api_server_is_not_cut_off_from_its_last_member(pids, expected) -> None:
    drained = [ApiConnection(port, "10.0.0.1", 2379, 1) for port in (7, 8)]
    others = [ApiConnection(port, "10.0.0.2", 2379, pid) for port, pid in enumerate(pids)]
    assert has_other_connections(drained, others) is expected
