"""The gates of a restore: reasons to refuse it, each with its evidence, checked before anything is stopped."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from quorate.backup.catalogue import UNKNOWN_CLUSTER_ID, Manifest
from quorate.cluster import history, late_answers
from quorate.cluster.data_source import (
    MemberHoldings,
    RestoreOrigin,
    find_newcomer_evidence,
    find_newer_members,
    find_uncompared_logs,
    is_data_disputed,
)
from quorate.cluster.lost_data import is_quorum_ending
from quorate.cluster.outage_causes import find_outage_causes
from quorate.cluster.outside_members import OutsideSurvey, describe_running_members, describe_unchecked_members
from quorate.cluster.power import find_power_doubts
from quorate.cluster.state import NOT_ASKED, ClusterState, get_answer
from quorate.common.errors import LoginRefused
from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids, list_gates
from quorate.engine.plan import Gate
from quorate.etcd.consistency_checks import can_bump_revision
from quorate.etcd.defragmentation import parse_quota_flag
from quorate.etcd.members import get_minor_version, parse_vendor_version
from quorate.etcd.tunable_flags import QUOTA_FLAG, is_tunable
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.data.data_directory import is_inside
from quorate.node.facts.effective_flags import CONFIG_FILE_FLAG, UNKNOWN_FLAG_KEY, UNREADABLE_FLAG_KEY, is_same_value
from quorate.node.facts.needed_programs import UNSIGNED_TOOL_GATE
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.flags.unknown_flags import (
    FLAG_ADDED_IN,
    FLAG_DROPPED_IN,
    is_renamed_flag,
    list_changed_flags,
    record_flags,
)
from quorate.node.programs.restore_tool import describe_missing_tool, find_restore_tool
from quorate.restore import environment_gates
from quorate.restore.canary_writes import PUTS_MAX, count_canary_writes, is_canary_practical
from quorate.restore.distributions import SERVER_GATES
from quorate.restore.environment_gates import build_mount_gate, check_disk_space, list_login_doubts
from quorate.restore.former_members import compare_members
from quorate.restore.sources import UNTRUSTED_GATE, describe_foreign_members

SOURCE_TIME_ERROR_S = 1.0  # a manifest has the time in whole seconds


@dataclass(frozen=True, slots=True)
class RestoreCase:
    """The input of the restore gates: the cluster's entry in the inventory, its state, and the data to restore."""

    settings: Cluster
    seen: ClusterState
    origin: RestoreOrigin


def check_quorum_lost(case: RestoreCase) -> str:
    if not case.seen.has_quorum or is_quorum_ending(case.settings, case.seen):
        return ""
    names = ", ".join(sorted(case.seen.reads))
    instead = (
        "; to get deleted objects back, use `quorate undelete`: `quorate page undelete`"
        if case.settings.kubernetes
        else ""
    )
    revision = max(case.seen.reads.values())
    if is_data_disputed(case.seen):
        return f"etcd has a quorum and takes writes on {names}, although the members hold different data"
    if case.origin.revision > revision and is_older_than_survey(case):
        return (
            f"etcd has a quorum and answers on {names}, but only at revision {revision}, and the source has "
            f"{case.origin.revision}: it may have begun anew without its data. A restore discards what it holds now"
        )
    return f"etcd has a quorum and answers on {names} at revision {revision}: this cluster works{instead}"


def is_older_than_survey(case: RestoreCase) -> bool:
    """Tell whether the source was complete before the members were asked. A later one may have later writes."""
    if not isinstance(case.origin, Manifest):
        return not isinstance(case.origin, MemberHoldings) or case.origin.member not in case.seen.answering
    survey = case.seen.restore.moment_survey
    complete_at = survey.moment.not_after if survey else case.origin.created_at.timestamp() + case.origin.duration_s
    return not 0 < case.seen.asked_at - SOURCE_TIME_ERROR_S <= complete_at


