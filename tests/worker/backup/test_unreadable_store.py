"""A store that refuses us or hangs, and a key that cannot be read: no command takes that for a lack of backups."""

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.backup.s3_fault_proxy import Fault, run_fault_proxy
from tests.support.cli.in_process_cli import Capture, InProcessCli

pytestmark = pytest.mark.slow

REFUSED = Fault(status=403, code="SignatureDoesNotMatch")
LOOKING = [("plan", "restore", "demo"), ("snapshots", "ls", "demo"), ("snapshots", "show", "demo/latest")]


@pytest.fixture
def cli(tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> InProcessCli:
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    return InProcessCli(tmp_path, capsys)


@pytest.fixture
def refusing() -> Iterator[str]:
    with run_fault_proxy("http://127.0.0.1:1") as (endpoint, now):
        now.faults = lambda _: REFUSED
        yield endpoint


def kept_at(cli: InProcessCli, endpoint: str, secret: str = "wrong") -> InProcessCli:
    """With its backups in S3 there, and this secret in a file; no file for none."""
    file = cli.root / "secret"
    if secret:
        file.write_text(secret)
    keys = f"access_key: file:{file}, secret_key: file:{file}"
    text = cli.config.read_text().replace(
        f"directory: {cli.root}/store", f"s3: {{bucket: backups, endpoint: {endpoint}, {keys}}}"
    )
    cli.config.write_text(text)
    return cli


@pytest.mark.parametrize("words", [*LOOKING, ("restore", "demo", "--confirm", "demo")], ids=" ".join)
def test_store_that_refuses_login_is_quoted(cli: InProcessCli, refusing: str, words: tuple[str, ...]) -> None:
    code, _, output = kept_at(cli, refusing)(*words)
    assert code == 6
    assert "SignatureDoesNotMatch" in output
    assert "has no snapshot" not in output


@pytest.mark.parametrize("words", LOOKING, ids=" ".join)
def test_unreadable_store_key_is_named(cli: InProcessCli, words: tuple[str, ...]) -> None:
    code, _, output = kept_at(cli, "http://127.0.0.1:1", secret="")(*words)
    assert (code, f"file:{cli.root}/secret: No such file" in output) == (6, True)


def test_hanging_store_is_named_after_ten_seconds(cli: InProcessCli) -> None:
    with socket.create_server(("127.0.0.1", 0)) as hangs:
        code, _, output = kept_at(cli, f"http://127.0.0.1:{hangs.getsockname()[1]}")("plan", "restore", "demo")
    assert (code, "did not answer for 10 s" in output) == (6, True)


def test_status_shows_unknown_backups_for_unreadable_store(cli: InProcessCli, refusing: str) -> None:
    code, output, _ = kept_at(cli, refusing)()
    heading, row = (line.split("  ") for line in output.splitlines()[:2])
    row = dict(zip(filter(None, heading), map(str.strip, filter(None, row)), strict=True))
    assert (code, row["NEWEST BACKUP"], row["PROVED"]) == (3, "unknown", "unknown")
    assert "no backups" not in cli("inspect", "demo")[1]


@pytest.mark.parametrize("words", LOOKING[1:], ids=" ".join)
def test_unmounted_directory_store_is_unreachable_and_not_made_again(
    cli: InProcessCli, words: tuple[str, ...]
) -> None:
    cli.keep_snapshot()
    assert cli(*words)[0] == 0
    (cli.root / "store").rename(cli.root / "disk")
    code, _, error = cli(*words)
    assert (code, "its disk may not be mounted" in error) == (6, True)
    assert not (cli.root / "store").exists()
