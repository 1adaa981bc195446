"""The checker of `make robustness` is shown what it has to catch, as values that were once read from a lab."""

import json
import random
from collections import Counter
from dataclasses import replace
from itertools import product
from types import SimpleNamespace

import pytest

from tests.tools.robustness.__main__ import build_parser, draw_cases, needs_disks
from tests.tools.robustness.acknowledged import hash_value, value_of
from tests.tools.robustness.checker import BEFORE, FAILED, HELD, NEW, Verdict, judge_ending
from tests.tools.robustness.fault_injection import Blow
from tests.tools.robustness.faults import ARRIVED, FAULTS, SURVIVOR_FAULTS, Fault
from tests.tools.robustness.lab_reader import node_reading, verify_output
from tests.tools.robustness.moments import NOTING, OF_SHAPE, STEPS, Moment, Trail, list_survivor_steps
from tests.tools.robustness.product import parse_result
from tests.tools.robustness.readings import (
    LIVE,
    NOTHING,
    Evidence,
    Listed,
    MemberReading,
    NodeReading,
    Reading,
    Said,
    Stored,
    Told,
    Write,
)
from tests.tools.robustness.run import Ran
from tests.tools.robustness.run_report import HEAD, build_entry, format_run, format_summary, judge_series, list_errors
from tests.tools.robustness.seeded_cases import Strike, draw_case, draw_survivor_case, list_cases

OP = "restore-01M"
KEPT = f"{LIVE}.before-{OP}"
NAMES = ("a", "b", "c")
LOADED = {"/quorate-load/0": hash_value(b"0"), "/quorate-load/1": hash_value(b"1")}
EARLY = Write("/w/early", "a", 1, 2, "old", 90)
LATE = Write("/w/late", "b", 3, 4, "old", 110)
LOST = Write("/w/lost", "c", 5, 6)
SINCE = tuple(Write(f"/w/since-{name}", name, 31 + at, 31.5 + at, "new", 1000 + at) for at, name in enumerate(NAMES))


def members(cluster: str, keys: dict[str, str]) -> dict[str, MemberReading]:
    listed = tuple(
        Listed(name, f"{cluster}-{name}", (f"https://{name}:2380",), (f"https://{name}:2379",)) for name in NAMES
    )
    return {name: MemberReading(cluster, f"{cluster}-{name}", listed, 120, 7, keys) for name in NAMES}


def holding(*writes: Write) -> dict[str, str]:
    return LOADED | {write.key: hash_value(value_of(write.key)) for write in writes}


def nodes(directories: dict[str, int], **more: object) -> dict[str, NodeReading]:
    return {name: NodeReading(directories, tables=("inet filter",), **more) for name in NAMES}


STOOD = Reading(nodes({LIVE: 10}), members("old", holding(EARLY)))
RESTORED = Evidence(
    operation=OP,
    snapshot_revision=100,
    loaded=LOADED,
    before=STOOD,
    after=Reading(nodes({LIVE: 20, KEPT: 10}), members("new", holding(EARLY, *SINCE))),
    writes=(EARLY, LATE, LOST, *SINCE),
    ended=30,
    told=Told("restored", recorded="restored"),
)
SINCE_OLD = tuple(replace(write, cluster_id="old") for write in SINCE)
UNDONE = replace(
    RESTORED,
    after=Reading(nodes({LIVE: 10}), members("old", holding(EARLY, LATE, *SINCE))),
    writes=(EARLY, LATE, LOST, *SINCE_OLD),
    told=Told("undone", recorded="undone"),
)
STEPS_DONE = tuple(Said(step, name, "done") for step in ("claim", "stage", "bar", "fence", "swap") for name in NAMES)
HELD_AT_START = replace(
    RESTORED,
    after=Reading(
        nodes({LIVE: 20, KEPT: 10}, unit="inactive", processes=0, bars=("00-quorate-fence.conf",), claim=f"{OP} 9 1"),
        {},
        dict.fromkeys(NAMES, "connection refused"),
    ),
    writes=(EARLY, LATE),
    told=Told("held", STEPS_DONE, (f"a, b, c: the previous data is in {KEPT}, the restored data in {LIVE}",)),
)


def with_member(seen: Evidence, name: str, **changes: object) -> Evidence:
    changed = seen.after.members | {name: replace(seen.after.members[name], **changes)}
    return replace(seen, after=replace(seen.after, members=changed))


