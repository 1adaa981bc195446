"""Schedules of a real daemon, a real Temporal server and a real etcd, by the clock on the wall."""

import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import EtcdCluster
from tests.support.waiting import wait_until

pytestmark = pytest.mark.server


@pytest.fixture
def quorate(tmp_path: Path, temporal_binary: Path, etcd: EtcdCluster) -> Iterator[QuorateCli]:
    product = install_for_one_member(tmp_path / "demo", etcd.first.target.url, {"binary": str(temporal_binary)})
    schedule(product, {"every": "10s"})
    yield product
    product.down()


def schedule(product: QuorateCli, wanted: object) -> None:
    text = yaml.safe_load(product.config.read_text())
    text["clusters"]["demo"]["backup"]["schedule"] = wanted
    product.config.write_text(yaml.safe_dump(text))


def row(product: QuorateCli, exit_code: int = 0) -> dict[str, Any]:
    (only,) = product.json("schedule", "ls", "demo", exit_code=exit_code)["schedules"]
    return only  # type: ignore[no-any-return]


def runs(product: QuorateCli) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = product.json("schedule", "history", "demo")["runs"]
    return found


def verified(product: QuorateCli) -> list[dict[str, Any]]:
    return [each for each in runs(product) if each["outcome"] == "verified"]


@pytest.mark.long
def test_scheduled_backup_runs_when_due_and_not_while_paused(quorate: QuorateCli) -> None:
    alone = quorate.json("schedule", "ls", exit_code=6)["error"]
    assert (alone["kind"], "up --detach" in alone["next"]) == ("no-daemon", True)
    quorate.up()
    assert row(quorate)["timing"] == "every 10s"
    wait_until(lambda: bool(verified(quorate)), 120, 0.5)
    taken = verified(quorate)[-1]
    record = json.loads((quorate.state / "operations" / taken["operation"] / "outcome.json").read_text())
    assert (record["outcome"], record["snapshot"]) == ("verified", taken["snapshot"])
    assert quorate.json("audit", "verify", taken["operation"])["sealed"]
    (manifest,) = Path(quorate.config.parent / "store").glob(
        f"demo/*/{taken['snapshot'].split('/')[1]}/manifest.json"
    )
    assert json.loads(manifest.read_text())["actor"] == "schedule"

    paused = quorate.json("schedule", "pause", "demo", "--reason", "CHG-7", "--as", "kim")
    assert (paused["paused"], paused["note"]) == (True, "paused by kim: CHG-7")
    assert quorate.json("audit", "verify", paused["operation"])["sealed"]
    assert quorate.json("schedule", "pause", "demo", "--reason", "again", exit_code=4)["error"]["kind"] == "refused"
    wait_until(lambda: not any(each["outcome"] == "running" for each in runs(quorate)), 120, 0.2)
    before = len(runs(quorate))
    quorate.down()
    schedule(quorate, {"every": "11s"})
    quorate.up()
    seen = row(quorate, exit_code=3)
    (found,) = seen["findings"]
    assert (seen["timing"], seen["paused"], found["evidence"]) == ("every 11s", True, "paused by kim: CHG-7")
    (cluster,) = quorate.json(exit_code=3)["clusters"]
    assert [each["next"] for each in cluster["findings"] if each["id"] == "schedule-paused"]
    answer = quorate.json("schedule", "run-now", "demo")
    assert quorate.run("watch", answer["operation"]).returncode == 0
    wait_until(lambda: len(verified(quorate)) == before + 1, 120, 0.2)
    assert quorate.json("schedule", "resume", "demo", "--as", "lee")["paused"] is False
    wait_until(lambda: len(verified(quorate)) > before + 1, 120, 0.5)
    kinds = {each.get("kind") for each in quorate.json("operations", "ls")["operations"]}
    assert "backup" in kinds
    assert "backup.due" not in kinds


