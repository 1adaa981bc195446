"""The runs with faults of machines, without a lab: the count of writes, the draw, and the operator's choices."""

from collections import Counter
from collections.abc import Generator
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.tools.robustness.__main__ import build_parser, draw_cases
from tests.tools.robustness.acknowledged import hash_value, value_of
from tests.tools.robustness.machine_cases import REPLACEMENT_STEPS, MachineCase, draw_machine_case
from tests.tools.robustness.machine_faults import read_stored_revisions
from tests.tools.robustness.moments import STEPS
from tests.tools.robustness.parallel_series import merge_series
from tests.tools.robustness.readings import Write
from tests.tools.robustness.tired_operator import choose_answer, find_advice
from tests.tools.robustness.write_count import (
    DESTROYED,
    KEPT,
    LOST,
    NAMED,
    Consent,
    Ledger,
    Rollback,
    format_count,
    list_lost_writes,
)

OLD, NEW = "10", "11"


def write_at(time_s: float, revision: int, cluster_id: str = OLD) -> Write:
    return Write(f"/w/{time_s}", "a", time_s, time_s + 0.1, cluster_id, revision)


def list_fates(ledger: Ledger, *kept: Write) -> list[str]:
    return [fate for _, fate in ledger.classify_writes({each.key: hash_value(value_of(each.key)) for each in kept})]


BACKED_UP, LATER, RESTORED = WRITES = (write_at(1, 100), write_at(6, 120), write_at(12, 9000, NEW))
RESTORE = Consent(100, confirmed_at=5, ended_at=20, outcome="restored")


def test_plan_excuses_only_the_writes_after_its_revision() -> None:
    assert list_fates(Ledger(WRITES, [RESTORE]), BACKED_UP, RESTORED) == [KEPT, NAMED, KEPT]
    assert list_fates(Ledger(WRITES, [RESTORE]), RESTORED) == [LOST, NAMED, KEPT]
    assert list_fates(Ledger(WRITES), BACKED_UP, RESTORED) == [KEPT, LOST, KEPT]


def test_plan_does_not_excuse_the_writes_of_the_cluster_that_it_starts() -> None:
    assert list_fates(Ledger(WRITES, [RESTORE]), BACKED_UP) == [KEPT, NAMED, LOST]


def test_undone_restore_excuses_no_write() -> None:
    assert list_fates(Ledger(WRITES, [replace(RESTORE, outcome="undone")]), BACKED_UP) == [KEPT, LOST, LOST]


def test_plan_does_not_excuse_a_write_after_its_operation() -> None:
    aborted = replace(RESTORE, outcome="held")
    assert list_fates(Ledger([BACKED_UP, write_at(21, 130)], [aborted]), BACKED_UP) == [KEPT, LOST]


def test_write_with_another_value_is_lost_and_an_unanswered_one_is_not_counted() -> None:
    ledger = Ledger([BACKED_UP, Write("/w/unanswered", "a", 2, 3)])
    assert format_count(ledger, {BACKED_UP.key: hash_value(b"other")}) == "writes: 1 LOST"


IMAGED, STORED, UNSTORED, SUSPECT = HISTORY = (write_at(1, 300), write_at(4, 500), write_at(5, 501), write_at(9, 301))
ROLLBACK = Rollback(imaged_at=2, struck_at=6, stored={OLD: 500})


def test_rollback_destroys_only_the_writes_that_neither_image_nor_store_has() -> None:
    assert list_fates(Ledger(HISTORY, rollback=ROLLBACK)) == [LOST, LOST, DESTROYED, LOST]


def test_restore_of_the_state_before_a_rollback_may_give_up_the_writes_since() -> None:
    ledger = Ledger(HISTORY, [Consent(500, confirmed_at=10)], ROLLBACK)
    assert list_fates(ledger, IMAGED, STORED) == [KEPT, KEPT, DESTROYED, NAMED]


def test_restore_of_the_rolled_back_state_loses_what_the_store_has() -> None:
    ledger = Ledger(HISTORY, [Consent(301, confirmed_at=10)], ROLLBACK)
    assert list_fates(ledger, IMAGED, SUSPECT) == [KEPT, LOST, DESTROYED, KEPT]


