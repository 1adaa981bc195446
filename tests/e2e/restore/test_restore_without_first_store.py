"""A real cluster is restored from its second S3 server while the first one is frozen."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from deploy.lab.lab import digest, load, wreck
from tests.support.e2e.etcd_keys import get_key, put_key
from tests.support.e2e.inventory_edits import temporary_fields
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.two_stores import StoreServer, run_store_server
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture
def first_store(bare: QuorateCli, tmp_path: Path) -> Iterator[StoreServer]:
    """Put a new server in front of the lab's store."""
    second = yaml.safe_load(bare.config.read_text())["clusters"][bare.cluster]["backup"]["store"]
    policy = {"store": "first", "copies": [second], "continuous": True}
    with (
        run_store_server(tmp_path / "first") as first,
        temporary_fields(bare, {"stores": {"first": first.settings}, "clusters": {bare.cluster: {"backup": policy}}}),
    ):
        yield first


def test_backup_moment_and_survivor_are_restored_while_the_first_store_is_frozen(
    bare: QuorateCli, first_store: StoreServer
) -> None:
    def find_moment() -> object:
        done = bare.run("snapshots", "verify", f"{bare.cluster}/latest", "--at", "latest", "-o", "json")
        return yaml.safe_load(done.stdout).get("revision")

    load(bare.lab, 8)
    wait_until(find_moment, 90)
    with first_store.freeze():
        put_key(bare, "in-the-second-store-only")
        backup, before = bare.json("backup", bare.cluster, exit_code=3), digest(bare.lab)
        put_key(bare, "in-its-log-only")
        wait_until(lambda: find_moment() == backup["revision"] + 1, 60)
        wreck(bare.lab, "quorum-loss")
        plan = bare.run("plan", "restore", bare.cluster, "--at", "latest").stdout
        assert "The store first cannot be read" in " ".join(plan.split())
        assert bare.restore("--at", "latest")["outcome"] == "restored"
        assert (digest(bare.lab), bool(get_key(bare, "in-its-log-only"))) == (before, True)
        wreck(bare.lab, "quorum-loss")
        assert bare.restore("--snapshot", backup["snapshot"])["outcome"] == "restored"
        assert get_key(bare, "in-the-second-store-only")
        assert not get_key(bare, "in-its-log-only")
        put_key(bare, "on-the-survivor")
        survivor = next(iter(bare.lab.nodes)).name
        reason = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
        taken = bare.restore("--from-member", survivor, *reason)
        assert (taken["outcome"], bool(get_key(bare, "on-the-survivor"))) == ("restored", True)

    def list_first_store() -> str:
        return bare.run("snapshots", "ls", bare.cluster, "--store", "first").stdout

    wait_until(lambda: f"{backup['snapshot']}  " in list_first_store(), 120)
