"""A backup goes on whatever is killed at any of its acts: one whole manifest, and no partial snapshot."""

import json
import os
import re
from collections.abc import Iterator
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
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import EtcdCluster, prepare_etcd
from tests.support.waiting import wait_until

pytestmark = pytest.mark.server
ACTS = ("etcd snapshot", "store get demo/", "manifest.json")  # streaming, reading back, publishing


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdCluster]:
    cluster = prepare_etcd("3.6", tmp_path_factory.mktemp("killed") / "etcd", ("a",), tls=False, data=None)
    cluster.start()
    with cluster.first.at() as member:
        for number in range(12):
            member.put(f"/large/{number}", os.urandom(1 << 20))
    yield cluster
    cluster.kill()


@pytest.fixture(scope="module")
def quorate(
    tmp_path_factory: pytest.TempPathFactory, temporal_binary: Path, etcd: EtcdCluster
) -> Iterator[QuorateCli]:
    home = tmp_path_factory.mktemp("home")
    product = install_for_one_member(home / "demo", etcd.first.target.url, {"binary": str(temporal_binary)})
    text = yaml.safe_load(product.config.read_text())
    text["clusters"]["demo"]["backup"] |= {"rate_mib_s": 8}
    product.config.write_text(yaml.safe_dump(text))
    product.up()
    yield product
    product.down()


def find_partial_snapshots(quorate: QuorateCli) -> list[str]:
    """If the daemon is killed while it writes a manifest, that partial file stays for an hour."""
    return [name for name in find_partial_files(quorate) if not name.startswith(".manifest.json.")]


@pytest.mark.parametrize(
    "act",
    [ACTS[0], *(pytest.param(each, marks=pytest.mark.long) for each in ACTS[1:])],
    ids=["stream", "read-back", "publish"],
)
@pytest.mark.parametrize(
    "victims",
    [*(pytest.param((each,), marks=pytest.mark.long) for each in ("daemon", "temporal")), ("daemon", "temporal")],
    ids="+".join,
)
def test_backup_completes_after_processes_are_killed_at_any_command(
    quorate: QuorateCli, victims: tuple[str, ...], act: str
) -> None:
    known, before = list_backup_operations(quorate), len(read_manifests(quorate))
    running = start_backup(quorate)
    wait_until(lambda: has_begun_act(quorate, known, act), 60, 0.005)
    for victim in victims:
        quorate.kill(victim)
    quorate.up()
    out, err = running.communicate(timeout=180)
    result = json.loads(out)
    assert (running.returncode, result["outcome"]) == (0, "verified"), out + err
    made_now = [each for each in read_manifests(quorate) if each["operation"] == result["operation"]]
    assert [each["id"] for each in made_now] == [result["snapshot"]]
    assert (len(read_manifests(quorate)), find_partial_snapshots(quorate)) == (before + 1, [])
    assert quorate.json("snapshots", "verify", result["snapshot"])["ok"]
    assert quorate.json("audit", "verify", result["operation"])["sealed"]


def test_finished_backup_shows_no_running_step(quorate: QuorateCli) -> None:
    done = quorate.run("backup", quorate.cluster, "--verbose")
    shown = re.findall(r"^(running|done) +([A-Z][^,\n]+)", done.stdout, re.MULTILINE)
    assert done.returncode == 0
    assert all("so far" in line for line in done.stdout.splitlines() if line.startswith("running"))
    assert set({step: state for state, step in shown}.values()) == {"done"}


@pytest.mark.long
def test_backup_leaves_nothing_when_member_dies_while_sending(quorate: QuorateCli, etcd: EtcdCluster) -> None:
    known, before = list_backup_operations(quorate), len(read_manifests(quorate))
    running = start_backup(quorate)
    wait_until(lambda: has_begun_act(quorate, known, "store put"), 60, 0.005)
    etcd.kill()
    out, err = running.communicate(timeout=180)
    result = json.loads(out)
    assert (running.returncode, result["outcome"], result["error"]["kind"]) == (10, "failed", "unreachable"), (
        out + err
    )
    assert (len(read_manifests(quorate)), find_partial_snapshots(quorate)) == (before, [])
    etcd.start()
    assert quorate.backup()["outcome"] == "verified"
