"""The `next:` lines bring back a cluster of kubeadm. `test_next_commands.py` has all wrecks of etcd."""

from collections.abc import Iterator

import pytest

from tests.support.e2e.advised_recovery import Incident, assert_advice_recovers, prepare_incident
from tests.support.e2e.quorate_cli import QuorateCli

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
WRECKS = [
    ("impostor",),
    ("stop",),
    ("reinstall",),
    ("delete-data",),
    ("wipe", "wipe"),
    ("quorum-loss", "restart"),
    ("wipe", "lose-kubernetes"),
    ("stop-kubelet",),
]


@pytest.fixture
def incident(kubeadm: QuorateCli) -> Iterator[Incident]:
    yield from prepare_incident(kubeadm)


@pytest.mark.parametrize("kinds", WRECKS, ids="-and-".join)
def test_next_lines_recover_static_pods(incident: Incident, kinds: tuple[str, ...]) -> None:
    assert_advice_recovers(incident, kinds)
