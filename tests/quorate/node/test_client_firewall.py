from dataclasses import replace

from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.firewall.client_firewall import (
    CLIENT_TABLE,
    PEER_TABLE,
    WITNESS_TABLE,
    ClientFirewall,
    PeerFirewall,
    build_rule_load,
)

ETCD = ClientFirewall("etcd.service", (2379,))
FILE = PathState("regular file", "root:root", "644", "1", 0)
LAID = NodeState(
    paths={ETCD.rules: FILE, ETCD.drop_in: FILE},
    units={"etcd.service": UnitState("etcd.service", "loaded", "active", drop_ins=(ETCD.drop_in,))},
)
LOADED = replace(LAID, tables=frozenset({CLIENT_TABLE}))


def test_client_firewall_applies_at_next_etcd_start() -> None:
    acts = [str(act) for act in ETCD.close(NodeState(), 0)]  # type: ignore[union-attr]
    assert acts[-1] == "systemctl daemon-reload"
    assert not [act for act in acts if "nft" in act.split()[0]]
    assert ETCD.close(LAID, 0) == ()


def test_client_firewall_drop_in_counts_only_after_reload() -> None:
    unread = replace(LAID, units={"etcd.service": UnitState("etcd.service", "loaded", "active")})
    assert ETCD.close(unread, 0) != ()


def test_clients_are_admitted_before_firewall_files_are_removed() -> None:
    acts = [str(act) for act in ETCD.admit(LOADED, 0)]  # type: ignore[union-attr]
    assert acts == [
        f"/usr/sbin/nft delete table {CLIENT_TABLE}",
        f"rm -f {ETCD.drop_in}",
        f"rm -f {ETCD.rules}",
        "systemctl daemon-reload",
    ]
    assert ETCD.admit(NodeState(), 0) == ()


def test_kubelet_unit_is_reloaded_only_after_outage() -> None:
    pod = replace(ETCD, loaded_by_unit=False)
    assert pod.admit_soon(LOADED, 0) == pod.admit(LOADED, 0)[:-1]  # type: ignore[index]
    admitted = replace(LAID, paths={})
    assert pod.admit_soon(admitted, 0) == ()
    assert str(pod.admit(admitted, 0)[-1]) == "systemctl daemon-reload"  # type: ignore[index]


def test_unit_of_etcd_is_reloaded_when_clients_are_admitted() -> None:
    """It would not start without the rule's file."""
    assert ETCD.admit_soon(LOADED, 0) == ETCD.admit(LOADED, 0)


def test_peer_port_opens_after_wait_for_metrics_port() -> None:
    peers = PeerFirewall((2380,), 2381)
    wait, removal = peers.open(NodeState(tables=frozenset({PEER_TABLE})))
    assert ("sport = :2381" in str(wait), str(removal)) == (True, f"/usr/sbin/nft delete table {PEER_TABLE}")
    assert peers.open(LOADED) == ()


def test_undo_removes_rule_of_peer_port() -> None:
    acts = ETCD.admit(NodeState(tables=frozenset({PEER_TABLE})), 0)
    assert [str(act) for act in acts] == [f"/usr/sbin/nft delete table {PEER_TABLE}"]  # type: ignore[union-attr]


def running_with(*tables: str) -> NodeState:
    return NodeState(units={ETCD.unit: UnitState(ETCD.unit, "loaded", "active", pid=7)}, tables=frozenset(tables))


def test_rule_is_loaded_again_if_it_was_removed_while_etcd_ran() -> None:
    assert ETCD.load(running_with()) == (build_rule_load(ETCD.rules),)
    assert ETCD.load(running_with(CLIENT_TABLE)) == ()
    assert ETCD.load(LAID) == ()  # the start of the unit loads it


def test_rule_that_was_loaded_again_does_not_prove_that_clients_stayed_out() -> None:
    assert ETCD.has_stayed_closed(running_with(CLIENT_TABLE, WITNESS_TABLE))
    assert ETCD.has_stayed_closed(NodeState(tables=frozenset({WITNESS_TABLE})))  # etcd has not started
    assert not ETCD.has_stayed_closed(running_with(CLIENT_TABLE))
    assert not ETCD.has_stayed_closed(running_with(WITNESS_TABLE))
    assert str(ETCD.load(running_with(WITNESS_TABLE))[0]) == f"/usr/sbin/nft delete table {WITNESS_TABLE}"


def test_client_firewall_accepts_verifying_addresses() -> None:
    rules = replace(ETCD, lets_in=("10.0.0.9", "fd00::9")).close(NodeState(), 0)[0].stdin.splitlines()  # type: ignore[index]
    assert [each.strip() for each in rules[5:8]] == [
        "ip saddr 10.0.0.9 tcp dport { 2379 } accept",
        "ip6 saddr fd00::9 tcp dport { 2379 } accept",
        'iifname != "lo" tcp dport { 2379 } reject with tcp reset',
    ]


def test_node_without_firewall_gets_no_rules() -> None:
    bare = replace(ETCD, firewall=False)
    assert bare.close(NodeState(), 0) == ()
    assert bare.load(running_with()) == bare.add_witness(NodeState()) == ()
