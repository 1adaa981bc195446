"""The daemon's clock is an hour off: the store says so, and where it does not, no older backup becomes the newest."""

from typing import Any

import pytest

from deploy.lab.lab import wreck
from tests.support.e2e.inventory_edits import write_fields
from tests.support.e2e.journey import begin_journey, move_console
from tests.support.e2e.labs import run_lab
from tests.support.e2e.s3_backups import ClusterWithBucket, back_up_in_next_second, s3_cluster
from tests.support.waiting import wait_until
from tests.support.wrong_clock import wrong_clock

__all__ = ["s3_cluster"]
pytestmark = pytest.mark.server
OFF = pytest.mark.parametrize(
    ("off_s", "way"), [(3600, "ahead of"), pytest.param(-3600, "behind", marks=pytest.mark.long)]
)


def again(s3_cluster: ClusterWithBucket, off_s: int = 0) -> None:
    """The daemon anew, with this clock."""
    s3_cluster.product.down()
    if not off_s:
        s3_cluster.product.up()
        return
    with wrong_clock(off_s, s3_cluster.copies.parent):
        s3_cluster.product.up()


def listed(s3_cluster: ClusterWithBucket) -> set[str]:
    return {each["snapshot"] for each in s3_cluster.json("snapshots", "ls", "demo")["snapshots"]}


@OFF
def test_s3_refusal_caused_by_wrong_clock_names_the_clock(
    s3_cluster: ClusterWithBucket, off_s: int, way: str
) -> None:
    s3_cluster.policy(copies=[])  # another store would take the backup
    first = s3_cluster.backup()
    again(s3_cluster, off_s)
    failed = s3_cluster.json("backup", "demo", exit_code=10)
    assert (failed["outcome"], failed["error"]["kind"]) == ("failed", "denied")
    said = failed["error"]["message"]
    assert f"s {way} that of the store" in said
    assert 3590 <= float(said.partition("the clock of this machine is ")[2].partition(" s ")[0]) < 3700
    assert "timedatectl" in failed["error"]["next"]
    assert listed(s3_cluster) == {first["snapshot"]}
    assert s3_cluster.bucket.list_multipart_uploads(Bucket=s3_cluster.server.bucket).get("Uploads", []) == []
    again(s3_cluster)
    assert back_up_in_next_second(s3_cluster)["outcome"] == "verified"
    assert s3_cluster.json("audit", "verify", failed["operation"])["sealed"]


@OFF
@pytest.mark.long
def test_newest_backup_in_directory_is_last_taken_despite_wrong_clock(
    s3_cluster: ClusterWithBucket, off_s: int, way: str
) -> None:
    """One second of the cluster's later, and an hour of the clock's earlier, or the reverse."""
    assert way
    s3_cluster.policy(store="here", copies=[], retention={"keep_within": "1h", "min_verified": 1})
    first = back_up_in_next_second(s3_cluster)
    again(s3_cluster, off_s)
    wrong = back_up_in_next_second(s3_cluster)
    again(s3_cluster)
    last = back_up_in_next_second(s3_cluster)
    assert {first["outcome"], wrong["outcome"], last["outcome"]} == {"verified"}
    assert listed(s3_cluster) == {first["snapshot"], wrong["snapshot"], last["snapshot"]}
    assert s3_cluster.json("snapshots", "show", "demo/latest")["id"] == last["snapshot"]
    rows = plan(s3_cluster, 3 if off_s > 0 else 0)
    assert rows[last["snapshot"]]["remove"] is rows[first["snapshot"]]["remove"] is False
    if off_s > 0:
        assert "in the future: a clock is or was wrong" in rows[wrong["snapshot"]]["reasons"][0]


def plan(s3_cluster: ClusterWithBucket, exit_code: int) -> dict[str, Any]:
    shown = s3_cluster.json("snapshots", "prune", "demo", exit_code=exit_code)
    return {row["snapshot"]: row for row in shown["backups"]}


@pytest.fixture
def lab():
    yield from run_lab("wc", members=1, control_plane="none")


@pytest.mark.lab
@pytest.mark.long
def test_clock_that_jumps_ahead_and_back_prunes_no_recent_backup_and_loses_no_write(lab, tmp_path):
    with begin_journey(lab, tmp_path) as user:
        cli = user.machine.cli
        user.journal.write_keys()
        user.type(f"quorate init {user.machine.node} --cluster prod --store {tmp_path}/store")
        move_console(user.machine)
        write_fields(cli, {"clusters": {"prod": {"backup": {"retention": None}}}})
        write_fields(cli, {"clusters": {"prod": {"backup": {"retention": {"keep_within": "1d", "min_verified": 1}}}}})
        backups = []
        for off_s in (0, 3 * 86400, 0):
            cli.down()
            with wrong_clock(off_s, tmp_path):
                cli.up()
            user.machine.wait_for_first_backup("prod")
            user.journal.write_keys()
            backups.append(cli.json("backup", "prod", exit_code=3 if off_s else 0)["snapshot"])
            assert cli.json("snapshots", "show", "prod/latest")["id"] == backups[-1]
            assert user.try_command("snapshots", "prune", "prod", "--confirm", "prod") in {0, 3}
        assert {each["snapshot"] for each in cli.json("snapshots", "ls", "prod")["snapshots"]} >= set(backups)
        revision = str(user.journal.write_keys().revision)
        wait_until(lambda: user.try_command("snapshots", "verify", "prod", "--revision", revision) == 0)
        wreck(lab, "wipe")
        user.type("quorate restore prod --at latest --confirm prod")
        assert user.journal.take_lost_writes() == []
