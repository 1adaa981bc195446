"""A detached daemon starts again after a reboot, unless that would let another account choose what runs."""

import os
import pwd
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.inventory.parser import parse_inventory
from tests.support.cluster.demo_cluster import INVENTORY
from worker.inventory_file import Settings
from worker.runtime.boot_unit import ENVIRONMENT_FILE, BootUnit
from worker.runtime.daemon_status import find_owning_unit
from worker.service.doctor.protection import check_unattended

PROGRAM = "/usr/bin/python3"
WEBHOOK = "notify: {webhooks: [{url: 'file:/hook'}]}\n"


def write_settings(folder: Path, addition: str = "") -> Settings:
    (folder / "state").mkdir(0o700, parents=True)
    text = INVENTORY.format(state=folder / "state", store="/store") + addition
    text = text.replace("{store: here}", "{store: here, schedule: on}")
    (folder / "quorate.yaml").write_text(text)
    return Settings(folder / "quorate.yaml", parse_inventory(text, "quorate.yaml"))


def build_unit(root: Path, folder: str = "site", addition: str = "", uid: int = os.geteuid()) -> BootUnit:
    account = pwd.struct_passwd(("kim", "x", uid, os.getegid(), "", "/home/kim", "/bin/sh"))
    (root / "run/systemd/system").mkdir(parents=True)
    (root / "var/lib/systemd/linger/kim").mkdir(parents=True)
    return BootUnit(write_settings(root / folder, addition), account, root)


def install(unit: BootUnit, **environment: str) -> None:
    unit.install([PROGRAM, "-m", "worker", "--config", str(unit.settings.path), "up"], environment)


def test_unit_is_enabled_until_it_is_removed(tmp_path: Path) -> None:
    unit = build_unit(tmp_path)
    install(unit)
    install(unit)
    assert (unit.link.read_text().count(f'ExecStart="{PROGRAM}"'), unit.explain_gap(PROGRAM)) == (1, "")
    unit.remove()
    assert (list(tmp_path.rglob("*.service")), "not enabled" in unit.explain_gap(PROGRAM)) == ([], True)


def test_unit_keeps_no_restore_from_starting_the_daemon(tmp_path: Path) -> None:
    unit = build_unit(tmp_path)
    install(unit)
    unit.path.write_text(unit.path.read_text().replace('"', ""))
    assert find_owning_unit(unit.settings, (unit.path.parent,)) == ""


def test_environment_is_private_and_has_no_credential(tmp_path: Path) -> None:
    unit = build_unit(tmp_path)
    install(unit, AWS_PROFILE="dr", AWS_SECRET_ACCESS_KEY="x", GITHUB_TOKEN="x", https_proxy='http://a:$"@proxy')
    path = unit.settings.state / ENVIRONMENT_FILE
    assert path.read_text() == 'AWS_PROFILE="dr"\nhttps_proxy="http://a:\\$\\"@proxy"\n'
    assert (path.stat().st_mode & 0o777, "proxy" in unit.path.read_text()) == (0o600, False)


@pytest.mark.parametrize(
    ("folder", "mode", "reason"), [("shared/site", 0o1777, "another account"), ("100%/site", 0o755, "cannot name")]
)
def test_unsafe_path_gets_no_unit(tmp_path: Path, folder: str, mode: int, reason: str) -> None:
    unit = build_unit(tmp_path, folder)
    (tmp_path / folder).parent.chmod(mode)
    install(unit)
    assert (list(tmp_path.rglob("*.service")), reason in unit.explain_gap(PROGRAM)) == ([], True)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file to any group")
@pytest.mark.parametrize(("gid", "is_safe"), [(0, True), (1000, True), (1001, False)])
def test_only_the_groups_of_root_and_of_the_account_may_write_to_the_program(tmp_path, gid, is_safe):
    unit = replace(build_unit(tmp_path), account=pwd.struct_passwd(("kim", "x", 1000, 1000, "", "/home/kim", "")))
    program = tmp_path / "python"
    program.touch()
    os.chown(program, 0, gid)
    program.chmod(0o775)
    assert ("another account" not in unit.explain_gap(str(program))) == is_safe


def test_account_without_lingering_is_told_the_command(tmp_path: Path) -> None:
    unit = build_unit(tmp_path, uid=os.geteuid() or 1000)
    install(unit)
    assert unit.link.parent == tmp_path / "home/kim/.config/systemd/user/default.target.wants"
    (tmp_path / "var/lib/systemd/linger/kim").rmdir()
    assert "sudo loginctl enable-linger kim" in unit.explain_gap(PROGRAM)


def test_secret_in_a_variable_is_named(tmp_path: Path) -> None:
    unit = build_unit(tmp_path, addition="notify: {deadman: 'env:URL'}\n")
    install(unit)
    assert "`notify.deadman`" in unit.explain_gap(PROGRAM)


@pytest.mark.parametrize(
    ("addition", "states"),
    [
        ("", ["WARN"]),
        (WEBHOOK, ["NOTE"]),
        (WEBHOOK.replace("{webhooks", "{deadman: 'file:/beat', webhooks"), []),
        ("metrics: {listen: '127.0.0.1:9642'}\n", []),
    ],
)
def test_doctor_warns_if_nobody_is_notified(tmp_path: Path, addition: str, states: list[str]) -> None:
    assert [each.state for each in check_unattended(write_settings(tmp_path, addition))] == states
