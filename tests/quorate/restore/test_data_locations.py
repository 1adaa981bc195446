from dataclasses import replace

import pytest

from quorate.engine.operation import StepRecord
from quorate.restore.undo import describe_data_locations
from tests.support.cluster.demo_cluster import LIVE
from tests.support.demo_plans import plan

KEPT = f"{LIVE}.before-restore-1"


@pytest.mark.parametrize(
    ("steps", "message"),
    [
        ((), f"is in {LIVE}"),
        ((("swap", "done"),), f"is in {KEPT}, the restored data in {LIVE}"),
        ((("swap", "failed"),), f"is in {KEPT} if that exists, else in {LIVE}"),
        ((("swap", "done"), ("undo-swap", "failed")), f"is in {KEPT} if that exists, else in {LIVE}"),
        ((("swap", "failed"), ("undo-swap", "done")), f"is in {LIVE}"),
        (
            (("swap", "done"), ("start", "failed"), ("undo-swap", "done")),
            f"is in {LIVE}, the restored data in {LIVE}.quorate-restore-1-g1",
        ),
        (
            (("swap", "done"), ("start", "done"), ("undo-swap", "failed")),
            f"is in {KEPT} if that exists, else in {LIVE}",
        ),
    ],
)
def test_data_location_follows_from_finished_renames(steps: tuple[tuple[str, str], ...], message: str) -> None:
    done = [StepRecord(key, "a", state) for key, state in steps]
    assert describe_data_locations(plan(names="a"), done) == (f"a: the previous data {message}",)


def test_nodes_with_same_data_location_are_grouped() -> None:
    done = [StepRecord("swap", "b", "failed"), StepRecord("swap", "c", "done"), StepRecord("swap", "a", "done")]
    assert [told.partition(": ")[0] for told in describe_data_locations(plan(), done)] == ["a, c", "b"]


def test_data_location_includes_separate_wal_directory() -> None:
    """Both by one step, so where it failed between them only the names on the node tell."""
    whole = plan(names="a")
    apart = replace(whole, chosen=replace(whole.chosen, shares=(replace(whole.chosen.shares[0], wal_dir="/log"),)))
    (done,) = describe_data_locations(apart, [StepRecord("swap", "a", "done")])
    assert done.endswith(
        f"in {KEPT}, the restored data in {LIVE}; its write-ahead log is in /log.before-restore-1, the restored "
        "data in /log"
    )
    (failed,) = describe_data_locations(apart, [StepRecord("swap", "a", "failed")])
    assert failed.endswith("its write-ahead log is in /log.before-restore-1 if that exists, else in /log")
