"""Find removable causes of an outage. They only look like a lost quorum, and would keep a restored cluster down too.

The functions are pure and judge the results of one survey. Removing a cause loses no data, so it comes before every
other recovery option.

The evidence can be wrong, for example behind NAT, so a person can override the gate of a cause. Certificates are
checked against the node's own clock, as etcd does.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from urllib.parse import urlsplit

from quorate.cluster.control_plane import find_stopped_kubelets
from quorate.cluster.state import ClusterState
from quorate.common.advice import Advice, advise
from quorate.common.errors import NoAnswer
from quorate.etcd.defragmentation import choose_larger_quota
from quorate.inventory.machines import ANY_HOSTS, Member
from quorate.inventory.models import Cluster
from quorate.node.facts import effective_flags
from quorate.node.facts.certificates import Certificate, list_in_use, normalize_address
from quorate.node.facts.etcd_settings import is_self_signed_file
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import KUBELET_UNIT
from quorate.node.firewall.block_removed import (
    BLOCK_RULES_FILE,
    BlockedAddresses,
    is_block_rule_damaged,
    list_blocked_addresses,
    list_member_addresses,
)
from quorate.node.flags.unknown_flags import list_unknown_flags
from quorate.node.supervision.log_errors import format_log_line
from quorate.node.supervision.supervised_processes import SupervisedProcess, get_etcd_process
from quorate.node.supervision.systemd import RELOAD_COMMAND
from quorate.remote.command import Command, format_root_shell, quote_script
from quorate.remote.disk_sync import format_durable

# Connections between the nodes of a cluster: which ones to test, and what the results mean.

DIAL_ANSWERS = {
    "refused": "is refused",
    "silent": "gets no answer",
    "unreachable": "has no route to it",
    "untried": "cannot test the connection",
}


def needs_connection_tests(seen: ClusterState) -> bool:
    """Tell whether to test connections.

    Each test leaves a line in a member's log, so none is made while reads work.
    """
    return bool(seen.reachable) and (not seen.has_quorum or seen.hides_majority)


def list_member_ports(member: Member) -> tuple[tuple[str, int], ...]:
    """List the addresses of a member that the others connect to, peer URLs first."""
    parts = [urlsplit(url) for url in (*member.peer_urls, *member.remote_client_urls)]
    return tuple(dict.fromkeys((each.hostname or "", each.port or 0) for each in parts))


def list_dial_targets(settings: Cluster, dialler: Member) -> tuple[str, ...]:
    """List every address of all other members."""
    others = [member for member in settings.members if member.name != dialler.name]
    return tuple(f"{host}:{port}" for member in others for host, port in list_member_ports(member))


def find_silent_targets(members: Iterable[Member], dials: Mapping[str, object]) -> dict[str, tuple[str, ...]]:
    """Return by node the addresses of these members from which it got no answer."""
    targets = [f"{host}:{port}" for member in members for host, port in list_member_ports(member)]
    by_node = {
        name: tuple(each for each in targets if found.get(each) == "silent")
        for name, found in dials.items()
        if isinstance(found, dict)
    }
    return {name: silent for name, silent in by_node.items() if silent}


def find_refusing_listeners(
    seen: ClusterState, members: Iterable[Member], dials: Mapping[str, object]
) -> dict[str, dict[str, int]]:
    """Return by member the addresses, with their ports, on which it listened and another node was refused."""
    results = (pair for found in dials.values() if isinstance(found, dict) for pair in found.items())
    refused = {target for target, how in results if how == "refused"}
    by_member = {
        member.name: {
            f"{host}:{port}": port
            for host, port in list_member_ports(member)
            if f"{host}:{port}" in refused and port in seen.reachable[member.name].listening
        }
        for member in members
    }
    return {name: targets for name, targets in by_member.items() if targets}


def get_connection_results(seen: ClusterState, member: Member) -> dict[str, dict[str, str]]:
    """Return what each other node found at this member's addresses, by `host:port`."""
    mine = {f"{host}:{port}" for host, port in list_member_ports(member)}
    return {
        name: {target: how for target, how in found.items() if target in mine}
        for name, found in sorted((seen.outage.dials or {}).items())
        if isinstance(found, dict)
        if name != member.name
    }


