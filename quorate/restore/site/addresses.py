"""Pair old and new machines, and put the new names and addresses into the text of settings.

kubeadm is not run again. Replacing text keeps the flags and patches that kubeadm's record does not have, and works
for units and static pods alike.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, cycle
from urllib.parse import urlsplit

from quorate.engine.approved_plan import SiteMachine, SiteMove
from quorate.inventory.machines import Member
from quorate.inventory.same_cluster import is_loopback
from quorate.node.distributions.start_checks import ETCD_ROLE
from quorate.node.facts.certificates import normalize_address
from quorate.node.flags.flag_edit import find_settings, replace_values
from quorate.ports import KubeNode

# The issuer and the audiences of service account tokens stay, or all these tokens would be void.
KEPT_SETTINGS = r"""(?:service-account-issuer|api-audiences)(?:=|\s+value: +|: +)["']?[^\s"']+"""
# It is emptied, because it names the lost instance and a Node cannot change it later.
PROVIDER_ID = re.compile(
    r"""(?P<name>provider-id(?:=|(?<=--provider-id) +(?!-))|providerID: *)(?P<quote>["']?)[\w./:@-]+(?![^\s"',\]])"""
)


def describe_machine(member: Member, *, node_name: str = "", template: str = "") -> SiteMachine:
    return SiteMachine(member.name, member.host, member.peer_urls, member.client_urls, node_name, template)


def choose_templates(old_names: Collection[str], new_names: Sequence[str]) -> dict[str, str]:
    """Choose for each new member the old one whose files it gets: that of its name, or else the next in order."""
    free = chain((name for name in old_names if name not in new_names), cycle(old_names))
    return {name: name if name in old_names else next(free) for name in new_names}


def is_old_node(node: KubeNode, move: SiteMove, former_hosts: Collection[str]) -> bool:
    """Tell whether a Node is that of an old member, and of no new machine.

    K3s removes the member whose name and address a deleted Node has in its annotations. Every new member has a
    name with a new random ending, so an old Node names none of them.
    """
    if node.name in {each.node_name for each in move.new}:
        return False
    has_new_address = any(address in each.names for each in move.new for address in node.addresses)
    is_other_server = ETCD_ROLE in node.labels and bool(node.addresses) and not has_new_address
    return is_other_server or not {node.name, *node.addresses}.isdisjoint(former_hosts)


@dataclass(frozen=True, slots=True)
class AddressRewrite:
    """The changes in the settings of one new machine.

    An IP address is replaced wherever it stands. A name may also be a part of a path or the name of an account, so it
    is replaced only in a URL, before a port, and in the flags that name a member or a Node.
    """

    move: SiteMove
    own: SiteMachine

    def replace_addresses(self, text: str) -> str:
        """Replace only addresses, in a text that is meant for all machines."""
        replacements = dict(reversed(tuple(self._list_replacements())))  # the first one counts
        hosts = sorted(replacements, key=len, reverse=True)
        patterns = (
            KEPT_SETTINGS,
            *(build_host_pattern(each, is_endpoint=each in self.move.endpoint) for each in hosts),
        )
        return re.sub("|".join(patterns), lambda found: replacements.get(found[0], found[0]), text)

    def rewrite_text(self, text: str) -> str:
        """Rewrite the settings of this machine. The id of the lost instance goes, since a Node cannot change it."""
        text = PROVIDER_ID.sub(format_empty_id, self.replace_addresses(text))
        for flag in ("name", "hostname-override", "initial-cluster", "etcd-servers"):
            for setting in reversed(find_settings(text, flag)):
                text = replace_values(text, [setting], self._choose_value(flag, setting["value"]))
        return text

    def rewrite_flags(self, flags: Mapping[str, str]) -> dict[str, str]:
        return {name: self.rewrite_text(f"--{name}={value}").partition("=")[2] for name, value in flags.items()}

    def _list_replacements(self) -> Iterator[tuple[str, str]]:
        """List `host:port` of each URL too, since peers and clients may get different addresses."""
        if self.move.endpoint:
            yield self.move.endpoint[0], self.move.endpoint[1]
        for old in self.move.old:
            new = self.move.find_successor(old, self.own)
            for old_urls, new_urls in ((old.peer_urls, new.peer_urls), (old.client_urls, new.client_urls)):
                for old_url, new_url in zip(map(urlsplit, old_urls), cycle(map(urlsplit, new_urls))):
                    if not is_loopback(old_url.hostname or ""):
                        yield old_url.netloc, new_url.netloc
            for host in old.hosts if new.hosts else ():
                yield host, next((each for each in new.hosts if get_kind(each) == get_kind(host)), new.hosts[0])

    def _choose_value(self, flag: str, value: str) -> str:
        """Choose the value of a flag whose addresses are the new ones already. The number of members may differ."""
        entries, old_names = value.split(","), {each.name for each in self.move.old}
        if flag == "name" and value == self.own.template:
            return self.own.name
        if flag == "hostname-override":
            return self.own.node_name
        if flag == "initial-cluster" and old_names & {entry.partition("=")[0] for entry in entries}:
            return ",".join(f"{each.name}={url}" for each in self.move.new for url in each.peer_urls)
        urls = dict.fromkeys(each.client_urls[0] for each in (self.own, *self.move.new))
        if flag == "etcd-servers" and len(entries) > 1 and urls.keys() & set(entries):
            return ",".join(urls)
        return value


def format_empty_id(found: re.Match[str]) -> str:
    """Join a flag to its empty value with `=`, so that it does not take the next argument."""
    return re.sub("provider-id +", "provider-id=", found["name"]) + found["quote"]


def get_kind(host: str) -> str:
    return "name" if not normalize_address(host) else "IPv6" if ":" in host else "IPv4"


def build_host_pattern(host: str, *, is_endpoint: bool = False) -> str:
    """Build the pattern of a host or of `host:port`. It matches no part of a longer address or name."""
    text, start, end = re.escape(host), r"(?<![\w.-])", r"(?![\w-]|\.\w)"
    if get_kind(host) == "IPv6":
        return rf"(?<![\w:]){text}(?![\w:])"
    if get_kind(host) == "IPv4" or ":" in host or (is_endpoint and "." in host):
        return f"{start}{text}{end}"
    return rf"(?<=://){text}{end}|{start}{text}(?=:\d)"
