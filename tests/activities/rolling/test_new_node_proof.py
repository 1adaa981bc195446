"""Under which name the API server of a new node is asked."""

from dataclasses import replace

import pytest

from activities.rolling.membership_changes import choose_api_url
from quorate.rolling.migrate import plan_migrate
from tests.support.cluster.kubeadm_states import build_kubeadm_case
from tests.support.rolling.rolling_states import url

BALANCER = "https://api.test:443"


@pytest.mark.parametrize(
    ("listed", "chosen"),
    [
        ((BALANCER, url("a", 6443), url("b", 6443)), url("b", 6443)),
        ((url("a", 6443), BALANCER), BALANCER),
        ((url("a", 6443),), url("b", 6443)),
    ],
)
def test_new_api_server_is_never_asked_under_the_name_of_another_node(listed: tuple[str, ...], chosen: str) -> None:
    plan = plan_migrate(build_kubeadm_case())
    (task,) = plan.build_step_inputs(plan.get_step("prove:b"), 1, "ann")
    assert choose_api_url(replace(task, api_urls=listed), 6443) == chosen