# The causes, and the evidence of each in a survey.

DISK_BYTES_MIN = 64 * 1024 * 1024  # etcd preallocates its log in files of 64 MB and does not start without the space
UNDEFINED_FLAG_ERROR = r"flag provided but not defined: -+([\w-]+)"
CONFLICTING_SETTINGS_ERROR = (
    r"conflicting environment variable|verify(ing)? flags"  # reported before etcd reads its data
)


@dataclass(frozen=True, slots=True)
class OutageCause:
    """A cause at one member. `advice` is the command that removes it, or that shows what a person has to correct."""

    member: str
    id: str
    what: str
    advice: Advice
    loses: str = ""  # only if it is not proved that the removal loses nothing

    def __str__(self) -> str:
        return f"{self.member}: {self.what}"


@dataclass(frozen=True, slots=True)
class SuspectMember:
    """A member on a reachable node, examined for causes."""

    settings: Cluster
    member: Member
    node: NodeState
    seen: ClusterState
    cluster: str = "CLUSTER"

    @property
    def process(self) -> SupervisedProcess:
        return get_etcd_process(self.settings)

    @property
    def unit(self) -> UnitState:
        return self.process.seen(self.node)

    @property
    def data_dir(self) -> str:
        return self.settings.etcd.data_dir

    @property
    def silent(self) -> bool:
        return isinstance(self.seen.etcd.get(self.member.name), NoAnswer)

    def get_flag(self, flag: str) -> str:
        return self.unit.flags.get(flag, "")

    def said(self, pattern: str) -> str:
        """Return the last log line of etcd that matches the pattern."""
        found = [word for word in self.node.signs.words if re.search(pattern, word, re.IGNORECASE)]
        return format_log_line(found[-1]) if found else ""

    def cause(self, key: str, what: str, advice: Advice, *, terminal: bool = False) -> OutageCause:
        on_node = format_root_shell(self.settings, self.member.name, terminal=terminal)
        return OutageCause(self.member.name, key, what, replace(advice, command=f"{on_node} {advice.command}"))


def find_expired_certificates(suspect: SuspectMember) -> Iterator[OutageCause]:
    """Find expired and not yet valid certificates by the node's own clock, as etcd judges them."""
    now = suspect.node.now
    for path, certificate in list_etcd_certificates(suspect.seen, suspect.member.name):
        if certificate.expired(now):
            what = f"the certificate {path} expired {-certificate.days_left(now):.1f} days ago"
            if certificate.authority or suspect.settings.distribution:
                yield suspect.cause("certificate", what, suspect.process.advise_renewal(path))
            else:
                yield OutageCause(suspect.member.name, "certificate", what, advise_rotation(suspect.cluster))
        elif certificate.early(now):
            clock = Advice("timedatectl set-ntp true", comment="or issue a new certificate")
            yield suspect.cause("certificate", f"the certificate {path} is not yet valid by the node's clock", clock)
    for path in suspect.node.signs.absent:
        yield suspect.cause(
            "certificate", f"etcd is configured with {path}, which does not exist", Advice(f"ls -l {path}")
        )


def find_unfit_keys(suspect: SuspectMember) -> Iterator[OutageCause]:
    """Find keys with which etcd does not start. A missing certificate is a cause of its own."""
    if suspect.silent and not (suspect.node.signs.absent or suspect.settings.distribution):
        for path in suspect.node.signs.unfit_keys:
            what = f"the key {path} is damaged, or fits no certificate of etcd"
            yield OutageCause(suspect.member.name, "certificate", what, advise_rotation(suspect.cluster))


def advise_rotation(cluster: str) -> Advice:
    """Advise the command that renews the certificates of etcd's members and their clients, but no authority."""
    return advise("rotate-certificates", cluster)


