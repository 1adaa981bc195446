"""The lab that a sequence of steps needs."""

from typing import TYPE_CHECKING

from deploy.lab.spec import LabSpec
from tests.tools.year.labs import FIRST_ETCD, LABS, MEMBERS, NEXT_ETCD, SPARES

if TYPE_CHECKING:
    from collections.abc import Iterable

    from tests.tools.year.sequence import Step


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
        variant="virtual-ip" if lab == "kubeadm" else "",
    )
