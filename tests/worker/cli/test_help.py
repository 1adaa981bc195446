"""`--help`, `help`, `status` and `version`: every command has a group, whole sentences and a working example."""

import json
import re
import shlex
from collections.abc import Iterator
from itertools import permutations
from pathlib import Path
from typing import Any

import pytest
import typer

from tests.support.cli.documented_commands import commands, flags_of, root, unknown_words
from tests.support.cli.in_process_cli import Capture, InProcessCli
from worker.__main__ import run_command_line
from worker.cli.common.context import CliContext
from worker.cli.views.help_examples import EXAMPLES, GROUPS
from worker.cli.views.help_screen import describe_parameter, get_first_sentence, wrap_command


def walk_commands(command: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    yield path, command
    for name, inner in getattr(command, "commands", {}).items():
        yield from walk_commands(inner, f"{path} {name}".strip())


COMMANDS = dict(walk_commands(root()))
DESCRIPTIONS = {path: " ".join(each.help.split()) for path, each in COMMANDS.items()}
NEAR_TWINS = (
    ("cancel", "abort", "rollback"),
    ("retry", "skip"),
    ("approve", "accept", "adopt"),
    ("maintain", "defrag"),
    ("plan restore", "restore"),
    ("undelete", "revert", "snapshots extract"),
    ("undelete", "revert", "restore"),
    ("revert", "rollback"),
    ("snapshots extract", "snapshots browse", "snapshots pull"),
    ("status", "inspect", "doctor"),
    ("doctor", "preflight"),
    ("tidy", "snapshots prune"),
    ("replace-member", "restore"),
    ("replace-member", "start-member"),
    ("replace-member", "update-member"),
    ("replace-member", "lay"),
    ("start-member", "thaw"),
    ("scale", "migrate"),
    ("migrate", "update-member"),
    ("rotate-certificates", "rotate-authority"),
    ("keys new", "keys rotate"),
    ("backup", "schedule run-now"),
    ("down", "freeze"),
)
SENTENCES = re.compile(r"[A-Z][^;]* [^;]* [^;]*\.", re.DOTALL)


def parse_command_line(line: str, cli: CliContext | None = None) -> str:
    """Parse a line as the program does, without running it, and return the words of its command."""
    context = root().make_context("quorate", shlex.split(line)[1:], obj=cli)
    while words := [*getattr(context, "_protected_args", ()), *context.args]:
        name, command, rest = context.command.resolve_command(context, words)
        context = command.make_context(name, rest, parent=context)
    return " ".join(context.command_path.split()[1:])


def render_screen(path: str) -> str:
    context = typer.Context(root(), info_name="quorate", help_option_names=["-h", "--help"])
    for word in path.split():
        context = typer.Context(context.command.commands[word], info_name=word, parent=context)  # type: ignore[attr-defined]
    return context.get_help()


def list_terms_by_heading(screen: str) -> dict[str, list[str]]:
    """Return the commands or the long options that stand below each heading."""
    sections = re.findall(r"^(\w[\w ]*):\n((?: .*\n?)+)", screen, re.MULTILINE)
    return {heading: re.findall(r"^  (?:-\w, )?([\w-]+)", body, re.MULTILINE) for heading, body in sections}


def test_main_help_shows_twelve_commands_on_one_screen(capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    assert run_command_line(["--help"]) == 0
    screen = capsys.readouterr().out
    names = [name for each in list_terms_by_heading(screen).values() for name in each]
    assert (names[:2], len(names)) == (["init", "up"], 12)
    assert len(screen.splitlines()) <= 24
    assert "`quorate --help-all`" in screen


@pytest.mark.parametrize("line", ["--help-all", "-c nowhere.yaml --help-all", "--help-all restore"])
def test_help_all_lists_every_command_and_global_option(capsys: Capture, line: str) -> None:
    assert run_command_line(line.split()) == 0
    screen = capsys.readouterr().out
    terms = list_terms_by_heading(screen)
    groups = ["Set up", "Every day", "In an incident", "Steer an operation", "Change a cluster"]
    assert list(terms) == [*groups, "Examples", "Options without a command", "Other options"]
    assert sorted(name for group in groups for name in terms[group]) == sorted(root().commands)
    assert flags_of(root()) <= set(re.findall(r"[\w-]+", screen))
    assert max(map(len, screen.splitlines())) <= 80


def test_typo_leads_to_command_that_main_help_leaves_out(capsys: Capture) -> None:
    assert run_command_line(["rolback"]) == 2
    assert "rollback" in capsys.readouterr().err


def test_every_own_option_of_init_is_in_a_group() -> None:
    terms = list_terms_by_heading(render_screen("init"))
    assert terms["Other options"] == ["--as", "--output", "--verbose", "--help"]
    assert {"--identity", "--certificate"} <= set(terms["SSH"])
    assert {"--ca", "--cert", "--key"} <= set(terms["etcd and Kubernetes"])


@pytest.mark.parametrize(
    ("line", "is_verbose"),
    [
        ("restore prod", False),
        ("--verbose", True),
        ("--verbose restore prod", True),
        ("restore prod --verbose", True),
        ("snapshots --verbose ls prod", True),
        ("report --verbose latest", True),
        ("undelete prod --prefix --verbose", False),
    ],
)
def test_verbose_works_before_and_after_every_command(line: str, is_verbose: bool) -> None:
    cli = CliContext()
    parse_command_line(f"quorate {line}", cli)
    assert cli.style.is_verbose is is_verbose
    assert [path for path, command in COMMANDS.items() if "--verbose" not in flags_of(command)] == []


def test_near_twins_name_each_other() -> None:
    pairs = [pair for twins in NEAR_TWINS for pair in permutations(twins, 2)]
    assert [(one, other) for one, other in pairs if f"`quorate {other}" not in DESCRIPTIONS[one]] == []


def test_descriptions_name_only_commands_that_exist() -> None:
    assert [line for text in DESCRIPTIONS.values() for line in commands(text) if unknown_words(line)] == []


@pytest.mark.parametrize("path", GROUPS)
def test_every_command_is_in_exactly_one_group(path: str) -> None:
    assert sorted(name for names in GROUPS[path].values() for name in names) == sorted(COMMANDS[path].commands)


def test_every_command_has_an_example() -> None:
    assert {path for path, examples in EXAMPLES.items() if examples} == set(COMMANDS)


def test_every_example_parses_and_runs_its_own_command() -> None:
    parsed = [(path, parse_command_line(line)) for path, examples in EXAMPLES.items() for _, line in examples]
    assert [(path, runs) for path, runs in parsed if path and not f"{runs} ".startswith(f"{path} ")] == []


@pytest.mark.parametrize("line", ["quorate restore", "quorate restore prod --nosuch", "quorate snapshots list"])
def test_wrong_example_does_not_parse(line: str) -> None:
    with pytest.raises(typer.TyperException):
        parse_command_line(line)


def test_long_example_is_continued_as_in_a_shell() -> None:
    line = 'quorate restore prod --from-member etcd-1 --powered-off etcd-3="switched off"'
    wrapped = wrap_command(line, 50)
    assert (len(wrapped.splitlines()), shlex.split(wrapped.replace("\\\n", ""))) == (2, shlex.split(line))


def test_every_command_has_a_short_first_sentence() -> None:
    summaries = {path: get_first_sentence(each.help) for path, each in COMMANDS.items() if path}
    assert {path: text for path, text in summaries.items() if len(text) > 80 or not SENTENCES.fullmatch(text)} == {}


def test_every_option_and_argument_is_explained_in_sentences() -> None:
    unexplained = {
        (path, each.name): each.help
        for path, command in COMMANDS.items()
        for each in command.params
        if not each.help or not SENTENCES.fullmatch(describe_parameter(each))
    }
    assert unexplained == {}


def test_every_screen_fits_80_columns_without_a_cut(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    lines = [line for path in COMMANDS for line in render_screen(path).splitlines()]
    assert [line for line in lines if len(line) > 80 or re.search(r"\w\.\.\.$", line)] == []


@pytest.mark.parametrize("words", [(), ("restore",), ("snapshots",), ("snapshots", "ls")], ids=" ".join)
def test_help_command_prints_the_same_as_help_option(capsys: Capture, words: tuple[str, ...]) -> None:
    assert run_command_line(["help", *words]) == 0
    printed = capsys.readouterr().out
    assert run_command_line([*words, "--help"]) == 0
    assert (printed, "Examples:\n" in printed) == (capsys.readouterr().out, bool(words))


@pytest.mark.parametrize(
    ("words", "following"),
    [("restor", "restore"), ("snapshots verfy", "snapshots verify"), ("restore prod", "restore")],
)
def test_help_for_unknown_command_leads_to_the_nearest_one(capsys: Capture, words: str, following: str) -> None:
    assert run_command_line(["help", *words.split()]) == 2
    assert capsys.readouterr().err.endswith(f"next: quorate help {following}\n")


def test_version_command_prints_text_and_json(capsys: Capture) -> None:
    assert run_command_line(["--version"]) == 0
    text = capsys.readouterr().out
    assert (run_command_line(["version"]), capsys.readouterr().out) == (0, text)
    assert run_command_line(["version", "-o", "json"]) == 0
    assert text.startswith(f"quorate {json.loads(capsys.readouterr().out)['version']}")


@pytest.mark.slow
def test_status_shows_the_same_as_no_command(tmp_path: Path, capsys: Capture) -> None:
    cli = InProcessCli(tmp_path, capsys)
    assert cli("status") == cli()
    code, output = cli.json("status")
    assert (code, [each["cluster"] for each in output["clusters"]]) == (3, ["demo"])


@pytest.mark.skipif(Path("/etc/quorate/quorate.yaml").exists(), reason="this machine has an inventory")
def test_directory_without_inventory_leads_to_init(
    tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("QUORATE_CONFIG", raising=False)
    assert run_command_line([]) == 2
    assert "\nnext: quorate init USER@HOST --store " in capsys.readouterr().err