def check_unclaimed(case: RestoreCase) -> str:
    """Refuse if an aborted operation still claims nodes. A running one is found before planning."""
    held: dict[str, list[str]] = {}
    for name, node in sorted(case.seen.reachable.items()):
        if node.holder:
            held.setdefault(node.holder, []).append(name)
    return "; ".join(f"{', '.join(names)} {choose_verb(names)} to {holder}" for holder, names in sorted(held.items()))


def choose_verb(names: list[str]) -> str:
    return "belong" if len(names) > 1 else "belongs"


def check_impostor(case: RestoreCase) -> str:
    return history.find_impostor_evidence(case.seen)


def check_newcomer(case: RestoreCase) -> str:
    """Refuse a member's own data if it began as an empty cluster, which is not worth restoring."""
    return find_newcomer_evidence(case.origin, case.seen) if isinstance(case.origin, MemberHoldings) else ""


def check_suspect_backup(case: RestoreCase) -> str:
    """Refuse a backup that has shrunk, and one of a member whose data no majority shares."""
    if not isinstance(origin := case.origin, Manifest):
        return ""
    if not origin.counts:
        return "; ".join(origin.findings)
    if not (differences := origin.outvoting_differences):
        return ""
    others = (each for each in reversed(case.seen.counting) if not each.outvoting_differences)
    instead = next((f"; the newest backup without this doubt is {each.id}" for each in others), "")
    return f"it has the data of {origin.source.name}, which no majority shares: {'; '.join(differences)}{instead}"


def check_manifest_signature(case: RestoreCase) -> str:
    """Refuse an untrusted backup. If nobody has signed it, the same override covers a tool that nobody has signed."""
    why = case.seen.backups.untrusted.get(case.origin.id, "") if isinstance(case.origin, Manifest) else ""
    return "; ".join(filter(None, (why, describe_unsigned_tools(case)))) if is_unsigned_backup(case) else why


def is_unsigned_backup(case: RestoreCase) -> bool:
    origin = case.origin
    return isinstance(origin, Manifest) and origin.id in case.seen.backups.untrusted and not origin.signature


def check_quarantine(case: RestoreCase) -> str:
    return case.seen.backups.quarantined.get(case.origin.id, "") if isinstance(case.origin, Manifest) else ""


def check_sealed_backup(case: RestoreCase) -> str:
    unreadable = case.seen.restore.unreadable_backups or {}
    return unreadable.get(case.origin.id, "") if isinstance(case.origin, Manifest) else ""


def check_cluster_ids(case: RestoreCase) -> str:
    if len(case.seen.cluster_ids) < 2:
        return ""
    listed = ", ".join(f"{name} in {etcd.cluster_id}" for name, etcd in sorted(case.seen.answering.items()))
    return f"the members are in different clusters: {listed}"


def check_majority_reachable(case: RestoreCase) -> str:
    """Refuse if an unreachable majority may still serve.

    The gate opens if a person vouches that each of these nodes is off and no other node contradicts it.
    """
    silent, left = case.seen.unreachable, find_power_doubts(case.settings, case.seen)
    if not left or len(silent) < case.seen.quorum:
        return "; ".join(left)
    reasons = "; ".join((*(each.reason for _name, each in sorted(silent.items())), *left))
    return f"{', '.join(sorted(silent))} cannot be inspected, so a majority may still be serving: {reasons}"


def check_members_readable(cluster: Cluster, seen: ClusterState) -> str:
    """Refuse if members run but cannot be read, since they may serve.

    The gate `auth-unproved` covers refused logins.
    """
    return late_answers.describe_unreadable_members(cluster, seen, late_answers.REFUSAL_KINDS - {LoginRefused.kind})


def check_nodes_reachable(case: RestoreCase) -> str:
    """Refuse if a node is unreachable, since it cannot be fenced, unless it is left out and blocked."""
    silent = {name: each for name, each in case.seen.unreachable.items() if name not in case.seen.absences.left_out}
    if not silent or check_majority_reachable(case):
        return ""
    return "; ".join(each.reason for _name, each in sorted(silent.items()))


