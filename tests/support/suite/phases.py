"""The phases of the test commands. The markers and the file of a test decide to which phase it belongs."""

from collections.abc import Iterable
from dataclasses import dataclass
from fnmatch import fnmatch

from tests.support.suite.plugin import ListedTest

# On two cores, without builds. The aim for `test-rest` is 30 minutes; until it is reached, the command may not grow.
BUDGETS_S = {"test": 12 * 60, "test-rest": 39 * 60}
# `make test` has all tests of these files but the long ones, and of the other files only the quick tests.
MAIN_FILES = (
    "tests/workflows/test_backup.py",
    "tests/workflows/test_restore.py",
    "tests/contracts/test_store.py",
    "tests/contracts/test_host.py",
    "tests/activities/adapters/test_ssh.py",
    "tests/released/*",
    "tests/journeys/test_systemd.py",
)


@dataclass(frozen=True)
class Phase:
    command: str
    title: str
    workers: int = 1
    divides_files: bool = False  # among the workers; the tests of a file that has a lab share it

    @property
    def name(self) -> str:
        return f"{self.command}, {self.title}"

    @property
    def options(self) -> tuple[str, ...]:
        # A new worker would get the file that has ended the former one, and hang in it again.
        by_file = ("loadfile", "--no-loadscope-reorder", "--max-worker-restart=0")
        spread = ("-n", str(self.workers), "--dist", *(("worksteal",) if self.divides_files else by_file))
        return spread if self.workers > 1 else ()


# Tests wait much, so there are more workers than cores. But one lab with kubelets keeps two cores busy.
MAIN_WITHOUT_LAB = Phase("test", "without a lab", 4, divides_files=True)
MAIN_ON_LAB = Phase("test", "on a lab")
REST_WITHOUT_LAB = Phase("test-rest", "without a lab", 5, divides_files=True)
REST_ON_LABS = Phase("test-rest", "on labs", 3)
REST_WITH_KUBELETS = Phase("test-rest", "on labs with kubelets")
LONG = Phase("test-long", "each file alone")
PHASES = (MAIN_WITHOUT_LAB, MAIN_ON_LAB, REST_WITHOUT_LAB, REST_ON_LABS, REST_WITH_KUBELETS, LONG)


def find_phase(test: ListedTest) -> Phase:
    if "long" in test.markers:
        return LONG
    if "kubeadm" in test.markers:
        return REST_WITH_KUBELETS
    is_main = any(fnmatch(test.file, pattern) for pattern in MAIN_FILES)
    if "lab" in test.markers:
        return MAIN_ON_LAB if is_main else REST_ON_LABS
    return MAIN_WITHOUT_LAB if is_main or {"server", "slow"}.isdisjoint(test.markers) else REST_WITHOUT_LAB


def select_phase(tests: Iterable[ListedTest], phase: Phase) -> list[ListedTest]:
    return [test for test in tests if find_phase(test) is phase]
