"""What is tried on this machine before anything is stopped on a node."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.cluster.demo_cluster import INVENTORY
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring


@pytest.mark.parametrize(
    ("text", "message"), [(None, "No such file"), ("kind: Config", "as a kubeconfig: its current-context is not set")]
)
def test_unusable_kubeconfig_is_reported_with_path(tmp_path: Path, text: str | None, message: str) -> None:
    config, admin = tmp_path / "quorate.yaml", tmp_path / "admin.conf"
    config.write_text(INVENTORY.format(state=tmp_path, store=tmp_path))
    if text:
        admin.write_text(text)
    why = Wiring(load_settings(config), chain="test").explain_unusable_kubeconfig(f"file:{admin}")
    assert message in why
    assert str(admin) in why


def test_daemon_plans_with_the_timeout_of_a_request_on_the_same_connections(tmp_path: Path) -> None:
    config = tmp_path / "quorate.yaml"
    config.write_text(INVENTORY.format(state=tmp_path, store=tmp_path))
    wiring = Wiring(load_settings(config), chain="test")
    surveyor = wiring.plan_activities.with_timeout(60.0).surveyor
    assert (surveyor.hosts.timeout_s, surveyor.timeouts.timeout_s) == (60.0, 60.0)
    assert replace(surveyor.hosts, timeout_s=0.0) == wiring.hosts
