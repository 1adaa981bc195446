"""Block removed nodes that may come back: reject etcd's ports from and to them, in both directions.

The restored members refuse an old member, because its cluster id is another one. But an API server on the old node
would write its cached state into the restored members, and an API server of the cluster could connect to the old
member and find no leader there.
"""

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from ipaddress import ip_address

from quorate.common.converge import RemainingActs
from quorate.etcd.members import compute_quorum
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.firewall.client_firewall import NFT_PATH, build_rule_load, build_rule_trial
from quorate.node.supervision.supervised_processes import NodeServices, get_process
from quorate.node.supervision.systemd import FENCE_DIRECTORY, RELOAD_COMMAND
from quorate.remote.command import Command

BLOCK_TABLE = "inet quorate-absent"
BLOCK_RULES_FILE = f"{FENCE_DIRECTORY}/absent.nft"
PROBED_TEXT_BYTES = 2048


@dataclass(frozen=True, slots=True)
class BlockedAddresses:
    """Addresses for which `ports` are blocked; may be empty. Every start of `unit` loads the rule again."""

    addresses: tuple[str, ...]
    ports: tuple[int, ...]
    unit: str

    @property
    def drop_in(self) -> str:
        return f"/etc/systemd/system/{self.unit}.d/02-quorate-absent.conf"


