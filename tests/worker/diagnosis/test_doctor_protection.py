"""`quorate doctor` warns until backups are protected, and each warning ends when its lines are pasted."""

import asyncio
import shlex
import subprocess
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from activities.adapters.stores.location import locate_directory, locate_endpoint
from quorate.cluster.state import ClusterState
from quorate.inventory.parser import parse_inventory
from tests.support.backup.signing import SIGNING_KEY
from tests.support.cluster.demo_cluster import INVENTORY, etcd_status, inventory, node
from worker.cli.views.doctor import render_junit
from worker.inventory_file import Settings
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import DoctorCheck, InventoryLine
from worker.service.doctor.machine import check_daemon
from worker.service.doctor.node import check_etcd
from worker.service.doctor.protection import check_protection
from worker.service.doctor.run import check_backups, get_doctor_exit_code

OWN_VALUES = {"BUCKET": "backups", "REGION": "eu-west-1", "SANDBOX_ADDRESS": "127.0.0.9"}
PROTECTIONS = ("schedule", "encryption", "offsite", "retention", "proof")


class Installation:
    def __init__(self, root: Path, **backup: object) -> None:
        (root / "store").mkdir()
        self.path = root / "quorate.yaml"
        self.document: dict[str, Any] = yaml.safe_load(INVENTORY.format(state=root / "state", store=root / "store"))
        self.document["clusters"]["demo"]["backup"] |= backup

    def check(self) -> dict[str, DoctorCheck]:
        settings = Settings(self.path, parse_inventory(yaml.safe_dump(self.document), "quorate.yaml"))
        keys = check_backups(Wiring(settings, "cli"), "demo", settings.get_cluster("demo"))
        return {each.id: each for each in (*keys, *asyncio.run(check_protection(settings, "demo")))}

    def paste(self, lines: Iterable[InventoryLine]) -> None:
        for each in lines:
            mapping, text = self.document, each.line
            for key in each.under.split("."):
                mapping = mapping[key]
            for placeholder, value in OWN_VALUES.items():
                text = text.replace(placeholder, value)
            mapping |= yaml.safe_load(text) or {}

    def create_key(self) -> None:
        """Run the command that the warning names."""
        command = self.check()["encryption"].additions[0].line.rpartition("PUBLIC_KEY: ")[2]
        subprocess.run(shlex.split(command), check=True)


@pytest.mark.parametrize(
    ("check", "backup"),
    [
        *((each, {}) for each in PROTECTIONS),
        ("schedule", {"every": "1s"}),
        ("schedule", {"schedule": {"every": "99999w"}}),
        ("encryption", {"bundle": {"ca_keys": True, "unencrypted": "private keys may lie there for all to read"}}),
        ("retention", {"schedule": "on", "retention": {"keep_within": 90}}),
        ("retention", {"retention": {"daily": 7}}),
    ],
)
def test_warning_ends_when_its_lines_are_pasted(tmp_path: Path, check: str, backup: dict[str, object]) -> None:
    installation = Installation(tmp_path, **backup)
    if check == "encryption":
        installation.create_key()
    warning = installation.check()[check]
    assert warning.state == "WARN"
    installation.paste(warning.additions)
    assert installation.check()[check].state == "OK"


def test_all_suggested_lines_fit_into_one_inventory(tmp_path: Path) -> None:
    installation = Installation(tmp_path)
    installation.create_key()
    installation.paste([line for each in installation.check().values() for line in each.additions])
    assert {installation.check()[each].state for each in PROTECTIONS} == {"OK"}


def test_warnings_fail_neither_exit_code_nor_junit(tmp_path: Path) -> None:
    checks = list(Installation(tmp_path).check().values())
    assert {each.id for each in checks if each.is_warning} == set(PROTECTIONS)
    assert get_doctor_exit_code(checks) == 0
    report = render_junit(checks, str)
    assert ('failures="0"' in report, "<failure" in report, "schedule: on" in report) == (True, False, True)


def test_line_for_untrusted_key_keeps_other_keys(tmp_path: Path) -> None:
    installation = Installation(tmp_path)
    installation.document["clusters"]["demo"]["trust"] = [SIGNING_KEY.public_key]
    failure = installation.check()["signing"]
    assert failure.state == "FAIL"
    installation.paste(failure.additions)
    assert installation.check()["signing"].state == "OK"
    assert SIGNING_KEY.public_key in installation.document["clusters"]["demo"]["trust"]


@pytest.mark.parametrize(
    ("endpoint", "is_remote"),
    [
        ("", True),
        ("https://s3.example.com", True),
        ("http://127.0.0.2:9000", False),
        ("http://[::1]:9000", False),
        ("http://LOCALHOST:9000", False),
    ],
)
def test_s3_server_on_loopback_is_this_machine(endpoint: str, is_remote: bool) -> None:
    assert locate_endpoint(endpoint).is_remote is is_remote


@pytest.mark.parametrize(
    ("mount", "is_remote"),
    [
        ("", False),
        ("/dev/sdb1 /srv/my\\040backups xfs rw 0 0", False),
        ("nas:/export /srv/my\\040backups nfs4 rw 0 0", True),
        ("nas:/export /srv/my nfs4 rw 0 0", False),
        ("systemd-1 /srv autofs rw 0 0\n//nas/share /srv cifs rw 0 0", True),
        ("kim@nas:/data /srv fuse.sshfs rw 0 0", True),
        ("localhost:/export /srv nfs rw 0 0", False),
        ("share /srv virtiofs rw 0 0", None),
        ("other /srv fuse.other rw 0 0", None),
    ],
)
def test_only_network_file_system_is_off_this_machine(mount: str, is_remote: bool | None) -> None:
    mounts = f"/dev/sda1 / ext4 rw 0 0\n{mount}"
    assert locate_directory("/srv/my backups/etcd", mounts).is_remote is is_remote


@pytest.mark.parametrize("trouble", [{"leader": ""}, {"alarms": (("1", "NOSPACE"),)}])
def test_member_that_answers_but_cannot_write_is_a_warning(tmp_path: Path, trouble: dict[str, Any]) -> None:
    seen = ClusterState(nodes={}, etcd={"a": replace(etcd_status("1"), **trouble)})
    assert check_etcd(inventory(tmp_path).clusters["demo"], node("a"), seen).state == "WARN"


def test_missing_daemon_is_a_warning(tmp_path: Path) -> None:
    check = asyncio.run(check_daemon(Settings(tmp_path / "quorate.yaml", inventory(tmp_path))))
    assert (check.state, str(check.advice)) == ("WARN", "quorate up --detach")


@pytest.mark.parametrize(("drill", "is_proof"), [({"schedule": {"every": "1d"}}, True), ({}, False)])
def test_only_a_scheduled_drill_in_the_sandbox_counts_as_a_regular_proof(tmp_path, drill, is_proof):
    installation = Installation(tmp_path)
    scenarios = {"restore-sandbox": {"within": "2d", **drill}}
    installation.document["clusters"]["demo"] |= {
        "sandbox": {"host": "127.0.0.9"},
        "drills": {"scenarios": scenarios},
    }
    assert ("scheduled drill restore-sandbox" in installation.check()["proof"].evidence) == is_proof
