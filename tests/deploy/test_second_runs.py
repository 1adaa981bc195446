"""`make test` names the lab tests that passed only in a second run."""

import pytest

from tests.support.second_runs import judge_second_runs


def format_listing(count: int) -> str:
    tests = "".join(f"tests/e2e/test_restore.py::test_{number}[a b]\n" for number in range(count))
    return f"run-last-failure: rerun previous {count} failures\n{tests}\n{count}/90 tests collected in 1.2s\n"


def test_run_without_repeated_test_says_so() -> None:
    assert judge_second_runs("") == ("make: no lab test needed a second run", 0)


@pytest.mark.parametrize(("count", "exit_code"), [(1, 0), (3, 0), (4, 1)])
def test_repeated_tests_are_named_and_fail_the_run_above_three(count: int, exit_code: int) -> None:
    text, code = judge_second_runs(format_listing(count))
    assert code == exit_code
    assert [line.strip() for line in text.splitlines() if "::" in line] == [
        f"tests/e2e/test_restore.py::test_{number}[a b]" for number in range(count)
    ]
