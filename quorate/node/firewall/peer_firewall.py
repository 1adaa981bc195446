"""Firewall rule that closes the peer port of a starting member until the member answers on it.

etcd listens before it loads its data, and answers only after its initial corruption check, which kubeadm,
kubespray, K3s and RKE2 switch on. That check asks each peer, and waits 7 s or more for one that listens and does not
answer. So members that start together wait for each other. A peer that refuses the connection is passed over at once.

The rule only saves time, and no reboot loads it. etcd opens the port of `--listen-metrics-urls` right after it has
begun to answer, which is the sign to remove the rule. The step `verify` compares the hashes of all members anyway.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from quorate.node.facts.probe import NodeState
from quorate.node.firewall.client_firewall import NFT_PATH, PEER_TABLE, build_table_removal
from quorate.node.supervision.port_waits import build_listener_wait
from quorate.node.supervision.systemd import START_WAIT_S
from quorate.remote.command import Command

EXPIRY_S = 30  # then the kernel opens the port by itself, whatever has become of Quorate
DISTRIBUTION_EXPIRY_S = 90  # a distribution copies the database and reads its keys before it starts etcd
UNIT_EXPIRY_S = 3  # the start of a unit may wait for a quorum, so only the kernel can open its port


def has_initial_corruption_check(flags: Mapping[str, str]) -> bool:
    gates = flags.get("feature-gates", "").lower().replace(" ", "").split(",")
    flag = flags.get("experimental-initial-corrupt-check", "").lower()
    return "initialcorruptcheck=true" in gates or flag in {"true", "t", "1"}


@dataclass(frozen=True, slots=True)
class PeerFirewall:
    """The peer ports of one member. etcd opens `metrics_port` right after it has begun to answer its peers."""

    ports: tuple[int, ...]
    metrics_port: int  # 0 if the ports stay closed until the rule expires or the unit is up
    expiry_s: int = EXPIRY_S

    def close(self) -> Command:
        """Close the ports. The rule only saves time, so a kernel that rejects it does not prevent the start."""
        elements = ", ".join(f"{port} timeout {self.expiry_s}s" for port in self.ports)
        rules = (
            f"table {PEER_TABLE}\ndelete table {PEER_TABLE}\ntable {PEER_TABLE} {{\n"
            f"  set closed {{ type inet_service; flags timeout; elements = {{ {elements} }}; }}\n"
            "  chain peers {\n    type filter hook input priority -10; policy accept;\n"
            "    tcp dport @closed reject with tcp reset\n  }\n}\n"
        )
        return Command(("sh", "-c", f"{NFT_PATH} -f - || true"), stdin=rules)

    def open(self, seen: NodeState) -> tuple[Command, ...]:
        """Open the ports of a started member as soon as it answers, or after START_WAIT_S."""
        removal = build_table_removal(seen, PEER_TABLE)
        if removal and self.metrics_port:
            return build_listener_wait((self.metrics_port,), START_WAIT_S), *removal
        return removal
