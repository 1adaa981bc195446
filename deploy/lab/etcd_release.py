"""The etcd of a lab: its release, and where the cache and a node have its programs."""

from typing import TYPE_CHECKING

from deploy.lab.binaries import ETCD, Recipe, build_etcd_recipe
from deploy.lab.cache import get_cache

if TYPE_CHECKING:
    from pathlib import Path

    from deploy.lab.spec import LabSpec

OF_KUBEADM = ETCD | {"3.6": build_etcd_recipe("3.6.4", 50)}  # what kubeadm 1.34.0 came with
DEBIAN_ETCD = "3.4.23"
PACKAGED = ("debian", "centos")
FIRST_IMAGE_WITH_ETCDUTL = (3, 6, 5)  # of those that Kubernetes publishes


def get_release(spec: LabSpec) -> Recipe:
    """Return what is built from source; etcd 3.4 is not."""
    return (OF_KUBEADM if spec.shape == "kubeadm" else ETCD)[spec.etcd]


def get_next_release(spec: LabSpec) -> Recipe | None:
    """Return the release that the lab can be upgraded to, if it was asked for."""
    return ETCD[spec.next_etcd] if spec.next_etcd else None


def program_folder(spec: LabSpec) -> str:
    """Return where a node has the programs: packages do not write to /usr/local."""
    return "/usr/bin" if spec.shape in PACKAGED else "/usr/local/bin"


def restore_tool(spec: LabSpec) -> str:
    return f"{program_folder(spec)}/{'etcdctl' if spec.etcd == '3.4' else 'etcdutl'}"


def image_programs(release: Recipe) -> tuple[str, ...]:
    """Return the programs in Kubernetes' own image of this release."""
    version = tuple(map(int, release.version.split(".")))
    return ("etcd", "etcdctl", *(("etcdutl",) if version >= FIRST_IMAGE_WITH_ETCDUTL else ()))


def etcd_programs(spec: LabSpec) -> Path:
    return debian_etcd_folder() if spec.etcd == "3.4" else get_release(spec).folder


def debian_etcd_folder() -> Path:
    return get_cache() / "etcd" / DEBIAN_ETCD
