"""A pytest plugin that lists the tests, runs a selection of them, and writes the time and the result of each."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

import pytest


@dataclass(frozen=True)
class ListedTest:
    id: str
    markers: Sequence[str] = ()

    @property
    def file(self) -> str:
        return self.id.partition("::")[0]


def group_by_file(tests: Iterable[ListedTest]) -> dict[str, list[ListedTest]]:
    by_file: dict[str, list[ListedTest]] = {}
    for test in tests:
        by_file.setdefault(test.file, []).append(test)
    return by_file


@dataclass
class Result:
    """The time includes the fixtures, so the first test of a file has the start of its lab."""

    test: str
    time_s: float = 0
    failed: bool = False
    skipped: bool = False
    has_ended: bool = False  # not if it has ended its worker
    skip_reason: str = ""

    @property
    def file(self) -> str:
        return self.test.partition("::")[0]


class ResultLog:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.results: dict[str, Result] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        result = self.results.setdefault(report.nodeid, Result(report.nodeid))
        result.time_s += report.duration
        result.failed |= report.failed
        result.skipped |= report.skipped
        if report.skipped and isinstance(report.longrepr, tuple):
            result.skip_reason = report.longrepr[2].removeprefix("Skipped: ")
        result.has_ended = report.when == "teardown"

    def pytest_sessionfinish(self) -> None:
        self.path.write_text(json.dumps([asdict(each) for each in self.results.values()]))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--listing", type=Path, help="the file for the ids of the tests with their markers, as JSON")
    parser.addoption("--selection", type=Path, help="a file with the ids of the tests to run, as JSON")
    parser.addoption("--result-log", type=Path, help="the file for the results, as JSON")


def pytest_configure(config: pytest.Config) -> None:
    # The first process gets the reports of all workers.
    if (path := config.getoption("result_log")) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(ResultLog(path))


@pytest.hookimpl(trylast=True)  # after pytest has ordered the tests by the labs that they share
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if path := config.getoption("listing"):
        path.write_text(json.dumps([(item.nodeid, [each.name for each in item.iter_markers()]) for item in items]))
    if path := config.getoption("selection"):
        selected = set(json.loads(path.read_text()))
        items[:] = [item for item in items if item.nodeid in selected]
        if missing := selected - {item.nodeid for item in items}:
            raise pytest.UsageError(f"these tests were listed, but are not found: {' '.join(sorted(missing))}")


def read_results(path: Path) -> list[Result]:
    return [Result(**each) for each in json.loads(path.read_text())] if path.exists() else []