def with_node(seen: Evidence, name: str, **changes: object) -> Evidence:
    changed = seen.after.nodes | {name: replace(seen.after.nodes[name], **changes)}
    return replace(seen, after=replace(seen.after, nodes=changed))


def wrong(seen: Evidence) -> str:
    verdict = judge_ending(seen)
    assert verdict.end == FAILED
    return "; ".join(verdict.wrong)


@pytest.mark.parametrize(("seen", "end"), [(RESTORED, NEW), (UNDONE, BEFORE), (HELD_AT_START, HELD)])
def test_robustness_check_distinguishes_three_endings(seen, end):
    assert judge_ending(seen) == Verdict(end)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"cluster_id": "other"}, "the members differ in cluster id: a new, b other, c new"),
        ({"cluster_id": "old", "member_id": "old-b"}, "b has the cluster id from before, old"),
        ({"hash_kv": 8}, "the members differ in HashKV: a 7, b 8, c 7"),
        ({"keys": holding(EARLY)}, "the members differ in keys: a 6, b 3, c 6"),
        ({"keys": holding(*SINCE)}, "b: missing: /w/early"),
        ({"keys": holding(EARLY, LATE, *SINCE)}, "b: there, although written after the backup: /w/late"),
        ({"keys": holding(EARLY, *SINCE) | {"/x": ""}}, "b: there, although nobody wrote it: /x"),
        ({"keys": holding(EARLY, *SINCE) | {"/w/early": ""}}, "b: there with another value: /w/early"),
        ({"member_id": "new-c"}, "the member on b calls itself c"),
        ({"alarms": ("NOSPACE of 1",)}, "b has alarms: NOSPACE of 1"),
    ],
)
def test_robustness_check_finds_mixed_cluster_and_lost_key(changes, message):
    """Mixed tokens give other cluster ids, mixed snapshots other hashes and keys."""
    assert message in wrong(with_member(RESTORED, "b", **changes))


def test_robustness_check_finds_member_with_other_name_or_address():
    listed = RESTORED.after.members["b"].members
    renamed = (replace(listed[0], name="z"), *listed[1:])
    seen = RESTORED
    for name in NAMES:
        seen = with_member(seen, name, members=renamed)
    assert "a lists other members than before: [('a'," in wrong(seen)
    assert "the member on a calls itself z" in wrong(seen)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"claim": f"{OP} 12 1"}, f"b is still claimed: {OP} 12 1"),
        ({"bars": ("/var/lib/quorate/fence/etcd.service",)}, "b still has /var/lib/quorate/fence/etcd.service"),
        ({"tables": ("inet filter", "inet quorate")}, "b still has the firewall table inet quorate"),
        ({"units": ("quorate-undo-1.timer",)}, "b still has the unit quorate-undo-1.timer"),
        ({"directories": {LIVE: 20, KEPT: 10, f"{LIVE}.quorate-x.part": 4}}, f"b still has {LIVE}.quorate-x.part"),
        ({"directories": {LIVE: 20}}, f"b: the previous data is not in {KEPT}"),
        ({"directories": {LIVE: 10}}, f"b: no new data in {LIVE}"),
        ({"unit": "failed", "processes": 0}, "b: etcd.service is failed, 0 processes of etcd"),
    ],
)
def test_robustness_check_finds_leftovers_on_node(changes, message):
    assert message in wrong(with_node(RESTORED, "b", **changes))


def test_robustness_check_finds_member_without_client_access():
    after = RESTORED.after
    silent = replace(after, members={k: v for k, v in after.members.items() if k != "b"}, silent={"b": "reset"})
    assert "b serves no client: reset" in wrong(replace(RESTORED, after=silent))
    unheard = tuple(write for write in RESTORED.writes if write.through != "b")
    assert "no write through b was acknowledged after the end" in wrong(replace(RESTORED, writes=unheard))


@pytest.mark.parametrize(
    ("seen", "message"),
    [
        (with_member(UNDONE, "b", keys=holding(EARLY, *SINCE)), "b: missing: /w/late"),
        (with_member(UNDONE, "b", cluster_id="new"), "b has another cluster id than before, new"),
        (with_node(UNDONE, "b", directories={LIVE: 20}), f"b: another directory than before is in {LIVE}"),
        (with_node(UNDONE, "b", directories={LIVE: 10, KEPT: 9}), f"b still has {KEPT}"),
        (with_node(UNDONE, "b", claim="x 1 1"), "b is still claimed"),
    ],
)
def test_robustness_check_finds_incomplete_undo(seen, message):
    assert message in wrong(seen)


