"""A look at a cluster: what was observed, and what could not be seen."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

RUNNING, STARTING, STOPPED, MISSING = "running", "starting", "stopped", "missing"
NOT_READY, NO_SECRETS, SERVING = "not ready", "unable to read a Secret", "ready"
API_STATES = (NOT_READY, STARTING, NO_SECRETS, SERVING)  # from the worst to the best


class Kind(StrEnum):
    """The subject of an observation. The comments say what its name and its value are."""

    UNIT = "unit"  # the service; RUNNING or STARTING
    STATIC_POD = "static-pod"  # NAMESPACE/NAME; RUNNING or STARTING
    POD = "pod"  # the same for a pod that Kubernetes may move or end
    FILE_USER = "file-user"  # the unit or pod of a process that uses `path`; a fingerprint of that file
    API_SERVER = "api-server"  # its URL; one of API_STATES
    CERTIFICATE = "certificate"  # its file; its end in UTC, or MISSING
    QUOTA = "quota"  # etcd's unit or manifest; bytes
    LABEL = "label"  # its key; its value
    TAINTS = "taints"  # the Node; all its taints as `kubectl taint` takes them, with spaces between them
    KUBEADM = "kubeadm"  # a field of the ClusterConfiguration, with dots; its value


@dataclass(frozen=True, slots=True)
class Observation:
    """One value. `node` is a name in the inventory; "" if the value belongs to no machine.

    `detail` is what a judgement or a command needs beside the value: the process of a file's user, the error of an
    API server, the Node of a label, or what really runs where kubeadm records a version.
    """

    kind: Kind
    node: str
    name: str
    value: str
    detail: str = ""
    path: str = ""

    @property
    def key(self) -> tuple[Kind, str, str, str]:
        return self.kind, self.node, self.name, self.path


@dataclass(frozen=True, slots=True)
class Gap:
    """A part that a look could not see, with the reason. Without a `node` or a `name` it covers all of them."""

    kinds: tuple[Kind, ...]
    node: str
    reason: str
    name: str = ""

    def covers(self, observation: Observation) -> bool:
        return (
            observation.kind in self.kinds
            and self.node in {"", observation.node}
            and self.name in {"", observation.name}
        )


@dataclass(frozen=True, slots=True)
class Look:
    """Everything that was observed at one time. What is neither observed nor in a gap does not exist."""

    observations: tuple[Observation, ...] = ()
    gaps: tuple[Gap, ...] = ()


NODE_KINDS = (Kind.UNIT, Kind.STATIC_POD, Kind.POD, Kind.FILE_USER, Kind.CERTIFICATE, Kind.QUOTA)
OBJECT_KINDS = (Kind.LABEL, Kind.TAINTS, Kind.KUBEADM)  # read through an API server


def merge_looks(looks: Iterable[Look]) -> Look:
    parts = tuple(looks)
    return Look(
        tuple(each for part in parts for each in part.observations),
        tuple(each for part in parts for each in part.gaps),
    )


def parse_time(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()
