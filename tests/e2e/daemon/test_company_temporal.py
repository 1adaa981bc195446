"""A Temporal server as companies run it: PostgreSQL, mutual TLS, a namespace that keeps runs for 90 days."""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.lab import temporal_server
from deploy.lab.temporal_server import TemporalServer
from tests.support.cli.fast_command import QUORATE
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import EtcdCluster, run_etcd
from tests.support.waiting import wait_until
from worker.runtime.temporal_server import SEARCH_ATTRIBUTES

pytestmark = [pytest.mark.server, pytest.mark.long]
NAMESPACE = "quorate"
TLS = {"ca": "ca.crt", "cert": "client.crt", "key": "client.key"}
MIB, RATE_MIB_S = 12, 2  # so a backup takes some seconds


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TemporalServer]:
    with temporal_server.run_temporal(tmp_path_factory.mktemp("temporal"), NAMESPACE, print) as server:
        yield server


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdCluster]:
    with run_etcd("3.6", tmp_path_factory.mktemp("etcd")) as cluster:
        with cluster.first.at() as member:
            for number in range(MIB):
                member.put(f"/large/{number}", os.urandom(1 << 20))
        yield cluster


@pytest.fixture
def quorate(server: TemporalServer, etcd: EtcdCluster, tmp_path: Path) -> Iterator[QuorateCli]:
    files = {key: f"file:{server.pki / name}" for key, name in TLS.items()}
    there = {"address": server.address, "namespace": NAMESPACE, "tls": files}
    product = install_for_one_member(tmp_path / "demo", etcd.first.target.url, there)
    text = yaml.safe_load(product.config.read_text())
    text["clusters"]["demo"]["backup"] |= {"rate_mib_s": RATE_MIB_S, "schedule": {"every": "1h"}}
    product.config.write_text(yaml.safe_dump(text))
    product.up()
    yield product
    product.down()


def begun(product: QuorateCli) -> subprocess.Popen[str]:
    """Return a backup that streams."""
    argv = [str(QUORATE), "--config", str(product.config), "backup", "demo", "-o", "json"]
    waiting = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    wait_until(lambda: any((product.config.parent / "store").rglob("*.part")), 60)
    return waiting


def ended(waiting: subprocess.Popen[str]) -> dict[str, Any]:
    out, err = waiting.communicate(timeout=180)
    assert waiting.returncode == 0, out + err
    result: dict[str, Any] = json.loads(out)
    return result


def log(product: QuorateCli) -> str:
    return (product.state / "daemon.log").read_text()


def test_backups_and_schedules_work_without_search_attributes(server: TemporalServer, quorate: QuorateCli) -> None:
    operation = quorate.backup()["operation"]
    assert quorate.json("audit", "verify", operation)["sealed"]
    assert operation in [each["operation"] for each in quorate.json("operations", "ls")["operations"]]
    assert quorate.json("operations", "show", operation)["operation"] == operation
    assert quorate.json("watch", operation)["outcome"] == "verified"
    assert quorate.run("report", operation).returncode == 0
    (scheduled,) = quorate.json("schedule", "ls", "demo")["schedules"]
    assert scheduled["timing"] == "every 1h"
    due = quorate.json("schedule", "run-now", "demo")
    wait_until(lambda: quorate.json("schedule", "history", "demo")["runs"][0]["outcome"] == "verified", 120, 0.5)
    assert quorate.run("watch", due["operation"]).returncode == 0
    doctor = json.loads(quorate.run("doctor", "-o", "json").stdout)
    assert [each["ok"] for each in doctor["checks"] if each["id"] == "temporal"] == [True]
    assert "keeps closed runs shorter" not in log(quorate)
    assert "lacks search attributes" in log(quorate)
    assert "Traceback" not in log(quorate)


def test_backup_continues_after_temporal_server_restart(server: TemporalServer, quorate: QuorateCli) -> None:
    waiting = begun(quorate)
    server.kill()
    server.start()
    result = ended(waiting)
    assert result["outcome"] == "verified"
    assert quorate.json("audit", "verify", result["operation"])["sealed"]
    assert quorate.backup()["outcome"] == "verified"


def test_backup_continues_with_next_daemon(quorate: QuorateCli) -> None:
    waiting = begun(quorate)
    quorate.kill("daemon")
    quorate.up()
    assert ended(waiting)["outcome"] == "verified"


def test_workflow_runs_can_be_filtered_by_search_attributes(server: TemporalServer, quorate: QuorateCli) -> None:
    for name in SEARCH_ATTRIBUTES:
        words = (
            "operator",
            "search-attribute",
            "create",
            "--namespace",
            NAMESPACE,
            "--name",
            name,
            "--type",
            "Keyword",
        )
        made = server.command(*words)
        assert made.returncode == 0, made.stderr
    quorate.down()
    quorate.up()
    operation = quorate.backup()["operation"]
    query = f"QuorateCluster = 'demo' AND QuorateOperation = '{operation}'"

    def found() -> bool:
        return "quorate/demo/backup" in server.command("workflow", "list", "-n", NAMESPACE, "--query", query).stdout

    wait_until(found, 30, 0.5)