def list_etcd_certificates(seen: ClusterState, name: str) -> Iterator[tuple[str, Certificate]]:
    """Yield the certificates in etcd's files on which its connections depend."""
    others = list_control_plane_files(seen, name)
    return list_in_use(
        {
            path: found
            for path, found in seen.certificates.get(name, {}).items()
            if path not in others and not is_self_signed_file(path)
        }
    )


def list_control_plane_certificates(seen: ClusterState, name: str) -> Iterator[tuple[str, Certificate]]:
    """Yield the first certificate of each control plane file, kubeconfigs included."""
    for path in sorted(list_control_plane_files(seen, name)):
        yield from ((path, each) for each in seen.certificates.get(name, {}).get(path, ())[:1])


def list_control_plane_files(seen: ClusterState, name: str) -> frozenset[str]:
    node = seen.reachable.get(name)
    return node.signs.control_plane if node else frozenset()


def find_missing_addresses(suspect: SuspectMember) -> Iterator[OutageCause]:
    """Find addresses that etcd should listen on and that no interface has."""
    addresses, gone = suspect.node.signs.addresses, set[str]()
    if not addresses:
        return
    for url in list_listen_urls(suspect):
        address = normalize_address(urlsplit(url).hostname or "")
        if address and address not in addresses and address not in ANY_HOSTS and not is_automatic_address(address):
            gone.add(address)
    if gone:
        has = ", ".join(sorted(each for each in addresses if not is_automatic_address(each)))
        what = (
            f"no interface has the address {', '.join(sorted(gone))}; the node has "
            f"{has or 'only the loopback address'}"
        )
        yield suspect.cause("address", what, Advice("ip -o addr", comment="give the node that address again"))


def list_listen_urls(suspect: SuspectMember) -> tuple[str, ...]:
    """Return the URLs that etcd is told to listen on, or else its known URLs.

    Client URLs are left out if etcd answers there.
    """
    listen_flags = [suspect.get_flag(flag) for flag in ("listen-peer-urls", "listen-client-urls")]
    known = suspect.member.peer_urls + (suspect.member.client_urls if suspect.silent else ())
    return tuple(url for each in listen_flags for url in each.split(",") if url) or known


def find_stopped_kubelet_cause(suspect: SuspectMember) -> Iterator[OutageCause]:
    """Find a stopped kubelet if etcd is a static pod, which only the kubelet starts."""
    stopped = find_stopped_kubelets(suspect.settings, suspect.seen).get(suspect.member.name)
    if suspect.silent and suspect.process.is_run_by_kubelet and stopped:
        yield suspect.cause("kubelet", f"{stopped}, which starts etcd", Advice(f"systemctl start {KUBELET_UNIT}"))


def is_automatic_address(address: str) -> bool:
    """Tell whether the kernel assigns an address by itself: a loopback address, or a link-local one of IPv6."""
    return address.startswith(("127.", "fe80:")) or address == "::1"


def find_full_disk(suspect: SuspectMember) -> Iterator[OutageCause]:
    """Find a full disk by its free space.

    Log lines may be outdated and count only if the space could not be measured.
    """
    free = suspect.node.spaces.get(suspect.data_dir)
    elsewhere = free is None or suspect.get_flag("wal-dir")
    log_line = suspect.said("no space left on device") if elsewhere else ""
    if not suspect.silent or not (log_line or (free is not None and free < DISK_BYTES_MIN)):
        return
    room = f"{free // 2**20} MiB free at {suspect.data_dir}" if free is not None else ""
    what = f"its disk is full: {'; '.join(filter(None, (room, log_line and f'last log line: {log_line}')))}"
    yield suspect.cause(
        "disk", what, Advice(f"df -h {suspect.data_dir}", comment=f"free space, then start {suspect.process.name}")
    )


