"""Stop the controller manager of a node while an undelete writes, and start it again.

One script on the node ends the pause. Quorate runs it, or else a timer does, also after a reboot.
"""

import re
from dataclasses import dataclass, replace

from quorate.converge import RemainingActs
from quorate.inventory.models import Cluster
from quorate.node.controllers.controller_hold import HOLD_FILE_NAME
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.supervision.process_restart import ETCD_GRACE_S
from quorate.node.supervision.supervised_processes import SupervisedProcess, get_etcd_process, get_process
from quorate.node.supervision.systemd import FENCE_DIRECTORY
from quorate.remote.command import Command
from quorate.remote.disk_sync import format_durable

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
