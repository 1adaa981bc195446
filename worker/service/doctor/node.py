"""Checks of a node and its member, from one survey."""

from collections.abc import Iterator
from datetime import UTC, datetime

from quorate.cluster.control_plane import explain_unsupervised
from quorate.cluster.late_answers import LOGIN_REMEDY, advise_longer_look, has_waited_long, list_late_members
from quorate.cluster.state import ClusterState
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import LoginRefused, NoAnswer
from quorate.common.quantities import format_size
from quorate.inventory.models import Cluster
from quorate.node.facts.needed_programs import list_missing_packages
from quorate.node.facts.probe import NodeState
from quorate.node.facts.processes import NEEDS_PAGE
from quorate.remote.command import Node, format_root_shell, format_ssh_address
from quorate.remote.sudo_log import SUDO_LOG_PAGE, describe_sudo_log
from quorate.restore.environment_gates import compute_space_needs, list_tool_space, sum_space
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import DoctorCheck, advise_editing_inventory, advise_login, build_warning, run_check
from worker.service.doctor.restore import check_restore_tool, check_restore_writes

SSH_KINDS = {"unreachable", "denied", "host-key-changed", "host-key-unknown"}
SKEW_S_MAX = 30.0


def check_jump_host(wiring: Wiring, name: str, jump: Node) -> DoctorCheck:
    """Check that the jump host accepts a login, because every connection to a node needs that first."""
    return run_check("jump", f"{name} {jump.host}", lambda: wiring.hosts.reach(jump), advise_login(jump))


def check_node(
    wiring: Wiring, node: Node, cluster: Cluster, survey: ClusterState, jump_remedy: Advice
) -> Iterator[DoctorCheck]:
    """Check SSH, then everything that needs SSH. `jump_remedy` is the remedy for a jump host that does not answer."""
    name, node_state = node.name, survey.nodes[node.name]
    if isinstance(node_state, NoAnswer):
        if node_state.kind in SSH_KINDS:
            remedy = advise_on_silent_node(node, survey)
            yield DoctorCheck(
                "ssh", name, ok=False, evidence=node_state.reason, advice=jump_remedy or remedy, is_unreachable=True
            )
        else:
            yield DoctorCheck("ssh", name, ok=True, evidence="the node accepts the login")
            yield build_no_root_check(node, node_state)
        return
    yield DoctorCheck("ssh", name, ok=True, evidence=format_ssh_address(node))
    yield check_sudo(node, node_state)
    yield from check_packages(node, node_state)
    yield check_forwarding(node, survey)
    yield from check_distribution_unit(cluster, name, node_state)
    if cluster.is_managed("restore"):  # else the distribution restores with its own program
        yield from check_supervision(cluster, name, node_state)
        yield from check_node_disk_space(cluster, name, survey)
        yield from check_restore_writes(wiring, node, cluster, node_state)
        yield check_restore_tool(wiring, node, cluster, survey)
    now = datetime.now(UTC).timestamp()  # the node has read its clock at some moment since it was asked
    skew_s = max(node_state.now - now, 0.0) + min(node_state.now - (survey.asked_at or now), 0.0)
    ok = abs(skew_s) <= SKEW_S_MAX
    yield DoctorCheck(
        "clock",
        name,
        ok=ok,
        evidence=f"the clock is {abs(skew_s):.0f} s {'ahead of' if skew_s > 0 else 'behind'} this machine",
        advice=NO_ADVICE if ok else advise_login(node, "timedatectl"),
    )


def check_sudo(node: Node, seen: NodeState) -> DoctorCheck:
    if not node.ssh.sudo:
        return DoctorCheck("sudo", node.name, ok=True, evidence="sudo is not needed")
    if seen.is_sudo_logged:
        evidence = f"backups get no files of this node: {describe_sudo_log(node.name)}"
        return build_warning("sudo", node.name, evidence, SUDO_LOG_PAGE)
    return DoctorCheck("sudo", node.name, ok=True, evidence="sudo works without a password")


def build_no_root_check(node: Node, answer: NoAnswer) -> DoctorCheck:
    """Report a node that accepts the login but runs nothing as root: sudo, its shell or a program fails."""
    if "sudo" in answer.output:  # sudo has no exit code of its own, but it names itself in its errors
        return DoctorCheck(
            "sudo",
            node.name,
            ok=False,
            evidence=answer.reason,
            advice=advise_login(node, "sudo -n sh -c true", "must not ask for a password"),
        )
    advice = advise("page", "shell", comment="says what to try")
    return DoctorCheck("shell", node.name, ok=False, evidence=answer.reason, advice=advice)


def check_forwarding(node: Node, survey: ClusterState) -> DoctorCheck:
    """Check SSH forwarding, through which a restored etcd is verified."""
    if reason := (survey.restore.unreachable_members or {}).get(node.name):
        remedy = advise_login(node, comment="and allow it in sshd_config there: AllowTcpForwarding local")
        return DoctorCheck("forwarding", node.name, ok=False, evidence=reason, advice=remedy)
    directly = "sshd does not forward ports: etcd is reached directly"
    message = directly if node.name in survey.refused_forwarding else "sshd forwards ports"
    return DoctorCheck("forwarding", node.name, ok=True, evidence=message)


