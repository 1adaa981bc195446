"""`quorate down` ends the daemon, whatever that is at."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster.demo_cluster import INVENTORY
from worker.__main__ import run_command_line
from worker.inventory_file import Settings, load_settings
from worker.runtime import daemon_status, temporal_server

pytestmark = pytest.mark.slow

STAND_IN = """
import signal, sys, time
from pathlib import Path
from worker.inventory_file import load_settings
from worker.runtime.daemon_status import lock_state_directory, write_ready

settings = load_settings(Path(sys.argv[1]))
for name in sys.argv[2:]:
    signal.signal(signal.Signals[name], signal.SIG_IGN)
with lock_state_directory(settings):
    write_ready(settings)
    print("ready", flush=True)
    time.sleep(600)
"""


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    (tmp_path / "state").mkdir(mode=0o700)
    config = tmp_path / "quorate.yaml"
    config.write_text(INVENTORY.format(state=tmp_path / "state", store=tmp_path / "store"))
    return load_settings(config)


@pytest.fixture(autouse=True)
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("SILENT_S", "STOP_S", "STOP_WITHOUT_SERVER_S", "KILL_S"):
        monkeypatch.setattr(f"worker.service.daemon.stop.{name}", 0.5)
    monkeypatch.setattr("worker.service.server_query.ANSWER_S", 0.5)


@pytest.fixture
def daemon(settings: Settings, request: pytest.FixtureRequest) -> Iterator[subprocess.Popen[str]]:
    """A process that has the daemon's lock and ignores the signals of the test's parameter."""
    argv = [sys.executable, "-c", STAND_IN, str(settings.path), *request.param]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        assert process.stdout.readline() == "ready\n"
        yield process
        process.kill()


def down(settings: Settings) -> int:
    return run_command_line(["--config", str(settings.path), "down"])


@pytest.mark.parametrize("daemon", [["SIGTERM"], ["SIGTERM", "SIGHUP"]], indirect=True)
def test_down_kills_hanging_daemon_and_names_what_it_waited_for(
    settings: Settings, daemon: subprocess.Popen[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert down(settings) == 0
    assert not daemon_status.is_daemon_running(settings)
    output = capsys.readouterr()
    assert f"(pid {daemon.pid}) is stopping, and waits for the Temporal server, which does not answer\n" in output.err
    assert "so it is killed now" in output.err
    assert output.out.startswith("the daemon is down;")


@pytest.mark.parametrize("daemon", [[]], indirect=True)
def test_down_prints_nothing_while_daemon_ends_promptly(
    settings: Settings, daemon: subprocess.Popen[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert down(settings) == 0
    assert daemon.wait(10) != 0
    assert capsys.readouterr().err == ""


def test_down_stops_temporal_server_of_killed_daemon(settings: Settings) -> None:
    with subprocess.Popen(["sleep", "600"]) as server:
        record = {
            "pid": server.pid,
            "started": temporal_server.read_start_time(server.pid),
            "port": 1,
            "version": "1.5.1",
        }
        (settings.state / "temporal.json").write_text(json.dumps(record))
        assert down(settings) == 0
        server.wait(10)  # its exit code is lost if `down`, which runs in this process, has collected it
        assert temporal_server.read_start_time(server.pid) == ""


@pytest.mark.parametrize("daemon", [[]], indirect=True)
def test_down_stops_daemon_whose_inventory_is_broken(settings: Settings, daemon: subprocess.Popen[str]) -> None:
    settings.path.write_text(f"{settings.path.read_text()}\nclusters: [\n")
    assert down(settings) == 0
    assert daemon.wait(10) != 0


@pytest.mark.parametrize("daemon", [[]], indirect=True)
def test_down_says_how_to_stop_daemon_if_inventory_names_no_state_directory(
    settings: Settings, daemon: subprocess.Popen[str], capsys: pytest.CaptureFixture[str]
) -> None:
    settings.path.write_text("clusters: [\n")
    assert down(settings) == 2
    assert "kill PID" in capsys.readouterr().err
    assert daemon.poll() is None
