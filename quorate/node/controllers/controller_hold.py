"""Keep the controllers of a K3s server switched off after a restore onto new machines, and release them.

They run in the same process as etcd, so no unit can bar them. A file of the server's configuration switches them off,
and a marker at a fixed path names that file. The marker is no link: K3s ignores its whole configuration if a link in
it leads nowhere.

The cloud controller and the Helm controller stay on. Without the controller manager and the scheduler, their objects
get no pods. A Node that registers without the cloud controller gets no provider id, and both settings must be equal
on all servers.
"""

from dataclasses import dataclass, replace

from quorate.converge import RemainingActs
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.supervision.process_restart import ETCD_GRACE_S
from quorate.node.supervision.supervised_processes import SupervisedProcess
from quorate.node.supervision.systemd import FENCE_DIRECTORY
from quorate.remote.command import Command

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
