"""Nothing that runs by itself, and no command that only looks, makes a real member scan or walk its index."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from activities.undelete.former_records import SnapshotListingClient
from deploy.lab.process import poll_until
from quorate.common.errors import Failed
from quorate.etcd.consistency_checks import SMALL_DATABASE_BYTES
from tests.support.cluster.addressed_cluster import Shell, open_shell
from tests.support.etcd.etcd_processes import EtcdProcess, make_programs
from tests.support.etcd.etcd_requests import measure_load, run_logging_etcd
from tests.support.etcd.etcd_writer import EtcdWriter

pytestmark = pytest.mark.server
READS_MAX = 1000  # of single keys; the follower reads the revision about once a second
KEY_COUNT = 3000
OVERRIDES = "--override-gate not-worth-it --override-gate single-member --reason test"


@pytest.fixture
def member(tmp_path: Path) -> Iterator[EtcdProcess]:
    """A member whose database is not small."""
    with run_logging_etcd(tmp_path / "etcd") as running:
        value = bytes(SMALL_DATABASE_BYTES // KEY_COUNT)
        for first in range(0, KEY_COUNT, 100):
            EtcdWriter(running).write({b"/app/%d/%d" % (first, number): value for number in range(100)})
        with running.at() as etcd:
            assert poll_until(lambda: etcd.look().db_in_use_bytes > SMALL_DATABASE_BYTES, 30)
        yield running


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    with open_shell(tmp_path / "home") as opened:
        opened.variables["PATH"] = str(make_programs("3.6"))
        yield opened


def wait_until_stored(shell: Shell, revision: int) -> None:
    assert poll_until(lambda: shell.read("snapshots verify main --at latest", 0, 2).get("revision") == revision, 60)


def test_daemon_and_looking_commands_ask_for_no_hash_and_no_range(member: EtcdProcess, shell: Shell) -> None:
    writer = EtcdWriter(member)
    with measure_load(member) as load:
        shell.type(f"quorate init {member.target.url} --store backups && quorate up --detach")
        good = writer.write({b"/app/0/1": b"good", b"/app/0/2": None})
        wait_until_stored(shell, good)
        shell.type("quorate down")
        # The end of the chain is compacted, so the follower can continue it only with a proof of the keys.
        writer.compact(writer.write({b"/app/new": b""}))
        shell.type("quorate up --detach")
        wait_until_stored(shell, writer.write({b"/app/0/1": b"bad"}))
        assert "log-gap" not in shell.list_findings()
        shell.type("quorate && quorate doctor && quorate changes main")
        maintenance = shell.read(f"maintain main {OVERRIDES} --dry-run")
        revert = shell.type(f"quorate revert main /app/0/1 --prefix /app/ --revision {good} --dry-run")
    assert (load.hashes, load.ranges) == (0, ())
    assert 0 < load.reads < READS_MAX
    assert "/app/0/1" in revert
    assert maintenance["plan"]["scans"]

    with measure_load(member) as load, member.at() as etcd:  # the measurement does notice both
        etcd.hash_kv(0)
        etcd.count("/app/")
    assert (load.hashes, len(load.ranges)) == (1, 1)


def test_snapshot_lists_the_same_keys_as_the_member(member: EtcdProcess, tmp_path: Path) -> None:
    writer = EtcdWriter(member)
    compacted = writer.write({b"/app/0/1": None, b"/app/0/2": b"again", b"/other": b""})
    last = writer.write({b"/app/0/1": b"back", b"/app/0/3": None})
    writer.compact(compacted)
    with member.at() as etcd, ExitStack() as files:
        spared = SnapshotListingClient(etcd, files, tmp_path, lambda _: None)
        with measure_load(member) as load:
            listed = [list(spared.list_keys(b"/app/", revision)) for revision in (compacted, last, 0)]
        assert listed == [list(etcd.list_keys(b"/app/", revision)) for revision in (compacted, last, 0)]
        assert (listed[0] != listed[1], load.ranges) == (True, ())
        with pytest.raises(Failed):
            spared.list_keys(b"/app/", compacted - 1)
        paged = [key.name.encode() for page in etcd.key_pages(last, 20) for key in page]
        assert paged == [*listed[1], b"/other"]
