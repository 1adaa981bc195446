"""Two daemons of one inventory: one works, the other takes over, and no audit record is missing unnoticed."""

import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.lab.process import poll_until
from tests.support.cli.fast_command import QUORATE
from tests.support.e2e.inventory_edits import trust_each_other
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import prepare_etcd
from tests.support.waiting import wait_until
from worker.runtime.temporal_server import find_free_port, is_port_open

pytestmark = pytest.mark.server


@pytest.fixture(scope="module")
def temporal_server(temporal_binary: Path) -> Iterator[dict[str, Any]]:
    port = find_free_port()
    argv = [str(temporal_binary), "server", "start-dev", "--headless", "--port", str(port), "--log-level", "error"]
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL) as server:
        try:
            assert poll_until(lambda: is_port_open(port), 120)
            yield {"address": f"127.0.0.1:{port}"}
        finally:
            server.terminate()


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    cluster = prepare_etcd("3.6", tmp_path_factory.mktemp("standby") / "etcd", ("a",), tls=False, data=None)
    cluster.start()
    with cluster.first.at() as member:
        for number in range(12):
            member.put(f"/large/{number}", os.urandom(1 << 20))
    yield cluster.first.target.url
    cluster.kill()


@pytest.fixture
def daemons(tmp_path: Path, etcd: str, temporal_server: dict[str, Any]) -> Iterator[tuple[QuorateCli, QuorateCli]]:
    """Each with a state directory of its own, as on two machines; the store is the same."""
    first = install_for_one_member(tmp_path / "demo", etcd, temporal_server)
    text = yaml.safe_load(first.config.read_text())
    text["clusters"]["demo"]["backup"] |= {"rate_mib_s": 2}
    first.config.write_text(yaml.safe_dump(text))
    second = QuorateCli(first.lab, tmp_path / "other" / "quorate.yaml")
    second.config.parent.mkdir()
    second.config.write_text(yaml.safe_dump({**text, "state_dir": str(second.state)}))
    trust_each_other(first, second)
    yield first, second
    with suppress(OSError, ValueError):
        os.kill(first.pid("daemon"), signal.SIGCONT)  # a frozen one ends only once it wakes
    for each in (first, second):
        each.down()


def intents(product: QuorateCli, operation: str) -> list[dict[str, Any]]:
    return [record for record in product.trail(operation) if record["event"] == "intent"]


def stands_by(product: QuorateCli) -> bool:
    return bool(json.loads((product.state / "daemon.json").read_text()).get("standby"))


def test_standby_daemon_takes_over_running_backup(
    daemons: tuple[QuorateCli, QuorateCli],
) -> None:
    first, second = daemons
    first.up()
    refused = second.json("up", "--detach", exit_code=11)
    assert f"{first.pid('daemon')}@" in refused["error"]["message"]
    assert second.json("up", "--standby", "--detach")["daemon"] == "stands by"

    asked = subprocess.Popen(
        [str(QUORATE), "--config", str(second.config), "backup", "demo", "-o", "json"],
        stdout=subprocess.PIPE,
        text=True,
    )
    wait_until(lambda: any("snapshot" in record["argv"] for record in intents(first, "backup-*")), 60)
    time.sleep(2)  # a heartbeat a second tells the server of the chain
    os.kill(first.pid("daemon"), signal.SIGSTOP)
    wait_until(lambda: not stands_by(second), 60)
    result = json.loads(asked.communicate(timeout=120)[0])
    assert (asked.returncode, result["outcome"], result["findings"]) == (0, "verified", [])

    operation = result["operation"]
    missing = second.json("audit", "verify", operation, exit_code=7)
    assert "chain" in str(missing["broken"])
    assert "is missing" in str(missing["broken"])
    [own_chain] = (first.state / "operations" / operation / "audit").glob("*.jsonl")
    before = own_chain.read_text().count('"event":"intent"')
    os.kill(first.pid("daemon"), signal.SIGCONT)
    wait_until(lambda: stands_by(first), 60)
    assert own_chain.read_text().count('"event":"intent"') == before
    wait_until(lambda: second.run("audit", "verify", operation).returncode == 0, 90, 1)  # the chain was handed in
    assert first.json("audit", "verify", operation)["sealed"]
