"""Quorate is replaced by another version: under a daemon that runs, and between two daemons."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import EtcdCluster, prepare_etcd
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.server


@pytest.fixture
def installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An installation of its own, which commands and daemons of the test are of."""
    home = tmp_path / "installed"
    for package in ("quorate", "activities", "workflows", "worker"):
        shutil.copytree(ROOT / package, home / package)
    monkeypatch.setenv("PYTHONPATH", str(home))
    return home


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[EtcdCluster]:
    """Not started yet."""
    cluster = prepare_etcd("3.6", tmp_path / "etcd", ("a",), tls=False, data=None)
    yield cluster
    cluster.kill()


@pytest.fixture
def quorate(tmp_path: Path, temporal_binary: Path, etcd: EtcdCluster) -> Iterator[QuorateCli]:
    product = install_for_one_member(tmp_path / "demo", etcd.first.target.url, {"binary": str(temporal_binary)})
    yield product
    product.down()


def edit(path: Path, old: str, new: str) -> None:
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new))


@pytest.mark.long
def test_running_daemon_is_unaffected_by_upgrade(
    installed: Path, quorate: QuorateCli, etcd: EtcdCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    etcd.start()
    quorate.up()
    assert quorate.backup()["outcome"] == "verified"
    for path in [*installed.glob("workflows/*.py"), *installed.glob("quorate/**/*.py")]:
        path.write_text("raise RuntimeError('half of an upgrade')")
    monkeypatch.delenv("PYTHONPATH")
    assert quorate.backup()["outcome"] == "verified"


def test_daemon_that_cannot_replay_open_operation_does_not_start(
    installed: Path, quorate: QuorateCli, etcd: EtcdCluster
) -> None:
    quorate.up()
    open_one = quorate.json("backup", "demo", "--wait-timeout", "0.5", exit_code=8)
    wait_until(lambda: "backup.choose" in (quorate.state / "daemon.log").read_text())
    quorate.kill("daemon")  # at once: without etcd the backup fails after a few attempts, and is no longer open
    quorate.down()
    edit(installed / "quorate/backup_runbooks/backup.py", '"backup.choose"', '"backup.elect"')
    refused = quorate.json("up", "--detach", exit_code=4)["error"]
    assert refused["kind"] == "other-version"
    assert f"cannot continue {open_one['operation']} on demo, which another build of Quorate 0." in refused["message"]
    assert "'backup.choose' does not match" in refused["message"]
    assert "{" not in refused["message"]
    assert "up --detach  # with Quorate 0." in refused["next"]
    assert "was not running" in quorate.run("down").stdout
    edit(installed / "quorate/backup_runbooks/backup.py", '"backup.elect"', '"backup.choose"')
    etcd.start()
    quorate.up()
    assert quorate.run("watch", open_one["operation"]).returncode == 0
