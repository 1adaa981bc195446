"""What tests share lies in tests/support, so that each test module can be read, moved and deleted alone."""

import ast
import re
from pathlib import Path

TESTS = Path(__file__).parents[1]
IMPORT_STATEMENT = re.compile(r"^ *(import tests[\w.]*|from tests[\w.]* import (?:\([^)]*\)|.*))", re.MULTILINE)


def imported_modules(path: Path) -> set[str]:
    statements = IMPORT_STATEMENT.findall(path.read_text())  # parsing all tests takes seconds
    nodes = ast.parse("\n".join(statements)).body
    found = {alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names}
    for node in nodes:
        if isinstance(node, ast.ImportFrom) and node.module:
            found |= {node.module, *(f"{node.module}.{alias.name}" for alias in node.names)}
    return found


def is_test_module(module: str) -> bool:
    name = module.rpartition(".")[2]
    path = TESTS.parent / f"{module.replace('.', '/')}.py"
    return (name == "conftest" or name.startswith("test_")) and path.is_file()


def test_no_test_module_is_imported() -> None:
    released = TESTS / "released"  # never changed
    paths = [path for path in sorted(TESTS.rglob("*.py")) if released not in path.parents]
    assert len(paths) > 100
    imports = {str(path.relative_to(TESTS)): sorted(filter(is_test_module, imported_modules(path))) for path in paths}
    assert {name: modules for name, modules in imports.items() if modules} == {}
