"""Keep the controllers of Kubernetes stopped, start them again, and tell which leases they take."""

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass, replace

from quorate.common.converge import RemainingActs
from quorate.inventory.models import Cluster
from quorate.node.facts.effective_flags import is_same_value, parse_arguments
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.static_pods import SYSTEM_NAMESPACE
from quorate.node.supervision.process_restart import ETCD_GRACE_S
from quorate.node.supervision.supervised_processes import SupervisedProcess, get_etcd_process, get_process
from quorate.node.supervision.systemd import FENCE_DIRECTORY
from quorate.remote.command import Command
from quorate.remote.disk_sync import format_durable

# Stop the controller manager of a node while an undelete writes, and start it again.
# One script on the node ends the pause. Quorate runs it, or else a timer does, also after a reboot.

CONTROLLER_MANAGER, PAUSE_SETTING = "kube-controller-manager", "disable-controller-manager"
UNIT, UNIT_DIRECTORY = "quorate-resume", "/etc/systemd/system"
SCRIPT, RESTART_MARKER = f"{FENCE_DIRECTORY}/resume.sh", f"{FENCE_DIRECTORY}/paused"
UNIT_FILES = f"{UNIT}.service {UNIT}.timer timers.target.wants/{UNIT}.timer"
PAUSE_S = 300
SERVER_TURN_S = 120  # for the restart of one server of K3s

# systemd reads a new unit without a reload, but it may still have the timer of an earlier pause.
_ARM = rf"""set -e; mkdir -p {FENCE_DIRECTORY} {UNIT_DIRECTORY}/timers.target.wants; cd {UNIT_DIRECTORY}
printf '# due %s\n%s\n' $(($(date +%s) + $1)) "$2" >{SCRIPT}.part; sync -d {SCRIPT}.part; mv -T {SCRIPT}.part {SCRIPT}
printf '[Service]\nType=oneshot\nExecStart=/bin/sh {SCRIPT}\n' >{UNIT}.service
printf '[Timer]\nOnActiveSec=%s\nAccuracySec=1\n' "$1" >{UNIT}.timer
ln -sf ../{UNIT}.timer timers.target.wants/
sync -d {FENCE_DIRECTORY} {UNIT_FILES} . timers.target.wants
if systemctl show -p NeedDaemonReload {UNIT}.timer | grep -q =yes; then systemctl daemon-reload; fi
systemctl restart {UNIT}.timer
"""
_REMOVAL = Command(("rm", "-f", *(f"{UNIT_DIRECTORY}/{each}" for each in UNIT_FILES.split()), SCRIPT))
_DISARM = f"systemctl stop {UNIT}.timer; {format_durable(_REMOVAL)}"


def find_resume_time(seen: NodeState) -> float:
    """Return when the timer ends the pause, by the node's clock; 0 if the script does not say it."""
    match = re.match(r"# due (\d{1,10})\b", seen.texts.get(SCRIPT, ""))
    return float(match[1]) if match else 0.0


def find_controller_manager(settings: Cluster) -> SupervisedProcess | None:
    """Return the process that runs it on each member's node; None if Quorate cannot stop every controller manager."""
    if settings.api_servers:
        return None
    if settings.distribution:
        return replace(get_etcd_process(settings), grace_s=ETCD_GRACE_S) if settings.distribution == "k3s" else None
    return next(
        (get_process(each.process) for each in settings.control_plane if each.role == CONTROLLER_MANAGER), None
    )


