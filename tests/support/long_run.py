"""A pytest plugin for `make test-long`: run one part of the long tests, without those that passed on this very tree.

What passed is kept in the lab's cache, by commit and by whatever differs from it in the work tree.
"""

import hashlib
import subprocess
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

import pytest

from deploy.lab.cache import get_cache

ROOT = Path(__file__).parents[2]
KEPT_STATES = 20
WEIGHTS = {"kubeadm": 6, "lab": 3}  # of a test with this marker, beside one without


@dataclass(frozen=True)
class Part:
    number: int = 1
    of: int = 1

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read `2/8`."""
        number, _, of = text.partition("/")
        if not (number.isdecimal() and of.isdecimal() and 1 <= int(number) <= int(of)):
            raise ValueError(text)
        return cls(int(number), int(of))


def assign_files(weights: Mapping[str, int], parts: int) -> dict[str, int]:
    """Give each file, the heaviest first, to the part that has least; the tests of a file share a lab."""
    loads = dict.fromkeys(range(1, parts + 1), 0)
    assigned = {}
    for file, weight in sorted(weights.items(), key=lambda pair: (-pair[1], pair[0])):
        assigned[file] = min(loads, key=loads.__getitem__)
        loads[assigned[file]] += weight
    return assigned


def tree_state(root: Path) -> str:
    """Return the commit, and the digest of what differs from it."""
    commit = git(root, "rev-parse", "HEAD").decode().strip()
    digest = hashlib.sha256(git(root, "diff", "--binary", "HEAD"))
    for name in sorted(git(root, "ls-files", "--others", "--exclude-standard", "-z").split(b"\0")):
        path = root / name.decode()
        digest.update(name + b"\0" + (path.read_bytes() if path.is_file() else b""))
    return f"{commit[:12]}-{digest.hexdigest()[:12]}"


def git(root: Path, *words: str) -> bytes:
    return subprocess.run(["git", "-C", str(root), *words], capture_output=True, check=True).stdout


@dataclass
class Passed:
    """The ids of tests that passed in one state of the tree, a line each."""

    file: Path

    def read(self) -> frozenset[str]:
        return frozenset(self.file.read_text().splitlines()) if self.file.is_file() else frozenset()

    def add(self, test: str) -> None:
        self.file.parent.mkdir(parents=True, exist_ok=True)
        with self.file.open("a") as file:
            file.write(f"{test}\n")

    def forget_older(self) -> None:
        states = sorted(self.file.parent.glob("*"), key=lambda path: path.stat().st_mtime)
        for path in states[:-KEPT_STATES]:
            path.unlink(missing_ok=True)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", type=Part.parse, default=Part(), help="which part of the long tests to run, as 2/8")


def pytest_configure(config: pytest.Config) -> None:
    worker = getattr(config, "workerinput", None)
    state = worker["tree_state"] if worker else tree_state(ROOT)
    config.pluginmanager.register(LongRun(config, state, records=worker is None), "long-run")


class LongRun:
    """One process of pytest; of several, the one that was started by hand records what passed."""

    def __init__(self, config: pytest.Config, state: str, *, records: bool) -> None:
        self.config, self.state, self.records = config, state, records
        self.passed = Passed(get_cache() / "passed" / state)
        self.before = self.passed.read()
        self.failed: set[str] = set()

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: Any) -> None:
        node.workerinput["tree_state"] = self.state

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        weights = Counter[str]()
        for item in items:
            if item.get_closest_marker("long"):
                marked = (weight for name, weight in WEIGHTS.items() if item.get_closest_marker(name))
                weights[file_of(item)] += next(marked, 1)
        part = self.config.getoption("part")
        assigned = assign_files(weights, part.of)
        left_out = [
            item for item in items if assigned.get(file_of(item)) != part.number or item.nodeid in self.before
        ]
        self.config.hook.pytest_deselected(items=left_out)
        items[:] = [item for item in items if item not in set(left_out)]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not self.records:
            return
        if not report.passed:
            self.failed.add(report.nodeid)
        elif report.when == "teardown" and report.nodeid not in self.failed:
            self.passed.add(report.nodeid)

    def pytest_report_header(self) -> str:
        return f"long tests: {len(self.before)} passed before on this tree ({self.passed.file})"

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Nothing left to run is no failure."""
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK
        if self.records:
            self.passed.forget_older()


def file_of(item: pytest.Item) -> str:
    return item.nodeid.partition("::")[0]
