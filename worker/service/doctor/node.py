"""Checks of a node and its member, from one survey."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from quorate.errors import QuorateError

if TYPE_CHECKING:
    from quorate.cluster.state import ClusterState
    from quorate.inventory.models import Cluster
    from quorate.node.restore_tool import RestoreTool
    from quorate.node.stored_tool import StoredTool
    from quorate.remote.command import Node
    from worker.runtime.wiring import Wiring

from worker.service.doctor.check import DoctorCheck, build_warning, run_check
from worker.service.doctor.supervision import check_supervision

KEY_KINDS = {"host-key-changed", "host-key-unknown"}
SSH_KINDS = {"unreachable", "denied", *KEY_KINDS}
SKEW_S_MAX = 30.0


def check_jump_host(wiring: "Wiring", name: str, jump: "Node") -> DoctorCheck:
    """Check that the jump host accepts a login, because every connection to a node needs that first."""
    from quorate.remote.command import format_ssh_command

    return run_check("jump", f"{name} {jump.host}", lambda: wiring.hosts.reach(jump), format_ssh_command(jump))


def check_node(
    wiring: "Wiring", at: "Node", cluster: "Cluster", seen: "ClusterState", broken: str
) -> Iterator[DoctorCheck]:
    """Check SSH, then everything that needs SSH. `broken` is the remedy for a jump host that does not answer."""
    from quorate.errors import NoAnswer
    from quorate.remote.command import format_ssh_address, format_ssh_command

    name, there = at.name, seen.nodes[at.name]
    if isinstance(there, NoAnswer):
        ssh = there.kind not in SSH_KINDS
        yield DoctorCheck(
            "ssh",
            name,
            ok=ssh,
            said="the node accepts the login" if ssh else there.reason,
            next=""
            if ssh
            else broken
            or (f"quorate hosts ls {at.cluster}" if there.kind in KEY_KINDS else format_reach_command(at, seen)),
            unreachable=not ssh,
        )
        if ssh:
            yield build_no_root_check(at, there.reason)
        return
    yield DoctorCheck("ssh", name, ok=True, said=format_ssh_address(at))
    sudo = "sudo works without a password" if at.ssh.sudo else "sudo is not needed"
    yield DoctorCheck("sudo", name, ok=True, said=sudo)
    yield check_forwarding(at, seen)
    if not cluster.distribution:  # a distribution restores with its own program
        yield from check_supervision(cluster, name, there)
        yield check_restore_tool(wiring, at, cluster, seen)
        yield from check_crictl_installed(at, cluster, seen)
        yield from check_node_disk_space(cluster, name, seen)
    now = datetime.now(UTC).timestamp()  # the node has read its clock at some moment since it was asked
    skew_s = max(there.now - now, 0.0) + min(there.now - (seen.asked_at or now), 0.0)
    ok = abs(skew_s) <= SKEW_S_MAX
    yield DoctorCheck(
        "clock",
        name,
        ok=ok,
        said=f"the clock is {abs(skew_s):.0f} s {'ahead of' if skew_s > 0 else 'behind'} this machine",
        next="" if ok else f"{format_ssh_command(at)} timedatectl",
    )


def build_no_root_check(at: "Node", why: str) -> DoctorCheck:
    """Report a node that accepts the login but runs nothing as root, because of sudo or a login shell such as
    `nologin`.
    """
    from quorate.remote.command import format_ssh_command

    if "sudo" in why:
        return DoctorCheck(
            "sudo",
            at.name,
            ok=False,
            said=why,
            next=f"{format_ssh_command(at)} sudo -n sh -c true  # must not ask for a password",
        )
    return DoctorCheck(
        "shell", at.name, ok=False, said=why, next=f"{format_ssh_command(at)} true  # must print nothing"
    )


def check_crictl_installed(at: "Node", cluster: "Cluster", seen: "ClusterState") -> Iterator[DoctorCheck]:
    """Check for `crictl` on nodes where etcd or the control plane are static pods: it stops their containers."""
    from quorate.node.probe import NodeState
    from quorate.remote.command import format_ssh_command
    from quorate.restore.environment_gates import is_crictl_missing, list_static_pods

    there = seen.nodes[at.name]
    if not list_static_pods(cluster) or not isinstance(there, NodeState):
        return
    ok = not is_crictl_missing(cluster, there)
    said = (
        "crictl is installed, so Quorate can stop static pods"
        if ok
        else "crictl is missing, so Quorate cannot stop static pods"
    )
    yield DoctorCheck(
        "crictl", at.name, ok=ok, said=said, next="" if ok else f"{format_ssh_command(at)}  # install cri-tools there"
    )


def check_forwarding(at: "Node", seen: "ClusterState") -> DoctorCheck:
    """Check SSH forwarding, through which a restored etcd is verified."""
    from quorate.remote.command import format_ssh_command

    if why := seen.unreached.get(at.name):
        allow = "allow it in sshd_config there: AllowTcpForwarding local"
        return DoctorCheck("forwarding", at.name, ok=False, said=why, next=f"{format_ssh_command(at)}  # and {allow}")
    directly = "sshd does not forward ports: etcd is reached directly"
    message = directly if at.name in seen.unforwarded else "sshd forwards ports"
    return DoctorCheck("forwarding", at.name, ok=True, said=message)


def check_restore_tool(wiring: "Wiring", at: "Node", cluster: "Cluster", seen: "ClusterState") -> DoctorCheck:
    """Check for a restore tool of the same minor version as the running etcd, else as the newest backup."""
    from quorate.errors import NoAnswer
    from quorate.etcd.members import get_minor_version
    from quorate.node.probe import NodeState
    from quorate.node.restore_tool import describe_missing_tool, find_restore_tool
    from quorate.remote.command import format_ssh_command

    name = at.name
    there, etcd = seen.nodes[name], seen.etcd[name]
    assert isinstance(there, NodeState)
    path, found = cluster.etcd.restore_tool, find_restore_tool(cluster.etcd, there)
    version = found.version
    running = "" if isinstance(etcd, NoAnswer) else etcd.version
    if not running and seen.manifests:
        running = seen.manifests[-1].source.version
    install = f"install the etcdutl of etcd {get_minor_version(running) or '(its version)'} there as {path}"
    remedy = f"{format_ssh_command(at)} uname -m  # {install}"
    if not version:
        return DoctorCheck(
            "restore-tool", name, ok=False, said=describe_missing_tool(cluster.etcd, there), next=remedy
        )
    if found.stored:
        return check_stored_tool(wiring, at, found.stored)
    if found.image:
        return proved_in_image(wiring, at, found, remedy)
    if not running:
        return build_warning("restore-tool", name, f"the tool has version {version}, but etcd's version is unknown")
    ok = get_minor_version(version) == get_minor_version(running)
    message = f"the tool has version {version}, and etcd has version {running}"
    return DoctorCheck("restore-tool", name, ok=ok, said=message, next="" if ok else remedy)


def proved_in_image(wiring: "Wiring", at: "Node", found: "RestoreTool", remedy: str) -> DoctorCheck:
    """Run the restore tool in its image, as a restore runs a copy of it."""
    try:
        said = b"".join(wiring.hosts.read(at, found.trial())).decode(errors="replace")
    except QuorateError as error:
        return DoctorCheck("restore-tool", at.name, ok=False, said=str(error), next=remedy)
    ok = found.version in said
    runs = "runs, and a restore copies it" if ok else f"reports {said.strip()[:80]!r}"
    said = f"{found.program} {found.version} from {found.image} {runs}"
    return DoctorCheck("restore-tool", at.name, ok=ok, said=said, next="" if ok else remedy)


def check_stored_tool(wiring: "Wiring", at: "Node", kept: "StoredTool") -> DoctorCheck:
    """Send the stored tool to the node as a restore does, run it for its version, and remove it."""
    from activities.streams.checksums import verify_sha256 as as_stored
    from activities.streams.compression import decompress_zstd
    from quorate.remote.command import format_ssh_command

    if kept.unsigned:
        remedy = "quorate page tool-unsigned  # says what to do"
        return DoctorCheck(
            "restore-tool", at.name, ok=False, said=f"the node has no restore tool, and {kept.unsigned}", next=remedy
        )
    store = wiring.stores.at(wiring.settings.store(at.cluster))
    try:
        program = decompress_zstd(as_stored(store.get(kept.key), kept.stored_sha256, kept.key), kept.key)
        said = wiring.hosts.tried(at, ("version",), program)
    except QuorateError as error:
        install = f"install the etcdutl of etcd {kept.version} there, since the one in the store cannot be used"
        remedy = f"{format_ssh_command(at)} uname -m  # {install}"
        return DoctorCheck("restore-tool", at.name, ok=False, said=str(error), next=remedy)
    ok = kept.version in said
    runs = "runs here, and a restore uploads it" if ok else f"reports {said.strip()[:80]!r}"
    return DoctorCheck("restore-tool", at.name, ok=ok, said=f"{kept.program} {kept.version} from the store {runs}")


def check_node_disk_space(cluster: "Cluster", name: str, seen: "ClusterState") -> Iterator[DoctorCheck]:
    """Check free space for a restore: snapshot, restored data and WAL beside the live data, and the tools."""
    from quorate.node.probe import NodeState
    from quorate.remote.command import format_root_shell
    from quorate.restore.disk_space import compute_space_needs, list_tool_space, sum_space
    from quorate.text.quantities import format_size

    there, path = seen.nodes[name], cluster.etcd.data_dir
    assert isinstance(there, NodeState)
    db = there.paths.get(f"{path}/member/snap/db")
    newest = seen.manifests[-1].size_bytes if seen.manifests else 0
    whole = sum_space(
        compute_space_needs(cluster, max(newest, db.size_bytes if db else 0)), list_tool_space(cluster, there)
    )
    for where, needed in whole.items():
        free = there.spaces.get(where, 0)
        ok = free >= needed
        message = f"the disk of {where} has {format_size(free)} free, and a restore needs {format_size(needed)}"
        if ok and not (db or newest):
            yield build_warning("space", name, f"{message} plus room for the data, whose size is unknown")
            continue
        make_room = (
            f"{format_root_shell(cluster, name)} df -h {path}  # free {format_size(needed - free)} more on the "
            f"disk of {where}"
        )
        yield DoctorCheck("space", name, ok=ok, said=message, next="" if ok else make_room)


def format_reach_command(at: "Node", seen: "ClusterState") -> str:
    """Format the next command for a node that does not answer over SSH: after a time-out, a longer look."""
    from quorate.cluster.late_answers import format_longer_look, has_waited_long
    from quorate.remote.command import format_ssh_command

    late = seen.unreachable[at.name].late
    if late and not has_waited_long(seen):
        return format_longer_look(f"doctor {at.cluster}")
    if late:
        return f"{format_ssh_command(at)} uptime  # the machine accepts connections: is it overloaded, or paused?"
    if at.name in seen.answering:
        return f"{format_ssh_command(at)}  # its etcd answers: does sshd run there, and does it accept this login?"
    return f"{format_ssh_command(at)}  # is the machine switched on and connected to the network?"


def check_etcd(cluster: "Cluster", at: "Node", seen: "ClusterState", broken: str = "") -> DoctorCheck:
    """Check the etcd of a node. If the node itself is silent, the state of its etcd is unknown."""
    from quorate.cluster.late_answers import format_longer_look, has_waited_long, list_late_members
    from quorate.errors import NoAnswer

    name, there = at.name, seen.etcd[at.name]
    remedy = f"quorate inspect {at.cluster}  # shows the state of the cluster"
    if isinstance(there, NoAnswer):
        if name in seen.unreachable:
            remedy = broken or format_reach_command(at, seen)
        elif name in list_late_members(cluster, seen) and not has_waited_long(seen):
            remedy = format_longer_look(f"doctor {at.cluster}")
        return DoctorCheck("etcd", name, ok=False, said=there.reason, next=remedy, unreachable=True)
    answers = f"etcd {there.version} answers {'with' if cluster.etcd.tls else 'without'} TLS"
    alarms = ", ".join(sorted({kind for _, kind in there.alarms}))
    if problem := (f"it has the alarm {alarms}" if alarms else "" if there.leader else "it has no leader"):
        return replace(build_warning("etcd", name, f"{answers}, but {problem}"), next=remedy)
    return DoctorCheck("etcd", name, ok=True, said=answers, note=not cluster.etcd.tls)