def test_robustness_check_finds_revision_that_goes_back():
    back = tuple(replace(write, revision=50 + at) for at, write in enumerate(SINCE))
    assert "the revision went back: 50 through a after 110 was acknowledged" in wrong(
        replace(RESTORED, writes=(EARLY, LATE, LOST, *back))
    )


def test_robustness_check_accepts_overlapping_writes_in_any_order():
    overlapping = (replace(SINCE[0], ended=40, revision=1005), *SINCE[1:])
    assert judge_ending(replace(RESTORED, writes=(EARLY, LATE, LOST, *overlapping))).end == NEW


def test_robustness_check_finds_cluster_lost_after_admission():
    between = Write("/w/between", "a", 7, 8, "third", 500)
    assert "acknowledged by cluster third" in wrong(replace(RESTORED, writes=(*RESTORED.writes, between)))


WIPED = replace(STOOD, nodes=STOOD.nodes | {"b": replace(STOOD.nodes["b"], directories={}, processes=0)})


def test_robustness_check_accepts_wiped_node_as_restored_or_unchanged():
    assert judge_ending(with_node(replace(RESTORED, before=WIPED), "b", directories={LIVE: 20, KEPT: 3})).end == NEW
    assert f"b: no new data in {LIVE}" in wrong(with_node(replace(RESTORED, before=WIPED), "b", directories={}))
    undone = replace(UNDONE, before=WIPED, after=replace(WIPED, members={}), writes=(EARLY, LATE, LOST))
    assert judge_ending(undone) == Verdict(BEFORE)
    assert "b is not as it was" in wrong(with_node(undone, "b", directories={LIVE: 20}))
    assert "a is not as it was" in wrong(with_node(undone, "a", claim="x 1 1"))


@pytest.mark.parametrize("outcome", ["undone", "refused", "", "unknown"])
def test_robustness_check_compares_outcome_with_cluster(outcome):
    text = f"the cluster is fully new, but the operation says {outcome or 'nothing'}"
    assert wrong(replace(RESTORED, told=Told(outcome, recorded=outcome))) == text


def test_robustness_check_compares_record_with_command_output():
    assert "the command said restored, the record says undone" in wrong(
        replace(RESTORED, told=Told("restored", recorded="undone"))
    )


def test_robustness_check_finds_false_claim_of_restored_cluster():
    assert "fully as before, but the operation says restored" in wrong(
        replace(UNDONE, told=Told("restored", recorded="restored"))
    )


@pytest.mark.parametrize(
    ("seen", "message"),
    [
        (with_node(HELD_AT_START, "b", directories={LIVE: 10}), f"b: the previous data is not in {KEPT}"),
        (with_node(HELD_AT_START, "b", directories={KEPT: 10}), f"b: no restored data in {LIVE}"),
        (with_node(HELD_AT_START, "b", claim=""), "b: claim is said to be done, but its claim is not there"),
        (with_node(HELD_AT_START, "b", claim="restore-02 1 1"), "its claim is not there"),
        (with_node(HELD_AT_START, "b", bars=()), "b: bar is said to be done, but nothing bars etcd"),
        (with_node(HELD_AT_START, "b", processes=1), "b: fence is said to be done, but etcd runs"),
        (replace(HELD_AT_START, told=Told("held")), "where the data lies is said of no node"),
        (replace(HELD_AT_START, told=Told("held", (), ("all is well",))), "nobody can tell what is meant by"),
    ],
)
def test_robustness_check_finds_hold_with_wrong_data_location(seen, message):
    assert message in wrong(seen)


def test_robustness_check_accepts_hold_that_names_both_data_locations():
    """The one that failed may have happened all the same."""
    sentence = f"the previous data is in {KEPT} if that exists, else in {LIVE}"
    steps = tuple(step for step in STEPS_DONE if step.step != "swap")
    unsure = replace(HELD_AT_START, told=Told("held", steps, (f"a, b, c: {sentence}",)))
    assert judge_ending(with_node(unsure, "b", directories={LIVE: 10, f"{LIVE}.quorate-x": 20})).end == HELD


def test_robustness_check_finds_clients_admitted_too_early():
    started = tuple(Said("start", name, "done") for name in NAMES)
    seen = replace(HELD_AT_START, told=replace(HELD_AT_START.told, steps=(*STEPS_DONE, *started)))
    for name in NAMES:
        seen = with_node(seen, name, unit="active", processes=1)
    assert "a: start is said to be done, but clients are let in" in wrong(seen)
    for name in NAMES:
        seen = with_node(seen, name, tables=("inet quorate",))
    assert judge_ending(seen).end == HELD


