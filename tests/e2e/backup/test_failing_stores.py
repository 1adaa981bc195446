"""A real daemon with two real S3 servers, of which one is stopped, frozen, or refuses its key."""

import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.e2e.two_stores import TwoStores, run_two_stores, two_stores
from tests.support.waiting import wait_until

__all__ = ["two_stores"]
pytestmark = pytest.mark.server
DELIVERY_S = 200


def list_findings(stores: TwoStores) -> set[str]:
    return {each["id"] for each in stores.product.json("inspect", "demo", exit_code=3)["findings"]}


def test_backup_goes_to_the_second_store_while_the_first_is_frozen(two_stores: TwoStores, tmp_path: Path) -> None:
    product, revision = two_stores.product, two_stores.write_key("key")
    with two_stores.first.freeze():
        backup = product.json("backup", "demo", exit_code=3)
        assert (backup["outcome"], backup["revision"]) == ("degraded", revision)
        listing = two_stores.list_backups()
        assert [(each["snapshot"], each["missing_in"]) for each in listing["snapshots"]] == [
            (backup["snapshot"], ["first"])
        ]
        assert list(listing["unread_stores"]) == ["first"]
        pulled = product.json("snapshots", "pull", "demo/latest", str(tmp_path / "snapshot.db"))
        assert pulled["sha256"] == backup["sha256"]
    wait_until(lambda: not two_stores.list_backups()["undelivered"], DELIVERY_S)
    assert two_stores.list_ids("first") == [backup["snapshot"]]


@pytest.mark.long
def test_backups_are_delivered_in_both_directions_after_a_killed_daemon(two_stores: TwoStores) -> None:
    product = two_stores.product
    with two_stores.second.use_wrong_key():
        without_second = product.json("backup", "demo", exit_code=3)["snapshot"]
        assert {"store-incomplete", "store-unreachable"} <= list_findings(two_stores)
        product.kill("daemon")
    with two_stores.first.stop():
        product.up()
        without_first = product.json("backup", "demo", exit_code=3)["snapshot"]
        missing = {each["store"]: each["snapshots"] for each in two_stores.list_backups()["undelivered"]}
        assert missing == {"first": [without_first], "second": [without_second]}
        with two_stores.second.stop():
            failure = product.json("backup", "demo", exit_code=10)["error"]["message"]
            assert ("first: " in failure, "second: " in failure) == (True, True)
    wait_until(lambda: not two_stores.list_backups()["undelivered"], DELIVERY_S)
    assert two_stores.list_ids("first") == two_stores.list_ids("second") == [without_first, without_second]


@pytest.mark.long
def test_change_log_goes_on_while_either_store_is_silent(tmp_path: Path, temporal_binary: Path) -> None:
    with run_two_stores(tmp_path, temporal_binary, continuous=True) as stores:
        revision = stores.write_key("before")
        wait_until(lambda: stores.find_newest_revision("--store", "second") == revision, 90)
        with stores.first.stop():
            revision = stores.write_key("while the first is stopped")
            wait_until(lambda: stores.find_newest_revision() == revision, 60)
            assert [each["store"] for each in stores.list_backups()["undelivered"]] == ["first"]
            stores.product.kill("daemon")
            stores.product.up()
            revision = stores.write_key("after a restart")
            wait_until(lambda: stores.find_newest_revision() == revision, 60)
        wait_until(lambda: not stores.list_backups()["undelivered"], DELIVERY_S)
        with stores.second.freeze():
            revision = stores.write_key("while the second is frozen")
            wait_until(lambda: stores.find_newest_revision() == revision, 60)
        wait_until(lambda: stores.find_newest_revision("--store", "second") == revision, DELIVERY_S)
        assert len(stores.list_ids("first")) == len(stores.list_ids("second")) == 1  # the chain was never broken
        with ExitStack() as first_outage:
            first_outage.enter_context(stores.first.stop())
            revision, written_at = stores.write_key("only in the second"), time.monotonic()
            wait_until(lambda: stores.find_newest_revision() == revision, 60)
            with stores.second.stop():
                first_outage.close()
                unreachable_s = time.monotonic() - written_at
                (cluster,) = stores.product.json("status", "--fresh", exit_code=3)["clusters"]
                assert cluster["rpo_now"]["most_s"] >= unreachable_s