def check_outside_members(case: RestoreCase) -> str:
    """Refuse if a member runs that the inventory lacks, since no step would stop it."""
    return describe_running_members(case.seen.restore.outside or OutsideSurvey(), case.settings.members)


def check_unchecked_members(case: RestoreCase) -> str:
    hidden = case.seen.unreachable.keys() - case.seen.absences.powered_off.keys()
    return describe_unchecked_members(case.seen.restore.outside or OutsideSurvey(), case.settings.members, hidden)


def check_causes_removed(case: RestoreCase) -> str:
    """Refuse while a cause of the outage remains. It would keep the restored cluster down too."""
    return "; ".join(f"{each} (`{each.advice}`)" for each in find_outage_causes(case.settings, case.seen))


def check_configuration(case: RestoreCase) -> str:
    upgraded = bool(find_upgraded_version(case.settings, case.seen, case.origin))
    moved = compare_members(case.origin, case.settings.members).added
    newest = next((each.flags for each in reversed(case.seen.counting) if each.flags), {})
    found = [
        difference
        for member in case.settings.members
        if isinstance(node := case.seen.nodes.get(member.name), NodeState)
        for difference in list_configuration_differences(
            case.settings,
            member,
            node,
            case.origin.flags.get(member.name, {}),
            upgraded=upgraded,
            moved=member.name in moved,
            newest=newest.get(member.name),
        )
    ]
    return "; ".join(found)


def list_configuration_differences(
    cluster: Cluster,
    member: Member,
    node: NodeState,
    then: Mapping[str, str],
    *,
    upgraded: bool = False,
    moved: bool = False,
    newest: Mapping[str, str] | None = None,
) -> Iterator[str]:
    """Compare the flags of the process, or else of its unit, with the inventory and with those at the backup.

    A flag of `set-flags` may also be as at the `newest` backup: the cluster has served with that value. A larger
    quota only gives the data more room.
    """
    name, unit = member.name, node.units.get(cluster.etcd.process)
    if unit is None or unit.load != "loaded":
        yield f"{name} has no {cluster.etcd.process} (it is {unit.load if unit else 'not found'})"
        return
    yield from (f"{name}: {each}" for each in list_inventory_differences(cluster, member, unit, node))
    if then and unit.flags:
        now = record_flags(unit)
        changing = list_upgraded_flags({*then, *now}) if upgraded else set()
        changing |= {flag for flag in (*then, *now) if moved and flag.endswith("-urls")}
        changing |= {flag for flag in now if is_tunable(flag) and now[flag] == (newest or {}).get(flag)}
        changing |= {QUOTA_FLAG} if parse_quota_flag(now) > parse_quota_flag(then) > 0 else set()
        # These had a reason to change, so their present value counts as the recorded one.
        then = {flag: value for flag, value in then.items() if flag not in changing}
        then = {**then, **{flag: value for flag, value in now.items() if flag in changing}}
        yield from (f"{name}: {each}" for each in list_changed_flags(unit, then))


def list_upgraded_flags(flags: set[str]) -> set[str]:
    """List the flags that an upgrade drops, renames or brings along."""
    experimental = set(filter(is_renamed_flag, flags))
    successors = {name.removeprefix("experimental-") for name in experimental}
    return {*FLAG_DROPPED_IN, *FLAG_ADDED_IN, *experimental, *successors}


def list_inventory_differences(cluster: Cluster, member: Member, unit: UnitState, node: NodeState) -> Iterator[str]:
    """Compare the flags with the inventory.

    Directories are compared by their paths on the node, not in a container.
    """
    said = unit.flags
    if UNREADABLE_FLAG_KEY in said:
        yield describe_unreadable_flags(cluster, said)
        return
    wanted, used = cluster.etcd.data_dir, unit.data_dir
    if used and used not in {wanted, node.get_directory_state(wanted).real}:
        yield f"--data-dir is {describe_directory(used, said.get('data-dir', ''))}, the inventory says {wanted}"
    if said.get("name", member.name) != member.name:
        yield f"--name is {said['name']}, the inventory says {member.name}"
    urls = ",".join(member.peer_urls)
    if not is_same_value(flag_value := said.get("initial-advertise-peer-urls", urls), urls):
        yield f"--initial-advertise-peer-urls is {flag_value}, the inventory says {urls}"
    yield from list_wal_differences(cluster, unit, node)
    if not is_same_value(flag_value := said.get("force-new-cluster", "false"), "false"):
        yield f"--force-new-cluster is {flag_value}, which the inventory does not have"


