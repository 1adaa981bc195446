"""What `quorate up --detach` does and says on a new installation: a real daemon, Temporal server and etcd."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.backup.signing import SIGNING_KEY
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import EtcdCluster
from tests.support.waiting import wait_until
from worker.service.setup.keys import make_age_key

pytestmark = pytest.mark.server
RARELY = {"cron": "0 0 29 2 *"}


@pytest.fixture
def quorate(tmp_path: Path, temporal_binary: Path, etcd: EtcdCluster) -> Iterator[QuorateCli]:
    product = install_for_one_member(tmp_path / "demo", etcd.first.target.url, {"binary": str(temporal_binary)})
    edit_cluster(product, backup={"store": "here", "schedule": RARELY, "first_at_once": True})
    yield product
    product.down()


def edit_cluster(product: QuorateCli, **fields: object) -> None:
    inventory = yaml.safe_load(product.config.read_text())
    inventory["clusters"]["demo"] |= fields
    product.config.write_text(yaml.safe_dump(inventory))


def list_outcomes(product: QuorateCli) -> list[str]:
    return [each["outcome"] for each in product.json("schedule", "history", "demo")["runs"]]


def restart(product: QuorateCli, exit_code: int = 0) -> dict[str, Any]:
    product.down()
    return product.json("up", "--detach", exit_code=exit_code)


def test_up_takes_first_backup_and_prints_it(quorate: QuorateCli) -> None:
    done = quorate.run("up", "--detach")
    (manifest,) = (quorate.config.parent / "store").glob("demo/*/*/manifest.json")
    assert done.returncode == 0
    assert f"The first backup of demo is verified: demo/{manifest.parent.name}" in done.stdout


@pytest.mark.long
def test_up_prints_first_backup_also_if_the_follower_takes_it(quorate: QuorateCli) -> None:
    edit_cluster(quorate, backup={"store": "here", "schedule": RARELY, "first_at_once": True, "continuous": "on"})
    done = quorate.run("up", "--detach")
    assert (done.returncode, "The first backup of demo is verified" in done.stdout) == (0, True), done.stdout


@pytest.mark.long
def test_store_with_backup_gets_no_first_backup(quorate: QuorateCli) -> None:
    edit_cluster(quorate, backup={"store": "here", "schedule": RARELY})
    started = quorate.json("up", "--detach", exit_code=3)
    assert (started["first_backups"], "demo has no backup that counts" in started["warnings"]) == ([], True)
    quorate.backup()
    edit_cluster(quorate, backup={"store": "here", "schedule": RARELY, "first_at_once": True})
    assert restart(quorate)["first_backups"] == []
    assert list_outcomes(quorate) == []


@pytest.mark.long
def test_up_waits_for_no_backup_of_a_dead_cluster_and_takes_it_later(quorate: QuorateCli, etcd: EtcdCluster) -> None:
    etcd.kill()
    (backup,) = quorate.json("up", "--detach", exit_code=3)["first_backups"]
    assert (backup["outcome"], list_outcomes(quorate)) == ("not-started", [])
    assert quorate.run("up", "--detach").stdout.endswith(quorate.run().stdout.rpartition("next: ")[2])
    etcd.start()
    wait_until(lambda: list_outcomes(quorate) == ["verified"], 90, 3.0)


@pytest.mark.long
def test_failed_first_backup_is_not_repeated_and_is_reported_until_a_backup_exists(quorate: QuorateCli) -> None:
    key = make_age_key(quorate.config.parent / "age.key")
    policy = {"store": "here", "schedule": RARELY, "first_at_once": True, "bundle": "off"}
    edit_cluster(quorate, backup=policy | {"recipients": list(key.recipients), "identities": [key.reference]})
    key.path.write_text(make_age_key(key.path).text)
    quorate.up()
    wait_until(lambda: list_outcomes(quorate) == ["failed"], 300, 1.0)
    (backup,) = restart(quorate, exit_code=3)["first_backups"]
    assert (backup["outcome"], backup["earlier"]) == ("failed", True)
    assert "The last scheduled run ended as failed" in quorate.run("up", "--detach").stdout
    assert list_outcomes(quorate) == ["failed"]
    key.path.write_text(key.text)
    quorate.backup()
    wait_until(lambda: quorate.json("up", "--detach")["first_backups"] == [], 90, 3.0)


@pytest.mark.long
def test_first_backup_waits_for_readable_store_and_for_resume(quorate: QuorateCli) -> None:
    blocker = quorate.config.parent / "store" / "demo"
    blocker.symlink_to(blocker)
    (backup,) = quorate.json("up", "--detach", exit_code=3)["first_backups"]
    assert (backup["outcome"], "the store cannot be read" in backup["reason"]) == ("not-started", True)
    quorate.json("schedule", "pause", "demo", "--reason", "not yet")
    (schedule,) = (each for each in quorate.json("doctor", exit_code=6)["checks"] if each["id"] == "schedule")
    assert (schedule["warning"], schedule["next"].endswith("schedule resume demo")) == (True, True)
    blocker.unlink()
    blocker.mkdir()
    assert restart(quorate, exit_code=3)["first_backups"] == []
    assert list_outcomes(quorate) == []
    quorate.json("schedule", "resume", "demo")
    assert [each["outcome"] for each in restart(quorate)["first_backups"]] == ["verified"]


@pytest.mark.long
def test_daemon_with_untrusted_key_names_line_that_ends_warning(quorate: QuorateCli) -> None:
    edit_cluster(quorate, backup={"store": "here"}, trust=[SIGNING_KEY.public_key])
    done = quorate.run("up", "--detach")
    assert done.returncode == 0
    assert "untrusted signing key" in (quorate.state / "daemon.log").read_text()
    before_next, _, next_line = done.stdout.rpartition("next: ")
    assert next_line.startswith("quorate ")
    line = yaml.safe_load(before_next.splitlines()[-1])
    assert line["trust"][0] == SIGNING_KEY.public_key
    edit_cluster(quorate, **line)
    assert [each for each in restart(quorate)["warnings"] if "trust" in each] == []


@pytest.mark.long
def test_up_ends_with_findings_if_the_only_backup_is_not_trusted(quorate: QuorateCli) -> None:
    quorate.json("up", "--detach")
    edit_cluster(quorate, trust=[SIGNING_KEY.public_key])
    assert "demo has no backup that counts" in restart(quorate, exit_code=3)["warnings"]
