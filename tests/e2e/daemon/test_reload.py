"""A real daemon obeys its own inventory and follows its edits."""

import json
import os
import signal
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from pyrage import x25519

from tests.support.cli.fast_command import QUORATE
from tests.support.e2e.inventory_edits import temporary_cluster_fields, temporary_fields, write_fields
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import prepare_etcd
from tests.support.waiting import wait_until

pytestmark = pytest.mark.server


@pytest.fixture(scope="module")
def quorate(tmp_path_factory: pytest.TempPathFactory, temporal_binary: Path) -> Iterator[QuorateCli]:
    home = tmp_path_factory.mktemp("home")
    etcd = prepare_etcd("3.6", home / "etcd", ("a",), tls=False, data=None)
    etcd.start()
    with etcd.first.at() as member:
        for number in range(3):
            member.put(f"/large/{number}", os.urandom(1 << 20))
    product = install_for_one_member(home / "demo", etcd.first.target.url, {"binary": str(temporal_binary)})
    try:
        product.up()
        yield product
    finally:
        product.down()
        etcd.kill()


def write_key(path: Path) -> dict[str, Any]:
    key = x25519.Identity.generate()
    path.write_text(f"{key}\n")
    return {"recipients": [str(key.to_public())], "identities": [f"file:{path}"], "bundle": "off"}


def copy_inventory(quorate: QuorateCli, tmp_path: Path, **backup: Any) -> QuorateCli:
    copy = QuorateCli(quorate.lab, tmp_path / "copy.yaml")
    copy.config.write_text(quorate.config.read_text())
    write_fields(copy, {"clusters": {"demo": {"backup": backup}}})
    return copy


def read_state(quorate: QuorateCli, name: str) -> dict[str, Any]:
    return dict(json.loads((quorate.state / name).read_text()))


def test_copy_with_other_recipients_is_refused_and_other_references_are_not_read(
    quorate: QuorateCli, tmp_path: Path
) -> None:
    with temporary_cluster_fields(quorate, backup=write_key(tmp_path / "own.key")):
        copy = copy_inventory(quorate, tmp_path, **write_key(tmp_path / "other.key"))
        refused = copy.json("backup", "demo", exit_code=4)
        assert "differs from the daemon's inventory in backup.recipients of demo" in refused["error"]["message"]
        assert not (quorate.state / "operations" / refused["operation"]).exists()
        copy = copy_inventory(quorate, tmp_path, identities=["file:/nowhere/age.key"])
        assert copy.backup()["outcome"] == "verified"


def test_new_cluster_gets_scheduled_backups_and_metrics_without_a_command(quorate: QuorateCli) -> None:
    second = yaml.safe_load(quorate.config.read_text())["clusters"]["demo"]
    second["backup"] |= {"schedule": {"every": "1h"}}
    with temporary_fields(quorate, {}):
        write_fields(quorate, {"clusters": {"second": second}, "metrics": {"listen": "127.0.0.1:0"}})
        wait_until(lambda: "clusters.second" in read_state(quorate, "inventory.json")["changed"], 60, 0.1)
        started = quorate.json("schedule", "run-now", "second")
        assert quorate.json("watch", started["operation"])["outcome"] == "verified"
        url = f"http://{read_state(quorate, 'daemon.json')['metrics']}/metrics"
        wait_until(lambda: b'cluster="second"' in urllib.request.urlopen(url, timeout=30).read(), 60, 0.2)


def test_dropped_recipient_waits_for_sighup_and_a_running_backup_keeps_it(
    quorate: QuorateCli, tmp_path: Path
) -> None:
    encrypted = write_key(tmp_path / "own.key")
    with temporary_cluster_fields(quorate, backup=encrypted | {"rate_mib_s": 1}):
        write_fields(quorate, {"clusters": {"demo": {"backup": {"recipients": [], "identities": []}}}})
        error = quorate.json("backup", "demo", exit_code=4)["error"]
        assert ("drops a recipient" in error["message"], error["next"].endswith(" reload")) == (True, True)
        wait_until(lambda: read_state(quorate, "inventory.json")["outcome"] == "waiting", 60, 0.1)
        assert "inventory-not-in-force" in [each["id"] for each in quorate.json(exit_code=3)["findings"]]

        known = set(quorate.state.glob("operations/backup-*"))
        argv = [QUORATE, "--config", copy_inventory(quorate, tmp_path, **encrypted).config, "backup", "demo"]
        with subprocess.Popen([*argv, "-o", "json"], stdout=subprocess.PIPE) as running:
            wait_until(lambda: set(quorate.state.glob("operations/backup-*")) != known, 60)
            os.kill(quorate.pid("daemon"), signal.SIGHUP)
            result = json.loads(running.communicate(timeout=120)[0])
        assert (result["outcome"], result["key"].endswith(".age")) == ("verified", True)
        wait_until(lambda: read_state(quorate, "inventory.json")["outcome"] == "applied", 60, 0.1)
        assert quorate.json("reload")["outcome"] == "unchanged"
