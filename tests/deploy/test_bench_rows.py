"""How the benchmark turns its readings into rows."""

import pytest

from tests.tools.bench.__main__ import ALL, build_parser, count_rounds, find_usage_error, list_shapes
from tests.tools.bench.backup_and_restore import Figures, Restored, Shape, find_step_end
from tests.tools.bench.backup_impact import IDLE, UNCACHED, Timing, list_backup_rows, list_look_rows
from tests.tools.bench.commands import HUGE_RECORDS, list_command_rows
from tests.tools.bench.lost_quorum import count_bytes_until
from tests.tools.bench.prober import Probes
from tests.tools.bench.rows import HEAD, Row, compare_times, format_table, list_rows
from tests.tools.bench.step_times import act_spans, describe_moments
from tests.tools.bench.usual import describe_stages
from tests.tools.bench.write_latency import Waits, summarize_times, typical_waits


def test_bench_outage_is_longest_gap_between_successes(tmp_path):
    (tmp_path / "probes").write_text("etcd 1.0 0\napi 1.0 0\netcd 1.1 0\napi 9.0 0\netcd 3.6 0\netcd 3.7 0\netc")
    probes = Probes(tmp_path)
    assert probes.outage_s() == pytest.approx(2.5)
    assert probes.outage_s("api") == pytest.approx(8.0)
    assert probes.first_after(1.05) == pytest.approx(0.05)


def test_bench_counts_writes_that_waited_during_interval(tmp_path):
    (tmp_path / "probes").write_text("etcd 1.0 0.5\napi 2.0 0.1\netcd 2.0 0.1\netcd 9.0 6.5\netcd 9.1 0.1\n")
    waits_ms = Probes(tmp_path).waits_ms(1.5, 3.0)
    assert waits_ms == pytest.approx([100, 6500])
    assert summarize_times(waits_ms).worst == pytest.approx(6500)


def test_bench_tells_writes_through_each_member_apart(tmp_path):
    (tmp_path / "probes").write_text("etcd:a 1.0 0.1\netcd:b 1.2 0.3\napi:a 1.3 0.4\nany 1.4 0.5\n")
    probes = Probes(tmp_path)
    waits_ms = {kind: probes.waits_ms(0, 2, kind) for kind in ("etcd", "etcd:b", "any")}
    assert waits_ms == {
        "etcd": pytest.approx([100, 300]),
        "etcd:b": pytest.approx([300]),
        "any": pytest.approx([500]),
    }


def test_bench_reports_median_of_rounds():
    rounds = [{"before": Waits(*each)} for each in ((1, 9, 20), (2, 8, 30), (3, 7, 10))]
    assert typical_waits(rounds) == {"before": Waits(2, 8, 20)}


def test_bench_converts_script_timestamps_to_durations():
    assert describe_stages("1.0 fetch\n3.5 copy\n4.0 done\n") == "fetch 2.5, copy 0.5"


def test_bench_reads_backup_steps_from_audit_trail():
    told = (("begin", "", 0), ("intent", "stream", 1), ("outcome", "", 6), ("intent", "stream", 6), ("seal", "", 9))
    records = [{"event": what, "step": step, "time": f"2026-11-29T16:20:0{at}.000+00:00"} for what, step, at in told]
    assert describe_stages(describe_moments(records)) == "stream 8.0"


def test_bench_p99_of_few_writes_is_not_above_worst():
    assert summarize_times([5.0, 6.0, 900.0]).p99 <= 900


def test_bench_finds_when_each_member_was_defragmented():
    defrag, other = ["etcd", "defrag"], ["etcd", "compact", "7"]
    told = (("intent", defrag, 0), ("intent", other, 1), ("outcome", 1, 2), ("outcome", 0, 5), ("seal", None, 6))
    chain = [
        {"event": event, "seq": seq, "time": f"1970-01-01T00:00:0{at}+00:00", "argv": about, "of": about}
        for seq, (event, about, at) in enumerate(told)
    ]
    assert list(act_spans(chain, "etcd", "defrag")) == [(0, 5)]


def test_bench_marks_missed_target():
    assert compare_times("whole", 1.0, 3.0, 2.0).cells[-1] == "NO"
    assert compare_times("whole", None, 3.0, 2.0).cells[-1] == "-"
    assert Row("ssh", 5, " ms", 5.0).cells[-1] == "yes"


@pytest.mark.parametrize(("took_s", "write_s", "reached"), [(9, 0.09, ["yes", "yes"]), (9.1, 0.1, ["NO", "NO"])])
def test_bench_judges_median_backup_and_its_longest_write_by_the_script(took_s, write_s, reached):
    own = (Timing(1, 0), Timing(took_s, write_s), Timing(60, 7))
    rows = list_backup_rows({UNCACHED: [(each, Timing(10, 0.04)) for each in own]}, 0.9)
    assert [row.cells[-1] for row in rows] == reached


