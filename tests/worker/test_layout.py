"""`worker/cli/` has only commands, and services leave the terminal and the process to their callers.

`worker/service/ruff.toml` has the other rules for services.
"""

import ast
from collections.abc import Iterator

import typer

from tests.support.repository import ROOT
from worker.cli.app import COMMANDS, build_app

FORBIDDEN_IN_SERVICES = {"input", "SystemExit"}


def list_command_modules(group: typer.Typer) -> Iterator[str]:
    for command in group.registered_commands:
        yield command.callback.__module__
    for subgroup in group.registered_groups:
        yield from list_command_modules(subgroup.typer_instance)


def test_every_file_in_cli_defines_a_registered_command_or_group() -> None:
    app = build_app()
    modules = set(list_command_modules(app))
    groups = {each.name for each in app.registered_groups}
    names = {path.stem for path in (ROOT / "worker" / "cli").glob("*.py")} - {"__init__", "app"}
    assert sorted(name for name in names - groups if f"worker.cli.{name}" not in modules) == []


def test_command_line_loads_only_its_command_unless_it_needs_all() -> None:
    def list_commands(*words: str) -> list[str]:
        return sorted(typer.main.get_group(build_app(words)).commands)

    assert list_commands("replace-member", "demo") == ["replace-member"]
    assert list_commands() == list_commands("--config", "backup", "--state", "fail") == ["status"]
    assert list_commands("--config", "backup", "snapshots", "ls") == ["snapshots"]
    for words in (("help", "backup"), ("--help",), ("bakup",), ("-o", "json", "backup")):
        assert list_commands(*words) == sorted(COMMANDS)


def test_services_neither_ask_nor_exit() -> None:
    uses = [
        f"{path.relative_to(ROOT)}:{node.lineno}: {node.id}"
        for path in (ROOT / "worker" / "service").rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Name) and node.id in FORBIDDEN_IN_SERVICES
    ]
    assert uses == []