@pytest.mark.long
def test_scheduled_maintenance_that_gates_refuse_is_skipped_and_alarms_nobody(quorate: QuorateCli) -> None:
    text = yaml.safe_load(quorate.config.read_text())
    demo = text["clusters"]["demo"]
    other = {
        "name": "b",
        "host": "127.0.0.2",
        "peer_urls": ["http://127.0.0.2:1"],
        "client_urls": ["http://127.0.0.2:1"],
    }
    demo["members"].append(other)
    demo["backup"]["schedule"] = "off"
    demo["maintenance"] = {"schedule": {"every": "10s"}}
    quorate.config.write_text(yaml.safe_dump(text))
    quorate.up()
    wait_until(lambda: any(each["outcome"] == "skipped" for each in maintenance_runs(quorate)), 120, 0.5)
    skipped = next(each for each in maintenance_runs(quorate) if each["outcome"] == "skipped")
    assert "node-unreachable: " in skipped["reason"]
    record = json.loads((quorate.state / "operations" / skipped["operation"] / "outcome.json").read_text())
    assert (record["outcome"], record["steps"]) == ("refused", [])
    assert quorate.json("audit", "verify", skipped["operation"])["sealed"]
    seen = row(quorate)
    assert (seen["schedule"], seen["timing"], seen["findings"]) == ("quorate/demo/maintain", "every 10s", [])

    paused = quorate.json("schedule", "pause", "demo", "--maintenance", "--reason", "CHG-7", "--as", "kim")
    assert (paused["schedule"], paused["paused"]) == ("quorate/demo/maintain", True)
    (found,) = row(quorate, exit_code=3)["findings"]
    assert found["next"].endswith("schedule resume demo --maintenance")
    assert "no schedule for demo" in quorate.json("schedule", "run-now", "demo", exit_code=2)["error"]["message"]
    kinds = {each.get("kind") for each in quorate.json("operations", "ls")["operations"]}
    assert "maintain" in kinds
    assert "maintain.due" not in kinds


def maintenance_runs(product: QuorateCli) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = product.json("schedule", "history", "demo", "--maintenance")["runs"]
    return found


def missed(product: QuorateCli) -> int:
    """However the last run ended: on a busy machine one may be skipped because the one before is not over."""
    done = product.run("schedule", "ls", "demo", "-o", "json")
    assert done.returncode in {0, 3}, done.stdout + done.stderr
    return int(json.loads(done.stdout)["schedules"][0]["missed"])


@pytest.mark.long
def test_one_missed_scheduled_backup_is_made_up_after_outage(quorate: QuorateCli) -> None:
    quorate.up()
    wait_until(lambda: bool(verified(quorate)), 120, 0.5)
    before = len(runs(quorate))
    gone, away_s = time.monotonic(), 35
    quorate.down()
    wait_until(lambda: time.monotonic() - gone > away_s, away_s + 5, 0.5)
    quorate.up()
    wait_until(lambda: missed(quorate) >= 2, 120, 0.5)
    wait_until(lambda: len(runs(quorate)) > before, 120, 0.5)
    due = (time.monotonic() - gone) / 10
    assert missed(quorate) + len(runs(quorate)) - before <= due + 2


@pytest.mark.long
def test_failed_scheduled_backup_is_recorded(quorate: QuorateCli, etcd: EtcdCluster) -> None:
    etcd.kill()
    schedule(quorate, {"cron": "0 3 * * *", "time_zone": "Europe/Zurich"})
    quorate.up()
    answer = quorate.json("schedule", "run-now", "demo")
    wait_until(lambda: runs(quorate)[0]["outcome"] == "failed", 120, 0.5)
    (failed,) = runs(quorate)
    assert (failed["operation"], failed["snapshot"]) == (answer["operation"], None)
    assert "no member of demo answers" in failed["reason"]
    assert quorate.json("audit", "verify", answer["operation"])["sealed"]
    assert row(quorate, exit_code=3)["findings"][0]["message"] == "the last scheduled backup of demo: failed"


@pytest.mark.long
def test_scheduled_backup_continues_after_daemon_death(quorate: QuorateCli, etcd: EtcdCluster) -> None:
    with etcd.first.at() as member:
        for number in range(8):
            member.put(f"/large/{number}", bytes(1 << 20))
    text = yaml.safe_load(quorate.config.read_text())
    text["clusters"]["demo"]["backup"] |= {"schedule": {"every": "1h"}, "rate_mib_s": 1}
    quorate.config.write_text(yaml.safe_dump(text))
    quorate.up()
    answer = quorate.json("schedule", "run-now", "demo")
    assert quorate.json("schedule", "run-now", "demo", exit_code=11)["error"]["kind"] == "busy"
    quorate.kill("daemon")
    assert quorate.json("schedule", "ls", exit_code=6)["error"]["kind"] == "no-daemon"
    quorate.up()
    wait_until(lambda: runs(quorate)[0]["outcome"] != "running", 120, 0.5)
    (only,) = runs(quorate)
    assert (only["outcome"], only["operation"]) == ("verified", answer["operation"])
