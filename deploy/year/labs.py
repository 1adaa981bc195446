"""The labs of `make year`. Each begins with three members of etcd 3.5, except that K3s has its own etcd."""

from __future__ import annotations

from typing import TYPE_CHECKING

from deploy.lab.spec import LabSpec

if TYPE_CHECKING:
    from collections.abc import Iterable

    from deploy.year.sequence import Step

MEMBERS, SPARES = 3, 2
FIRST_ETCD, NEXT_ETCD = "3.5", "3.6"
# The shape and the control plane of each.
LABS = {
    "kubeadm": ("plain", "static-pods"),
    "systemd": ("plain", "systemd"),
    "kubespray": ("kubespray", "external"),
    "cfssl": ("cfssl", "none"),
    "k3s": ("k3s", "distribution"),
}


def build_spec(name: str, lab: str, steps: Iterable[Step]) -> LabSpec:
    """Describe the lab, with only those further machines and programs that the steps need."""
    shape, control_plane = LABS[lab]
    kinds = {step.kind for step in steps}
    return LabSpec(
        name,
        MEMBERS,
        NEXT_ETCD if shape == "k3s" else FIRST_ETCD,
        control_plane,
        shape=shape,
        spares=SPARES if kinds & {"scale", "migrate"} else 0,
        sandbox="upgrade" in kinds,
        next_etcd=NEXT_ETCD if "upgrade" in kinds else None,
    )


def count_fixed_members(control_plane: str) -> int:
    """Count the first members, which cannot leave: under kubeadm the first is the `controlPlaneEndpoint`."""
    return 1 if control_plane == "static-pods" else 0
