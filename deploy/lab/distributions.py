"""The distributions that a lab can have, by its shape."""

from dataclasses import replace
from typing import TYPE_CHECKING

from deploy.lab.distribution_stand_ins import K0S, RKE2
from deploy.lab.k3s import K3S
from deploy.lab.k3s_files import get_root

if TYPE_CHECKING:
    from deploy.lab.distribution import LabDistribution
    from deploy.lab.spec import LabSpec

DISTRIBUTIONS = {"k3s": K3S, "k0s": K0S, "rke2": RKE2}


def find_distribution(spec: LabSpec) -> LabDistribution | None:
    if spec.shape == "k3s":
        return replace(K3S, data_dir=f"{get_root(spec)}/server/db/etcd")
    return DISTRIBUTIONS[spec.shape] if spec.control_plane == "distribution" else None


def get_loopback_url(spec: LabSpec) -> str:
    """Return the client URL of every member, if etcd hears clients only on loopback; else ""."""
    distribution = find_distribution(spec)
    return distribution.loopback_url if distribution else ""
