"""The follower in a real daemon, with a real etcd and real full backups."""

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from quorate.continuous.follower_state import FollowerState
from quorate.inventory.parser import parse_inventory
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.e2e.inventory_edits import trust_each_other
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import run_etcd
from tests.support.etcd.etcd_writer import EtcdWriter
from tests.support.waiting import wait_until
from worker.inventory_file import Settings
from worker.runtime.temporal_server import find_free_port, is_port_open
from worker.runtime.wiring import Wiring
from worker.state.daemon_notes import read_follower_states

pytestmark = [pytest.mark.server, pytest.mark.long]
CLUSTER = "demo"


@pytest.fixture
def writer(tmp_path: Path) -> Iterator[EtcdWriter]:
    with run_etcd("3.6", tmp_path / "etcd") as etcd:
        yield EtcdWriter(etcd.first)


def edit_backup(product: QuorateCli, **fields: Any) -> None:
    inventory = yaml.safe_load(product.config.read_text())
    inventory["clusters"][CLUSTER]["backup"].update(fields)
    product.config.write_text(yaml.safe_dump(inventory))


def install(home: Path, writer: EtcdWriter, temporal: dict[str, Any]) -> QuorateCli:
    product, key = install_for_one_member(home / CLUSTER, writer.member.target.url, temporal), AgeKeyFile(home)
    edit_backup(product, continuous="on", recipients=[key.recipient], identities=[key.reference], bundle="off")
    return product


def read_state(product: QuorateCli) -> FollowerState:
    return read_follower_states(product.state).get(CLUSTER, FollowerState(CLUSTER))


def read_logged(product: QuorateCli) -> dict[int, dict[bytes, bytes | None]]:
    """Read the only chain."""
    settings = Settings(product.config, parse_inventory(product.config.read_text(), "quorate.yaml"))
    log = Wiring(settings, "test").open_change_log(CLUSTER)
    (chain,) = log.read_index().chains
    return {
        each.revision: {change.key: change.value for change in each.changes}
        for each in log.read_transactions(chain.id, after=chain.base_revision)
    }


def test_daemon_logs_every_write_across_a_kill_a_reload_and_a_stop(tmp_path: Path, writer: EtcdWriter) -> None:
    product = install(tmp_path, writer, {})
    try:
        product.up()
        wait_until(lambda: read_state(product).has_backup, poll_s=0.2)
        revision = writer.write_keys(20)
        wait_until(lambda: read_state(product).stored_revision == revision, poll_s=0.2)

        writer.write_keys(5)
        product.kill("daemon")
        revision = writer.write_keys(5)
        product.up()
        wait_until(lambda: read_state(product).stored_revision == revision, poll_s=0.2)

        edit_backup(product, continuous={"every": "1h"})
        product.reload()
        revision = writer.write({b"/registry/leases/node": b"last"})
        wait_until(lambda: read_state(product).received_revision == revision, poll_s=0.2)
    finally:
        product.down()
    assert read_logged(product) == writer.journal
    assert not read_state(product).gaps
    assert len(list((product.state / "operations").glob("backup-*"))) == 1


@pytest.fixture
def temporal_server(temporal_binary: Path) -> Iterator[tuple[subprocess.Popen[bytes], dict[str, Any]]]:
    port = find_free_port()
    argv = [str(temporal_binary), "server", "start-dev", "--headless", "--port", str(port), "--log-level", "error"]
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL) as server:
        try:
            wait_until(lambda: is_port_open(port), poll_s=0.2)
            yield server, {"address": f"127.0.0.1:{port}"}
        finally:
            server.kill()


def test_log_goes_on_after_a_takeover_and_while_temporal_is_away(
    tmp_path: Path, writer: EtcdWriter, temporal_server: tuple[subprocess.Popen[bytes], dict[str, Any]]
) -> None:
    server, temporal = temporal_server
    first = install(tmp_path, writer, temporal)
    second = QuorateCli(first.lab, tmp_path / "other" / "quorate.yaml")
    second.config.parent.mkdir()
    inventory = yaml.safe_load(first.config.read_text())
    second.config.write_text(yaml.safe_dump({**inventory, "state_dir": str(second.state)}))
    trust_each_other(first, second)
    try:
        first.up()
        second.json("up", "--standby", "--detach")
        wait_until(lambda: read_state(first).has_backup, poll_s=0.2)
        writer.write_keys(5)
        assert not read_follower_states(second.state)

        os.kill(first.pid("daemon"), signal.SIGSTOP)
        try:
            revision = writer.write_keys(5)
            wait_until(lambda: read_state(second).stored_revision == revision, poll_s=0.2)
        finally:
            os.kill(first.pid("daemon"), signal.SIGCONT)
        wait_until(lambda: not read_follower_states(first.state), poll_s=0.2)

        server.send_signal(signal.SIGSTOP)
        wait_until(lambda: '"stopping"' in (second.state / "daemon.log").read_text(), poll_s=0.2)  # its lease ended
        revision = writer.write_keys(5)
        wait_until(lambda: read_state(second).stored_revision == revision, poll_s=0.2)
    finally:
        server.send_signal(signal.SIGCONT)
        first.down()
        second.down()
    assert read_logged(second) == writer.journal
