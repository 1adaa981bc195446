"""The values that the checker judges: what is expected of the cluster, and what was observed."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from deploy.lab.spec import Node
from tests.tools.robustness.readings import Reading


@dataclass(frozen=True, slots=True)
class Data:
    """The clients' data: keys with the sha256 of their values, and Secrets with their values."""

    keys: Mapping[str, str] = field(default_factory=dict)
    secrets: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Expected:
    """The state that follows from the steps so far. Nothing in it comes from Quorate."""

    members: tuple[Node, ...]
    version: str
    quota_bytes: int
    data: Data = field(default_factory=Data)
    services: frozenset[str] = frozenset()  # as on the first member at the beginning
    # The last step must have replaced these:
    new_cluster: bool = False
    new_certificates: bool = False
    new_authority: bool = False


@dataclass(frozen=True, slots=True)
class Certificate:
    """One file of a node with a certificate."""

    ends: datetime
    trusted: bool  # an authority on the same node has signed it
    authorities: tuple[str, ...] = ()  # all in this file, as PEM


@dataclass(frozen=True, slots=True)
class Machine:
    """The processes and files of one machine."""

    services: frozenset[str]  # such as "running unit etcd.service"
    certificates: Mapping[str, Certificate]  # by path


@dataclass(frozen=True, slots=True)
class Server:
    """The answers of one member on a new connection."""

    version: str
    quota_bytes: int
    certificate: str  # its sha256


@dataclass(frozen=True, slots=True)
class KubeadmState:
    """The facts that kubeadm relies on when it joins or upgrades a node."""

    image_tag: str  # of etcd, in the ConfigMap kubeadm-config
    labelled: frozenset[str]  # nodes with the label of a control plane
    tainted: frozenset[str]
    ready: frozenset[str]
    etcd_urls: frozenset[str]  # as the annotations of etcd's pods have them
    quota_bytes: int  # among the arguments of etcd in that ConfigMap


@dataclass(frozen=True, slots=True)
class Observation:
    """The whole cluster at one time. What could not be read or done is in `failures`, and missing elsewhere."""

    reading: Reading
    machines: Mapping[str, Machine]
    servers: Mapping[str, Server]
    authority: str  # the file that Quorate and the checker trust
    inventory_members: tuple[str, ...]
    secrets: Mapping[str, Mapping[str, str]] = field(default_factory=dict)  # by the node of the API server
    kubeadm: KubeadmState | None = None
    failures: tuple[str, ...] = ()