def check_node_disk_space(cluster: Cluster, name: str, survey: ClusterState) -> Iterator[DoctorCheck]:
    """Check free space for a restore: snapshot, restored data and WAL beside the live data, and the tools."""
    node_state, path = survey.nodes[name], cluster.etcd.data_dir
    assert isinstance(node_state, NodeState)
    db = node_state.paths.get(f"{path}/member/snap/db")
    backup_bytes = survey.manifests[-1].size_bytes if survey.manifests else 0
    needs = sum_space(
        compute_space_needs(cluster, max(backup_bytes, db.size_bytes if db else 0)),
        list_tool_space(cluster, node_state),
    )
    for directory, needed_bytes in needs.items():
        free_bytes = node_state.spaces.get(directory, 0)
        ok = free_bytes >= needed_bytes
        message = (
            f"the disk of {directory} has {format_size(free_bytes)} free, "
            f"and a restore needs {format_size(needed_bytes)}"
        )
        if ok and not (db or backup_bytes):
            yield build_warning("space", name, f"{message} plus room for the data, whose size is unknown")
            continue
        remedy = Advice(
            f"{format_root_shell(cluster, name)} df -h {path}",
            comment=f"free {format_size(needed_bytes - free_bytes)} more on the disk of {directory}",
        )
        yield DoctorCheck("space", name, ok=ok, evidence=message, advice=NO_ADVICE if ok else remedy)


def advise_on_silent_node(node: Node, survey: ClusterState) -> Advice:
    """Advise the next command for a node that does not answer over SSH: after a time-out, a longer look."""
    if survey.unreachable[node.name].has_untrusted_host_key:
        return advise("hosts ls", node.cluster)
    is_late = survey.unreachable[node.name].late
    if is_late and not has_waited_long(survey):
        return advise_longer_look("doctor", node.cluster)
    if is_late:
        return advise_login(node, "uptime", "the machine accepts connections: is it overloaded, or paused?")
    if node.name in survey.answering:
        return advise_login(node, comment="its etcd answers: does sshd run there, and does it accept this login?")
    return advise_login(node, comment="is the machine switched on and connected to the network?")


def check_etcd(cluster: Cluster, node: Node, survey: ClusterState, jump_remedy: Advice = NO_ADVICE) -> DoctorCheck:
    """Check the etcd of a node. If the node itself is silent, the state of its etcd is unknown."""
    name, etcd = node.name, survey.etcd[node.name]
    remedy = advise("inspect", node.cluster, comment="shows the state of the cluster")
    if isinstance(etcd, NoAnswer):
        if name in survey.unreachable:
            remedy = jump_remedy or advise_on_silent_node(node, survey)
        elif name in list_late_members(cluster, survey) and not has_waited_long(survey):
            remedy = advise_longer_look("doctor", node.cluster)
        elif etcd.kind == LoginRefused.kind:
            remedy = advise("doctor", node.cluster, comment=f"after you {LOGIN_REMEDY}")
        return DoctorCheck("etcd", name, ok=False, evidence=etcd.reason, advice=remedy, is_unreachable=True)
    has_tls = cluster.member(name, node.cluster).client_urls[0].startswith("https:")
    evidence = f"etcd {etcd.version} answers {'with' if has_tls else 'without'} TLS"
    alarms = ", ".join(sorted({kind for _, kind in etcd.alarms}))
    if problem := (f"it has the alarm {alarms}" if alarms else "" if etcd.leader else "it has no leader"):
        return build_warning("etcd", name, f"{evidence}, but {problem}", remedy)
    return DoctorCheck("etcd", name, ok=True, evidence=evidence, is_note=not has_tls)


def check_supervision(cluster: Cluster, name: str, node: NodeState) -> Iterator[DoctorCheck]:
    """Report an etcd that every plan would refuse."""
    if reason := explain_unsupervised(cluster, name, node):
        message = f"{reason}, so Quorate can back it up, but not restore or restart it"
        yield DoctorCheck("container", name, ok=False, evidence=message, advice=NEEDS_PAGE)


def check_distribution_unit(cluster: Cluster, name: str, node: NodeState) -> Iterator[DoctorCheck]:
    """Warn if a server lacks the inventory's unit. Without `etcd.unit`, that is only the distribution's usual one."""
    own, unit = cluster.own_distribution, node.units.get(cluster.etcd.process)
    if own and own.unit and unit and unit.load != "loaded":
        message = f"{name} has no {unit.unit}, so Quorate can neither bundle nor stop the unit of {own.title}"
        yield build_warning("server-unit", name, message, advise_editing_inventory("correct `etcd.unit`"))


def check_packages(node: Node, state: NodeState) -> Iterator[DoctorCheck]:
    """Report each missing package. It is a failure only if a backup or a restore needs it."""
    for missing in list_missing_packages({node.name: state.missing_packages}):
        evidence = f"the {missing.evidence}; install the package {missing.names}"
        advice = advise_login(node, comment="and install it there")
        if missing.package.is_required:
            yield DoctorCheck("packages", node.name, ok=False, evidence=evidence, advice=advice)
        else:
            yield build_warning("packages", node.name, evidence, advice)