def describe_directory(on_host: str, flag_value: str) -> str:
    """Format a directory by its path on the node, and by the path that the process is given if that differs."""
    return on_host if is_same_value(on_host, flag_value) or not flag_value else f"{on_host} (written as {flag_value})"


def describe_unreadable_flags(cluster: Cluster, said: Mapping[str, str]) -> str:
    """Report that etcd's flags could not be read, so that its directories are unknown."""
    if path := said.get(CONFIG_FILE_FLAG, ""):
        return f"its --config-file {path} cannot be read"
    directories = " and ".join(cluster.etcd.directories)
    return (
        f"{said[UNREADABLE_FLAG_KEY]} starts its etcd, whose flags cannot be read there: make sure that it uses "
        f"{directories}"
    )


def list_wal_differences(cluster: Cluster, unit: UnitState, node: NodeState) -> Iterator[str]:
    """Compare the log's directory. If the restore missed it, etcd would replay an old log on new data."""
    default = f"{cluster.etcd.data_dir}/member/wal"
    said, wanted = unit.flags, cluster.etcd.wal_dir or default
    wal_dir = (unit.directory(said["wal-dir"]) or said["wal-dir"]) if said.get("wal-dir") else default
    if wal_dir in {wanted, node.get_directory_state(wanted).real} or not said:
        return
    if not said.get("wal-dir"):
        if UNKNOWN_FLAG_KEY not in said:
            yield f"--wal-dir is not set, the inventory says {wanted}"
    elif cluster.etcd.wal_dir:
        yield f"--wal-dir is {describe_directory(wal_dir, said['wal-dir'])}, the inventory says {wanted}"
    else:
        yield f"--wal-dir is {describe_directory(wal_dir, said['wal-dir'])}, which the inventory does not have"


def check_layout(case: RestoreCase) -> str:
    """Refuse directories that cannot be swapped by renames."""
    found = (
        f"on {name} {said}"
        for name, node in sorted(case.seen.reachable.items())
        if (said := find_mount_problem(case.settings, node))
    )
    return "; ".join(found)


def find_mount_problem(cluster: Cluster, node: NodeState) -> str:
    where = node.directories.get(cluster.etcd.data_dir)
    wal = node.directories.get(cluster.etcd.wal_dir or "")
    if read_only := [each for each in cluster.etcd.directories if each in node.read_only]:
        return f"the disk of {' and '.join(read_only)} is read-only"
    if where and where.member_mounted:
        return f"{where.real}/member is a mount point, so neither it nor its parent directory can be swapped"
    if wal and wal.mounted:
        return f"the wal-dir {wal.real} is a mount point, which cannot be swapped: use a directory below it"
    if where and wal and f"{where.real}/".startswith(f"{wal.real}/"):
        return f"the wal-dir {wal.real} contains the data directory {where.real}"
    if where and wal and is_inside(wal.real, f"{where.real}/member" if where.mounted else where.real):
        db, log = node.paths.get(where.real), node.paths.get(wal.real)
        if db and log and db.device != log.device:
            return f"the wal-dir {wal.real} is inside {where.real} but on another filesystem"
    return ""


def check_lineage(case: RestoreCase) -> str:
    related = case.seen.related() - {UNKNOWN_CLUSTER_ID}
    if isinstance(case.origin, MemberHoldings) and case.origin.operation:
        return ""  # kept on these very nodes; an aborted operation has not recorded how the ids are linked
    if not related or case.origin.cluster_id in {"", UNKNOWN_CLUSTER_ID, *related}:
        return ""
    return f"the snapshot is from cluster {case.origin.cluster_id}; this one is {', '.join(sorted(related))}"


