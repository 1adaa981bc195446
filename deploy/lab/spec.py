"""What a lab is: what was asked for, and what is there."""

import json
import re
from dataclasses import asdict, dataclass, field
from pathlib import Path

from deploy.lab.errors import LabError

HOME = Path(__file__).resolve().parents[2] / ".lab"

MEMBERS = (1, 3, 5)
ETCD = ("3.4", "3.5", "3.6", "3.7")
CONTROL_PLANES = ("none", "systemd", "static-pods", "external", "distribution")
UNITS, PODS = ("systemd", "none", "external"), ("static-pods",)
# How people have their nodes, and the control planes that fit; the first is taken where none is asked for.
SHAPES = {
    "plain": (*UNITS, *PODS),
    "hardened": (*UNITS, *PODS),
    "uutils": (*UNITS, *PODS),
    "debian": UNITS,
    "centos": UNITS,
    "kubespray": UNITS,
    "cfssl": UNITS,
    "kubeadm": PODS,
    "moved": PODS,
    "k3s": ("distribution",),
    "k0s": ("distribution",),
    "rke2": ("distribution",),
}
VARIANTS = {
    "virtual-ip": ("static-pods",),
    "containerd-2": ("static-pods",),
    "moved": ("k3s",),
    "sqlite": ("k3s",),
}  # with the shapes or control planes
FILE_SYSTEMS = ("xfs", "ext4")  # of loop disks
QUORATE_DISK = "quorate.disk"  # no lab can have this name
NAME = re.compile(r"[a-z][a-z0-9-]{0,19}")
LABEL = "quorate-lab"


@dataclass(frozen=True, slots=True)
class Link:
    """The link between Quorate and a lab. The nodes and the store share its rate, which it has in each direction."""

    round_trip_s: float
    mbit_s: float
    drop_every_s: float = 0.0  # 0 if it never drops by itself
    drop_s: float = 20.0

    @property
    def bytes_s(self) -> float:
        return self.mbit_s * 1e6 / 8


LINKS = {"region": Link(0.08, 100), "far": Link(0.3, 20), "edge": Link(0.6, 5, drop_every_s=180)}


@dataclass(frozen=True, slots=True)
class LabSpec:
    """The shape of a lab; two of them differ in nothing but this."""

    name: str
    members: int = 3
    etcd: str = "3.6"
    control_plane: str = "systemd"
    data_tmpfs_mib: int | None = None  # a bounded data filesystem; it does not outlive a reboot
    sandbox: bool = False  # one more machine, where backups are proved
    shape: str = "plain"
    quota_mib: int = 8192  # of etcd's database
    spares: int = 0  # machines that are prepared to become members
    next_etcd: str | None = None  # a second version to upgrade to: its release is built, and nodes have its image
    encrypts_secrets: bool = False  # for kubeadm; K3s always does
    variant: str = ""  # another usual installation of the shape
    link: str = ""  # one of LINKS; without one, the lab is as near as loopback
    disks: str = ""  # one of FILE_SYSTEMS, for machines that can lose their power

    def __post_init__(self) -> None:
        check_name(self.name)
        for value, allowed, what in (
            (self.members, MEMBERS, "members"),
            (self.etcd, ETCD, "etcd"),
            (self.next_etcd or ETCD[-1], ETCD[1:], "the next etcd"),
            (self.control_plane, CONTROL_PLANES, "control plane"),
            (self.shape, tuple(SHAPES), "shape"),
            (self.link or "far", tuple(LINKS), "the link"),
            (self.disks or "xfs", FILE_SYSTEMS, "the disks"),
        ):
            if value not in allowed:
                raise LabError(f"{what} may be {', '.join(map(str, allowed))}; not {value}")
        if self.control_plane not in (fitting := SHAPES[self.shape]):
            raise LabError(
                f"shape {self.shape} goes with control plane {' or '.join(fitting)}, not {self.control_plane}"
            )
        if self.control_plane == "static-pods" and self.etcd == "3.4":
            raise LabError("static pods need etcd 3.5 or later: kubeadm asks /livez of it, which 3.4 does not answer")
        self._check_data_mount()
        if self.shape in {"k0s", "rke2"} and (self.etcd != "3.6" or self.spares):
            raise LabError(f"a lab of shape {self.shape} has etcd 3.6 and no spare machines")
        if self.variant and not {self.shape, self.control_plane}.intersection(VARIANTS.get(self.variant, ())):
            raise LabError(f"a lab of shape {self.shape} with {self.control_plane} has no variant {self.variant}")
        if self.variant == "sqlite" and self.members > 1:
            raise LabError("K3s on SQLite has one server: set MEMBERS=1")
        if self.shape == "k3s" and (self.etcd, self.next_etcd) != ("3.6", None):
            raise LabError("K3s has etcd 3.6 in its program: a lab of shape k3s takes no other etcd")

    def _check_data_mount(self) -> None:
        is_elsewhere = self.shape == "moved" or self.control_plane == "distribution"
        if is_elsewhere and self.data_tmpfs_mib is not None:
            raise LabError(f"a lab of shape {self.shape} has its data outside the filesystem that can be bounded")
        if self.disks and (is_elsewhere or self.data_tmpfs_mib is not None):
            raise LabError("loop disks do not go with a distribution, the shape moved or a bounded filesystem")

    @property
    def outside(self) -> int:
        """How many machines have a control plane and no etcd."""
        return 1 if self.control_plane == "external" else 0

    @property
    def agents(self) -> int:
        """How many machines only run pods. A single server of K3s is a whole cluster, and has none."""
        return 1 if (self.shape == "k3s" and self.members > 1) or self.variant == "virtual-ip" else 0

    @property
    def machines(self) -> int:
        return self.members + self.outside + self.agents + int(self.sandbox) + self.spares

    @property
    def account(self) -> str:
        """Who logs in to a node."""
        return "svc.quorate" if self.shape == "hardened" else "quorate"

    @property
    def folder(self) -> Path:
        return HOME / self.name

    def save(self) -> None:
        """Comes first: what a lab is waited for depends on it."""
        (self.folder / "spec.json").write_text(json.dumps(asdict(self), indent=2) + "\n")