STAGED = f"{LIVE}.quorate-{OP}-g1"
ROLLED_BACK = replace(
    UNDONE,
    after=replace(UNDONE.after, nodes=nodes({LIVE: 10, STAGED: 20})),
    told=Told(
        "undone",
        where=(f"a, b, c: the previous data is in {LIVE}, the restored data in {STAGED}",),
        recorded="undone",
    ),
)


def test_robustness_check_accepts_restored_data_kept_by_rollback():
    assert judge_ending(ROLLED_BACK).end == BEFORE
    assert f"b: no restored data in {STAGED}" in wrong(with_node(ROLLED_BACK, "b", directories={LIVE: 10}))
    assert f"b still has {STAGED}" in wrong(replace(ROLLED_BACK, told=UNDONE.told))


def test_robustness_check_accepts_claims_of_operation_that_only_claimed():
    unknown = replace(UNDONE, told=Told(NOTHING))
    claimed = with_node(unknown, "b", claim=f"{OP} 2 1 claim nodes.claim")
    assert judge_ending(unknown) == judge_ending(claimed) == Verdict(BEFORE)
    assert "b is still claimed: restore-02 2 1" in wrong(with_node(unknown, "b", claim="restore-02 2 1"))
    assert "b still has fence/etcd" in wrong(with_node(claimed, "b", bars=("fence/etcd",)))


def test_robustness_check_accepts_finished_operation_without_claims():
    assert judge_ending(replace(RESTORED, told=Told(NOTHING))).end == NEW


def test_robustness_check_reads_hold_choices_from_next_commands():
    following = f"quorate --config /x/quorate.yaml retry {OP}  # or: quorate --config /x/quorate.yaml rollback {OP}"
    assert parse_result({"outcome": "held", "error": {"next": following}}).offered == ("retry", "rollback")
    assert parse_result({"error": {"next": f"quorate abort {OP}"}}).offered == ("abort",)


def test_robustness_check_reads_node_state_from_tool_output():
    text = "path 12 /var/lib/etcd/default\nunit active\nprocess 77\nbar loaded /x\ntable inet quorate\nclaim op 1 2\n"
    assert node_reading(text) == NodeReading({LIVE: 12}, "active", 1, ("loaded /x",), ("inet quorate",), "op 1 2")


def test_robustness_check_refuses_truncated_node_output():
    text = "path 12 /var/lib/etcd/default\nunit active"
    assert verify_output(f"{hash_value(text.encode())}\n{text}") == text
    assert (
        verify_output(f"{hash_value(text.encode())}\nunit active")
        == verify_output("unit active")
        == verify_output("")
        == ""
    )


def test_robustness_case_is_determined_by_seed():
    for seed in range(40):
        drawn = draw_case(seed)
        (only,) = drawn.strikes
        assert drawn == draw_case(seed, drawn.name)
        assert drawn.name != "none"
        assert not only.moment.step or only.moment.step in only.fault.steps
    assert {draw_case(seed).name for seed in range(200)} == set(FAULTS) - {"none", "kill-first", "kill-joiner"}


def test_robustness_case_with_two_faults_is_repeatable():
    for seed in range(100):
        drawn = draw_case(seed, faults=2)
        first, second = drawn.strikes
        assert drawn == draw_case(seed, first.fault.name, faults=2)
        assert draw_case(seed, first.fault.name).strikes == (first,)
        assert first.fault != second.fault
        assert first.node != second.node
        assert not (first.fault.way and second.fault.way)
        assert not drawn.bounded
        assert f"--seed {seed} --runs 1 --only {first.fault.name} --faults 2" in drawn.command


def test_robustness_fault_moment_can_be_selected_by_name():
    asked = list(list_cases(7, 2, "kill-daemon", "each"))
    every = (*STEPS, *NOTING)
    assert len(asked) == 2 * 2 * len(every)
    moments = [each.strikes[0].moment for each in asked]
    assert {(each.when, each.step) for each in moments} == set(product(("in", "after"), every))
    assert asked[0].command == "python -m tests.tools.robustness --seed 7 --runs 1 --only kill-daemon --at in:claim"
    assert next(list_cases(7, 1, "kill-daemon", "in:claim")) == asked[0]
    assert list(list_cases(7, 2, "cut")) == [draw_case(7, "cut"), draw_case(8, "cut")]


