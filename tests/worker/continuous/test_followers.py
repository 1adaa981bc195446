"""The followers that the daemon builds from its inventory, with a real etcd and a real directory store."""

import asyncio
import time
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path
from statistics import median

import pytest

from quorate.backup.encryption_consent import UNENCRYPTED_LINE
from quorate.common.errors import Denied
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.daemon.edited_inventory import format_inventory
from tests.support.etcd.etcd_processes import run_etcd
from tests.support.etcd.etcd_writer import EtcdWriter
from tests.support.waiting import wait_until
from worker.daemon.continuous import run_followers
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring

pytestmark = pytest.mark.server
LOSS_S_MAX = 2.0  # the promise of the README


@pytest.fixture
def writer(tmp_path: Path) -> Iterator[EtcdWriter]:
    with run_etcd("3.6", tmp_path / "etcd") as etcd:
        yield EtcdWriter(etcd.first)


@pytest.fixture
async def wiring(tmp_path: Path, writer: EtcdWriter) -> AsyncIterator[Wiring]:
    """The wiring of an inventory with `continuous: on`, whose follower has begun its chain."""
    key, url = AgeKeyFile(tmp_path), writer.member.target.url
    stores = {name: {"directory": str(tmp_path / name)} for name in ("here", "second")}
    inventory = format_inventory(
        {"state_dir": str(tmp_path / "state"), "stores": stores},
        members=[{"name": "a", "host": "127.0.0.1", "peer_urls": [url], "client_urls": [url]}],
        backup={"continuous": "on", "recipients": [key.recipient], "identities": [key.reference]},
    )
    (tmp_path / "quorate.yaml").write_text(inventory)
    wiring = Wiring(load_settings(tmp_path / "quorate.yaml"), "daemon")
    async with run_followers(wiring, take_backup=lambda _: asyncio.sleep(0)):
        await asyncio.to_thread(wait_until, lambda: any(each.member for each in wiring.follower_states.values()), 60)
        yield wiring


def store_one_write(wiring: Wiring, writer: EtcdWriter) -> float:
    """Write a key, and return the seconds until the store has it."""
    log = wiring.open_change_log("demo")
    revision, began = writer.write_keys(1), time.monotonic()
    wait_until(lambda: any(each.last == revision for each in log.read_index().chains[0].segments), 60, poll_s=0.05)
    return time.monotonic() - began


def test_write_is_in_the_store_within_two_seconds_by_default(wiring: Wiring, writer: EtcdWriter) -> None:
    store_one_write(wiring, writer)  # a follower that has just begun flushes early, to look for a backup
    # A busy machine delays some writes, and a longer interval delays all of them.
    assert median(store_one_write(wiring, writer) for _ in range(5)) < LOSS_S_MAX


def test_stored_write_can_be_read_only_with_the_identity(wiring: Wiring, writer: EtcdWriter) -> None:
    store_one_write(wiring, writer)
    log = wiring.open_change_log("demo")
    (chain,) = log.read_index().chains
    assert [each.revision for each in log.read_transactions(chain.id, after=chain.base_revision)] == [*writer.journal]
    with pytest.raises(Denied):
        list(replace(log, identities=()).read_transactions(chain.id, after=chain.base_revision))


async def test_no_write_is_stored_unencrypted_without_consent(tmp_path: Path, writer: EtcdWriter) -> None:
    url = writer.member.target.url
    stores = {name: {"directory": str(tmp_path / name)} for name in ("here", "second")}
    inventory = format_inventory(
        {"state_dir": str(tmp_path / "state"), "stores": stores},
        members=[{"name": "a", "host": "127.0.0.1", "peer_urls": [url], "client_urls": [url]}],
        backup={"continuous": "on", "recipients": [], "identities": []},
    )
    (tmp_path / "quorate.yaml").write_text(inventory)
    wiring = Wiring(load_settings(tmp_path / "quorate.yaml"), "daemon")

    def is_refused() -> bool:
        return any(UNENCRYPTED_LINE in each.stuck_reason for each in wiring.follower_states.values())

    async with run_followers(wiring, take_backup=lambda _: asyncio.sleep(0)):
        writer.write_keys(1)
        await asyncio.to_thread(wait_until, is_refused, 20)
    assert not list(tmp_path.glob("*/_log/**/*"))
