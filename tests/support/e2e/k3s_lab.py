"""A lab of real K3s.

A module of `tests/e2e/` takes the fixture `k3s_lab` or `k3s`, and sets `pytestmark = K3S_MARKS`.
"""

from collections.abc import Iterator

import pytest

from deploy.lab.lab import Lab
from tests.support.e2e.labs import run_lab

# Like a lab of kubeadm, it takes the machine for itself.
K3S_MARKS = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
HEALTHY = ("--override-gate", "quorum-healthy", "--reason", "it is a test")


def run_k3s_lab(name: str = "k", *, members: int = 3, spares: int = 0) -> Iterator[Lab]:
    yield from run_lab(name, shape="k3s", control_plane="distribution", members=members, spares=spares)
