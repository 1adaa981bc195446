"""A pytest plugin that writes the time and the result of each test to the file in `--result-log`."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

import pytest

ON_LAB = ("place", "lab")


@dataclass
class Result:
    """The time includes the fixtures, so the first test of a file has the start of its lab."""

    test: str
    time_s: float = 0
    failed: bool = False
    skipped: bool = False
    is_on_lab: bool = False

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
        result.is_on_lab = ON_LAB in report.user_properties

    def pytest_sessionfinish(self) -> None:
        self.path.write_text(json.dumps([asdict(each) for each in self.results.values()]))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--result-log", type=Path, required=True, help="the file for the results, as JSON")


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, "workerinput"):  # the first process gets the reports of all workers
        config.pluginmanager.register(ResultLog(config.getoption("result_log")))


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.get_closest_marker("lab"):  # the keywords of a report would also have the name of the folder `lab`
        item.user_properties.append(ON_LAB)


def read_results(path: Path) -> list[Result]:
    return [Result(**each) for each in json.loads(path.read_text())] if path.exists() else []