def test_restore_that_was_confirmed_before_a_rollback_may_give_up_stored_writes() -> None:
    ledger = Ledger(HISTORY, [Consent(300, confirmed_at=3)], ROLLBACK)
    assert list_fates(ledger, IMAGED) == [KEPT, NAMED, DESTROYED, NAMED]


def test_lost_writes_are_listed_with_cluster_times_and_revisions() -> None:
    ledger = Ledger([write_at(at, revision) for at, revision in enumerate((7, 8, 9, 12), 101)])
    (line,) = list_lost_writes(ledger, {}, began_at=100)
    assert line == (
        "4 acknowledged writes of cluster a are lost, between 1.1 s and 4.1 s, with the revisions 7-9, 12: "
        "/w/101, /w/102, /w/103 and 1 more"
    )


def test_stored_revisions_come_from_whole_backups_and_segments(tmp_path) -> None:
    for name in (
        "demo/a/20270105T114444Z-69/manifest.json",
        "demo/a/20270105T114500Z-900/snapshot.db.zst.age",
        "demo/b/20270105T114600Z-1000/manifest.json",
        "_log/demo/000001-20270105T114440Z-a/000000000070-000000000120-1-2.seg",
    ):
        path = tmp_path / "s3/data/bucket/quorate" / name
        path.parent.mkdir(parents=True)
        path.touch()
    lab = SimpleNamespace(folder=tmp_path, name="demo", s3=SimpleNamespace(bucket="bucket"))
    assert read_stored_revisions(lab) == {OLD: 120, NEW: 1000}


def test_thirty_runs_have_each_fault_in_each_operation_two_or_three_times() -> None:
    asked = build_parser().parse_args(["--only", "machines", "--runs", "30"])
    pairs = Counter(case.name for case in draw_cases(asked, 1))
    assert (len(pairs), set(pairs.values())) == (12, {2, 3})


def test_error_of_one_lab_is_raised_after_the_runs_of_all() -> None:
    def run_series(*results: int) -> Generator[int]:
        for each in results:
            yield 6 // each

    seen: list[int] = []
    with pytest.raises(ZeroDivisionError):
        seen.extend(merge_series([run_series(1, 0), run_series(2, 3)]))
    assert sorted(seen) == [2, 3, 6]


def test_usual_series_draws_faults_of_machines_too() -> None:
    cases = list(draw_cases(build_parser().parse_args([]), 1))
    assert len({case.fault.name for case in cases if isinstance(case, MachineCase) and not case.disks}) == 4
    assert cases[4] == draw_machine_case(5)


def test_faults_of_machines_are_drawn_at_every_step() -> None:
    drawn = {(case.scenario or case.operation, case.steps[0]) for case in map(draw_machine_case, range(3000))}
    assert {step for name, step in drawn if name == "restore"} == set(STEPS)
    assert {step for name, step in drawn if name == "replace-member"} == set(REPLACEMENT_STEPS)
    assert {step for name, step in drawn if name == "quorum-loss"} == {"lay", "approval", *STEPS, "lift"}


@pytest.mark.parametrize(
    ("tried", "goes_back", "verb"),
    [
        ({"retry": 0, "rollback": 0, "abort": 0}, True, "rollback"),
        ({"retry": 0, "abort": 0}, True, "retry"),
        ({"retry": 1, "rollback": 0, "abort": 0}, False, "retry"),
        ({"retry": 2, "rollback": 0, "abort": 0}, False, "rollback"),
        ({"retry": 2, "abort": 0}, False, "abort"),
        ({}, False, ""),
    ],
)
def test_operator_takes_only_an_offered_choice(tried: dict[str, int], goes_back: bool, verb: str) -> None:
    assert choose_answer(tried, goes_back=goes_back) == verb


def test_operator_follows_the_first_failure_and_no_warning() -> None:
    warning = {"id": "quota", "level": "WARN", "next": "quorate maintain demo"}
    failure = {"id": "impostor", "level": "FAIL", "next": "quorate freeze demo"}
    assert find_advice({"clusters": [{"findings": [warning, failure]}]}) == "quorate freeze demo"
    assert find_advice({"clusters": [{"findings": [warning]}]}) == ""
