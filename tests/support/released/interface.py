"""What scripts and files of users rely on, as this code has it: commands, settings, names, exit codes.

`python -m tests.support.released.interface DIRECTORY` writes it down. It is done once a release, at its commit.
"""

import json
import shutil
import sys
from collections.abc import Iterator
from enum import Enum
from pathlib import Path
from typing import Any

import yaml
from typer.main import get_command

from quorate.common.errors import list_error_kinds
from quorate.common.released_strings import RETIRED_GATE_IDS
from quorate.drill.scenario import ScenarioFile
from quorate.inventory.models import Inventory
from quorate.monitoring.metric_definitions import METRICS
from quorate.monitoring.metrics import list_outcomes
from quorate.restore import gates, replace_gates
from tests.support.cli.documented_answers import documented_exit_codes, documented_rows
from tests.support.repository import ROOT
from worker.cli.app import build_app
from worker.scenarios import list_shipped_scenarios

PROSE = {"description", "title", "examples"}


def commands() -> dict[str, Any]:
    """By its words, each command with its arguments in their order and its options by their longest name."""
    return dict(described(get_command(build_app()), "quorate"))


def described(command: Any, words: str) -> Iterator[tuple[str, Any]]:
    parameters = [each for each in command.params if each.name not in {"install_completion", "show_completion"}]
    yield (
        words,
        {
            "arguments": [parameter(each) for each in parameters if each.param_type_name == "argument"],
            "options": {
                max(each.opts, key=len): parameter(each) for each in parameters if each.param_type_name == "option"
            },
        },
    )
    for name, inner in getattr(command, "commands", {}).items():
        yield from described(inner, f"{words} {name}")


def parameter(found: Any) -> dict[str, Any]:
    """What is not said is false, empty or one; `choices` are there where only some words are taken."""
    default = found.default() if callable(found.default) else found.default
    annotation = found.type_descriptor.annotation
    choosing = isinstance(annotation, type) and issubclass(annotation, Enum)
    said = {
        "name": found.name,
        "spellings": sorted([*found.opts, *found.secondary_opts]),
        "default": default if isinstance(default, bool | int | float | list | None) else str(default),
        "required": found.required,
        "flag": getattr(found, "is_flag", False),
        "repeatable": getattr(found, "multiple", False),
        "number": annotation in {int, float},
        "choices": [str(each.value) for each in annotation] if choosing else [],
    }
    return {key: value for key, value in said.items() if value}


def schemas() -> dict[str, Any]:
    return {"inventory": bare(Inventory.model_json_schema()), "scenario": bare(ScenarioFile.model_json_schema())}


def bare(schema: Any) -> Any:
    """Without its prose; a field that is called `title` stays."""
    if isinstance(schema, list):
        return [bare(each) for each in schema]
    if not isinstance(schema, dict):
        return schema
    return {
        key: {name: bare(inner) for name, inner in value.items()} if key in {"properties", "$defs"} else bare(value)
        for key, value in schema.items()
        if key not in PROSE
    }


def alerts() -> dict[str, list[str]]:
    """The names of the alerts, by file."""
    files = {path.stem: yaml.safe_load(path.read_text()) for path in sorted(ROOT.glob("deploy/prometheus/*.yaml"))}
    return {
        name: sorted(rule["alert"] for group in rules["groups"] for rule in group["rules"] if "alert" in rule)
        for name, rules in files.items()
    }


def promised_answers() -> dict[str, dict[str, list[Any]]]:
    """By command, the words that docs/reference/json.md and the exit codes that exit-codes.md promise to scripts."""
    rows = documented_rows()
    return {
        command: {
            "fields": sorted({word for row in rows.get(command, ()) for word in row.words}),
            "exit_codes": codes,
        }
        for command, codes in documented_exit_codes().items()
    }


def names() -> dict[str, Any]:
    """Names that scripts, dashboards and rules compare with."""
    return {
        "metrics": {each.name: {"kind": each.kind, "labels": list(each.labels)} for each in METRICS},
        "outcomes": {kind: sorted(map(str, outcomes)) for kind, outcomes in list_outcomes().items()},
        "alerts": alerts(),
        "gates": sorted({*gates.RESTORE_GATE_IDS, *replace_gates.REPLACE_GATE_IDS, *RETIRED_GATE_IDS}),
        "exit_codes": {each.kind: each.exit_code for each in list_error_kinds()},
        "scenarios": sorted(list_shipped_scenarios()),
    }


def write(directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    for name, content in (
        ("commands", commands()),
        ("schemas", schemas()),
        ("names", names()),
        ("promised", promised_answers()),
    ):
        (directory / f"{name}.json").write_text(json.dumps(content, indent=1, ensure_ascii=False) + "\n")
    for path in list_shipped_scenarios().values():
        (directory / "scenarios").mkdir(exist_ok=True)
        shutil.copy(path, directory / "scenarios")


if __name__ == "__main__":
    write(Path(sys.argv[1]))
