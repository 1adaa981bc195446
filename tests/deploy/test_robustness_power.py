"""The runs with power cuts, without a lab: the draw, the moment of the cut, and the judge."""

import os
import sys
from pathlib import Path

import pytest

from tests.tools.robustness.__main__ import build_parser, draw_cases, main, needs_disks
from tests.tools.robustness.machine_cases import END, RESTORE, ROTATION, SET_FLAGS
from tests.tools.robustness.moments import Trail
from tests.tools.robustness.power_cases import OPERATIONS, SURVIVOR, draw_power_case, list_steps
from tests.tools.robustness.power_checks import list_leftovers, list_returned_writes, list_wrong_settings
from tests.tools.robustness.power_moments import list_begun_steps
from tests.tools.robustness.readings import MemberReading, NodeReading, Reading, Write


def draw_asked(words: str) -> list:
    asked = build_parser().parse_args(words.split())
    return list(draw_cases(asked, asked.seed))


def test_24_runs_cut_one_node_all_nodes_and_quorate_in_each_operation() -> None:
    cases = draw_asked("--only power --runs 24")
    assert len({(case.name, case.node is None) for case in cases}) == 24
    assert {case.disks for case in cases} == {"xfs", "ext4"}


@pytest.mark.parametrize("words", ["--runs 20", "--only power --runs 9 --control-plane static-pods"])
def test_printed_command_repeats_a_power_cut(words: str) -> None:
    cases = list(filter(needs_disks, draw_asked(words)))
    assert len(cases) >= 2
    assert [draw_asked(case.command.partition("robustness")[2]) for case in cases] == [[case] for case in cases]


@pytest.mark.parametrize("operation", [each for each in OPERATIONS if each != "drill"])
def test_power_is_cut_at_every_step_and_after_the_end(operation: str) -> None:
    cases = map(draw_power_case, range(1, 3000))
    drawn = {case.steps[0] for case in cases if (case.operation if case.survivor is None else SURVIVOR) == operation}
    assert drawn == {*list_steps(operation, "", "none"), END}


def build_trail(kind: str, keys: str, *acts: tuple[str, int, str]) -> Trail:
    intents = [
        {"event": "intent", "step": step, "turn": turn, "argv": [word], "place": "b", "chain": "", "seq": seq}
        for seq, (step, turn, word) in enumerate(acts)
    ]
    outcomes = [{"event": "outcome", "chain": "", "of": each["seq"]} for each in intents]
    plan = {"steps": [{"key": key} for key in keys.split()]}
    return Trail(Path(), frozenset(), kind, "one", records=intents + outcomes, plan=plan)


@pytest.mark.parametrize(
    ("trail", "begun"),
    [
        (build_trail(SET_FLAGS, "restart:b restart:a", ("restart:b", 1, "look")), []),
        (build_trail(SET_FLAGS, "restart:b restart:a", ("restart:b", 1, "sh")), ["restart:1"]),
        (build_trail(ROTATION, "lay:b check:b", ("lay:b", 1, "mv")), ["lay:1", "check:1"]),
        (build_trail(RESTORE, "swap", ("swap", 1, "mv"), ("swap", 2, "mv")), ["swap", "undo-swap", "approval"]),
    ],
    ids=["it only waits", "it acts", "it leaves no record", "it is undone"],
)
def test_step_has_begun_with_its_first_act(trail: Trail, begun: list[str]) -> None:
    assert list(dict(list_begun_steps(trail))) == begun


@pytest.mark.parametrize(
    ("after", "outcome", "wrong"),
    [("new new", "rotated", 0), ("old old", "undone", 0), ("new old", "rotated", 1), ("new old", "undone", 1)],
)
def test_judge_wants_a_change_on_all_members_or_on_none(after: str, outcome: str, wrong: int) -> None:
    settings = dict(zip("ab", after.split(), strict=True))
    assert len(list(list_wrong_settings({"a": "old", "b": "old"}, settings, ROTATION, outcome))) == wrong


@pytest.mark.parametrize(("cluster_id", "keys", "wrong"), [("2", "a c", 0), ("2", "a b c", 1), ("1", "a", 1)])
def test_judge_finds_data_that_a_restore_should_have_replaced(cluster_id: str, keys: str, wrong: int) -> None:
    writes = [Write("a", "n", 0, 0, "1", 5), Write("b", "n", 0, 0, "1", 6), Write("c", "n", 0, 0, "2", 99)]
    member = MemberReading(cluster_id, "", (), 99, 0, dict.fromkeys(keys.split(), ""))
    assert len(list(list_returned_writes(writes, Reading({}, {"n": member}), 5))) == wrong


def test_judge_finds_claim_fence_and_firewall_table() -> None:
    assert not list(list_leftovers("n", NodeReading({}, tables=("ip filter",))))
    left = NodeReading({}, bars=("fence",), tables=("inet quorate",), claim="an empty file")
    assert len(list(list_leftovers("n", left))) == 3


def test_series_without_loop_disks_says_so_in_its_last_line(monkeypatch, capsys) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    monkeypatch.setattr(sys, "argv", ["robustness", "--only", "power", "--runs", "2"])
    assert main() == 1
    last_line = capsys.readouterr().out.splitlines()[-1]
    assert last_line == "robustness: 2 runs with power cuts did not run, because loop disks need root"
