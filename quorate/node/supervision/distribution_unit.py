"""The unit of a Kubernetes distribution: one process that runs etcd, the control plane and the node's containers.

The shims of all pods are in that unit too. So a stop kills only the main process, and the pods keep running. The unit
is ready only with a quorum, so a start does not wait for systemd.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import ClassVar, Self

from quorate.common.advice import Advice, advise
from quorate.common.converge import RemainingActs, Wait
from quorate.common.digest_fields import Added
from quorate.common.errors import DidNotConverge
from quorate.inventory.distributions import DEFAULT_FILES, DISTRIBUTION_BY_ID, Distribution, locate_files
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.facts.processes import CLUSTER_PROGRAMS, NodeProcess
from quorate.node.facts.static_pods import build_container_stop, get_parked_path
from quorate.node.supervision.process_kind import FROZEN_STATE, ProcessGroup
from quorate.node.supervision.systemd import SystemdUnit, build_stop_command
from quorate.remote.command import Command
from quorate.remote.disk_sync import get_parent

START_POLL_S = 0.5  # the program needs seconds to start, and a probe takes the processor from it
CRASH_LOOP_S = 20.0  # systemd has started the unit several times by then
_LOG_TAIL = "journalctl --no-pager -o cat -n 2000 \"$@\" | grep -E 'level=(fatal|error)|^panic|Failed ' | tail -n 4"
# K3s names a member after its host, with a random ending.
_NAME_FILE = r"""if [ -s "$1/name" ]; then cat "$1/name"
else printf '%s-%s' "$(uname -n | tr A-Z a-z)" "$(cut -c1-8 /proc/sys/kernel/random/uuid)"; fi >"$2/name"
chmod 600 "$2/name"
"""
# Each process gets 10 s to end before the next one is killed. The next probe decides whether it has.
_KILL = r"""for p; do
  kill -s KILL "$p" 2>/dev/null; n=0
  while grep -qs . "/proc/$p/cmdline" && [ $((n += 1)) -le 100 ]; do sleep 0.1; done
