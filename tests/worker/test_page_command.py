"""Every page that a finding, an alert or a runbook names is printed by its name, also of an installed product."""

import json
import os
import subprocess
import sys

import pytest

from tests.support.repository import ROOT
from worker.__main__ import answer

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("name", "file"),
    [
        ("EtcdFsyncSlow", "alerts/EtcdFsyncSlow.md"),
        ("etcdfsyncslow", "alerts/EtcdFsyncSlow.md"),
        ("runbooks/alerts/EtcdFsyncSlow.md", "alerts/EtcdFsyncSlow.md"),
        ("replace-member", "replace-member.md"),
    ],
)
def test_page_is_printed_by_name_or_path(capsys: pytest.CaptureFixture[str], name: str, file: str) -> None:
    assert answer(["page", name]) == 0
    assert capsys.readouterr().out == (ROOT / "runbooks" / file).read_text().rstrip() + "\n"


def test_distributions_page_names_backup_commands_for_talos(capsys: pytest.CaptureFixture[str]) -> None:
    assert answer(["page", "distributions"]) == 0
    talos = capsys.readouterr().out.partition("**Talos.**")[2]
    assert "talosctl -n NODE etcd snapshot snapshot.db\nquorate snapshots import snapshot.db " in talos


def test_page_list_contains_every_page(capsys: pytest.CaptureFixture[str]) -> None:
    assert answer(["page"]) == 0
    assert sorted(capsys.readouterr().out.split()) == sorted(path.stem for path in (ROOT / "runbooks").rglob("*.md"))


def test_unknown_page_suggests_similar_names(capsys: pytest.CaptureFixture[str]) -> None:
    assert answer(["page", "EtcdFsyncSlw", "-o", "json"]) == 2
    said = json.loads(capsys.readouterr().out)["error"]
    assert ("similar: EtcdFsyncSlow" in said["message"], said["next"]) == (True, "quorate page")


def test_page_is_escaped_for_ascii_locale() -> None:
    """As under some crons."""
    environment = {**os.environ, "PYTHONIOENCODING": "ascii"}
    command = [sys.executable, "-m", "worker", "page", "restore"]
    completed = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, cwd=ROOT)
    assert (completed.returncode, completed.stderr) == (0, "")
    assert completed.stdout.isascii()
