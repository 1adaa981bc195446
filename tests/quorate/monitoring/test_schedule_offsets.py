"""When schedules with an interval begin their runs: spread, and never further apart than the interval."""

from hypothesis import given
from hypothesis import strategies as st

from quorate.admission.scheduled_runs import SCHEDULE_CHANGE_S, compute_schedule_offset_s, find_bridging_run

NOW = 1_800_000_000.0


def test_schedule_offsets_spread_clusters_over_the_interval() -> None:
    offsets = sorted(compute_schedule_offset_s(f"cluster-{number}", 3600) for number in range(100))
    assert set(offsets) <= set(range(3600))
    in_one_minute = max(sum(at <= other < at + 60 for other in offsets) for at in offsets)
    assert in_one_minute <= 8


def test_schedule_offset_of_cluster_is_stable() -> None:
    assert (compute_schedule_offset_s("prod", 3600), compute_schedule_offset_s("prod", 900)) == (1534, 634)


@given(
    before=st.integers(0, 899),
    offset=st.integers(0, 899),
    ago=st.floats(0, 899),
    jitter=st.sampled_from([0.0, 60.0]),
)
def test_changed_schedule_offset_leaves_no_longer_gap(before: int, offset: int, ago: float, jitter: float) -> None:
    last = NOW // 900 * 900 + before
    now = last + ago
    once = find_bridging_run(last + 900, now, every_s=900, offset_s=offset, jitter_s=jitter)
    first = now + 900 - (now - offset) % 900
    runs = sorted(at for at in (once, first) if at)
    assert all(at > now for at in runs)
    assert runs[0] - last <= 900 + SCHEDULE_CHANGE_S + 1
    assert runs[-1] - runs[0] <= 900


def test_no_bridging_run_is_added_when_next_run_is_soon_enough() -> None:
    for promised in (None, NOW - 60, NOW + 3000):
        assert find_bridging_run(promised, NOW, every_s=900, offset_s=0, jitter_s=0) is None