def check_file_members(case: RestoreCase) -> str:
    """Refuse a file, or its import, that has no member of this cluster. A file does not tell its cluster id."""
    if isinstance(case.origin, Manifest) and case.origin.is_imported:
        return describe_foreign_members(case.origin, case.settings, case.seen)
    return ""


def check_newest_member(case: RestoreCase) -> str:
    """Refuse a member's own data if another member has newer data. Kept data is older on purpose."""
    if not isinstance(case.origin, MemberHoldings):
        return ""
    member = case.origin.member
    why = "" if case.origin.operation else history.find_replaced_members(case.seen).get(member, "")
    return why or find_newer_members(member, case.seen) or find_uncompared_logs(member, case.seen)


def check_wal_replay(case: RestoreCase) -> str:
    """Refuse a member's database without its log, which holds acknowledged writes that the database lacks."""
    origin = case.origin
    if not isinstance(origin, MemberHoldings) or not origin.unread:
        return ""
    return (
        f"the write-ahead log of {origin.member} cannot be read ({origin.unread}): acknowledged writes that are "
        "only in the log would be lost"
    )


def check_source_damage(case: RestoreCase) -> str:
    return case.seen.restore.bootstrap.damage if case.seen.restore.bootstrap else ""


def check_corrupt_alarm(case: RestoreCase) -> str:
    """Refuse if a member has raised the alarm CORRUPT: its peers may have copied the damage."""
    evidence = "a member has raised the alarm CORRUPT: make sure that the snapshot was taken before"
    return evidence if case.seen.corrupt_ids else ""


def check_revision_bump(case: RestoreCase) -> str:
    """Refuse if the restore tool cannot raise the revision and canary writes would take too long."""
    old = list_old_tools(case.settings, case.seen)
    if not old or is_canary_practical(case.seen, case.origin.revision):
        return ""
    return (
        f"the restore tool cannot raise the revision ({', '.join(old)}; 3.4.27, 3.5.10 or later can); it takes "
        f"{count_canary_writes(case.seen, case.origin.revision)} canary writes to pass {case.seen.high_water()}, and "
        f"{PUTS_MAX} are allowed: clients that watched later revisions would miss every write until the cluster "
        "reaches them again"
    )


def list_old_tools(cluster: Cluster, seen: ClusterState) -> list[str]:
    """List restore tools that cannot raise the revision. One is enough, since all nodes have to restore alike."""
    versions = list_tool_versions(cluster, seen)
    return [
        f"{name} has {version}" for name, version in versions.items() if version and not can_bump_revision(version)
    ]


def check_restore_tools(case: RestoreCase) -> str:
    none: dict[str, list[str]] = {}
    for name, node in sorted(case.seen.reachable.items()):
        if not find_restore_tool(case.settings.etcd, node).version:
            none.setdefault(describe_missing_tool(case.settings.etcd, node), []).append(name)
    return "; ".join(f"{reason} on {', '.join(names)}" for reason, names in none.items())


def check_tool_signatures(case: RestoreCase) -> str:
    """Refuse a tool of the store that no trusted key has signed: it would run as root on the nodes."""
    return "" if is_unsigned_backup(case) else describe_unsigned_tools(case)


def describe_unsigned_tools(case: RestoreCase) -> str:
    needing: dict[str, list[str]] = {}
    for name, node in sorted(case.seen.reachable.items()):
        if (tool := find_restore_tool(case.settings.etcd, node).stored) and tool.unsigned:
            needing.setdefault(tool.unsigned, []).append(name)
    return "; ".join(
        f"{', '.join(names)} would run the tool of the store, but {why}" for why, names in needing.items()
    )