def test_robustness_fault_can_be_set_at_numbered_command_or_rename():
    asked = list(list_cases(7, 1, "drop-ssh", "called:3-5"))
    assert [str(each.strikes[0].moment) for each in asked] == ["called 3", "called 4", "called 5"]
    assert asked[2].command == "python -m tests.tools.robustness --seed 7 --runs 1 --only drop-ssh --at called:5"
    assert [str(each.strikes[0].moment) for each in list_cases(7, 1, "reboot", "rename:12")] == ["rename 12"]
    assert str(draw_case(9, "flip-arrived").strikes[0].moment) == ARRIVED.replace(":", " ")


def test_robustness_fault_at_command_strikes_while_command_waits():
    did = []
    fault = Fault("x", "", lambda _: did.append("struck"), lambda _: did.append("healed"))
    trap = SimpleNamespace(caught=lambda: bool(did), let_go=lambda: did.append("let go"))
    blow = Blow(Strike(fault, Moment("called", "", 0.0, 3), 0, 5.0), SimpleNamespace(), trap)
    trail = SimpleNamespace(follow=lambda: None, has_ended=lambda: False)
    blow.turn(trail, 1)
    assert did == []
    did.append("came")
    for now in (2, 3, 8):
        blow.turn(trail, now)
    assert did == ["came", "struck", "let go", "healed", "let go"]


def test_robustness_fault_moment_is_found_in_growing_audit_trail(tmp_path):
    audit = tmp_path / OP / "audit"
    audit.mkdir(parents=True)
    trail, seen = (
        Trail(tmp_path, frozenset()),
        (Moment("", "", 0), Moment("in", "swap", 0), Moment("after", "swap", 0)),
    )
    intents = [
        f'{{"event":"intent","step":"swap","argv":["mv"],"place":"{name}","seq":{n}}}\n'
        for n, name in enumerate(NAMES)
    ]
    outcomes = [f'{{"event":"outcome","of":{n}}}\n' for n in range(3)]
    reached = []
    for part in ("", "".join(intents), "".join(outcomes[:2]) + outcomes[2][:9], outcomes[2][9:]):
        with (audit / "1.jsonl").open("a") as file:
            file.write(part)
        reached.append([trail.reached(moment, 3) for moment in seen])
    assert reached == [[True, False, False], [True, True, False], [True, True, False], [True, True, True]]
    assert not Trail(tmp_path, frozenset({OP})).reached(seen[0], 3)


@pytest.mark.parametrize(("has_outcome", "expected"), [(False, ["struck"]), (True, [])])
def test_robustness_fault_strikes_in_a_step_that_only_looks_unless_the_operation_has_ended(
    tmp_path, has_outcome, expected
):
    audit = tmp_path / OP / "audit"
    audit.mkdir(parents=True)
    (audit / "1.jsonl").write_text('{"event":"intent","step":"compare","argv":["look"],"place":"a","seq":1}\n')
    if has_outcome:
        (tmp_path / OP / "outcome.json").write_text("{}")
    did = []
    fault = Fault("x", "", lambda _: did.append("struck"), lambda _: None)
    place = SimpleNamespace(lab=SimpleNamespace(nodes=NAMES))
    Blow(Strike(fault, Moment("in", "compare", 0.0), 0, 5.0), place).turn(Trail(tmp_path, frozenset()), 1)
    assert did == expected


def test_robustness_check_counts_commands_without_looks(tmp_path):
    audit = tmp_path / "drill-1" / "audit"
    audit.mkdir(parents=True)
    argvs = (["look"], ["systemctl", "stop"], ["look"], ["nft"])
    lines = [
        f'{{"event":"intent","step":"lay","argv":{json.dumps(argv)},"place":"a","seq":{n}}}\n'
        for n, argv in enumerate(argvs)
    ]
    (audit / "1.jsonl").write_text("".join([*lines, '{"event":"outcome","of":1}\n']))
    trail = Trail(tmp_path, frozenset(), "drill")
    trail.follow()
    assert [(each["argv"], trail.over(each)) for each in trail.begun()] == [(argvs[1], True), (argvs[3], False)]