def find_wrong_owner(suspect: SuspectMember) -> Iterator[OutageCause]:
    """Find data that does not belong to the unit's user. Root may read everything."""
    user = suspect.unit.user
    log_line = suspect.said("permission denied")
    if not suspect.silent or suspect.process.is_run_by_kubelet or user in {"", "root", "0"}:
        return
    paths = (suspect.data_dir, f"{suspect.data_dir}/member/snap/db")
    wrong = [
        f"{path} belongs to {state.owner}"
        for path in paths
        if (state := suspect.node.paths.get(path))
        and state.kind in {"directory", "regular file"}
        and not state.is_owned_by(user)
    ]
    if wrong or log_line:
        what = "; ".join([*wrong, f"etcd runs as {user}", *([f"last log line: {log_line}"] if log_line else [])])
        yield suspect.cause("owner", what, Advice(quote_script(format_ownership_fix(suspect))))


def format_ownership_fix(suspect: SuspectMember) -> str:
    """Format a script that returns the data to etcd, makes the directory above accessible, and starts etcd.

    The restart is needed since the unit may have given up.
    """
    above = PurePosixPath(suspect.data_dir).parent
    way_through = f"runuser -u {suspect.unit.user} -- test -x {above} || chmod o+x {above}"
    again = f"systemctl reset-failed {suspect.process.name}; systemctl restart {suspect.process.name}"
    return f"chown -R {suspect.unit.owner} {suspect.data_dir}; {way_through}; {again}"


def find_oom_kill(suspect: SuspectMember) -> Iterator[OutageCause]:
    log_line = suspect.said(r"oom-kill|OOM killer")
    if suspect.silent and (suspect.unit.result == "oom-kill" or log_line):
        what = "etcd was killed because memory ran out" + (f": {log_line}" if log_line else "")
        yield suspect.cause(
            "memory",
            what,
            Advice(f"systemctl show -p MemoryMax {suspect.process.name}", comment="raise the limit, or see free -m"),
        )


def find_downgrade(suspect: SuspectMember) -> Iterator[OutageCause]:
    """Find data that a newer etcd has written than the one that is to serve it."""
    if suspect.silent and (log_line := suspect.said("invalid downgrade|cannot be downgraded|cannot downgrade")):
        look = Advice(
            f"journalctl -u {suspect.process.name} -n 50", comment="install the etcd version that ran before"
        )
        yield suspect.cause("version", f"an upgrade has stopped halfway, last log line: {log_line}", look)


def find_invalid_flags(suspect: SuspectMember) -> Iterator[OutageCause]:
    """Find flags that this etcd does not have, and contradictory settings: with either it exits."""
    if not suspect.silent:
        return
    flags = effective_flags.parse_arguments(suspect.unit.argv)
    invalid = [(flag, right) for flag, right in list_unknown_flags(suspect.unit) if flag in flags]
    if (
        (refused := re.search(UNDEFINED_FLAG_ERROR, suspect.said(UNDEFINED_FLAG_ERROR)))
        and refused[1] in flags
        and not invalid
    ):
        invalid = [(refused[1], f"last log line: {refused[0]}; an upgrade removes old flags")]
    for flag, right in invalid:
        what = f"etcd does not start, since it has no flag --{flag}: {right}"
        yield suspect.cause("flag", what, suspect.process.advise_flag_removal(flag, suspect.node), terminal=True)
    if not invalid and (log_line := suspect.said(CONFLICTING_SETTINGS_ERROR)):
        what = f"etcd does not start with its settings, last log line: {log_line}"
        removal = suspect.process.advise_flag_removal("the wrong setting", suspect.node)
        yield suspect.cause("settings", what, removal, terminal=True)


def find_blocked_ports(suspect: SuspectMember) -> Iterator[OutageCause]:
    """Find ports on which etcd listens but that other nodes cannot reach.

    While an operation claims the node it is skipped, since Quorate itself blocks ports then. An etcd that is stopping
    closes its ports between the survey and the test. Nodes that Quorate has blocked on purpose do not count.
    """
    shut: dict[str, list[str]] = {}
    if suspect.node.claim or suspect.unit.state == "deactivating":
        return
    blocked = set(list_blocked_addresses(suspect.node))
    left_out = {each.name for each in suspect.settings.members if blocked & set(list_member_addresses((each,)))}
    for other, results in get_connection_results(suspect.seen, suspect.member).items():
        for host, port in list_member_ports(suspect.member):
            how = results.get(f"{host}:{port}", "open")
            if port in suspect.node.listening and how not in {"open", "untried"} and other not in left_out:
                shut.setdefault(f"{host}:{port}", []).append(f"{other} {DIAL_ANSWERS[how]}")
    if shut:
        what = "; ".join(f"it listens on {at}, but {', '.join(names)}" for at, names in sorted(shut.items()))
        yield suspect.cause(
            "firewall",
            what,
            Advice("nft list ruleset", comment="find the rule that blocks it, here or on the network"),
        )


