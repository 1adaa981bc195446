"""What is typed is kept: in the next command, for every command that asks, and wherever an option stands."""

import json
import shlex
from pathlib import Path
from typing import Any

import pytest

from quorate.common.advice import decode_advice
from quorate.common.errors import Detached
from tests.support.cli.in_process_cli import Capture, InProcessCli
from worker.__main__ import run_command_line
from worker.cli.common.context import CliContext, keep_store
from worker.cli.common.questions import ask_for_name

pytestmark = pytest.mark.slow

RESTORE = (
    ("restore", "demo", "--from-member", "a", "--override-gate", "quorum-healthy", "--reason", "it's ours; $HOME"),
    ("restore", "demo", "--snapshot", "demo/20261121T104500Z-25", "--without", "c"),
    ("restore", "demo", "--from-kept", "restore-1", "--powered-off", "b=pulled the plug", "--as", "kim"),
    ("restore", "demo", "--break-glass", "--incident", "INC-7", "--reason", "nobody is awake"),
)
OTHERS = (
    ("replace-member", "demo", "a"),
    ("replace-member", "demo", "--odd-one-out"),
    ("freeze", "demo", "--override-gate", "quorum-healthy", "--reason", "a wrong key"),
    ("thaw", "demo"),
    ("lay", "demo", "--node", "a", "--snapshot", "latest"),
)


@pytest.fixture
def cli(tmp_path: Path, capsys: Capture) -> InProcessCli:
    return InProcessCli(tmp_path, capsys)


@pytest.mark.parametrize("words", [*RESTORE, *OTHERS], ids=" ".join)
def test_next_command_repeats_typed_options_with_confirmation(cli: InProcessCli, words: tuple[str, ...]) -> None:
    code, _, output = cli(*words)
    following = output.rpartition("your decision: ")[2].splitlines()[0].strip()
    expected = ("quorate", "--config", str(cli.config), *words, "--confirm", "demo")
    assert (code, sorted(shlex.split(following))) == (2, sorted(expected))


def test_next_command_in_json_equals_printed_one(cli: InProcessCli) -> None:
    code, output = cli.json(*RESTORE[0])
    assert code == 2
    assert shlex.split(output["error"]["next"])[3:] == [*RESTORE[0], "--output", "json", "--confirm", "demo"]


def test_next_command_quotes_path_with_space(tmp_path: Path, capsys: Capture) -> None:
    home = tmp_path / "my files"
    home.mkdir()
    cli = InProcessCli(home, capsys)
    _, _, output = cli("thaw", "demo")
    assert shlex.split(output.rpartition("your decision: ")[2].splitlines()[0])[:3] == [
        "quorate",
        "--config",
        str(cli.config),
    ]


@pytest.mark.parametrize("words", [("operations", "ls"), ("drill", "ls"), ("keys", "ls", "demo")], ids=" ".join)
def test_output_option_is_accepted_before_and_after_command(cli: InProcessCli, words: tuple[str, ...]) -> None:
    behind = cli(*words, "-o", "json")
    before = cli("-o", "json", *words)
    assert before == behind
    assert json.loads(before[1])


def test_version_option_prints_version(capsys: Capture) -> None:
    assert run_command_line(["--version"]) == 0
    assert capsys.readouterr().out.startswith("quorate 0.")


@pytest.mark.parametrize("words", [(), ("restore",), ("report",), ("snapshots", "ls")], ids=" ".join)
def test_short_help_option_works_for_every_command(capsys: Capture, words: tuple[str, ...]) -> None:
    assert run_command_line([*words, "-h"]) == 0
    short: Any = capsys.readouterr().out
    assert run_command_line([*words, "--help"]) == 0
    assert short == capsys.readouterr().out


@pytest.mark.parametrize(
    "words",
    [("replace-member", "demo", "a2"), ("restore", "demo", "--from-member", "a2"), ("lay", "demo", "--node", "a2")],
)
def test_unknown_member_is_refused_before_confirmation(cli: InProcessCli, words: tuple[str, ...]) -> None:
    """Without a terminal the question for a confirmation would come next."""
    code, _, output = cli(*words)
    assert (code, "confirm" in output) == (2, False)
    assert "a2" in output
    assert "a, b, c" in output


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_inventory_and_scenario_saved_on_windows_are_read(cli: InProcessCli, encoding: str) -> None:
    for file, words in ((cli.config, ("config", "validate")), (cli.root / "mine.yaml", ("drill", "validate"))):
        if file != cli.config:
            file.write_bytes(Path("runbooks/drills/quorum-loss.yaml").read_bytes())
        file.write_bytes(file.read_text().encode(encoding))
        assert cli(*words, *([str(file)] if file != cli.config else []))[0] == 0


def test_inventory_in_code_page_is_refused_with_line_number(cli: InProcessCli) -> None:
    cli.config.write_bytes(f"# Zürich\n{cli.config.read_text()}".encode("cp1252"))
    code, _, output = cli("config", "validate")
    assert (code, "quorate.yaml:1: byte 0xfc is not UTF-8" in output) == (2, True)


def test_verify_all_option_needs_a_cluster(cli: InProcessCli) -> None:
    assert cli("snapshots", "verify", "demo/latest", "--all")[0] == 2
    assert cli("snapshots", "verify", "demo", "--all")[0] == 6, "there is no daemon"


def test_missing_subcommand_prints_help(capsys: Capture) -> None:
    code = run_command_line(["snapshots"])
    output = capsys.readouterr().err
    assert (code, output.startswith("Usage: quorate snapshots"), "error" in output) == (2, True, False)


def test_ctrl_c_at_confirmation_states_that_nothing_was_started(
    monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    def interrupted() -> str:
        raise KeyboardInterrupt

    monkeypatch.setattr("builtins.input", interrupted)
    with pytest.raises(Detached, match="^nothing was started$"):
        ask_for_name(CliContext(), "Replace a member of", "demo")
    assert "Replace a member of demo? Type its name to confirm" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("line", "added"),
    [
        ("quorate restore demo", " --store far"),
        ("quorate plan restore demo", " --store far"),
        ("quorate changes demo", " --store far"),
        ("quorate restore demo --store near", ""),
        ("quorate restore", ""),
        ("quorate plan thaw demo", ""),
        ("etcdutl restore demo", ""),
    ],
)
def test_advice_that_reads_a_store_keeps_the_typed_store(line: str, added: str) -> None:
    assert str(keep_store(decode_advice(line), "far")) == line + added