def check_tool_versions(case: RestoreCase) -> str:
    is_unknown = isinstance(case.origin, Manifest) and not case.origin.version
    if is_unknown or find_upgraded_version(case.settings, case.seen, case.origin):
        return ""
    wanted = get_minor_version(case.origin.version)
    other = [
        f"{name} has {found}"
        for name, found in list_tool_versions(case.settings, case.seen).items()
        if found and get_minor_version(found) != wanted
    ]
    return f"the snapshot is from etcd {case.origin.version}, but {', '.join(other)}" if other else ""


def find_upgraded_version(cluster: Cluster, seen: ClusterState, origin: RestoreOrigin) -> str:
    """Return etcd's minor version if it is the one after that of the data, and all tools have it too; else "".

    Each version opens the data of the one before: that is how a member is upgraded.
    """
    if not origin.version:
        return ""
    major, minor, _ = parse_vendor_version(origin.version)
    tools = {name: find_restore_tool(cluster.etcd, node) for name, node in seen.reachable.items()}
    running = [each.version for each in seen.answering.values()] or [
        tool.version if tool.image else get_installed_version(seen, name) or get_newest_version(seen)
        for name, tool in tools.items()
    ]
    versions = {each and get_minor_version(each) for each in (*running, *list_tool_versions(cluster, seen).values())}
    following = f"{major}.{minor + 1}"
    return following if versions == {following} else ""


def get_installed_version(seen: ClusterState, name: str) -> str:
    return get_answer((seen.restore.installed_versions or {}).get(name, NOT_ASKED), "")


def get_newest_version(seen: ClusterState) -> str:
    """Return etcd's version at the newest backup. Every upgrade ends with one."""
    return seen.manifests[-1].source.version if seen.manifests else ""


