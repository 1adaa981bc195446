"""The disk that the daemon keeps its state on is full: nothing is begun, it is said why, and the next run is good."""

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.support.e2e.backups import (
    find_partial_files,
    has_begun_act,
    list_backup_operations,
    read_manifests,
    start_backup,
)
from tests.support.e2e.inventory_edits import write_fields
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import EtcdCluster, prepare_etcd
from tests.support.waiting import wait_until

pytestmark = pytest.mark.server
DISK_MIB = 96
ENDS = ((0, "verified"), (3, "degraded"), (10, "failed"))
FULL = "No space left on device"


@dataclass
class Disk:
    """A small filesystem of its own, and what fills it up to the last byte."""

    where: Path

    def fill(self) -> None:
        for name, size_bytes in (("ballast", 1 << 20), ("crumbs", 1)):
            with (self.where / name).open("wb", buffering=0) as file, contextlib.suppress(OSError):
                while True:
                    file.write(bytes(size_bytes))

    def clear(self) -> None:
        for name in ("ballast", "crumbs"):
            (self.where / name).unlink()


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    where = tmp_path / "small"
    where.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", str(where)], check=True)
    try:
        yield Disk(where)
    finally:
        subprocess.run(["umount", "--lazy", str(where)], check=True)


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdCluster]:
    cluster = prepare_etcd("3.6", tmp_path_factory.mktemp("full") / "etcd", ("a",), tls=False, data=None)
    cluster.start()
    with cluster.first.at() as member:
        for number in range(12):
            member.put(f"/large/{number}", os.urandom(1 << 20))
    yield cluster
    cluster.kill()


@contextlib.contextmanager
def started(
    home: Path, disk: Disk, etcd: EtcdCluster, temporal: dict[str, str], rate_mib_s: int = 8
) -> Iterator[QuorateCli]:
    """With a backup that nothing is the matter with; 12 MiB are sent at that rate."""
    product = install_for_one_member(home / "demo", etcd.first.target.url, temporal)
    text = yaml.safe_load(product.config.read_text())
    text["state_dir"] = str(disk.where / "state")
    text["clusters"]["demo"]["backup"] |= {"rate_mib_s": rate_mib_s}
    product.config.write_text(yaml.safe_dump(text))
    (product.config.parent / "state").symlink_to(disk.where / "state")
    product.up()
    try:
        assert product.backup()["outcome"] == "verified"
        yield product
    finally:
        product.down()


def is_good(product: QuorateCli, before: int) -> None:
    """A backup from now on, and every record of before."""
    assert product.backup()["outcome"] == "verified"
    assert (len(read_manifests(product)), find_partial_files(product)) == (before + 1, [])
    for each in read_manifests(product):
        assert product.json("snapshots", "verify", each["id"])["ok"]
    for operation in list_backup_operations(product):
        assert product.json("audit", "verify", operation)["sealed"]


def test_backup_names_full_state_disk_and_next_one_succeeds(
    tmp_path: Path, disk: Disk, etcd: EtcdCluster, temporal_binary: Path
) -> None:
    with started(tmp_path, disk, etcd, {"binary": str(temporal_binary)}) as quorate:
        disk.fill()
        refused = quorate.json("backup", "demo", exit_code=6)
        assert f"the disk of {disk.where}/state is full" in refused["error"]["message"]
        assert refused["error"]["next"].startswith("df -h")
        checks = quorate.json("doctor", "demo", exit_code=6)["checks"]
        assert "is full" in next(each["said"] for each in checks if each["id"] == "state")
        assert (len(read_manifests(quorate)), find_partial_files(quorate)) == (1, [])
        disk.clear()
        is_good(quorate, 1)


@pytest.mark.long
def test_state_disk_filled_during_backup_fails_at_most_that_backup(
    tmp_path: Path, disk: Disk, etcd: EtcdCluster, temporal_binary: Path
) -> None:
    with started(tmp_path, disk, etcd, {"binary": str(temporal_binary)}, rate_mib_s=2) as quorate:
        known = list_backup_operations(quorate)
        running = start_backup(quorate)
        wait_until(lambda: has_begun_act(quorate, known, "store put"), 60, 0.005)
        disk.fill()
        wait_until(lambda: "is full" in quorate.run("doctor", "--verbose", "demo").stdout, 60)
        assert running.poll() is None
        assert len(read_manifests(quorate)) == 1
        disk.clear()
        out, err = running.communicate(timeout=180)
        result = json.loads(out)
        assert (running.returncode, result["outcome"]) in ENDS, out + err
        assert result["outcome"] != "degraded" or FULL in result["findings"][0]
        published = [each["id"] for each in read_manifests(quorate) if each["id"] == result["snapshot"]]
        assert bool(published) == (result["outcome"] != "failed")
        is_good(quorate, 1 + len(published))


@pytest.mark.long
def test_full_state_disk_pauses_backup_with_external_temporal(
    tmp_path: Path, disk: Disk, etcd: EtcdCluster, temporal_address: str
) -> None:
    with started(tmp_path, disk, etcd, {"address": temporal_address}) as quorate:
        known = list_backup_operations(quorate)
        disk.fill()
        running = start_backup(quorate)
        log = quorate.state / "daemon.log"
        wait_until(lambda: "is repeated until it succeeds" in log.read_text() or running.poll() is not None, 60)
        assert running.poll() is None
        assert (len(read_manifests(quorate)), find_partial_files(quorate)) == (1, [])
        disk.clear()
        out, err = running.communicate(timeout=180)
        result = json.loads(out)
        assert (running.returncode, result["outcome"]) == (10, "failed"), out + err
        assert "audit trail cannot be written" in result["error"]["message"]
        assert FULL in result["error"]["message"]
        (operation,) = list_backup_operations(quorate) - known
        assert [each["event"] for each in quorate.trail(operation)] == ["begin", "seal"]
        is_good(quorate, 1)


@pytest.mark.long
def test_full_directory_store_is_pruned_and_takes_backups_again(tmp_path, disk, etcd, temporal_address):
    quorate = install_for_one_member(tmp_path / "demo", etcd.first.target.url, {"address": temporal_address})
    write_fields(quorate, {"stores": {"here": {"directory": str(disk.where)}}})
    quorate.up()
    try:
        backups = []
        for number in range(3):
            with etcd.first.at() as member:
                member.put("/number", b"%d" % number)
            backups.append(quorate.backup()["snapshot"])
        write_fields(quorate, {"clusters": {"demo": {"backup": {"retention": {"last": 1, "min_verified": 1}}}}})
        quorate.reload()
        disk.fill()
        quorate.json("snapshots", "prune", "demo", "--confirm", "demo")
        assert [each["snapshot"] for each in quorate.json("snapshots", "ls", "demo")["snapshots"]] == backups[-1:]
        assert quorate.backup()["outcome"] == "verified"
    finally:
        quorate.down()
