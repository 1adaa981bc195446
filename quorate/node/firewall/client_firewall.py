"""Firewall rules that keep clients and peers away from a member until it is ready for them."""

from collections.abc import Mapping
from dataclasses import dataclass

from quorate.common.converge import RemainingActs
from quorate.common.digest_fields import Added, NotApproved
from quorate.inventory.distributions import find_unit_distribution
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.supervision.static_pod import build_listener_wait
from quorate.node.supervision.systemd import FENCE_DIRECTORY, RELOAD_COMMAND, START_WAIT_S
from quorate.remote.command import Command

# Firewall rule that lets only Quorate reach etcd's client port, from the fence until etcd is verified.
#
# An API server elsewhere, Cilium or Vault must not write into a cluster that may still be undone. systemd loads the
# rule before etcd starts, so a reboot in between does not open the port. Connections from the node itself are
# accepted:
# Quorate reaches etcd through SSH. Where sshd forwards no port, Quorate's own address is accepted too.
#
# Where the API server starts together with etcd, its ports are among the client ports. It writes at once, so the log
# of etcd cannot show that clients stayed out. An empty table shows it: a flush or a reboot removes that witness
# together with the rule, and nothing loads it again. On the node itself, only root may connect to that API server: a
# load balancer there would hand it the writes of clients.

NFT_PATH = "/usr/sbin/nft"
CLIENT_TABLE = "inet quorate"
PEER_TABLE = "inet quorate-peers"
WITNESS_TABLE = "inet quorate-witness"


