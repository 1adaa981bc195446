"""Who keeps etcd running on a node: systemd a unit, or a kubelet a static pod."""

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from deploy.lab.distributions import find_distribution
from deploy.lab.kubeadm import MOVED_DATA_DIR
from deploy.lab.units import DATA_DIR, data_dir

if TYPE_CHECKING:
    from deploy.lab.distribution import LabDistribution
    from deploy.lab.spec import LabSpec

MANIFESTS = "/etc/kubernetes/manifests"
MANIFEST = f"{MANIFESTS}/etcd.yaml"
ASIDE = "/etc/kubernetes/{}.yaml.quorate-fenced"  # where Quorate would put a manifest, and so finds it
STOPPED = ASIDE.format("etcd")
# Moving the manifest away is what lasts; the rest only spares the grace and waits for the kubelet to have seen it.
STOP_POD = f"""
[ ! -e {MANIFEST} ] || mv {MANIFEST} {STOPPED}
while [ -n "$(crictl pods --quiet --name '^etcd-' --state ready)" ]; do
    crictl ps --quiet --name '^etcd$' | xargs --no-run-if-empty crictl stop --timeout 0
    sleep 0.2
done
"""
STOP_S = 60
# An API server without its etcd hangs, and the kubelet with it: it would see no manifest for up to two minutes.
START_POD = f"""
[ ! -e {STOPPED} ] || mv {STOPPED} {MANIFEST}
pkill --signal KILL --exact kube-apiserver || true
"""


@dataclass(frozen=True, slots=True)
class Supervised:
    """How etcd is killed, stopped for good, started and restarted, as commands of the node."""

    data_dir: str
    kill: tuple[str, ...]
    comes_back: str
    stop: tuple[str, ...]
    start: tuple[str, ...]
    restart: tuple[str, ...]


UNIT = Supervised(
    data_dir=DATA_DIR,
    kill=("systemctl", "kill", "--signal=SIGKILL", "etcd.service"),
    comes_back="its unit says Restart=on-abnormal, so it comes back",
    stop=("sh", "-c", "systemctl kill --signal=SIGKILL etcd.service; systemctl stop etcd.service"),
    start=("systemctl", "start", "--no-block", "etcd.service"),
    restart=("systemctl", "restart", "--no-block", "etcd.service"),
)
STATIC_POD = Supervised(
    data_dir="/var/lib/etcd",
    kill=("pkill", "--signal", "KILL", "--exact", "etcd"),
    comes_back="its kubelet starts it again, at once or, after the last kill, only when the backoff is over",
    stop=("timeout", str(STOP_S), "sh", "-c", STOP_POD),
    start=("sh", "-c", START_POD),
    restart=("sh", "-c", "systemctl restart kubelet; pkill --signal KILL --exact etcd || true"),
)


def build_distribution_supervisor(distribution: LabDistribution) -> Supervised:
    """Signal only the main process: the shims of the pods are in the same unit."""
    unit = distribution.unit
    kill = ("systemctl", "kill", "--kill-who=main", "--signal=SIGKILL", unit)
    return Supervised(
        data_dir=distribution.data_dir,
        kill=kill,
        comes_back=f"{unit} says Restart=always, so it comes back",
        stop=("sh", "-c", f"{' '.join(kill)}; systemctl stop {unit}"),
        start=("systemctl", "start", "--no-block", unit),
        restart=("systemctl", "restart", "--no-block", unit),
    )


def get_supervisor(spec: LabSpec) -> Supervised:
    if distribution := find_distribution(spec):
        return build_distribution_supervisor(distribution)
    if spec.shape == "moved":
        return replace(STATIC_POD, data_dir=MOVED_DATA_DIR)
    return STATIC_POD if spec.control_plane == "static-pods" else replace(UNIT, data_dir=data_dir(spec))
