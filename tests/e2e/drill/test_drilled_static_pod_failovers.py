"""The drills in which the majority goes on serving, on a cluster of kubeadm's shape."""

import pytest

from tests.support.e2e.drills import assert_drill_keeps_manifests
from tests.support.e2e.quorate_cli import QuorateCli

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]


@pytest.mark.parametrize("scenario", ["leader-failover", "network-partition"])
def test_drill_scenario_on_static_pods_leaves_manifests_unchanged(kubeadm: QuorateCli, scenario: str) -> None:
    assert_drill_keeps_manifests(kubeadm, scenario)