def test_robustness_fault_is_applied_and_repaired_once():
    did = []
    fault = Fault("x", "", lambda _: did.append("struck"), lambda _: did.append("healed"))
    place = SimpleNamespace(lab=SimpleNamespace(nodes=NAMES))
    blow = Blow(Strike(fault, Moment("in", "swap", 1.0), 0, 5.0), place)
    seen = []
    for now, reached in ((0, False), (1, True), (1.5, True), (2, True), (6.9, True), (7, True), (8, True)):
        blow.turn(SimpleNamespace(reached=lambda *_, there=reached: there, has_ended=lambda: False), now)
        seen.append(list(did))
    assert seen == [[], [], [], ["struck"], ["struck"], ["struck", "healed"], ["struck", "healed"]]
    blow.heal()
    Blow(blow.strike, place).heal()
    assert did == ["struck", "healed"]


def made(name: str, through: str, at: float, revision: int, value: str = "0") -> Write:
    return Write(name, through, at, at + 0.5, revision=revision, value=value)


OBJECTS = (
    made("kept", "a", 1, 91),
    made("lost", "b", 3, 111),
    made("often", "c", 1, 92),
    made("often", "c", 3, 112, "1"),
    made("unsure", "a", 4, 0),
    *(made(f"since-{name}", name, 40 + at, 1010 + at) for at, name in enumerate(NAMES)),
)
SINCE_OBJECTS = {f"since-{name}": Stored(1010 + at, "0") for at, name in enumerate(NAMES)}
HELD_OBJECTS = {"kept": Stored(91, "0"), "often": Stored(92, "0")} | SINCE_OBJECTS
WITH_API = replace(
    RESTORED, after=replace(RESTORED.after, objects=dict.fromkeys(NAMES, HELD_OBJECTS)), objects=OBJECTS
)


def with_objects(seen: Evidence, objects: dict[str, Stored]) -> Evidence:
    return replace(seen, after=replace(seen.after, objects=seen.after.objects | {"b": objects}))


def without(name: str) -> dict[str, Stored]:
    return {key: stored for key, stored in HELD_OBJECTS.items() if key != name}


def test_robustness_check_judges_objects_by_acknowledged_version():
    assert judge_ending(WITH_API).end == NEW
    undone = replace(UNDONE, objects=OBJECTS)
    everything = HELD_OBJECTS | {"lost": Stored(111, "0"), "often": Stored(112, "1")}
    assert judge_ending(with_objects(undone, everything)).end == BEFORE
    assert "the API server on b: objects missing: lost" in wrong(with_objects(undone, without("lost")))


@pytest.mark.parametrize(
    ("objects", "message"),
    [
        (without("kept"), "objects missing: kept"),
        (without("since-c"), "objects missing: since-c"),
        (HELD_OBJECTS | {"lost": Stored(111, "0")}, "objects there, although written after the backup: lost"),
        (HELD_OBJECTS | {"often": Stored(112, "1")}, "objects not as they were written last: often"),
        (HELD_OBJECTS | {"since-a": Stored(7, "0")}, "objects not as they were written last: since-a"),
        (HELD_OBJECTS | {"x": Stored(7, "0")}, "objects there, although nobody wrote them: x"),
    ],
)
def test_robustness_check_finds_lost_resurrected_and_older_objects(objects, message):
    assert f"the API server on b: {message}" in wrong(with_objects(WITH_API, objects))


def test_robustness_check_accepts_unacknowledged_object_either_way():
    assert judge_ending(with_objects(WITH_API, HELD_OBJECTS | {"unsure": Stored(1, "0")})).end == NEW


def test_robustness_check_finds_api_version_going_back_and_silent_server():
    back = tuple(replace(each, revision=95) if each.key == "since-b" else each for each in OBJECTS)
    assert "the revision went back: 95 through b after" in wrong(replace(WITH_API, objects=back))
    deaf = replace(WITH_API, after=replace(WITH_API.after, unheard={"b": "refused"}))
    assert "the API server on b does not answer: refused" in wrong(deaf)
    unwritten = tuple(each for each in OBJECTS if each.key != "since-b")
    assert "no object written through the API server on b" in wrong(replace(WITH_API, objects=unwritten))


def test_robustness_check_ignores_keys_of_api_servers():
    theirs = holding(EARLY, *SINCE) | {"/registry/leases/x": "", "compact_rev_key": ""}
    seen = WITH_API
    for name in NAMES:
        seen = with_member(seen, name, keys=theirs)
    assert judge_ending(seen).end == NEW
    assert "there, although nobody wrote it" in wrong(
        replace(seen, objects=(), after=replace(seen.after, objects={}))
    )


