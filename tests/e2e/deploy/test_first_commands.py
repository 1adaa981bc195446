"""A new inventory: whoever follows the last line on the screen has a daemon and a backup."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.e2e.next_commands import follow_next_lines, format_session
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import run_etcd

pytestmark = pytest.mark.server


@pytest.fixture
def quorate(tmp_path: Path, temporal_binary: Path) -> Iterator[QuorateCli]:
    with run_etcd("3.6", tmp_path / "etcd") as etcd:
        product = install_for_one_member(tmp_path / "demo", etcd.first.target.url, {"binary": str(temporal_binary)})
        try:
            yield product
        finally:
            product.down()


@pytest.mark.long
def test_next_lines_lead_from_new_inventory_to_backup(quorate: QuorateCli) -> None:
    trail = follow_next_lines(quorate, steps=3)
    typed = [each.command.partition("  #")[0] for each in trail]
    assert typed[:3] == ["quorate", "quorate up --detach", "quorate backup demo"], format_session(trail)
    assert [each.exit_code for each in trail[1:3]] == [0, 0], format_session(trail)
    (backup,) = quorate.json("snapshots", "ls", "demo")["snapshots"]
    assert backup["outcome"] == "verified"