def list_doubtful_versions(cluster: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """List the nodes of a stopped cluster whose tool suggests an upgrade that no backup shows."""
    newest = get_newest_version(seen)
    if seen.answering or not newest:
        return ()
    tools = list_tool_versions(cluster, seen)
    return tuple(
        name for name, tool in tools.items() if tool and get_minor_version(tool) != get_minor_version(newest)
    )


def describe_newer_etcd(cluster: Cluster, seen: ClusterState, origin: RestoreOrigin) -> Iterator[str]:
    if version := find_upgraded_version(cluster, seen, origin):
        yield f"etcd was upgraded from {origin.version} to {version}; it stays at {version}, which opens this data"


def check_login(case: RestoreCase) -> str:
    """Refuse if the login to the restored cluster cannot be tested, or if refused logins hide the cluster's state."""
    return "; ".join(list_login_doubts(case.settings, case.seen, case.origin))


def check_restore_quota(case: RestoreCase) -> str:
    return environment_gates.check_quota(case.settings, case.seen, case.origin.size_bytes)


def check_restore_space(case: RestoreCase) -> str:
    return check_disk_space(case.settings, case.seen, case.origin)


def check_restore_forwarding(case: RestoreCase) -> str:
    return environment_gates.check_forwarding(case.settings, case.seen, case.origin)


def ignore_origin(look: Callable[[Cluster, ClusterState], str]) -> Callable[[RestoreCase], str]:
    """Adapt a check that does not depend on the data to be restored."""
    return lambda case: look(case.settings, case.seen)


def get_server_evidence(gate: str) -> Callable[[RestoreCase], str]:
    """Return the check of a gate that the survey of the servers of K3s or RKE2 has already judged."""
    return lambda case: case.seen.restore.bootstrap.evidence.get(gate, "") if case.seen.restore.bootstrap else ""


def list_tool_versions(cluster: Cluster, seen: ClusterState) -> dict[str, str]:
    return {name: find_restore_tool(cluster.etcd, node).version for name, node in sorted(seen.reachable.items())}


CONTROL_PLANE_GATES: GateTable[RestoreCase] = (
    GateRule("kubelet-stopped", ignore_origin(environment_gates.check_kubelets), Override.NEVER),
    GateRule("second-manifest", ignore_origin(environment_gates.check_duplicate_manifests), Override.NEVER),
    GateRule("no-kubeconfig", ignore_origin(environment_gates.check_kubeconfig), Override.ALLOWED),
    GateRule(
        "control-plane-certificate",
        ignore_origin(environment_gates.check_control_plane_certificates),
        Override.ALLOWED,
    ),
)
RESTORE_GATES: GateTable[RestoreCase] = (
    GateRule("claimed", check_unclaimed, Override.ALLOWED),
    build_mount_gate(lambda case: (case.seen, case.seen.reachable)),
    GateRule("quorum-healthy", check_quorum_lost, Override.ALLOWED),
    GateRule("impostor", check_impostor, Override.ALLOWED),
    GateRule("newcomer", check_newcomer, Override.ALLOWED),
    GateRule("mixed-ids", check_cluster_ids, Override.ALLOWED),
    GateRule("unreadable", ignore_origin(check_members_readable), Override.ALLOWED),
    GateRule("majority-unreachable", check_majority_reachable, Override.NEVER),
    GateRule("node-unreachable", check_nodes_reachable, Override.NEVER),
    GateRule("member-outside", check_outside_members, Override.ALLOWED),
    GateRule("member-unchecked", check_unchecked_members, Override.ALLOWED),
    GateRule("cause-not-removed", check_causes_removed, Override.ALLOWED),
    GateRule("config-differs", check_configuration, Override.ALLOWED),
    GateRule("certificate", ignore_origin(environment_gates.check_certificates), Override.ALLOWED),
    GateRule("clock-skew", ignore_origin(environment_gates.check_clock_skew), Override.ALLOWED),
    GateRule("layout", check_layout, Override.NEVER),
    GateRule("no-tool", check_restore_tools, Override.NEVER),
    GateRule(UNSIGNED_TOOL_GATE, check_tool_signatures, Override.ALLOWED),
    GateRule(UNTRUSTED_GATE, check_manifest_signature, Override.ALLOWED),
    GateRule("suspect", check_suspect_backup, Override.ALLOWED),
    GateRule("quarantined", check_quarantine, Override.ALLOWED),
    GateRule("sealed", check_sealed_backup, Override.NEVER),
    GateRule("version", check_tool_versions, Override.ALLOWED),
    GateRule("no-bump", check_revision_bump, Override.ALLOWED),
    GateRule("no-space", check_restore_space, Override.NEVER),
    GateRule("quota", check_restore_quota, Override.ALLOWED),
    GateRule("auth-unproved", check_login, Override.ALLOWED),
    GateRule("learner", ignore_origin(environment_gates.check_learners), Override.ALLOWED),
    GateRule("unknown-clients", ignore_origin(environment_gates.check_unknown_clients), Override.ALLOWED),
    GateRule("second-etcd", ignore_origin(environment_gates.check_second_etcd), Override.ALLOWED),
    GateRule("encryption-key-missing", ignore_origin(environment_gates.check_encryption_keys), Override.ALLOWED),
    GateRule("pki-differs", ignore_origin(environment_gates.check_service_account_keys), Override.ALLOWED),
    GateRule("lineage", check_lineage, Override.ALLOWED),
    GateRule("foreign-file", check_file_members, Override.ALLOWED),
    GateRule("not-the-newest", check_newest_member, Override.ALLOWED),
    GateRule("wal-not-replayed", check_wal_replay, Override.ALLOWED),
    GateRule("corrupt", check_corrupt_alarm, Override.ALLOWED),
    GateRule("source-damaged", check_source_damage, Override.ALLOWED),
    *(GateRule(rule.id, get_server_evidence(rule.id), rule.override) for rule in SERVER_GATES),
    GateRule("not-forwarded", check_restore_forwarding, Override.NEVER),
    *CONTROL_PLANE_GATES,
)
RESTORE_GATE_IDS = list_gate_ids(RESTORE_GATES)


def list_restore_gates(cluster: Cluster, seen: ClusterState, origin: RestoreOrigin) -> tuple[Gate, ...]:
    return tuple(list_gates(RESTORE_GATES, RestoreCase(cluster, seen, origin)))
