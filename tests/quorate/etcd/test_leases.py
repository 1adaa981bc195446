import pytest

from quorate.node.controllers import LeaderElection, parse_leader_election

SCHEDULER = "kube-scheduler"


@pytest.mark.parametrize(
    ("message", "wanted"),
    [
        ({}, None),
        ({"leader-elect": "true"}, None),
        ({"leader-elect": "false"}, LeaderElection(SCHEDULER)),
        ({"leader-elect": "0"}, LeaderElection(SCHEDULER)),
        ({"leader-elect-resource-name": "mine"}, LeaderElection(SCHEDULER, "mine")),
        ({"leader-elect-resource-namespace": "ops"}, LeaderElection(SCHEDULER, f"ops/{SCHEDULER}")),
        ({"config": "/etc/kubernetes/scheduler.yaml"}, LeaderElection(SCHEDULER, SCHEDULER, certain=False)),
    ],
)
def test_expected_lease_follows_controller_flags(message: dict[str, str], wanted: LeaderElection | None) -> None:
    assert parse_leader_election(SCHEDULER, message) == wanted
