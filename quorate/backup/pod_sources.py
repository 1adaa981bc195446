"""The static pods whose images supply the programs of `image_programs.py`.

The request of a backup names them. They have their own file, so that a command sends it without the catalogue.
"""

from dataclasses import dataclass

from quorate.inventory.machines import ApiServer, Member
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import Probe
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from quorate.remote.command import Node, build_node


@dataclass(frozen=True, slots=True)
class PodSource:
    """A static pod on a node. `role` is ETCD_PROGRAM or API_SERVER_PROGRAM."""

    node: Node
    manifest: str
    role: str

    @property
    def probe(self) -> Probe:
        """The probe for the pod's image. A node reports images and architecture only together with free space."""
        return Probe(pods=(self.manifest,), spaces=("/",))

    def supplies(self, kind: str) -> bool:
        return (self.role == API_SERVER_PROGRAM) == (kind == API_SERVER_PROGRAM)


def list_pod_sources(name: str, cluster: Cluster) -> tuple[PodSource, ...]:
    """List the static pods of etcd and of API servers, on all machines of the cluster."""
    roles = [(cluster.etcd.manifest, ETCD_PROGRAM), *((each.manifest, each.role) for each in cluster.control_plane)]
    pods: list[tuple[Member | ApiServer, str | None, str]] = [
        *((member, manifest, role) for member in cluster.members for manifest, role in roles),
        *((each, each.manifest, each.role) for each in cluster.api_servers),
    ]
    return tuple(
        PodSource(build_node(name, cluster, machine), manifest, role)
        for machine, manifest, role in pods
        if manifest and role in {ETCD_PROGRAM, API_SERVER_PROGRAM}
    )