def test_bench_judges_each_look_by_the_idle_cluster():
    rows = list_look_rows({IDLE: [Timing(5, 0.02)], "`quorate`": [Timing(1, 0.07)], "`doctor`": [Timing(1, 0.08)]})
    assert [row.cells[-1] for row in rows] == ["yes", "NO"]


def test_bench_names_the_command_with_most_memory_and_those_that_failed():
    rounds = {"`backup`": [(Timing(60, 0.1), 600.0)], "`doctor`": [(Timing(2, 0), 200.0)]}
    *_, memory, failed = list_command_rows(rounds, ["`changes`"], HUGE_RECORDS)
    assert (memory.quorate, memory.cells[-1], failed.quorate, failed.cells[-1]) == (
        "`backup`",
        "NO",
        "`changes`",
        "NO",
    )


@pytest.mark.parametrize(("lost_s", "reached"), [(6.0, "yes"), (6.1, "NO")])
def test_bench_compares_lost_quorum_with_script(lost_s, reached):
    (row,) = list_rows(Figures(Shape(400_000), lost_s=lost_s, usual_lost_s=10.0))
    assert row.cells[-1] == reached


@pytest.mark.parametrize(("control_plane", "api_limit"), [("static-pods", 0.25), ("systemd", None)])
def test_bench_judges_outage_of_api_under_static_pods(control_plane, api_limit):
    ours, script = Restored(6.0, 6.0, 16.0, 50.0, ""), Restored(27.0, 27.0, 60.0, 90.0, "")
    rows = list_rows(Figures(Shape(400_000, control_plane), restore=ours, usual_restore=script))
    limits = {row.what: row.limit for row in rows}
    assert (limits["outage of etcd from the first stop"], limits["outage of the API"]) == (0.25, api_limit)


@pytest.mark.parametrize(("control_plane", "remainders_s"), [("static-pods", []), ("systemd", [5.0, 18.0])])
def test_bench_subtracts_own_starts_only_without_kubelet(control_plane, remainders_s):
    ours, script = Restored(8.0, 7.0, 21.0, 76.0, ""), Restored(28.0, 28.0, 70.0, 120.0, "")
    figures = Figures(
        Shape(400_000, control_plane), restore=ours, usual_restore=script, etcd_start_s=2.0, api_start_s=1.0
    )
    assert [row.seen for row in list_rows(figures) if "without" in row.what] == remainders_s


def test_bench_counts_bytes_on_the_link_until_a_count_surely_includes_the_write():
    assert count_bytes_until([(0, 100), (5.1, 110), (5.3, 120), (9, 9000)], 5.0) == 20


@pytest.mark.parametrize(("keys", "end"), [(("verify", "agree"), 11), (("verify",), 1)])
def test_bench_takes_the_agreement_of_joined_members_for_all_members(keys, end):
    steps = [{"id": key, "started": 10 * at, "duration_s": 1} for at, key in enumerate(keys)]
    assert find_step_end({"steps": steps}, "agree", "verify") == end


def test_bench_takes_three_rounds_of_each_usual_shape():
    assert [count_rounds(shape, "") for shape in ALL] == [3, 3, 3, 3]
    assert count_rounds(Shape(40_000), "ssh") == 1


def test_bench_table_is_aligned_markdown():
    lines = format_table([HEAD, Row("ssh", 5, " ms", 1.0).cells]).splitlines()
    assert len({len(line) for line in lines}) == 1
    assert lines[1].startswith("|--")


@pytest.mark.parametrize(
    ("words", "wanted"),
    [
        ([], ALL),
        (["--records", "40000", "400000"], (Shape(40_000), Shape(400_000))),
        (["--control-plane"], (Shape(400_000, "systemd"),)),
        (["--records", "20", "--control-plane", "static-pods"], (Shape(20, "static-pods"),)),
        (["--mib", "700"], (Shape(0, mib=700),)),
        (["--only", "ssh"], (Shape(40_000),)),
        (["--only", "memory", "--records", "9"], (Shape(9, members=1),)),
    ],
)
def test_bench_arguments_select_shapes(words, wanted):
    assert list_shapes(build_parser().parse_args(words)) == wanted


def test_bench_labs_of_different_shapes_have_different_names():
    assert len({shape.spec.name for shape in ALL}) == len(ALL)


@pytest.mark.parametrize(
    "words", ["--only looks --link far", "--only log-delay", "--only looks --mib 9", "--only backup --installation /"]
)
def test_bench_refuses_options_that_do_not_go_together(words):
    assert find_usage_error(build_parser().parse_args(words.split()))
