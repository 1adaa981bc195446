"""The unit of an RKE2 server. etcd and the control plane are static pods, which outlive the unit.

A stop of the unit ends only the kubelet and containerd. So the pods are stopped first, while containerd notes it.

The list of processes proves the stop, because containerd ends with the unit. The manifests return before the start:
with `force-restart`, RKE2 removes only those old pods that have a manifest. The key `rke2/apiaddresses` stays as it
is, because only servers without an API server read it, and a restore refuses those.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Self

from quorate.converge import RemainingActs, Wait
from quorate.digest_fields import Added
from quorate.inventory.distribution_files import DEFAULT_FILES, locate_files
from quorate.inventory.distributions import DISTRIBUTION_BY_ID
from quorate.node.facts.node_pods import build_container_stop
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.facts.static_pod_state import get_parked_path
from quorate.node.supervision.distribution_unit import K3sUnit, build_kill_commands
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.node.supervision.systemd import build_stop_command
from quorate.remote.command import Command
from quorate.remote.disk_sync import get_parent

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
