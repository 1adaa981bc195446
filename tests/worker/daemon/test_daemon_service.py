"""Which systemd unit owns a state directory, and when a restore may start a daemon."""

from pathlib import Path

import pytest

from tests.support.daemon.split_inventory import write_cluster_file, write_main_file
from tests.support.repository import ROOT
from worker.inventory_file import UnparsedSettings, load_settings
from worker.runtime.daemon_status import find_owning_unit, may_start_daemon

SHIPPED = (ROOT / "deploy/quorate.service").read_text()


@pytest.mark.parametrize(
    ("unit", "drop_in", "is_owner"),
    [
        (SHIPPED.replace("/etc/quorate/", "HOME/"), "", True),
        (SHIPPED.replace("/etc/quorate/", "HOME/other/"), "", False),
        (SHIPPED, "ExecStart=\nExecStart=/bin/quorate --config=HOME/quorate.yaml up", True),
        ("WorkingDirectory=HOME\nExecStart=/bin/quorate up", "", True),
        ('Environment="QUORATE_CONFIG=HOME/quorate.yaml"\nExecStart=/bin/quorate up', "", True),
        ("ExecStart=/bin/quorate --config HOME/quorate.yaml backup prod", "", False),
    ],
    ids=["shipped", "other-inventory", "drop-in", "working-directory", "variable", "no-daemon"],
)
def test_unit_owns_the_state_directory_of_its_inventory(
    tmp_path: Path, unit: str, drop_in: str, *, is_owner: bool
) -> None:
    (tmp_path / "quorate.yaml").write_text(f"state_dir: {tmp_path}/state\n")
    (tmp_path / "etcd-dr.service").write_text(unit.replace("HOME", str(tmp_path)))
    (tmp_path / "etcd-dr.service.d").mkdir()
    (tmp_path / "etcd-dr.service.d/own.conf").write_text(drop_in.replace("HOME", str(tmp_path)))
    settings = UnparsedSettings(tmp_path / "copy.yaml", tmp_path / "state")
    assert find_owning_unit(settings, (tmp_path, tmp_path / "missing")) == ("etcd-dr.service" if is_owner else "")


@pytest.mark.parametrize(("addition", "may_start"), [("", True), ("temporal: {address: '127.0.0.1:1'}\n", False)])
def test_daemon_is_started_only_with_the_embedded_server(tmp_path: Path, addition: str, *, may_start: bool) -> None:
    main = write_main_file(tmp_path)
    write_cluster_file(tmp_path, "prod")
    main.write_text(main.read_text() + addition)
    assert may_start_daemon(load_settings(main)) is may_start
