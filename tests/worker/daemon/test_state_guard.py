"""A real daemon watches its state directory: it stops if that was replaced, and limits the log of the database."""

import os
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing, contextmanager

import pytest

from tests.support.monitoring.watched_fleet import open_port, write_fleet_inventory
from tests.support.monitoring.webhook_server import run_webhook_server
from tests.support.waiting import wait_until
from worker.runtime.daemon_status import is_daemon_ready
from worker.runtime.temporal_server import WAL_BYTES_MAX, is_server_ready, read_last_server

pytestmark = [pytest.mark.server, pytest.mark.slow]


@contextmanager
def run_daemon(settings, log_path):
    command = [sys.executable, "-m", "worker", "--config", str(settings.path), "up"]
    with log_path.open("w") as log, subprocess.Popen(command, stderr=log) as process:
        try:
            wait_until(lambda: process.poll() is not None or is_daemon_ready(settings), 120)
            assert process.poll() is None, log_path.read_text()
            yield process
        finally:
            process.terminate()


def remove_directory(state):
    shutil.rmtree(state, ignore_errors=True)


def replace_by_copy(state):
    copy = shutil.copytree(
        state, state.with_name("copy"), ignore=shutil.ignore_patterns("*.sock", "*.part", "*.db-*")
    )
    state.rename(state.with_name("old"))
    copy.rename(state)


def remove_database(state):
    next(state.glob("temporal-*.db")).unlink()


@pytest.mark.parametrize(
    "change", [remove_directory, replace_by_copy, pytest.param(remove_database, marks=pytest.mark.long)]
)
def test_daemon_without_its_state_stops_says_why_and_cleans_up_no_file(tmp_path, change):
    with open_port(hangs=False) as port, run_webhook_server() as hook:
        settings = write_fleet_inventory(tmp_path, {"demo": port})
        (tmp_path / "url").write_text(hook.url)
        notify = f"notify: {{webhooks: [{{url: 'file:{tmp_path}/url'}}]}}"
        settings.path.write_text(settings.path.read_text().replace("{", f"{{{notify}, ", 1))
        with run_daemon(settings, tmp_path / "log") as daemon:
            server = read_last_server(settings.state)
            change(settings.state)
            files = {
                path: path.read_bytes()
                for path in settings.state.glob("*.json")
                if path.stem in {"daemon", "temporal"}
            }
            assert daemon.wait(60) == 4
    assert not server.is_alive
    assert files == {path: path.read_bytes() for path in files}
    assert [each["outcome"] for each in hook.bodies] == ["blocked"]
    for text in (str(hook.bodies), (tmp_path / "log").read_text()):
        assert "was removed or replaced while it ran" in text


def test_oversized_write_ahead_log_is_emptied_by_a_restart_that_keeps_the_data(tmp_path):
    def read_namespace_ids():
        with closing(sqlite3.connect(wal.with_suffix(".db"))) as database:
            return set(database.execute("SELECT id FROM namespaces"))

    with open_port(hangs=False) as port:
        settings = write_fleet_inventory(tmp_path, {"demo": port})
        with run_daemon(settings, tmp_path / "log") as daemon:
            server, (wal,) = read_last_server(settings.state), settings.state.glob("temporal-*.db-wal")
            namespace_ids = read_namespace_ids()
            os.truncate(wal, WAL_BYTES_MAX + 1)
            wait_until(lambda: read_last_server(settings.state) != server and is_server_ready(settings.state), 120)
            assert wal.stat().st_size < WAL_BYTES_MAX
            assert (daemon.poll(), server.is_alive, read_namespace_ids()) == (None, False, namespace_ids)
