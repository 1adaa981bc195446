"""The console of a real daemon: it follows the inventory, and it outlives the Temporal server."""

import asyncio
import json
import socket

import pytest
from temporalio.testing import WorkflowEnvironment

from tests.support.cli.fast_command import run_quorate
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.console.console_server import send_request
from tests.support.waiting import wait_until
from worker.inventory_file import load_settings
from worker.runtime.temporal_server import find_free_port, is_port_open
from worker.service.doctor.machine import check_own_machine

pytestmark = pytest.mark.server


class Installation:
    def __init__(self, root):
        self.root, self.config = root, root / "quorate.yaml"
        (root / "store").mkdir()

    def write_inventory(self, more=""):
        self.config.write_text(INVENTORY.format(state=self.root / "state", store=self.root / "store") + more)

    def run(self, *words, code=0):
        done = run_quorate("--config", str(self.config), *words, timeout_s=180)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def log_in(self):
        """Return a function that fetches a page."""
        link = json.loads(self.run("console", "--as", "kim", "-o", "json"))["url"]
        cookie = send_request(link).cookie
        return lambda path: send_request(link.partition("/login")[0] + path, cookie=cookie)


@pytest.fixture
def installation(tmp_path):
    installation = Installation(tmp_path)
    yield installation
    installation.run("down")


def test_console_listens_only_while_the_inventory_has_it(installation):
    port = find_free_port()
    with socket.create_server(("127.0.0.1", port)):
        installation.write_inventory(f"console: {{listen: '127.0.0.1:{port}'}}\n")
        assert "no daemon runs" in installation.run("console", code=6)
        assert "warning: the daemon does not serve the console" in installation.run("up", "--detach")
        assert "Address already in use" in installation.run("console", code=6)
        checks = asyncio.run(check_own_machine(load_settings(installation.config)))
        assert [each.subject for each in checks if "Address already in use" in each.evidence] == ["console"]
    assert "demo" in installation.log_in()("/").text
    assert f"http://127.0.0.1:{port}/login?token=" in installation.run("console")
    assert "console.url" in installation.run("console", "--invite", "lee", code=2)
    assert "token=" not in (installation.root / "state" / "daemon.log").read_text()

    installation.write_inventory()
    wait_until(lambda: not is_port_open(port), poll_s=0.2)
    assert "console: on" in installation.run("console", code=2)


@pytest.mark.long
async def test_pages_and_runbooks_stay_after_the_temporal_server_has_ended(installation, temporal_binary):
    async with await WorkflowEnvironment.start_local(dev_server_existing_path=str(temporal_binary)) as server:
        address = server.client.service_client.config.target_host
        installation.write_inventory(f"console: {{listen: '127.0.0.1:0'}}\ntemporal: {{address: '{address}'}}\n")
        installation.run("up", "--detach")
        get = installation.log_in()
        assert "not the active one" not in get("/").text
    wait_until(lambda: "does not watch the cluster" in get("/").text, poll_s=1)
    wait_until(lambda: "Temporal does not answer" in get("/").text, poll_s=1)
    for path in (
        "/runbooks/restore",
        "/clusters/demo",
        "/clusters/demo/backups",
        "/drills",
        "/schedules",
        "/reports",
    ):
        answer = get(path)
        assert answer.status == 200 and "Temporal does not answer" in answer.text, path
