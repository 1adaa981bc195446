"""The Tab key offers names, in the order in which somebody looks for them, and never an error."""

from pathlib import Path

import pytest

from tests.support.cli.in_process_cli import AUDIT_RECORDS, Capture, InProcessCli
from worker.__main__ import run_command_line

pytestmark = pytest.mark.slow

OLD, NEW = "restore-01M8MTEGPE1PQFFZBR1VV98APX", "backup-01M8MTFAYM5RFTMDZ3GRPBQR92"


@pytest.fixture
def cli(tmp_path: Path, capsys: Capture) -> InProcessCli:
    return InProcessCli(tmp_path, capsys)


def offered(cli: InProcessCli, capsys: Capture, monkeypatch: pytest.MonkeyPatch, *words: str) -> list[str]:
    """As bash asks for it, with the cursor behind the last word."""
    typed = ("quorate", "--config", str(cli.config), *words)
    monkeypatch.setenv("_QUORATE_COMPLETE", "complete_bash")
    monkeypatch.setenv("COMP_WORDS", " ".join(typed))
    monkeypatch.setenv("COMP_CWORD", str(len(typed) - 1))
    with pytest.raises(SystemExit):
        run_command_line([])
    return capsys.readouterr().out.split()


@pytest.mark.parametrize(
    ("words", "names"),
    [
        (("inspect", "de"), ["demo"]),
        (("rollb",), ["rollback"]),
        (("--help-all", "rollb"), ["rollback"]),
        (("doctor", ""), ["demo"]),
        (("snapshots", "ls", "de"), ["demo"]),
        (("operations", "show", ""), [NEW, OLD]),
        (("report", "rest"), [OLD]),
        (("replace-member", "demo", ""), ["a", "b", "c"]),
        (("lay", "demo", "--node", ""), ["a", "b", "c"]),
        (("restore", "demo", "--from-member", ""), ["a", "b", "c"]),
        (("restore", "demo", "--from-kept", "rest"), [OLD]),
        (("snapshots", "show", "demo/l"), ["demo/latest"]),
        (("snapshots", "verify", "demo"), ["demo", "demo/latest"]),
    ],
)
def test_shell_completion_offers_names(
    cli: InProcessCli,
    capsys: Capture,
    monkeypatch: pytest.MonkeyPatch,
    words: tuple[str, ...],
    names: list[str],
) -> None:
    for operation in (OLD, NEW):
        cli.keep_trail(operation, *AUDIT_RECORDS)
    assert offered(cli, capsys, monkeypatch, *words) == names


def test_shell_completion_is_empty_for_unreadable_inventory(
    cli: InProcessCli,
    capsys: Capture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cli.config.write_text("colour: red")
    assert offered(cli, capsys, monkeypatch, "inspect", "") == []