def test_robustness_fault_can_be_set_at_control_plane_steps():
    drawn = next(list_cases(7, 1, "kill-daemon", "in:fence-api", control_plane="systemd"))
    assert drawn.strikes[0].moment == Moment("in", "fence-api", 0.0)
    assert drawn.command.endswith("--only kill-daemon --at in:fence-api --control-plane systemd")
    assert set(OF_SHAPE["systemd"]) - set(STEPS) == {"fence-api", "start-api", "verify-api"}


def test_robustness_failure_names_seed_and_repeating_command():
    failed = Ran(draw_case(17, "kill-daemon"), True, (FAILED,), ("b: missing: /w/early",), 9.0, OP, "")
    text = "\n".join([format_run(failed), *list_errors(failed)])
    assert all(part in text for part in ("seed 17", "kill-daemon", "b: missing: /w/early", OP))
    assert "again: python -m tests.tools.robustness --seed 17 --runs 1 --only kill-daemon" in text


def test_robustness_table_counts_runs_by_fault_and_ending():
    ends = [(NEW,), (BEFORE,), (HELD, NEW), (HELD, BEFORE), (HELD, HELD, "aborted"), (BEFORE, NEW), (FAILED,)]
    wrongs = [(), (), (), (), (), (), ("x",)]
    entries = [
        build_entry(Ran(draw_case(seed, "cut"), True, each, wrong, 1.0))
        for seed, (each, wrong) in enumerate(zip(ends, wrongs, strict=True))
    ]
    cells = [cell.strip() for cell in format_summary(entries).splitlines()[-1].strip("|").split("|")]
    assert cells == [
        "cut",
        "7",
        "7",
        "2",
        "1",
        "1",
        "1",
        "1",
        "0",
        "1",
        "`python -m tests.tools.robustness --seed 6 --runs 1 --only cut`",
    ]
    assert len(cells) == len(HEAD)


def test_robustness_run_whose_fault_did_not_strike_is_no_pass():
    passed = Ran(draw_case(1, "cut"), True, (NEW,), (), 1.0)
    unstruck = replace(passed, struck=False)
    assert judge_series([passed, unstruck], 2) == (
        False,
        "1 of 2 runs passed, 0 failed; 1 more do not count, because their fault did not strike",
    )
    assert judge_series([passed, unstruck, passed], 2)[0]
    row = format_summary([build_entry(passed), build_entry(unstruck)]).splitlines()[-1]
    cells = dict(zip(HEAD, (cell.strip() for cell in row.strip("|").split("|")), strict=True))
    assert (cells["runs"], cells["struck"], cells[NEW]) == ("2", "1", "1")


def test_robustness_run_that_fails_without_its_fault_fails_the_series():
    passed = Ran(draw_case(1, "cut"), True, (NEW,), (), 1.0)
    failed = replace(passed, struck=False, ends=(FAILED,), wrong=("x",))
    assert judge_series([failed, passed], 1) == (False, "1 of 1 runs passed, 1 failed")


def test_robustness_faults_cover_every_restore_step():
    drawn = {draw_case(seed).strikes[0].moment.step for seed in random.Random(1).sample(range(5000), 1000)}
    assert set(STEPS) <= drawn


def draw_asked(words: str) -> list:
    return list(draw_cases(build_parser().parse_args(words.split()), 1))


def test_robustness_series_restores_a_survivor_in_half_of_its_runs():
    cases = [each for each in draw_asked("--runs 30") if each.survivor is not None and not needs_disks(each)]
    assert Counter(each.strikes[0].fault.name for each in cases) == dict.fromkeys(SURVIVOR_FAULTS, 3)
    for case in cases:
        asked = build_parser().parse_args(case.command.split()[3:])
        assert list(draw_cases(asked, asked.seed)) == [case]


@pytest.mark.parametrize("fault", ["kill-daemon", "fill-disk", "cut"])
def test_robustness_strikes_at_each_step_of_a_survivor(fault):
    cases = [each for each in draw_asked(f"--runs 1 --only {fault} --at each") if each.survivor is not None]
    assert [each.at for each in cases if each.at.startswith("in:")] == [
        f"in:{step}" for step in list_survivor_steps("none")
    ]


def test_robustness_plans_no_fault_at_the_list_of_keys_without_a_quorum():
    moments = {each.at for each in draw_asked("--runs 1 --only cut --at each --lost")}
    assert ("in:differ" in moments, "in:list" in moments) == (True, False)


