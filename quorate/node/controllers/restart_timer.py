"""The timer that restarts a controller manager if the daemon dies behind an admission fence.

The old garbage collector must not outlive the fence, or it deletes what was written. A reboot restarts the process
too, so the timer is transient.
"""

import shlex

from quorate.node.controllers.controller_pause import CONTROLLER_MANAGER
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.supervision.supervised_processes import SupervisedProcess
from quorate.remote.command import Command

UNIT = "quorate-restart"
TIMER = f"{UNIT}.timer"
TIMER_PROBE = Probe(units=(TIMER,))
DISARM = Command(("sh", "-c", f"! systemctl -q is-active {TIMER} || systemctl stop {TIMER}"))
_ARM = f"""systemctl stop {TIMER} 2>/dev/null
systemd-run --quiet --collect --unit={UNIT} --on-active="$1" --timer-property=AccuracySec=1 /bin/sh -c "$2"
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
    return Command(("sh", "-c", _ARM, "arm", str(after_s), script))


def is_armed(seen: NodeState) -> bool:
    return TIMER in seen.units and seen.units[TIMER].state == "active"
