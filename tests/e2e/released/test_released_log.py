"""The daemon of today sends the spool that a released version has left, and continues its chain."""

from base64 import b64encode
from pathlib import Path

import pytest
import yaml

from deploy.lab.spec import S3, Etcd, Lab
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.released.released_log import read_journal, serve_snapshot
from tests.support.released.sample_files import LOG_VERSIONS, PORT, rewrite_database, unpack_running_home
from tests.support.waiting import wait_until
from worker.state.daemon_notes import read_follower_states

pytestmark = [pytest.mark.server, pytest.mark.long]


@pytest.mark.parametrize("version", LOG_VERSIONS)
def test_spool_is_sent_and_the_chain_goes_on(version: str, temporal_binary: Path, tmp_path: Path) -> None:
    journal = read_journal(version)
    spooled = journal.revisions["spooled"]
    with unpack_running_home(version, "logged") as home, serve_snapshot(home / "member.db", tmp_path) as etcd:
        config, address = home / "quorate.yaml", etcd.url.removeprefix("http://")
        inventory = yaml.safe_load(config.read_text().replace(f"127.0.0.1:{PORT}", address))
        config.write_text(yaml.safe_dump(inventory | {"temporal": {"binary": str(temporal_binary)}}))
        for database in home.glob("state/temporal-*.db"):
            rewrite_database(database, {f"127.0.0.1:{PORT}": address})
        quorate = QuorateCli(Lab(str(config), (), Etcd((), "", "", ""), S3("", "", "", ""), None), config)
        chain = read_follower_states(quorate.state)["logged"].chain
        assert list(quorate.state.glob("spool/logged/*.seg"))
        etcd.call("kv/compaction", revision=str(spooled), physical=True)  # only the spool has the writes before it
        etcd.call("kv/put", key=b64encode(b"/today").decode(), value=b64encode(b"new").decode())
        try:
            quorate.up()
            wait_until(lambda: read_follower_states(quorate.state)["logged"].stored_revision > spooled, poll_s=0.1)
        finally:
            quorate.down()
        pulled = quorate.json("snapshots", "pull", "logged", "--at", "latest", str(tmp_path / "latest.db"))
        assert (pulled["moment"]["chain"], list(quorate.state.glob("spool/logged/*.seg"))) == (chain, [])
    with serve_snapshot(tmp_path / "latest.db", tmp_path / "latest") as etcd:
        added = {b"/today": (b"new", spooled + 1, spooled + 1, 1, 0)}
        assert etcd.read_records() == (spooled + 1, journal.states[spooled] | added)
