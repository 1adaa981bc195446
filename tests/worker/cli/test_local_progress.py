"""`snapshots pull` and `import` show their steps, bytes and times as operations do, and JSON stays clean."""

import json
import re
import sys
from pathlib import Path

import pytest

from tests.support.backup.backup_steps import dump_snapshot, filled_cluster
from tests.support.cli.in_process_cli import InProcessCli
from worker.cli.common.local_progress import LineProgress, LocalProgress

pytestmark = pytest.mark.slow

DONE = r"done     {} \(here\), [\d.]+ s"


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> InProcessCli:
    return InProcessCli(tmp_path, capsys)


def import_file(cli: InProcessCli, file: Path) -> tuple[int, str, str]:
    return cli("snapshots", "import", str(file), "demo", "--cluster-id", "abc123", "--etcd-version", "3.6.14")


def store_snapshot(cli: InProcessCli) -> str:
    (file := cli.root / "saved.db").write_bytes(dump_snapshot(filled_cluster()))
    return re.findall(r"demo/\S+", import_file(cli, file)[1])[0]


def test_pull_prints_its_step_with_time_and_bytes_without_a_terminal(cli: InProcessCli) -> None:
    file = cli.root / "pulled.db"
    code, out, _ = cli("snapshots", "pull", store_snapshot(cli), str(file))
    assert (code, out.count("Fetch and verify the snapshot")) == (0, 1)
    assert re.search(DONE.format("Fetch and verify the snapshot") + r", [\d.]+ KiB written", out)


def test_import_prints_a_line_for_each_step_without_a_terminal(cli: InProcessCli) -> None:
    (file := cli.root / "saved.db").write_bytes(dump_snapshot(filled_cluster()))
    _, out, _ = import_file(cli, file)
    assert re.findall(DONE.format("(.*)"), out) == [
        "Check the file",
        "Stream the snapshot into the store",
        "Read the snapshot back and compare it",
        "Publish the manifest",
    ]


def test_import_of_damaged_file_shows_the_step_that_failed(cli: InProcessCli) -> None:
    (file := cli.root / "broken.db").write_bytes(b"no snapshot")
    code, out, _ = import_file(cli, file)
    assert code == 7
    assert out.splitlines()[-1].startswith("failed   Check the file (here)")


def test_pull_prints_only_the_object_for_json(cli: InProcessCli) -> None:
    code, out, err = cli("snapshots", "pull", store_snapshot(cli), str(cli.root / "pulled.db"), "-o", "json")
    assert (code, json.loads(out)["ok"], err) == (0, True, "")


@pytest.mark.parametrize(("terminal", "is_tree"), [("xterm", True), ("dumb", False)])
def test_pull_draws_the_step_tree_only_on_a_terminal_that_can_redraw(cli, monkeypatch, terminal, is_tree):
    monkeypatch.setenv("TERM", terminal)
    snapshot = store_snapshot(cli)
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setenv("NO_COLOR", "1")
    _, out, _ = cli("snapshots", "pull", snapshot, str(cli.root / "pulled.db"), "--verbose")
    assert ("✓  1 Fetch and verify the snapshot" in out) == is_tree
    assert ("done     Fetch" in out) != is_tree


def test_pull_to_an_existing_file_writes_no_bundle_and_starts_no_step(cli: InProcessCli) -> None:
    (file := cli.root / "there.db").write_text("mine")
    code, out, err = cli("snapshots", "pull", store_snapshot(cli), str(file), "--bundle", str(cli.root / "b.tar"))
    assert (code, out, file.read_text(), (cli.root / "b.tar").exists()) == (2, "", "mine", False)
    assert "already exists" in err


def test_byte_count_of_a_step_never_falls() -> None:
    progress = LocalProgress("IMPORT", {"stream": "Stream"}, "here")
    with progress.track_step("stream"):
        for text in ("40 MiB read", "8 MiB stored"):
            progress.report_activity(text)
    assert str(progress.activity) == "40.0 MiB read"


def test_long_step_is_reported_at_intervals_without_a_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    progress = LineProgress("PULL", {"fetch": "Fetch"}, "here")
    with progress.track_step("fetch"):
        for elapsed_s, text in ((9, ""), (11, ""), (40, ""), (42, "900 MiB read")):
            progress.report_activity(text)
            progress.show_long_step(progress.steps[0].started + elapsed_s)
    assert capsys.readouterr().out.splitlines()[:-1] == [
        "running  Fetch (here), 11 s so far",
        "running  Fetch (here), 42 s so far, 900 MiB read",
    ]


def test_pull_of_a_bare_cluster_name_mentions_latest(cli: InProcessCli) -> None:
    code, _, err = cli("snapshots", "pull", "demo", str(cli.root / "pulled.db"))
    assert (code, "write demo/latest for the newest usable backup" in err) == (2, True)
