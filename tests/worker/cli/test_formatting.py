import pytest

from quorate.common.quantities import format_seconds, format_size
from quorate.engine.operation import OperationProgress, StepRecord
from worker.cli.views.progress import OperationView, render_step_tree
from worker.cli.views.terminal import TextColours, format_table, prepare_for_terminal
from worker.service.operations.open_operation import parse_byte_count
from worker.service.text.steps import PlaceActivity

TITLES = {"claim": "Claim every node", "stage": "Stage", "start": "Start etcd"}

PLAIN = TextColours()


@pytest.mark.parametrize(
    ("seconds", "words"),
    [(0.34, "0.3 s"), (42, "42 s"), (62, "1 min 2 s"), (3000, "50 min"), (11100, "3 h 5 min"), (187200, "2 d 4 h")],
)
def test_duration_is_formatted_in_two_largest_units(seconds: float, words: str) -> None:
    assert format_seconds(seconds) == words


@pytest.mark.parametrize(
    ("count", "words"), [(12, "12 B"), (1536, "1.5 KiB"), (8 << 30, "8.0 GiB"), (200 << 20, "200 MiB")]
)
def test_size_is_formatted_with_three_digits_at_most(count: int, words: str) -> None:
    assert format_size(count) == words


def test_colours_do_not_affect_column_alignment() -> None:
    colour = TextColours(on=True)
    plain, painted = format_table([["A", "B"], ["xx", "1"]]), format_table([["A", "B"], [colour("xx", "red"), "1"]])
    assert plain == "A   B\nxx  1"
    assert prepare_for_terminal(painted).splitlines()[1] == "\x1b[31mxx\x1b[0m  1"


def test_step_tree_without_colours_is_plain_text() -> None:
    assert "\x1b" not in prepare_for_terminal(
        render_step_tree(view(StepRecord("claim", "a", "failed", 1.0, 1.0)), PLAIN)
    )


def view(*steps: StepRecord, activities: tuple[PlaceActivity, ...] = (), phase: str = "running") -> OperationView:
    progress = OperationProgress("restore-1", phase, "now", steps, TITLES)
    return OperationView("RESTORE demo", progress, activities, {"stage": 10.0}, "note", 14.0, 105.0)


def test_step_tree_shows_finished_running_and_pending_steps() -> None:
    steps = (
        StepRecord("claim", "a", "done", 91.0, 0.3),
        StepRecord("claim", "b", "done", 91.0, 0.4),
        StepRecord("stage", "a", "done", 100.0, 2.0),
        StepRecord("stage", "b", "running", 100.0),
    )
    head, claim, stage, at_b, start, note = render_step_tree(
        view(*steps, activities=(PlaceActivity("b", "etcdutl …", 2, 0.5),)), PLAIN
    ).splitlines()
    assert head == "RESTORE demo  running  00:14"
    assert (claim.split()[:3], claim.split()[-2:]) == (["✓", "1", "Claim"], ["0.4", "s"])
    assert stage.endswith("00:05 (expected 10 s)")
    assert at_b.split() == ["b", "etcdutl", "…", "·", "attempt", "2"]
    assert start.split() == ["·", "3", "Start", "etcd"]
    assert note == "note"


def test_step_tree_marks_step_failed_on_any_node() -> None:
    steps = (StepRecord("claim", "a", "done", 1.0, 0.3), StepRecord("claim", "b", "failed", 1.0, 9.0))
    assert "✗  1 Claim every node" in render_step_tree(view(*steps), PLAIN)


def test_step_tree_titles_undo_after_its_step() -> None:
    assert "Undo: Stage" in render_step_tree(
        view(StepRecord("undo-stage", "a", "running", 100.0), phase="unactivities"), PLAIN
    )


def test_step_tree_shows_current_action_without_plan() -> None:
    assert "▸ now" in render_step_tree(
        OperationView("RESTORE demo", OperationProgress("restore-1", "planning", "now")), PLAIN
    )


def test_upload_progress_shows_rate_and_stalls() -> None:
    assert str(PlaceActivity("a", "12 MiB stored", 1, 0.1, rate=3 << 20)) == "12.0 MiB stored · 3.0 MiB/s"
    assert str(PlaceActivity("a", "2048 bytes sent", 1, 40)) == "2.0 KiB sent · no news for 40 s"
    assert parse_byte_count("systemctl stop etcd") is None