@dataclass(frozen=True, slots=True)
class BlockRule:
    """The firewall rule on one node. A copy of an earlier operation's rule is kept at `home` for the undo."""

    absent: BlockedAddresses
    home: str

    @property
    def former(self) -> str:
        return f"{self.home}/absent.nft"

    def look(self) -> Probe:
        texts = (BLOCK_RULES_FILE, self.former)
        return Probe(
            paths=(*texts, self.absent.drop_in, NFT_PATH), texts=texts, units=(self.absent.unit,), tables=True
        )

    def shut_out(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Block the addresses now and before every start of the unit; without addresses, remove the rule."""
        if NFT_PATH not in seen.paths:
            return ()
        if not self.absent.addresses:
            acts = self._lift(seen)
        elif self._laid(seen, flatten_text(self._rules())):
            return ()
        else:
            acts = self._lay(
                Command(("install", "-D", "-m", "0644", "/dev/stdin", BLOCK_RULES_FILE), stdin=self._rules()),
                build_rule_trial(BLOCK_RULES_FILE),
            )
        return (*self._set_aside(seen), *acts) if acts else ()

    def let_in(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Restore the state of before the operation: no rule, or the rule of an earlier operation."""
        if self.former not in seen.paths:
            return self._lift(seen)
        if self._laid(seen, flatten_text(seen.texts.get(self.former, ""))):
            return ()
        return (
            *build_table_deletion(seen),
            *self._lay(Command(("install", "-m", "0644", self.former, BLOCK_RULES_FILE))),
        )

    def _laid(self, seen: NodeState, rules: str) -> bool:
        unit = seen.units.get(self.absent.unit, UnitState(self.absent.unit))
        there = (
            all(seen.has(BLOCK_RULES_FILE, self.absent.drop_in))
            and flatten_text(seen.texts.get(BLOCK_RULES_FILE, "")) == rules
        )
        return there and self.absent.drop_in in unit.drop_ins and not unit.stale and BLOCK_TABLE in seen.tables

    def _set_aside(self, seen: NodeState) -> tuple[Command, ...]:
        """Keep the earlier rule and delete its table first: a table that exists afterwards is of the new rule."""
        if BLOCK_RULES_FILE not in seen.paths or flatten_text(seen.texts.get(BLOCK_RULES_FILE, "")) == flatten_text(
            self._rules()
        ):
            return ()
        kept = (Command(("install", "-m", "0644", BLOCK_RULES_FILE, self.former)),)
        return (
            *(() if self.former in seen.paths else kept),
            *(build_table_deletion(seen) if self.absent.addresses else ()),
        )

    def _lift(self, seen: NodeState) -> tuple[Command, ...]:
        drop_in, unit = self.absent.drop_in, seen.units.get(self.absent.unit, UnitState(self.absent.unit))
        if not any(seen.has(BLOCK_RULES_FILE, drop_in)) and drop_in not in unit.drop_ins:
            return build_table_deletion(seen)
        return (
            *build_table_deletion(seen),
            Command(("rm", "-f", drop_in)),  # first: without its rules, it would make the start of etcd fail
            Command(("rm", "-f", BLOCK_RULES_FILE)),
            RELOAD_COMMAND,
        )

    def _lay(self, *rules: Command) -> tuple[Command, ...]:
        drop_in = self.absent.drop_in
        return (
            *rules,
            Command(
                ("install", "-D", "-m", "0644", "/dev/stdin", drop_in),
                stdin=f"[Service]\nExecStartPre=+{build_rule_load(BLOCK_RULES_FILE)}\n",
            ),
            build_rule_load(BLOCK_RULES_FILE),
            RELOAD_COMMAND,
        )

    def _rules(self) -> str:
        """Build the nftables rules. They reject with a reset, because clients would wait for dropped packets."""
        ports = f"tcp dport {{ {', '.join(map(str, self.absent.ports))} }}"
        chains = [
            f"  chain {hook} {{\n    type filter hook {hook} priority -10; policy accept;\n"
            + "".join(
                f"    {get_address_family(each)} {side} {each} {ports} reject with tcp reset\n"
                for each in self.absent.addresses
            )
            + "  }\n"
            for hook, side in (("input", "saddr"), ("output", "daddr"))
        ]
        return f"table {BLOCK_TABLE}\ndelete table {BLOCK_TABLE}\ntable {BLOCK_TABLE} {{\n{''.join(chains)}}}\n"


def flatten_text(text: str) -> str:
    """Format a text file as a probe prints it: the first 2 KiB in one line, with single spaces."""
    return " ".join(text[:PROBED_TEXT_BYTES].split())


def build_table_deletion(seen: NodeState) -> tuple[Command, ...]:
    return (Command((NFT_PATH, "delete", "table", *BLOCK_TABLE.split())),) if BLOCK_TABLE in seen.tables else ()


def has_block_rule(node: NodeState) -> bool:
    """Whether an earlier operation blocks addresses on this node."""
    return BLOCK_RULES_FILE in node.paths or BLOCK_TABLE in node.tables


def is_block_rule_damaged(node: NodeState) -> bool:
    """Tell whether the file of the rule is empty or cut. A probe shows only the beginning of a long one."""
    text, file = node.texts.get(BLOCK_RULES_FILE), node.paths.get(BLOCK_RULES_FILE)
    is_complete_text = text is not None and (file is None or file.size_bytes <= PROBED_TEXT_BYTES)
    return is_complete_text and not flatten_text(text or "").endswith("} }")


def list_blocked_addresses(node: NodeState) -> tuple[str, ...]:
    """List the addresses that an earlier operation blocks on this node."""
    return tuple(dict.fromkeys(re.findall(r"\b[sd]addr (\S+) tcp dport", node.texts.get(BLOCK_RULES_FILE, ""))))


def get_address_family(address: str) -> str:
    return "ip6" if ip_address(address).version == 6 else "ip"


def list_member_addresses(members: tuple[Member, ...]) -> Iterator[str]:
    """List the numeric addresses of members.

    Host names are left out, because each node may resolve them differently.
    """
    for host in dict.fromkeys(host for member in members for host in member.hosts):
        try:
            yield str(ip_address(host))
        except ValueError:
            continue


def list_return_risks(settings: Cluster, gone: tuple[Member, ...]) -> Iterator[str]:
    """Say what nodes that are left out could do when they come back."""
    names, voters = ", ".join(member.name for member in gone), len(settings.members)
    if is_old_quorum(settings, gone):
        yield (
            f"{names} are {len(gone)} of the {voters} members of the old cluster. If they start again, they accept "
            "writes on the old data"
        )
    elif len(gone) == 1:
        yield f"{names} is left out. If it comes back, it has no quorum in the old cluster"
    elif gone:
        yield f"{names} are left out. If they come back, they have no quorum in the old cluster"


def is_old_quorum(settings: Cluster, gone: tuple[Member, ...]) -> bool:
    return len(gone) >= compute_quorum(len(settings.members))


def format_disable_command(settings: Cluster) -> str:
    """Format the commands to type on a console; a later restore or replacement starts these processes again."""
    processes = (settings.etcd.process, *(each.process for each in settings.control_plane))
    return f"`{NodeServices(tuple(map(get_process, processes))).format_disable_command()}`"


def list_removed_node_followups(
    settings: Cluster, cluster: str, gone: tuple[Member, ...], open_nodes: Collection[str] = ()
) -> Iterator[str]:
    """List what keeps the nodes that are left out away, and what is left to do by hand.

    `open_nodes` stay in the cluster, and get no firewall rule.
    """
    if not gone:
        return
    names = ", ".join(member.name for member in gone)
    if is_old_quorum(settings, gone):
        yield from list_return_risks(settings, gone)
        yield f"before {names} reach the network, run on the console of each: {format_disable_command(settings)}"
    yield (
        f"the daemon stops etcd and the control plane on {names} as soon as SSH answers. "
        "Nothing stops them while no daemon runs, or after you remove the node from the inventory"
    )
    blocking = ", ".join(each.name for each in settings.members if each not in gone and each.name not in open_nodes)
    for member in gone:
        if not (addresses := ", ".join(list_member_addresses((member,)))):
            yield f"{member.name} is not blocked, because it has no numeric address"
        elif not blocking:
            yield f"{member.name} is not blocked, because Quorate can load a firewall rule on no node"
        else:
            gap = f", but can reach {', '.join(open_nodes)}" if open_nodes else ""
            yield f"{member.name} ({addresses}) is blocked by {BLOCK_RULES_FILE} on {blocking}{gap}"
    for member in gone:
        yield f"when {member.name} answers again, `quorate replace-member {cluster} {member.name}` makes it a member"