@dataclass(frozen=True, slots=True)
class ClientFirewall:
    """The client ports of one etcd process. Without nft on the node the port stays open."""

    unit: str
    ports: tuple[int, ...]
    firewall: bool = True
    loaded_by_unit: Added[bool] = True  # False for a static pod: its unit is the kubelet's, which is not restarted
    # Measured: the plan may be verified on another machine than it was made on.
    lets_in: NotApproved[tuple[str, ...]] = ()  # addresses that verification connects from, if not from the node
    # Ports of other machines that the node must not reach: it would ask them for keys.
    outgoing: Added[tuple[int, ...]] = ()

    @property
    def rules(self) -> str:
        return f"{FENCE_DIRECTORY}/{self.unit}.nft"

    @property
    def drop_in(self) -> str:
        return f"/etc/systemd/system/{self.unit}.d/01-quorate-clients.conf"

    def look(self) -> Probe:
        return Probe(paths=(self.rules, self.drop_in), units=(self.unit,), tables=True)

    def close(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Block other clients from etcd's next start on; a running etcd is left alone."""
        unit = seen.units.get(self.unit, UnitState(self.unit))
        laid = all(seen.has(self.rules, self.drop_in)) and self.drop_in in unit.drop_ins and not unit.stale
        return () if laid or not self.firewall else self._close()

    def admit(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Delete the rule first, so that clients get in at once; then the files that would load it again."""
        unit = seen.units.get(self.unit, UnitState(self.unit))
        shut = build_table_removal(seen, CLIENT_TABLE, PEER_TABLE, WITNESS_TABLE)
        lifted = not any(seen.has(self.rules, self.drop_in)) and self.drop_in not in unit.drop_ins
        return shut if lifted else (*shut, *self._build_removal(), RELOAD_COMMAND)

    def admit_soon(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Admit the clients during an outage. The kubelet's unit is reloaded later, by `admit`.

        Until then that unit still tries to load the removed rule when it starts, and ignores the failure.
        """
        if self.loaded_by_unit:
            return self.admit(seen, waited_s)
        removal = self._build_removal() if any(seen.has(self.rules, self.drop_in)) else ()
        return *build_table_removal(seen, CLIENT_TABLE, PEER_TABLE, WITNESS_TABLE), *removal

    def load(self, seen: NodeState) -> tuple[Command, ...]:
        """Load the rule if no start of a unit does it, or if it was removed while the unit ran."""
        if not self.firewall or CLIENT_TABLE in seen.tables or (self.loaded_by_unit and not self._runs(seen)):
            return ()
        return *build_table_removal(seen, WITNESS_TABLE), build_rule_load(self.rules)

    def add_witness(self, seen: NodeState) -> tuple[Command, ...]:
        is_needed = self.firewall and WITNESS_TABLE not in seen.tables
        return (Command((NFT_PATH, "add", "table", *WITNESS_TABLE.split())),) if is_needed else ()

    def has_stayed_closed(self, seen: NodeState) -> bool:
        """Tell whether the rule was loaded whenever the unit ran, since the witness was added."""
        return WITNESS_TABLE in seen.tables and (CLIENT_TABLE in seen.tables or not self._runs(seen))

    def _build_removal(self) -> tuple[Command, ...]:
        """Remove the drop-in first: without its rules, it would make the start of etcd fail."""
        return Command(("rm", "-f", self.drop_in)), Command(("rm", "-f", self.rules))

    def _runs(self, seen: NodeState) -> bool:
        """A unit gets its main process only after its drop-in has loaded the rule."""
        return seen.units.get(self.unit, UnitState(self.unit)).pid != 0

    def _exceptions(self, ports: str) -> str:
        """Build one line per address: nft has different keywords for IPv4 and IPv6."""
        families = {each: "ip6" if ":" in each else "ip" for each in self.lets_in}
        lines = (f"    {family} saddr {each} tcp dport {{ {ports} }} accept\n" for each, family in families.items())
        return "".join(lines)

    def _build_output_chain(self) -> str:
        """Reject only new connections: an open one, such as a tunnel that carries SSH, is not the server's."""
        if not self.outgoing:
            return ""
        distribution = find_unit_distribution(self.unit)  # an API server connects to itself while it starts
        runs_as_root = distribution is None or distribution.runs_as_root
        api_ports = tuple(each for each in self.outgoing if each in self.ports and runs_as_root)
        matches = {'oifname != "lo"': self.outgoing, 'oifname "lo" meta skuid != 0': api_ports}
        rules = "".join(
            f"    {match} tcp dport {{ {', '.join(map(str, ports))} }} "
            "tcp flags & (syn|ack) == syn reject with tcp reset\n"
            for match, ports in matches.items()
            if ports
        )
        return f"  chain servers {{\n    type filter hook output priority -10; policy accept;\n{rules}  }}\n"

    def format_rules(self) -> str:
        ports = ", ".join(map(str, self.ports))
        return (
            f"table {CLIENT_TABLE}\ndelete table {CLIENT_TABLE}\ntable {CLIENT_TABLE} {{\n  chain clients {{\n"
            "    type filter hook input priority -10; policy accept;\n"
            f"{self._exceptions(ports)}"
            f'    iifname != "lo" tcp dport {{ {ports} }} reject with tcp reset\n  }}\n'
            f"{self._build_output_chain()}}}\n"
        )

    def _close(self) -> tuple[Command, ...]:
        text = f"[Service]\nExecStartPre={'' if self.loaded_by_unit else '-'}+{build_rule_load(self.rules)}\n"
        return (
            Command(("install", "-D", "-m", "0644", "/dev/stdin", self.rules), stdin=self.format_rules()),
            build_rule_trial(self.rules),
            Command(("install", "-D", "-m", "0644", "/dev/stdin", self.drop_in), stdin=text),
            RELOAD_COMMAND,
        )


def build_rule_load(path: str) -> Command:
    """Give nft the rules of a file as an argument. SELinux confines nft, which then may not read below /var/lib."""
    return Command(("/usr/bin/xargs", "-0", "-a", path, NFT_PATH))


def build_rule_trial(path: str, *rules: str) -> Command:
    """Let systemd run the command of a drop-in, in a form that changes nothing. The journal has any error."""
    run = ("systemd-run", "--quiet", "--collect", "--service-type=oneshot", "--property=SyslogIdentifier=quorate-nft")
    return Command((*run, *build_rule_load(path).argv, "--check", *rules))


def build_table_removal(seen: NodeState, *tables: str) -> tuple[Command, ...]:
    """Build the commands that delete those of the tables which are loaded."""
    return tuple(Command((NFT_PATH, "delete", "table", *table.split())) for table in tables if table in seen.tables)


# Firewall rule that closes the peer port of a starting member until the member answers on it.
#
# etcd listens before it loads its data, and answers only after its initial corruption check, which kubeadm,
# kubespray, K3s and RKE2 switch on. That check asks each peer, and waits 7 s or more for one that listens and does
# not answer. So members that start together wait for each other. A peer that refuses the connection is passed over at
# once.
#
# The rule only saves time, and no reboot loads it. etcd opens the port of `--listen-metrics-urls` right after it has
# begun to answer, which is the sign to remove the rule. The step `verify` compares the hashes of all members anyway.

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