def check_name(name: str) -> None:
    """A name becomes a host name, a bucket and a folder."""
    if not NAME.fullmatch(name):
        raise LabError(f"a lab's name is lower-case letters, digits and dashes, at most 20; not {name!r}")


@dataclass(frozen=True, slots=True)
class Node:
    """One machine of the lab."""

    name: str
    address: str
    container: str

    @property
    def client_url(self) -> str:
        return f"https://{self.address}:2379"

    @property
    def peer_url(self) -> str:
        return f"https://{self.address}:2380"

    @property
    def api_url(self) -> str:
        return f"https://{self.address}:6443"


@dataclass(frozen=True, slots=True)
class Etcd:
    """How to reach etcd as its own client."""

    endpoints: tuple[str, ...]
    ca: str
    cert: str
    key: str


@dataclass(frozen=True, slots=True)
class S3:
    """The store outside the nodes."""

    endpoint: str
    bucket: str
    access_key: str
    secret_key: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class Lab:
    """A lab that was brought up; `lab.json` holds exactly this."""

    config: str
    nodes: tuple[Node, ...]
    etcd: Etcd
    s3: S3
    kubeconfig: str | None
    outside: tuple[Node, ...] = ()  # with a control plane, and no etcd
    sandbox: Node | None = None  # with etcd's programs, and no cluster
    spares: tuple[Node, ...] = ()  # installed as the nodes are; nothing runs, and the inventory lacks them
    agents: tuple[Node, ...] = ()  # with a kubelet, and no control plane
    virtual_ip: str = ""  # of `controlPlaneEndpoint`

    @property
    def machines(self) -> tuple[Node, ...]:
        return self.nodes + self.outside + self.agents + ((self.sandbox,) if self.sandbox else ()) + self.spares

    @property
    def api_nodes(self) -> tuple[Node, ...]:
        """Where API servers run, if there are any."""
        return self.outside or self.nodes

    @property
    def folder(self) -> Path:
        """Where the lab's own files are. The inventory is there too, or on a disk two levels below."""
        folder = Path(self.config).parent
        return folder.parents[1] if folder.name == QUORATE_DISK else folder

    @property
    def name(self) -> str:
        return self.folder.name

    @property
    def spec(self) -> LabSpec:
        """The shape it was asked for in."""
        return LabSpec(**json.loads((self.folder / "spec.json").read_text()))

    def node(self, name: str) -> Node:
        """A node by its name, or by its number."""
        for node in self.machines:
            if name in (node.name, node.name.removeprefix(f"{self.name}-")):
                return node
        raise LabError(f"lab {self.name} has no node {name}; it has {', '.join(node.name for node in self.machines)}")

    def save(self) -> None:
        """`lab.json` comes last: a lab without one is half-made."""
        written = self.folder / "lab.json"
        written.touch(mode=0o600)
        written.write_text(json.dumps(asdict(self), indent=2) + "\n")


def load_lab(name: str) -> Lab:
    """The lab of that name, whole."""
    check_name(name)
    path = HOME / name / "lab.json"
    if not path.is_file():
        raise LabError(f"there is no lab {name}: `make lab-up LAB={name}` makes it")
    said = json.loads(path.read_text())
    return Lab(
        said["config"],
        tuple(Node(**node) for node in said["nodes"]),
        Etcd(**{**said["etcd"], "endpoints": tuple(said["etcd"]["endpoints"])}),
        S3(**said["s3"]),
        said["kubeconfig"],
        tuple(Node(**node) for node in said.get("outside", ())),
        Node(**said["sandbox"]) if said.get("sandbox") else None,
        tuple(Node(**node) for node in said.get("spares", ())),
        tuple(Node(**node) for node in said.get("agents", ())),
        said.get("virtual_ip", ""),
    )