def test_robustness_kills_the_first_member_or_the_one_that_joins():
    for seed in range(30):
        first, third = (draw_survivor_case(seed, fault, "in:join:3") for fault in ("kill-first", "kill-joiner"))
        assert first.strikes[0].node == first.survivor
        assert third.strikes[0].node == max({0, 1, 2} - {third.survivor})


def test_robustness_moment_of_a_join_follows_the_order_of_the_plan(tmp_path):
    (audit := tmp_path / OP / "audit").mkdir(parents=True)
    steps = [{"key": key} for key in ("admit", "add:c", "join:c", "add:a", "join:a")]
    (tmp_path / OP / "plan.json").write_text(
        json.dumps({"chosen": {"first_member": {"member": "b"}, "steps": steps}})
    )
    records = (("add:c", "add"), ("join:c", "systemd-run"))
    lines = (json.dumps({"event": "intent", "step": step, "argv": [word]}) + "\n" for step, word in records)
    (audit / "1.jsonl").write_text("".join(lines))
    moments = product(("in", "after"), ("add:2", "join:2", "add:3", "list"))
    reached = [each for each in moments if Trail(tmp_path, frozenset()).reached(Moment(*each, 0), 3)]
    assert reached == [("in", "add:2"), ("in", "join:2"), ("after", "add:2")]


SURVIVED = with_node(
    replace(
        RESTORED,
        before=replace(STOOD, nodes=nodes({}) | {"a": STOOD.nodes["a"]}),
        survivor="a",
        lost_at=10,
    ),
    "a",
    unchanged=(KEPT,),
)
WAITING = NodeReading({KEPT: 3}, "inactive", 0, ("00-quorate-fence.conf",))
FIRST_ALONE = replace(
    RESTORED.after.members["a"], members=RESTORED.after.members["a"].members[:1], keys=holding(EARLY, SINCE[0])
)
HELD_AT_JOIN = replace(
    SURVIVED,
    after=Reading(SURVIVED.after.nodes | {"b": WAITING, "c": WAITING}, {"a": FIRST_ALONE}, {"b": "", "c": ""}),
    writes=(EARLY, LATE, SINCE[0]),
    ended=40,
    told=Told(
        "held",
        where=(
            f"a: the previous data is in {KEPT}, the restored data in {LIVE}",
            f"b, c: the previous data is in {KEPT}, and the member has not joined",
        ),
    ),
)
TWO_VOTERS = {
    name: replace(each, members=each.members[:2]) for name, each in RESTORED.after.members.items() if name != "c"
}
SKIPPED = replace(
    SURVIVED,
    after=Reading(SURVIVED.after.nodes | {"c": WAITING}, TWO_VOTERS, {"c": "refused"}),
    told=Told("restored", recorded="restored", left_out=("c",)),
)


@pytest.mark.parametrize(("seen", "end"), [(SURVIVED, NEW), (HELD_AT_JOIN, HELD), (SKIPPED, NEW)])
def test_robustness_check_accepts_the_ends_of_a_restore_from_a_survivor(seen, end):
    assert judge_ending(seen) == Verdict(end)


LEARNERS = tuple(replace(each, is_learner=each.name == "c") for each in RESTORED.after.members["a"].members)


@pytest.mark.parametrize(
    ("seen", "message"),
    [
        (with_node(SURVIVED, "a", unchanged=()), f"a: the files in {KEPT} are not those that its etcd has left"),
        (replace(SURVIVED, snapshot_revision=110), "a: missing: /w/late"),
        (replace(SURVIVED, lost_at=2.5), "the old cluster id has acknowledged /w/late after its quorum was lost"),
        (with_member(SURVIVED, "a", members=LEARNERS), "a lists members that do not vote: c"),
        (with_node(HELD_AT_JOIN, "b", bars=()), "b has not joined, and is not fenced"),
        (with_node(SKIPPED, "c", unit="activating"), "c has not joined, and is not fenced"),
        (with_member(HELD_AT_JOIN, "a", keys=holding(EARLY)), "a: missing: /w/since-a"),
        (with_member(HELD_AT_JOIN, "a", members=LEARNERS), "b is said not to have joined, but it votes"),
        (replace(SKIPPED, replacement="replace-member-1"), "c serves no client"),
    ],
)
def test_robustness_check_finds_broken_promise_of_a_restore_from_a_survivor(seen, message):
    assert message in wrong(seen)
