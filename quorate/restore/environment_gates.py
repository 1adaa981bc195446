"""Gates that check what is around etcd: disks, certificates, clocks, quota, logins, clients, keys, kubelets, sshd.

Each check describes what it found, or returns "".
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.cluster.control_plane import (
    describe_duplicate_manifests,
    find_duplicate_manifests,
    find_stopped_kubelets,
)
from quorate.cluster.data_source import STAGED, MemberHoldings, MemberSource, RestoreOrigin, can_stream
from quorate.cluster.outage_causes import list_control_plane_certificates, list_etcd_certificates
from quorate.cluster.state import ClusterState, get_failure
from quorate.common.errors import BadInput, LoginRefused, NoAnswer, Refusal
from quorate.engine.gates import GateRule, Override
from quorate.etcd.defragmentation import parse_quota_flag
from quorate.etcd.membership import find_member_row
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.kubernetes.encryption import ENCRYPTION_FLAG
from quorate.node.data.free_space import RESERVE_BYTES, WAL_BYTES, compute_staging_bytes, format_mib
from quorate.node.facts.certificates import Certificate, normalize_address
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.facts.etcd_settings import CLIENT_SIDE, PEER_SIDE, get_tls_setting
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import KUBELET_UNIT
from quorate.node.programs.restore_tool import PROGRAM_BYTES, find_local_image, find_restore_tool
from quorate.node.programs.temporary_etcd import build_temporary_etcd, find_sent_etcd
from quorate.remote.command import format_root_shell
from quorate.remote.mounts import NOT_MOUNTED, NOT_MOUNTED_PAGE

CONTROL_PLANE_DAYS_MIN = 0.5  # time for a restore and for renewing the certificate afterwards

CERTIFICATE_DAYS_MIN = 7.0
RESTORE_CERTIFICATE_DAYS_MIN = 0.5  # time for a restore and for renewing the certificate afterwards
CLOCK_SKEW_S_MAX = 30.0
QUOTA_PART_MAX = 0.8


def check_certificates(cluster: Cluster, seen: ClusterState) -> str:
    """Refuse only for certificates that expire within hours. Expired ones are reported as a cause of the outage."""
    found = [
        f"{member.name}: {said}"
        for member in cluster.members
        if isinstance(node := seen.nodes.get(member.name), NodeState)
        for _, said in find_certificate_problems(cluster, member, node, seen, RESTORE_CERTIFICATE_DAYS_MIN)
    ]
    return "; ".join(found)


def list_certificate_renewals(cluster: Cluster, seen: ClusterState) -> Iterator[str]:
    """List certificates to renew soon after the restore."""
    for member in cluster.members:
        if isinstance(node := seen.nodes.get(member.name), NodeState):
            for path, found in list_etcd_certificates(seen, member.name):
                if RESTORE_CERTIFICATE_DAYS_MIN <= (left := found.days_left(node.now)) < CERTIFICATE_DAYS_MIN:
                    yield f"renew {path} on {member.name}: it expires in {left:.1f} days"


def find_certificate_problems(
    cluster: Cluster, member: Member, node: NodeState, seen: ClusterState, least_days: float = CERTIFICATE_DAYS_MIN
) -> Iterator[tuple[str, str]]:
    """Yield the path of a certificate with each of its problems."""
    flags = node.units.get(cluster.etcd.process, UnitState(cluster.etcd.process)).host_flags
    for path, found in list_etcd_certificates(seen, member.name):
        if not found.expired(node.now) and (left := found.days_left(node.now)) < least_days:
            yield path, f"{path} expires in {left:.1f} days"
        is_shown = found == seen.certificates[member.name][path][0]  # the others are its chain
        required = list_required_names(member, path, flags) if is_shown else ()
        if bare := sorted(host for host in required if not found.covers(host)):
            yield path, f"{path} is not valid for {', '.join(bare)}: its names are {', '.join(found.names) or 'none'}"


def list_required_names(member: Member, path: str, flags: Mapping[str, str]) -> set[str]:
    """Return the host names that clients or peers expect in this certificate."""
    sides = {CLIENT_SIDE: member.client_urls, PEER_SIDE: member.peer_urls}
    urls = (url for side, each in sides.items() if get_tls_setting(flags, "cert-file", side) == path for url in each)
    return {urlsplit(url).hostname or "" for url in urls if url.startswith("https:")}


def check_clock_skew(_: Cluster, seen: ClusterState) -> str:
    return ": ".join(describe_clock_skew(seen) or ())


def describe_clock_skew(seen: ClusterState) -> tuple[str, str] | None:
    """Return the skew, and the offset of each node; None if the clocks agree."""
    times = {name: node.now for name, node in sorted(seen.reachable.items()) if node.now}
    if not times or (skew_s := max(times.values()) - min(times.values())) <= CLOCK_SKEW_S_MAX:
        return None
    first = min(times.values())
    listed = ", ".join(f"{name} +{now - first:.0f} s" for name, now in times.items())
    return f"the clocks of the nodes differ by {skew_s:.0f} s", listed


def check_quota(cluster: Cluster, seen: ClusterState, size_bytes: int) -> str:
    """Refuse if the restored database nearly fills the quota, after which etcd refuses writes."""
    tight = [
        f"{round(100 * size_bytes / limit)} % of {limit // 2**20} MiB on {name}"
        for name, node in sorted(seen.reachable.items())
        if (limit := get_quota_bytes(cluster, seen, name, node)) and size_bytes > QUOTA_PART_MAX * limit
    ]
    return f"the restored {size_bytes // 2**20} MiB use up most of etcd's quota: {', '.join(tight)}" if tight else ""


def get_quota_bytes(cluster: Cluster, seen: ClusterState, name: str, node: NodeState) -> int:
    """Return the quota that the member reports, or else its flag; 0 if it is unknown."""
    if (etcd := seen.answering.get(name)) and etcd.quota_bytes:
        return etcd.quota_bytes
    unit = node.units.get(cluster.etcd.process)
    if unit is None or not unit.flags:
        return seen.get_database_figures(name).quota_bytes
    return parse_quota_flag(unit.flags)


def check_learners(cluster: Cluster, seen: ClusterState) -> str:
    """Refuse if a member of the inventory is a learner. Any other learner is no member after the restore."""
    rows = [row for etcd in seen.answering.values() for row in etcd.members if row.learner]
    listed = {each.name for each in cluster.members if find_member_row(rows, each.name, each.peer_urls)}
    found = sorted(listed | {name for name, etcd in seen.answering.items() if etcd.learner})
    return f"{', '.join(found)} is a learner; a restore makes every member a voter" if found else ""


def check_unknown_clients(cluster: Cluster, seen: ClusterState) -> str:
    """Report connected clients that are neither nodes, nor in the inventory, nor this machine."""
    known, strangers = list_known_addresses(cluster, seen), dict[str, list[str]]()
    for name, node in sorted(seen.reachable.items()):
        for address in sorted(node.signs.clients):
            if address not in known and not address.startswith("127."):
                strangers.setdefault(address, []).append(name)
    listed = "; ".join(f"{address} at {', '.join(at)}" for address, at in sorted(strangers.items()))
    return f"clients are connected that the inventory does not list: {listed}" if listed else ""


def list_known_addresses(cluster: Cluster, seen: ClusterState) -> set[str]:
    apis = cluster.kubernetes.api_urls if cluster.kubernetes else ()
    said = {urlsplit(url).hostname or "" for url in apis} | {host for m in cluster.members for host in m.hosts}
    said |= {each.host for each in cluster.api_servers}
    signs = [node.signs for node in seen.reachable.values()]
    inside = {address for each in signs for address in each.addresses}
    return (
        {normalize_address(each) for each in said}
        | {each.us for each in signs}
        | inside
        | set(seen.own_addresses or ())
    )


def check_second_etcd(_: Cluster, seen: ClusterState) -> str:
    """Report a second etcd for some objects.

    The snapshot lacks its data, which stays newer than the restored data.
    """
    by_node = {name: node.signs.overrides for name, node in sorted(seen.reachable.items()) if node.signs.overrides}
    said = sorted(set(by_node.values()))
    return f"API servers store some objects in another etcd: {'; '.join(said)} ({', '.join(by_node)})" if said else ""


def check_encryption_keys(_: Cluster, seen: ClusterState) -> str:
    return "; ".join(list_key_differences(seen, (ENCRYPTION_FLAG,)))


def check_service_account_keys(_: Cluster, seen: ClusterState) -> str:
    return "; ".join(list_key_differences(seen, ("service-account-key-file", "service-account-signing-key-file")))


def list_key_differences(seen: ClusterState, flags: tuple[str, ...]) -> Iterator[str]:
    """List key files of these flags that are missing, or differ between nodes with an API server."""
    serving = {name: node.signs for name, node in sorted(seen.reachable.items()) if node.signs.keys}
    for flag in flags:
        for name, signs in serving.items():
            yield from (
                f"{name} has no {path}, which is set in --{flag}" for path in list_missing_key_files(signs, flag)
            )
        whole = {
            name: frozenset(key.sha256 for key in signs.keys if key.flag == flag)
            for name, signs in serving.items()
            if not list_missing_key_files(signs, flag)
        }
        if len(set(whole.values())) > 1:
            yield f"--{flag} differs between nodes: {describe_equal_nodes(whole)}"


def list_missing_key_files(signs: NodeDiagnostics, flag: str) -> tuple[str, ...]:
    return tuple(key.path for key in signs.keys if key.flag == flag and not key.sha256)


def describe_equal_nodes(whole: Mapping[str, frozenset[str]]) -> str:
    """Group nodes with equal files: `a, c sha256 3fa2…; b not set`."""
    groups: dict[frozenset[str], list[str]] = {}
    for name, hashes in whole.items():
        groups.setdefault(hashes, []).append(name)
    descriptions = {hashes: " and ".join(f"sha256 {each[:12]}…" for each in sorted(hashes)) for hashes in groups}
    return "; ".join(f"{', '.join(names)} {descriptions[hashes] or 'not set'}" for hashes, names in groups.items())


def check_kubelets(cluster: Cluster, seen: ClusterState) -> str:
    """Refuse if a kubelet does not run, since it has to start etcd and the control plane again."""
    return "; ".join(
        f"{said} (`{format_root_shell(cluster, name)} systemctl start {KUBELET_UNIT}`)"
        for name, said in find_stopped_kubelets(cluster, seen).items()
    )


def check_duplicate_manifests(cluster: Cluster, seen: ClusterState) -> str:
    """Refuse duplicate manifests: the kubelet would start a copy while etcd is fenced."""
    return describe_duplicate_manifests(cluster, find_duplicate_manifests(cluster, seen))


def check_kubeconfig(_: Cluster, seen: ClusterState) -> str:
    """Refuse if the kubeconfig is unusable. It is needed to verify the control plane after the swap."""
    problem = get_failure(seen.restore.kubeconfig)
    return f"the API servers could not be verified: {problem}" if problem else ""


def check_control_plane_certificates(_: Cluster, seen: ClusterState) -> str:
    """Refuse if a certificate of the control plane has expired or soon will, since it could not start or run on."""
    return "; ".join(
        f"{name}: {said}"
        for name, node in sorted(seen.reachable.items())
        for path, found in list_control_plane_certificates(seen, name)
        if (said := describe_certificate_end(path, found, node.now, CONTROL_PLANE_DAYS_MIN))
    )


def describe_certificate_end(path: str, found: Certificate, now: float, least_days: float) -> str:
    """Describe a certificate that has expired or has less than `least_days` left; "" otherwise."""
    left = found.days_left(now)
    if left >= least_days:
        return ""
    return f"{path} expired {-left:.1f} days ago" if left < 0 else f"{path} expires in {left:.1f} days"


def check_forwarding(cluster: Cluster, seen: ClusterState, origin: RestoreOrigin) -> str:
    """Refuse if the restored cluster could not be verified, or a temporary etcd on a node not be reached."""
    copies = (
        f"{name}: {seen.refused_forwarding[name]}, and the temporary etcd on that node can only be reached through it"
        for name in list_copy_members(cluster, seen, origin)
        if name in seen.refused_forwarding and name not in (seen.restore.unreachable_members or {})
    )
    return "; ".join((*(why for _, why in sorted((seen.restore.unreachable_members or {}).items())), *copies))


def list_copy_members(cluster: Cluster, seen: ClusterState, origin: RestoreOrigin) -> Iterator[str]:
    if isinstance(origin, MemberHoldings) and is_replayed(origin, cluster, seen):
        yield origin.member
    if trial := choose_rehearsal_source(cluster, seen, origin):
        yield trial.member


# Check that each node has enough disk space for a restore, in every directory that the restore uses.


@dataclass(frozen=True, slots=True)
class ExtraSpace:
    """Space that one node needs beyond what all nodes need.

    `on_top` adds it to the common need of the same directory; otherwise nothing else is needed there.
    """

    path: str
    size_bytes: int
    what: str
    on_top: bool = True

    def describe(self, name: str) -> str:
        where = f"more on {name}" if self.on_top else f"at {self.path} on {name}"
        return f", and {format_mib(self.size_bytes)} {where}, for {self.what}"


def check_disk_space(cluster: Cluster, seen: ClusterState, origin: RestoreOrigin) -> str:
    """Describe missing space for staged data and tools, and what a person could remove; "" if all fits."""
    everywhere, short, more = compute_space_needs(cluster, origin.size_bytes), list[str](), list[str]()
    for name, node in sorted(seen.reachable.items()):
        extras = tuple(list_extra_space(name, node, cluster, seen, origin))
        lacking = find_missing_space(node, sum_space(everywhere, extras))
        short += [f"{name} has {said}" for said in lacking.values()]
        more += [each.describe(name) for each in extras if each.path in lacking]
    listed = ", ".join(f"{format_mib(size_bytes)} at {path}" for path, size_bytes in everywhere.items())
    on_nodes = f"{'; '.join(short)}; needed are {listed}{''.join(more)}" if short else ""
    return "; ".join(filter(None, (on_nodes, get_failure(seen.restore.fold_room))))


def compute_space_needs(cluster: Cluster, size_bytes: int) -> dict[str, int]:
    """Return the bytes needed by directory.

    If the log has its own directory on the same disk, the result is more than enough.
    """
    log = {cluster.etcd.wal_dir: WAL_BYTES + RESERVE_BYTES} if cluster.etcd.wal_dir else {}
    return {cluster.etcd.data_dir: compute_staging_bytes(size_bytes), **log}


def list_extra_space(
    name: str, node: NodeState, cluster: Cluster, seen: ClusterState, origin: RestoreOrigin
) -> Iterator[ExtraSpace]:
    trial = choose_rehearsal_source(cluster, seen, origin)
    tries = trial is not None and trial.member == name
    if tries:
        yield ExtraSpace(cluster.etcd.data_dir, origin.size_bytes, "the copy on which the login is tested")
    if cluster.has_server_token:
        # At its start a server copies its data directory, and defragments. One of these has the snapshot's room.
        yield ExtraSpace(cluster.etcd.data_dir, origin.size_bytes, "the copies that the server makes at its start")
    runs_a_copy = tries or (
        isinstance(origin, MemberHoldings) and origin.member == name and is_replayed(origin, cluster, seen)
    )
    yield from list_tool_space(cluster, node, runs_a_copy=runs_a_copy)


def is_replayed(origin: MemberHoldings, cluster: Cluster, seen: ClusterState) -> bool:
    """Tell whether etcd replays a copy of the data, because no member streams it."""
    return bool(origin.operation) or not can_stream(origin.member, cluster, seen)


def list_tool_space(cluster: Cluster, node: NodeState, *, runs_a_copy: bool = False) -> Iterator[ExtraSpace]:
    """Yield the space for programs copied to a node.

    They lie beside the claim, perhaps on the disk of data or log.
    """
    found, home = find_restore_tool(cluster.etcd, node), cluster.lock_dir
    copied = bool(found.image) + (runs_a_copy and bool(find_local_image(cluster.etcd, node)))
    size_bytes = copied * PROGRAM_BYTES + (found.stored.size_bytes if found.stored else 0)
    if runs_a_copy and (sent_etcd := find_sent_etcd(cluster, node)):
        size_bytes += sent_etcd.size_bytes
    if not size_bytes or home not in node.spaces:
        return
    what = "the tools that are copied there"
    device = node.devices.get(home, home)
    if beside := next((path for path in cluster.etcd.directories if node.devices.get(path) == device), ""):
        yield ExtraSpace(beside, size_bytes, what)
    else:
        yield ExtraSpace(home, size_bytes + RESERVE_BYTES, what, on_top=False)


def sum_space(everywhere: dict[str, int], extras: Iterable[ExtraSpace]) -> dict[str, int]:
    """Add up the bytes needed on one node, by directory."""
    whole = dict(everywhere)
    for each in extras:
        whole[each.path] = whole.get(each.path, 0) + each.size_bytes
    return whole


def find_missing_space(node: NodeState, whole: dict[str, int]) -> dict[str, str]:
    """Describe directories with too little free space, and what earlier operations have kept there."""
    return {
        path: f"{format_mib(free)} free at {path}{describe_removable_data(node, path, size_bytes)}"
        for path, size_bytes in whole.items()
        if (free := node.spaces.get(path, 0)) < size_bytes
    }


def describe_removable_data(node: NodeState, path: str, needed_bytes: int) -> str:
    """Describe data kept by earlier operations. Only a person removes it."""
    real = node.directories[path].real if path in node.directories else path
    kept = {each: size_bytes for each, size_bytes in node.kept.items() if each.startswith((f"{real}.", f"{real}/"))}
    if not kept:
        return ""
    listed = ", ".join(f"{each} ({format_mib(size_bytes)})" for each, size_bytes in sorted(kept.items()))
    with_it = node.spaces.get(path, 0) + sum(kept.values())
    fits = "there would be enough space" if with_it >= needed_bytes else f"only {format_mib(with_it)} would be free"
    return f", where earlier operations have kept {listed}: if you remove all of it, {fits}"


# The gate `not-mounted`, which every runbook has that writes to etcd's disk or starts etcd.
# No override exists: the next boot would cover whatever is written beneath the mount point. A person who gives up a
# dead disk removes its entry from the node.


def describe_missing_mounts(nodes: Mapping[str, NodeState], names: Iterable[str]) -> str:
    """Describe the missing mounts of the named nodes; "" if they have none."""
    return "; ".join(
        f"on {name}, {mount.describe()}"
        for name in sorted(nodes.keys() & set(names))
        for mount in nodes[name].unmounted
    )


def build_mount_gate[Case](select: Callable[[Case], tuple[ClusterState, Iterable[str]]]) -> GateRule[Case]:
    """Build the gate of a runbook. `select` returns the survey, and the nodes on which it writes or starts etcd."""

    def check_mounts(case: Case) -> str:
        seen, names = select(case)
        evidence = describe_missing_mounts(seen.reachable, names)
        return (
            evidence and f"{evidence}. Mount the disk, which may still have the data. If it is dead, remove its entry"
        )

    return GateRule(NOT_MOUNTED, check_mounts, Override.NEVER)


def require_mounts(seen: ClusterState, names: Iterable[str]) -> None:
    """Raise Refusal in place of the gate, for a runbook that has no table of gates."""
    if evidence := describe_missing_mounts(seen.reachable, names):
        raise Refusal(f"{NOT_MOUNTED}: {evidence}; nothing was changed", next=NOT_MOUNTED_PAGE)


# Test the login of the snapshot's time before anything is stopped, if authentication is enabled.
#
# A restore brings back users and passwords as they were. Without a working login the restored cluster could not be
# verified. So etcd runs on a copy of the staged data (`quorate.node.programs.temporary_etcd`), and the account that
# will verify logs in there first.


def needs_login(settings: Cluster, origin: RestoreOrigin) -> bool:
    """Tell whether the login has to be tested on staged data.

    The snapshot of a member needs a login already. A restore that takes none adds the test by itself.
    """
    return not isinstance(origin, MemberHoldings) and bool(settings.etcd.auth or origin.auth)


def choose_rehearsal_source(settings: Cluster, seen: ClusterState, origin: RestoreOrigin) -> MemberSource | None:
    """Choose the first node that has an etcd program."""
    if not needs_login(settings, origin):
        return None
    for member in settings.members:
        if member.name in seen.reachable and member.name not in seen.absences.left_out:
            with suppress(BadInput):
                return MemberSource(
                    member.name, STAGED, build_temporary_etcd(settings, member, seen.reachable[member.name])
                )
    return None


def list_login_doubts(settings: Cluster, seen: ClusterState, origin: RestoreOrigin) -> Iterator[str]:
    """Describe why the login to the restored cluster cannot be tested before the restore."""
    silent = {name: each for name, each in sorted(seen.etcd.items()) if isinstance(each, NoAnswer)}
    refused = {name: each.reason for name, each in silent.items() if each.kind == LoginRefused.kind}
    if refused:
        reasons = "; ".join(refused.values())
        yield f"{', '.join(refused)} refused the login, so it is unknown whether the cluster serves: {reasons}"
    if not needs_login(settings, origin):
        return
    if not (settings.etcd.auth or settings.etcd.tls):
        yield "clients had to log in when the snapshot was taken, but the inventory has no etcd.auth"
    elif not choose_rehearsal_source(settings, seen, origin):
        yield "no node has an etcd program to run on the staged data, so the login cannot be tested"