done"""


@dataclass(frozen=True, slots=True)
class DistributionUnit(SystemdUnit):
    """The base of each distribution's kind. It is its own group, so a kind can override `fence`, `start` and `look`.

    A payload holds the same fields as that of any unit. Its name decides as which kind it is read.
    """

    distribution: ClassVar[Distribution]

    kill_options = "--kill-who=main --signal=SIGKILL"
    bar_settings = "[Service]\nKillMode=process\n"  # whatever the unit says, a stop does not reach the pods
    restart_gap_s = 60
    runs_control_plane = True

    def __post_init__(self) -> None:
        if not self.recognizes(self.unit):
            raise ValueError(f"{self.unit} is no unit of {self.distribution.title}")

    @classmethod
    def recognizes(cls, name: str) -> bool:
        return cls.distribution.has_unit(name)

    @classmethod
    def group(cls, processes: Sequence[Self]) -> tuple[ProcessGroup, ...]:
        return tuple(processes)

    def fence(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return SystemdUnit.group((self,))[0].fence(seen, waited_s)

    def start(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Start the unit, and wait until etcd listens. DidNotConverge if the program keeps ending before that."""
        if self.seen(seen).sub == "auto-restart" and waited_s >= CRASH_LOOP_S:
            raise DidNotConverge(f"{self.unit} ends again and again before its etcd answers")
        return self._launch(seen)

    def _launch(self, seen: NodeState) -> RemainingActs[Command]:
        state, flags = self.seen(seen), self.laid(seen)
        acts = [Command(("rm", "-f", *flags))] if flags else []
        if state.gone and not state.queued:
            if state.state == "failed":  # perhaps at its limit of starts
                acts.append(Command(("systemctl", "reset-failed", self.unit)))
            acts.append(Command(("systemctl", "start", "--no-block", self.unit)))
        if acts or (state.pid and self.answers(seen)):
            return tuple(acts)
        return Wait(f"{self.unit} is {state.state} ({state.sub}): its etcd does not answer yet", START_POLL_S)

    def resume(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Restore the state of before the fence. A unit that was ready has to become ready again."""
        if self.before != "active":
            return self.free(seen)
        return self._launch(seen) or (
            () if self.up(seen) else Wait(f"{self.unit} is {self.seen(seen).state}: not ready yet", START_POLL_S)
        )

    def build_revival_script(self) -> str:
        return self.format_start_command(wait=False)

    @classmethod
    def build_log_tail(cls, processes: Sequence[Self]) -> Command:
        """Print the last errors. The last lines alone say little, because many components share the log."""
        return Command(("sh", "-c", _LOG_TAIL, "log", *(word for each in processes for word in ("-u", each.unit))))

    def advise_renewal(self, _path: str, /) -> Advice:
        return advise("page", "distributions", comment=f"{self.distribution.title} renews its certificates itself")


@dataclass(frozen=True, slots=True)
class K3sUnit(DistributionUnit):
    """A server of K3s. etcd and the control plane are parts of its main process."""

    distribution = DISTRIBUTION_BY_ID["k3s"]

    def build_staging_commands(self, live: str, built: str) -> tuple[Command, ...]:
        """Keep the member's name, which is in a file of the data directory. A wiped server gets a new one."""
        return (Command(("sh", "-c", _NAME_FILE, "name", live, built), given=(built,)),)


def build_kill_commands(survivors: Iterable[NodeProcess]) -> tuple[Command, ...]:
    """Build the command that kills the controllers, then the API server, then etcd; none if nothing is left."""
    ordered = sorted(survivors, key=lambda each: CLUSTER_PROGRAMS.index(each.program), reverse=True)
    return (Command(("sh", "-c", _KILL, "kill", *(str(each.pid) for each in ordered))),) if ordered else ()


def build_termination(pids: Iterable[str]) -> Command:
    return Command(("sh", "-c", _KILL.replace("KILL", "TERM"), "kill", *pids))


# The unit of a k0s controller. etcd and the control plane are children of its main process.
#
# k0s stops them in order. If it is killed, they keep running, and systemd leaves them alone (`KillMode=process`).
#
# A member is replaced like any other, because k0s skips its own join if it finds a database. That join would need a
# token on the node, and a change of the first controller's unit.

ORDERLY_STOP_S = 30.0  # k0s gives its API server 20 s


@dataclass(frozen=True, slots=True)
class K0sUnit(DistributionUnit):
    """A controller of k0s. It counts as stopped only when its children are gone too."""

    distribution = DISTRIBUTION_BY_ID["k0s"]

    def look(self) -> Probe:
        return DistributionUnit.look(self) | Probe(running=True, keepalived=True)

    def fence(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Stop the controller. Only an orderly stop removes the redirection of a virtual IP, so that gets time."""
        unit = replace(self, grace_s=max(self.grace_s, ORDERLY_STOP_S)) if self._list_keepalived(seen) else self
        return self._end_children(seen) or DistributionUnit.fence(unit, seen, waited_s)

    def interrupt(self, seen: NodeState, waited_s: float, /, *, kill: bool) -> RemainingActs[Command]:
        return self._end_children(seen) or DistributionUnit.interrupt(self, seen, waited_s, kill=kill)

    @classmethod
    def stop_all(cls, processes: Sequence[Self], seen: NodeState, waited_s: float, /) -> list[RemainingActs[Command]]:
        return [each.fence(seen, waited_s) for each in processes]

    def _list_keepalived(self, seen: NodeState) -> list[str]:
        return [pid for pid, unit in seen.keepalived_units.items() if unit == self.unit]

    def _end_children(self, seen: NodeState) -> tuple[Command, ...]:
        """End what a stopped k0s has left. The processes of pods are in other cgroups, and keep running."""
        if not self.seen(seen).gone:
            return ()
        kills = build_kill_commands(each for each in seen.programs.processes if each.unit == self.unit)
        pids = self._list_keepalived(seen)
        return (build_termination(pids), *kills) if pids else kills  # a killed keepalived would keep its address


# The unit of an RKE2 server. etcd and the control plane are static pods, which outlive the unit.
#
# A stop of the unit ends only the kubelet and containerd. So the pods are stopped first, while containerd notes it.
#
# The list of processes proves the stop, because containerd ends with the unit. The manifests return before the start:
# with `force-restart`, RKE2 removes only those old pods that have a manifest. The key `rke2/apiaddresses` stays as it
# is, because only servers without an API server read it, and a restore refuses those.

USUAL_ROOT = DEFAULT_FILES["rke2"].root
# In the order of their stops. kube-proxy has a manifest there too, and keeps running.
COMPONENTS = ("cloud-controller-manager", "kube-controller-manager", "kube-scheduler", "kube-apiserver", "etcd")
STOP_POLL_S = 0.2


@dataclass(frozen=True, slots=True)
class Rke2Unit(K3sUnit):
    """A server of RKE2. Its data directory is as that of K3s, with the member's name in it."""

    moved_root: Added[str] = ""  # its `data-dir`, if that is not the usual one

    distribution = DISTRIBUTION_BY_ID["rke2"]

    def locate_files(self, data_dir: str) -> Self:
        root = locate_files(self.distribution.id, data_dir).root
        return replace(self, moved_root="" if root == USUAL_ROOT else root)

    @property
    def root(self) -> str:
        return self.moved_root or USUAL_ROOT

    @property
    def manifest_directory(self) -> str:
        return f"{self.root}/agent/pod-manifests"

    @property
    def manifests(self) -> tuple[str, ...]:
        return tuple(f"{self.manifest_directory}/{name}.yaml" for name in COMPONENTS)

    @property
    def folders(self) -> tuple[str, ...]:
        return self.manifest_directory, get_parent(self.manifest_directory)

    def look(self) -> Probe:
        paths = (*self.manifests, *map(get_parked_path, self.manifests))
        return K3sUnit.look(self) | Probe(paths=paths, pods=self.manifests, running=True)

    def fence(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Bar the unit, stop the pods and the unit, and prove that the unit cannot start."""
        if not self.barred(seen):
            return self.bar(seen, waited_s)
        return self._stop_pods_and_unit(seen) or K3sUnit.fence(self, seen, waited_s)

    def interrupt(self, seen: NodeState, _waited_s: float, /, *, kill: bool) -> RemainingActs[Command]:
        """Stop the pods and the unit. The manifests stay: without the unit there is no kubelet that reads them."""
        if not self.seen(seen).gone:
            stop = build_stop_command((self,))
            return (stop,) if kill else (*self._stop_pods(seen), stop)
        answering = Wait(f"{self.unit} still answers", STOP_POLL_S) if self.answers(seen) else ()
        return self._end_survivors(seen) or answering

    @classmethod
    def stop_all(cls, processes: Sequence[Self], seen: NodeState, waited_s: float, /) -> list[RemainingActs[Command]]:
        return [each.fence(seen, waited_s) for each in processes]

    def start(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return self._return_manifests(seen) or K3sUnit.start(self, seen, waited_s)

    def resume(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        returned = self._return_manifests(seen) if self.before == "active" else ()
        return returned or K3sUnit.resume(self, seen, waited_s)

    def free(self, seen: NodeState) -> RemainingActs[Command]:
        return () if self.before == FROZEN_STATE else self._return_manifests(seen) or K3sUnit.free(self, seen)

    def _stop_pods_and_unit(self, seen: NodeState) -> tuple[Command, ...]:
        """Move the manifests away, so that the kubelet starts no new container, and stop everything."""
        moves = tuple(
            Command(("mv", "-fT", manifest, get_parked_path(manifest)))
            for manifest in self.manifests
            if manifest in seen.paths
        )
        if self.seen(seen).gone:
            return *moves, *self._end_survivors(seen)
        return *moves, *self._stop_pods(seen), build_stop_command((self,))

    def _end_survivors(self, seen: NodeState) -> tuple[Command, ...]:
        """Kill the processes of pods that use the server's files. Another etcd may run in a pod of this node."""
        return build_kill_commands(
            each
            for each in seen.programs.processes
            if each.in_pod and any(f"{self.root}/server/" in word for word in each.argv)
        )

    def _return_manifests(self, seen: NodeState) -> tuple[Command, ...]:
        """Leave `force-restart`, as RKE2's own restore does. RKE2 then removes each old pod that has a manifest."""
        parked = [manifest for manifest in self.manifests if get_parked_path(manifest) in seen.paths]
        if not parked or not self.seen(seen).gone:
            return ()
        moves = (Command(("mv", "-fT", get_parked_path(manifest), manifest)) for manifest in parked)
        return Command(("install", "-m", "0600", "/dev/null", f"{self.root}/force-restart")), *moves

    def _stop_pods(self, seen: NodeState) -> Iterator[Command]:
        for component, manifest in zip(COMPONENTS, self.manifests, strict=True):
            if (pod := seen.units.get(manifest)) and pod.pod_uids:
                yield build_container_stop(component, pod.pod_uids, self.grace_s)