@dataclass(frozen=True, slots=True)
class ControllerPause:
    """The pause on one node. `config_file` is that of a server of K3s, which restarts without its controllers."""

    process: SupervisedProcess
    config_file: str = ""

    @property
    def setting_file(self) -> str:
        return f"{self.config_file}.d/{HOLD_FILE_NAME}"

    def look(self) -> Probe:
        return self.process.look() | Probe(paths=(SCRIPT, RESTART_MARKER))

    def build_timer_command(self, after_s: int) -> Command:
        """Start the timer anew."""
        revival = self.process.build_revival_script()
        if self.config_file:
            (restart,) = self.process.build_restart_commands()
            removal = Command(("rm", "-f", RESTART_MARKER, self.setting_file))
            revival = f"{format_durable(removal)}; {restart}"
        return Command(("sh", "-c", _ARM, "arm", str(after_s), f"{{ {revival}; }} || exit\n{_DISARM}"))

    def pause(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        if not self.config_file:
            return self.process.interrupt(seen, waited_s, kill=False)
        if RESTART_MARKER in seen.paths:
            return self.finish_start(seen, waited_s)
        return (
            Command(
                ("install", "-D", "-m", "0600", "/dev/stdin", self.setting_file), stdin=f"{PAUSE_SETTING}: true\n"
            ),
            *self.process.build_restart_commands(),
            Command(("touch", RESTART_MARKER)),
        )

    def resume(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        if SCRIPT in seen.paths:
            return (Command(("sh", SCRIPT), given=(SCRIPT,)),)
        return self.finish_start(seen, waited_s)

    def finish_start(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Wait for the process and not for a port, which a controller manager need not have."""
        state = self.process.seen(seen)
        return () if state.state == "active" and not state.queued else self.process.finish_restart(seen, waited_s)


# Keep the controllers of a K3s server switched off after a restore onto new machines, and release them.
#
# They run in the same process as etcd, so no unit can bar them. A file of the server's configuration switches them
# off, and a marker at a fixed path names that file. The marker is no link: K3s ignores its whole configuration if a
# link in it leads nowhere.
#
# The cloud controller and the Helm controller stay on. Without the controller manager and the scheduler, their
# objects get no pods. A Node that registers without the cloud controller gets no provider id, and both settings must
# be equal on all servers.

HOLD_FILE_NAME = "zz-quorate-hold.yaml"  # of several files, the last by name wins
HELD_CONTROLLERS = ("kube-controller-manager", "kube-scheduler")
# The server's own snapshots would share their folder in S3, and its retention, with the lost cluster.
HOLD_SETTINGS = ("disable-controller-manager", "disable-scheduler", "etcd-disable-snapshots")


@dataclass(frozen=True, slots=True)
class ControllerHold:
    """The hold on one server. A process that runs no controllers is never held."""

    process: SupervisedProcess

    @property
    def marker(self) -> str:
        return f"{FENCE_DIRECTORY}/{self.process.name}.hold"

    def build_probe(self) -> Probe:
        return Probe(texts=(self.marker,)) if self.process.runs_control_plane else Probe()

    def is_in_place(self, seen: NodeState) -> bool:
        return self.marker in seen.paths

    def release(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Remove the file, restart the server, and wait until it is ready.

        The marker goes last, so that a release that was cut off is repeated.
        """
        if not self.is_in_place(seen):
            return replace(self.process, grace_s=max(self.process.grace_s, ETCD_GRACE_S)).finish_restart(
                seen, waited_s
            )
        path = seen.texts.get(self.marker, "")
        removal = (Command(("rm", "-f", path)),) if path.endswith(f"/{HOLD_FILE_NAME}") else ()
        return *removal, *self.process.build_restart_commands(), Command(("rm", "-f", self.marker))


# Which lease a controller takes, by its flags: with `--leader-elect=false` it takes none.

LEASE_CONTROLLERS = frozenset({"kube-controller-manager", "kube-scheduler"})


@dataclass(frozen=True, slots=True)
class LeaderElection:
    """A controller that does not take the default lease of its own name.

    `lease` is NAME in kube-system or NAMESPACE/NAME; "" if it takes none. `certain` is False if the setting is in a
    file that was not read: the controller then takes a lease if there was one before.
    """

    role: str
    lease: str = ""
    certain: bool = True


def list_leader_elections(settings: Cluster, node: NodeState) -> Iterator[LeaderElection]:
    """List the controllers on a node whose leader election differs from the default."""
    etcd = get_etcd_process(settings)
    if etcd.runs_control_plane and not ControllerHold(etcd).is_in_place(node):
        # Their flags are not read, and each may be switched off.
        yield from (LeaderElection(role, role, certain=False) for role in sorted(LEASE_CONTROLLERS))
    for component in settings.control_plane:
        unit = node.units.get(component.process, UnitState(component.process))
        if component.role in LEASE_CONTROLLERS and (
            found := parse_leader_election(component.role, parse_arguments(unit.argv))
        ):
            yield found


def parse_leader_election(role: str, flags: dict[str, str]) -> LeaderElection | None:
    if is_same_value(flags.get("leader-elect", "true"), "false"):
        return LeaderElection(role)
    name = flags.get("leader-elect-resource-name", role)
    namespace = flags.get("leader-elect-resource-namespace", SYSTEM_NAMESPACE)
    lease, certain = name if namespace == SYSTEM_NAMESPACE else f"{namespace}/{name}", "config" not in flags
    return None if lease == role and certain else LeaderElection(role, lease, certain)


# The timer that restarts a controller manager if the daemon dies behind an admission fence.
# The old garbage collector must not outlive the fence, or it deletes what was written. A reboot restarts the process
# too, so the timer is transient.

RESTART_UNIT = "quorate-restart"
TIMER = f"{RESTART_UNIT}.timer"
TIMER_PROBE = Probe(units=(TIMER,))
DISARM = Command(("sh", "-c", f"! systemctl -q is-active {TIMER} || systemctl stop {TIMER}"))
_ARM_RESTART = f"""systemctl stop {TIMER} 2>/dev/null
systemd-run --quiet --collect --unit={RESTART_UNIT} --on-active="$1" --timer-property=AccuracySec=1 /bin/sh -c "$2"
"""
# The kubelet starts it again. A control plane that the cluster hosts for others has a network of its own.
_END_STATIC_POD = (
    f"pidof {CONTROLLER_MANAGER} | xargs -rn1 | xargs -rI PID "
    "sh -c '[ ! /proc/PID/ns/net -ef /proc/1/ns/net ] || kill -KILL PID'"
)


def build_arm_command(process: SupervisedProcess, after_s: int) -> Command:
    """Start the timer anew. systemd would expand a dollar sign in the script, so it has none."""
    if process.build_restart_commands():
        script = f"systemctl restart --no-block {shlex.quote(process.name)}"
    else:
        script = _END_STATIC_POD
    return Command(("sh", "-c", _ARM_RESTART, "arm", str(after_s), script))


def is_armed(seen: NodeState) -> bool:
    return TIMER in seen.units and seen.units[TIMER].state == "active"
