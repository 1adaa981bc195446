"""A scenario's file is read whole or refused with every mistake at its line."""

from pathlib import Path

import pytest

from quorate.common.errors import BadInput
from quorate.drill.scenario import parse_scenario
from worker.scenarios import find_scenario, list_shipped_scenarios, read_scenario

GOOD = """\
apiVersion: quorate/v1
scenario: mine
title: One is stopped
hypothesis: The others go on.
needs: {members: 3}
steady: [quorum]
stages:
  - title: One is stopped
    fault: {kind: stop, at: follower}
    hold: 5s
    expect: [majority-serves]
proof:
  - {check: write-gap, at_most: 2s}
"""


def test_shipped_scenarios_are_valid_and_named_like_their_files() -> None:
    assert {name: read_scenario(path).scenario for name, path in list_shipped_scenarios().items()} == {
        name: name for name in list_shipped_scenarios()
    }
    assert {"restore-sandbox", "leader-failover", "network-partition"} <= set(list_shipped_scenarios())


def test_scenario_lists_faults_only_if_it_has_any() -> None:
    assert not find_scenario("restore-sandbox").faults
    assert find_scenario("leader-failover").faults


def test_scenario_measures_the_surface_that_it_breaks() -> None:
    assert find_scenario("control-plane-loss").lost == "apiserver"
    assert {find_scenario(name).lost for name in list_shipped_scenarios()} == {"apiserver", "etcd"}


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (
            "kind: stop",
            "kind: melt",
            "q.yaml:9: stages.0.fault.kind: must be 'stop', 'kill', 'cut', 'wipe', 'lose-api' or 'reboot', found",
        ),
        ("steady: [quorum]", "steady: [write-gap]", "q.yaml:6: steady.0: must be quorum, every-member"),
        ("[majority-serves]", "[{check: majority-serves, at_most: 1s}]", "expected at_most only with a check of the"),
        (
            "kind: stop, at: follower",
            "kind: reboot, at: majority",
            "q.yaml:8: stages.0: expected reboot at one member",
        ),
        ("needs: {members: 3}", "text: other", "q.yaml:5: text: unknown field"),
        ("    hold: 5s", "    hold: soon", "q.yaml:10: stages.0.hold: expected a duration"),
        ("    hold: 5s", "    hold: 2h", "q.yaml:10: stages.0.hold: "),
        ("title: One is stopped\nhypo", "hypo", "q.yaml:1: title: is missing"),
        ("needs: {members: 3}", "colour: red", "q.yaml:5: colour: unknown field"),
        ("    fault: {kind: stop, at: follower}\n", "", "q.yaml:8: stages.0: expected a fault, run, or both"),
        ("kind: stop", "kind: lose-api", "q.yaml:8: stages.0: expected run: lay with the fault lose-api"),
        ("    hold: 5s\n", "    run: lay\n", "q.yaml:8: stages.0: expected run: lay with the fault lose-api"),
        (", at_most: 2s", "", "q.yaml:13: proof.0: expected at_most with write-gap and read-gap"),
        ("needs: {members: 3}", "title: twice", "q.yaml:5: title: appears twice"),
    ],
)
def test_scenario_mistake_is_reported_with_line_and_allowed_values(old: str, new: str, message: str) -> None:
    assert old in GOOD
    with pytest.raises(BadInput) as raised:
        parse_scenario(GOOD.replace(old, new), "q.yaml")
    assert message in str(raised.value)


def test_scenario_mistakes_are_all_reported() -> None:
    text = GOOD.replace("kind: stop", "kind: melt").replace("[quorum]", "[Calm]")
    with pytest.raises(BadInput) as raised:
        parse_scenario(text, "q.yaml")
    assert len(str(raised.value).splitlines()) == 2


@pytest.mark.parametrize("text", ["", "- a", "a: [", "\x00"])
def test_invalid_scenario_file_is_bad_input(text: str) -> None:
    with pytest.raises(BadInput, match=r"q\.yaml"):
        parse_scenario(text, "q.yaml")


def test_unknown_scenario_lists_existing_ones() -> None:
    with pytest.raises(BadInput, match="known: bad-backup, control-plane-loss, data-loss"):
        find_scenario("nightmare")
    with pytest.raises(BadInput, match="cannot be read"):
        find_scenario("/nowhere/mine.yaml")


def test_scenario_file_may_end_with_yml(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "my.yml").write_bytes(list_shipped_scenarios()["leader-failover"].read_bytes())
    monkeypatch.chdir(tmp_path)
    assert find_scenario("my.yml") == find_scenario("leader-failover")
