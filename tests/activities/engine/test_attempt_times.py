"""The time of a step is what a daemon has worked at it, not what has passed."""

from datetime import timedelta
from itertools import pairwise

from activities.engine.interceptors import AttemptTimes, to_application_error
from quorate.common.errors import CommandFailed, Refusal, Unreachable
from quorate.engine.step_budget import UNATTENDED_TIME, compute_step_budget_s


def test_step_time_includes_attempts_and_pauses() -> None:
    now = [0.0]
    budgets = AttemptTimes(lambda: now[0])
    spent = []
    for attempt in range(1, 5):
        spent.append(budgets.begin_attempt("a", attempt, 60))
        now[0] += 10
        spent.append(budgets.end_attempt("a", attempt))
        now[0] += 5
    assert spent == [0, 10, 15, 25, 30, 40, 45, 55]
    assert all(before <= after for before, after in pairwise(spent))


def test_long_server_outage_counts_as_ordinary_pause_in_step_time() -> None:
    now = [0.0]
    budgets = AttemptTimes(lambda: now[0])
    budgets.begin_attempt("a", 1, 60)
    budgets.end_attempt("a", 1)
    now[0] = 3600
    assert budgets.begin_attempt("a", 2, 60) == 5


def test_hanging_attempt_uses_only_its_own_share_of_step_time() -> None:
    now = [0.0]
    budgets = AttemptTimes(lambda: now[0])
    budgets.begin_attempt("a", 1, 60)
    now[0] = 3600
    assert budgets.begin_attempt("a", 2, 60) == 60
    now[0] += 1
    assert budgets.end_attempt("a", 1) == 60  # late, while the next one runs
    assert budgets.end_attempt("a", 2) == 61


def test_new_process_counts_a_pause_for_each_earlier_attempt() -> None:
    assert AttemptTimes().begin_attempt("a", 7, 60) == 30


def test_timeouts_of_the_released_version_keep_their_meaning() -> None:
    assert compute_step_budget_s(timedelta(seconds=150)) == 150
    assert compute_step_budget_s(UNATTENDED_TIME + timedelta(seconds=150)) == 150
    assert compute_step_budget_s(None) == float("inf")


def test_unforeseen_error_is_final_at_third_attempt() -> None:
    assert [to_application_error(IndexError("list index out of range"), n).non_retryable for n in (1, 2, 3)] == [
        False,
        False,
        True,
    ]
    assert to_application_error(KeyError("a"), 1).message == "KeyError: 'a'"


def test_unreachable_target_is_retried_until_step_time_is_over() -> None:
    assert not to_application_error(Unreachable("a"), 50).non_retryable
    assert to_application_error(Unreachable("a"), 2, timed_out=True).non_retryable
    assert to_application_error(CommandFailed("a"), 3).non_retryable
    assert to_application_error(Refusal("a"), 1).non_retryable


def test_activities_whose_last_attempt_failed_long_ago_are_forgotten() -> None:
    clock = [0.0]
    times = AttemptTimes(lambda: clock[0])
    times.begin_attempt("runs for days", 1, 60.0)
    for hour in range(100):
        clock[0] = hour * 3600.0
        times.begin_attempt(f"cancelled {hour}", 1, 60.0)
        times.end_attempt(f"cancelled {hour}", 1)
    assert set(times.by_activity) == {"runs for days", "cancelled 98", "cancelled 99"}


def test_attempts_that_succeed_too_late_use_up_the_step_time() -> None:
    now = [0.0]
    times, spent = AttemptTimes(lambda: now[0]), []
    for attempt in range(1, 4):
        spent.append(times.begin_attempt("a", attempt, 60))
        now[0] += 8
        times.end_attempt("a", attempt, is_final=True)
        now[0] += 2
    assert spent == [0, 10, 20]
    now[0] += 60
    times.begin_attempt("b", 1, 60)
    assert set(times.by_activity) == {"b"}
