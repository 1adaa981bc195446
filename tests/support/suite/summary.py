"""The end of a run of tests: where the time went, which tests needed a second run, and whether the run has passed."""

from collections import Counter
from collections.abc import Sequence

from tests.support.suite.plugin import ListedTest, Result, group_by_file
from tests.support.suite.runs import BatchRun

SLOWEST_FILES = 10
SECOND_RUNS_MAX = 3  # files


def list_slowest_files(runs: Sequence[BatchRun]) -> list[tuple[str, float]]:
    times_s = Counter[str]()
    for result in (each for run in runs for each in run.results):
        times_s[result.file] += result.time_s
    return times_s.most_common(SLOWEST_FILES)


def list_repeated_tests(runs: Sequence[BatchRun]) -> list[Result]:
    """Return the tests whose failure has led to a second run."""
    return [result for run in runs if run.second_results for result in run.results if result.failed]


def list_failures(runs: Sequence[BatchRun]) -> list[str]:
    """Return the reasons why the whole run fails."""
    failures = [f"the phase '{run.name}' has failed" for run in runs if not run.passed]
    if (files := len({each.file for each in list_repeated_tests(runs)})) > SECOND_RUNS_MAX:
        failures.append(f"tests of {files} files needed a second run; at most {SECOND_RUNS_MAX} are accepted")
    return failures


def format_summary(runs: Sequence[BatchRun], whole_time_s: float) -> str:
    """The whole time is less than the sum, if phases have run at the same time."""
    repeated = [f"  {each.test}" for each in list_repeated_tests(runs)]
    lines = [
        "    time   tests  fixed work  phase",
        *(f"{format_time(run.time_s)}  {len(run.results):6}  {run.fixed_work_s:8.2f} s  {run.name}" for run in runs),
        f"{format_time(whole_time_s)}  {sum(len(run.results) for run in runs):6}{'':14}all",
        "",
        "The slowest files:",
        *(f"{format_time(time_s)}  {file}" for file, time_s in list_slowest_files(runs)),
        "",
        *(["These lab tests needed a second run:", *repeated] if repeated else ["No lab test needed a second run."]),
        *(f"Failed in the second run: {each.test}" for run in runs for each in run.second_results if each.failed),
        *(f"Skipped: {each.test}: {each.skip_reason}" for run in runs for each in run.results if each.skipped),
        *(f"FAILED: {failure}" for failure in list_failures(runs)),
    ]
    return "\n".join(lines)


def format_omitted_tests(tests: Sequence[ListedTest], reason: str) -> str:
    files = [f"{len(of_file):8} of {file}" for file, of_file in group_by_file(tests).items()]
    return "\n".join([f"These tests did not run, because {reason}", *files])


def format_time(time_s: float) -> str:
    minutes, seconds = divmod(round(time_s), 60)
    return f"{minutes:5}:{seconds:02}"
