"""The areas of `make test AREA=…`. An area is the name of a folder, in any part of `tests/`."""

from pathlib import PurePath

from tests.support.repository import ROOT
from tests.support.suite.plugin import ListedTest

# A stage of a journey, or any other test, is also in an area if its name has the area's name or one of these.
NAME_WORDS = {
    "backup": "protect",
    "continuous": "change_log moment destroyed",
    "engine": "passkey",
    "rolling": "is_replaced",
    "undelete": "revert commands_of_changes deleted_namespace",
}


def list_areas() -> list[str]:
    files = (str(path.relative_to(ROOT)) for path in ROOT.glob("tests/**/test_*.py"))
    return sorted({area for file in files for area in list_file_areas(file)})


def is_in_area(test: ListedTest, area: str) -> bool:
    words = (area, *NAME_WORDS.get(area, "").split())
    return area in list_file_areas(test.file) or any(word in test.id.partition("::")[2] for word in words)


def list_file_areas(file: str) -> list[str]:
    """List the folders of a file. In a folder that is not divided, `test_restore.py` is in `restore` too."""
    _, *folders, name = PurePath(file).parts
    subject = name.removeprefix("test_").removesuffix(".py")
    return [*folders, subject] if (ROOT / "quorate" / subject / "__init__.py").exists() else folders