def find_damaged_block_rule(suspect: SuspectMember) -> Iterator[OutageCause]:
    """Find a rule against left-out nodes that nft cannot load. The start of the unit then fails."""
    if suspect.silent and is_block_rule_damaged(suspect.node):
        unit = suspect.process.starting_unit
        removal = Command(("rm", "-f", BlockedAddresses((), (), unit).drop_in, BLOCK_RULES_FILE))
        script = f"{format_durable(removal)} && {RELOAD_COMMAND} && systemctl restart --no-block {unit}"
        what = f"{unit} cannot start, because Quorate's rule {BLOCK_RULES_FILE} is empty or cut"
        comment = "this node then does not block the nodes that a restore has left out, so keep them stopped"
        yield suspect.cause("block-rule", what, Advice(quote_script(script), comment=comment))


CAUSE_RULES: tuple[Callable[[SuspectMember], Iterator[OutageCause]], ...] = (
    find_stopped_kubelet_cause,
    find_expired_certificates,
    find_unfit_keys,
    find_missing_addresses,
    find_full_disk,
    find_wrong_owner,
    find_oom_kill,
    find_downgrade,
    find_invalid_flags,
    find_damaged_block_rule,
    find_blocked_ports,
)


def find_outage_causes(settings: Cluster, seen: ClusterState, name: str = "CLUSTER") -> tuple[OutageCause, ...]:
    """Find all causes, an alarm of the whole cluster first. `name` is the cluster's name in the remedies.

    A node whose disk is not mounted has only that cause (`lost_data.py`): its owner and its space say nothing.
    """
    suspects = [
        SuspectMember(settings, member, node, seen, name)
        for member in settings.members
        if isinstance(node := seen.nodes.get(member.name), NodeState) and not node.unmounted
    ]
    return (
        *find_nospace_alarm(settings, name, seen),
        *(cause for rule in CAUSE_RULES for each in suspects for cause in rule(each)),
    )


def find_nospace_alarm(settings: Cluster, cluster: str, seen: ClusterState) -> Iterator[OutageCause]:
    """Find the alarm NOSPACE, under which writes fail as without a quorum.

    A restore would bring it back, since the data is as large as before. But only a majority can free space, so
    without one, or under CORRUPT, the alarm waits, and the gate `quota` judges a restore.
    """
    if len(seen.answering) < seen.quorum or seen.corrupt_ids:
        return
    names = {etcd.member_id: name for name, etcd in seen.answering.items()}
    raised = {member for etcd in seen.answering.values() for member, kind in etcd.alarms if kind == "NOSPACE"}
    for member in sorted(raised):
        name = names.get(member, member)
        what = "it has raised the alarm NOSPACE: its quota is used up, and etcd refuses writes"
        yield OutageCause(name, "alarm", what, advise_freeing_space(settings, cluster))


def advise_freeing_space(settings: Cluster, cluster: str) -> Advice:
    """Advise the command that frees space in etcd. `defrag` claims no nodes, so it runs on every distribution."""
    return advise("defrag" if settings.has_nodes and not settings.is_managed("maintain") else "maintain", cluster)


def advise_larger_quota(settings: Cluster, cluster: str, db_bytes: int) -> Advice:
    """Advise the quota for a database that is full of present keys."""
    assignment = choose_larger_quota(db_bytes)
    if settings.is_managed("set-flags"):
        return advise("set-flags", cluster, assignment, comment="or delete keys that nobody needs")
    return advise("page", "set-flags", comment=f"set {assignment} by hand, or delete keys that nobody needs")
