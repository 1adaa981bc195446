"""The image, the compose file, the chart and the workflow, as far as no program has to read them."""

import re
import runpy
import tomllib
from pathlib import Path

import pytest
import yaml

from quorate.common.advice import advise
from quorate.monitoring.notification_messages import BackupObstacle
from tests.support.deployment_tools import CHART, COMPOSE_FILE, WORKFLOW
from tests.support.e2e.quorate_cli import install_for_one_member
from tests.support.repository import ROOT
from worker.inventory_file import load_settings
from worker.runtime import daemon_status
from worker.runtime.health_file import build_stuck_obstacle, open_health_file

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
find_problem = runpy.run_path(str(ROOT / "deploy/container/healthcheck.py"))["find_problem"]


def test_build_context_has_everything_of_the_wheel_and_nothing_unlisted() -> None:
    patterns = [line for line in (ROOT / ".dockerignore").read_text().splitlines() if not line.startswith("#")]
    wheel = PROJECT["tool"]["hatch"]["build"]["targets"]["wheel"]
    assert patterns[0] == "*"
    assert {f"!{name}" for name in (*wheel["packages"], *wheel["force-include"])} <= set(patterns)


def test_compose_file_publishes_ports_only_on_loopback() -> None:
    services = yaml.safe_load(COMPOSE_FILE.read_text())["services"].values()
    assert {port.partition(":")[0] for each in services for port in each.get("ports", ())} == {"127.0.0.1"}


def test_chart_names_the_version_of_the_project() -> None:
    assert yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"] == PROJECT["project"]["version"]


@pytest.mark.parametrize(
    "path", [CHART / "Chart.yaml", CHART / "templates/NOTES.txt", ROOT / "docs/reference/container.md"], ids=str
)
def test_chart_says_not_to_run_in_the_protected_cluster(path: Path) -> None:
    assert "in the cluster that it protects" in " ".join(path.read_text().split())


def test_workflow_runs_make_test_and_every_part_of_the_long_tests() -> None:
    targets = yaml.safe_load(WORKFLOW.read_text())["jobs"]["make"]["strategy"]["matrix"]["targets"]
    parts = re.findall(r"test-long PART=(\d+/\d+)", targets)
    assert '"lint types docs test test-rest"' in targets
    assert parts
    assert parts == [f"{number}/{len(parts)}" for number in range(1, len(parts) + 1)]


class TestHealthCheck:
    @pytest.fixture
    def config(self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
        installed = install_for_one_member(tmp_path / "prod", "http://127.0.0.1:1", {})
        installed.state.mkdir()
        monkeypatch.setenv("QUORATE_CONFIG", str(installed.config))
        return installed.config

    def test_missing_inventory_is_unhealthy(self, config: Path) -> None:
        config.unlink()
        assert str(config) in find_problem()

    def test_daemon_is_healthy_only_between_its_readiness_and_its_end(self, config: Path) -> None:
        settings = load_settings(config)
        with daemon_status.lock_state_directory(settings):
            assert "no daemon is ready" in find_problem()
            daemon_status.write_ready(settings)
            assert find_problem() == ""
        assert "no daemon is ready" in find_problem()

    def test_broken_edit_of_the_inventory_leaves_the_daemon_healthy(self, config: Path) -> None:
        settings = load_settings(config)
        with daemon_status.lock_state_directory(settings):
            daemon_status.write_ready(settings)
            config.write_text(config.read_text() + "clusters: [")
            assert find_problem() == ""

    def test_only_obstacles_that_a_restart_removes_are_unhealthy(self, config: Path) -> None:
        settings = load_settings(config)
        with daemon_status.lock_state_directory(settings), open_health_file(settings) as write_obstacles:
            daemon_status.write_ready(settings)
            write_obstacles([BackupObstacle("store", "the store does not answer", advise("doctor"))])
            assert find_problem() == ""
            write_obstacles([build_stuck_obstacle(70)])
            assert find_problem() == "the daemon has been stuck for 70 s"
