"""Every runbook says in one row what commands, reports and metrics need, and no condition tests its name."""

import ast
import re
from pkgutil import resolve_name

import pytest

from quorate.engine.options import Options, get_options_type
from quorate.engine.procedure import Procedure, load_procedure
from quorate.runbooks.table import RUNBOOK_BY_NAME, find_runbook, get_runbook, list_runbooks
from tests.support.repository import ROOT

# The keys of steps, the ids of ways to recover and some keys of YAML are spelled like runbooks.
OTHER_SUBJECT = re.compile(r"\b(id|key|step|way|section|default_source|subresource)\b")
FILES_WITH_NAMES = {
    "quorate/inventory/distributions.py": "the commands that the distributions have for the same work",
    "quorate/drill/scenario.py": "the grammar of scenarios, in which people write the names",
    "worker/cli/views/help_examples.py": "the help of the commands",
    "worker/console/charts.py": "the kinds of events",
    "worker/service/console/named_commands.py": "the command `report verify`",
}


@pytest.mark.parametrize("name", ["extract", "backup.due", "drill.due", "adopt", "", "unknown", "../restore"])
def test_names_that_are_no_runbook_are_not_found(name: str) -> None:
    assert find_runbook(name) is None


@pytest.mark.parametrize("runbook", list_runbooks(), ids=lambda runbook: runbook.name)
def test_success_exits_0_and_every_other_ending_does_not(runbook) -> None:
    assert get_runbook(runbook.name) is runbook
    assert [ending.exit_code == 0 for ending in runbook.endings] == [True] + [False] * (len(runbook.endings) - 1)
    assert len({ending.outcome for ending in runbook.endings}) == len(runbook.endings)


@pytest.mark.parametrize("runbook", list_runbooks(), ids=lambda runbook: runbook.name)
def test_code_that_a_row_names_exists(runbook) -> None:
    assert isinstance(load_procedure(runbook), Procedure)
    assert issubclass(get_options_type(runbook), Options)
    assert not runbook.early_gates or callable(resolve_name(runbook.early_gates))


def count_names(*nodes: ast.AST | None) -> int:
    """Count the names of runbooks and the prefixes of their ids, also inside a tuple, a list or a set."""
    values = [each for node in nodes for each in getattr(node, "elts", [node])]
    return sum(isinstance(each, ast.Constant) and str(each.value).rstrip("-") in RUNBOOK_BY_NAME for each in values)


def is_name_test(node: ast.AST) -> bool:
    """Tell whether the code compares something with a runbook's name, or is a list of names beside the table."""
    match node:
        case ast.Compare(comparators=[ast.Attribute(attr="runbooks")]):  # asks a list that follows from the rows
            return False
        case ast.Compare(left=left, comparators=[right]):
            has_name = count_names(left, right) or re.search(r"RUNBOOK\.name|^[A-Z]+_WORKFLOW$", ast.unparse(right))
            return bool(has_name) and not OTHER_SUBJECT.search(ast.unparse(left))
        case ast.Call(func=ast.Attribute(value=subject, attr="startswith"), args=[prefixes]):
            return count_names(prefixes) > 0 and not OTHER_SUBJECT.search(ast.unparse(subject))
        case ast.match_case(pattern=pattern):
            choices = pattern.patterns if isinstance(pattern, ast.MatchOr) else [pattern]
            return count_names(*(each.value for each in choices if isinstance(each, ast.MatchValue))) > 0
        case ast.Tuple(elts=values) | ast.List(elts=values) | ast.Set(elts=values) | ast.Dict(keys=values):
            return count_names(*values) >= max(2, len(values) / 2)
    return False


@pytest.mark.parametrize(
    "code",
    [
        'run.kind == "restore"',
        'kind not in {"drill", "import"}',
        "run.kind == BACKUP_WORKFLOW",
        'operation.startswith("thaw-")',
        'match name:\n    case "freeze" | "thaw": pass',
        'TITLES = {"scale": 1, "migrate": 2}',
    ],
)
def test_search_for_name_tests_finds_each_form(code: str) -> None:
    assert any(map(is_name_test, ast.walk(ast.parse(code))))


def test_no_condition_or_list_outside_the_table_has_the_name_of_a_runbook() -> None:
    has_name = re.compile(rf'"({"|".join(RUNBOOK_BY_NAME)})-?"|RUNBOOK\.name|_WORKFLOW')
    found = {
        str(path.relative_to(ROOT))
        for package in ("quorate", "activities", "workflows", "worker")
        for path in (ROOT / package).rglob("*.py")
        if has_name.search(text := path.read_text()) and any(map(is_name_test, ast.walk(ast.parse(text))))
    }
    assert found == FILES_WITH_NAMES.keys(), "ask an ability of the row in quorate/runbooks/table.py"
