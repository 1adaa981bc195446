"""A plan fits on one screen, ends with what decides, and hides nothing that could change the decision."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.recovery_options import find_recovery_options
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Gate, Plan
from quorate.engine.recovery_option import NO_LOSS, RecoveryOption
from quorate.engine.undeletion import Omission, Untouched
from quorate.restore.runbook import plan_restore
from quorate.runbooks.table import list_runbooks
from tests.support.backup.manifests import manifest
from tests.support.cluster.cluster_states import QUORUM_LOST
from tests.support.recorded_plans import find_plan
from tests.support.released.sample_files import HISTORIES, RELEASED, read_json
from tests.support.restore.restore_request import restore_request
from worker.cli.views.plan import render_plan
from worker.cli.views.terminal import ViewStyle
from worker.service.text.plan_summary import summarize_plan
from worker.service.text.steps import list_phases

FORMER_HISTORIES = RELEASED / "0.4.0" / "histories"
QUESTION_ROWS = 2
ROWS_MAX = 21
ENDINGS = {"restore": "from-member", "undelete": "exact"}
PLANNED = sorted(
    each.name for each in list_runbooks() if each.name not in {"backup", "verify", "prune", "prove", "drill"}
)


def read_plan(runbook: str, ending: str = "") -> Plan:
    path = FORMER_HISTORIES / runbook / f"{ending or ENDINGS.get(runbook, 'aborted')}.json.gz"
    if not path.parent.exists():  # the runbook is newer
        path = next(each for each in HISTORIES if each.parent.name == runbook)
    plan = find_plan(json.loads(read_json(path))["events"])
    assert plan
    return plan


def plan_after_lost_quorum(**options: str) -> Plan:
    """Plan on a cluster in which only the member a has data. It has the steps of one with a control plane."""
    request = replace(restore_request(Path("/srv")), options=RestoreOptions(**{"snapshot": "latest", **options}))
    now = manifest().created_at
    ways = find_recovery_options(DiagnosisContext("demo", request.settings, QUORUM_LOST, now))
    plan = plan_restore(request, QUORUM_LOST, now.timestamp() + 60)
    steps = read_plan("restore", "from-member" if options else "aborted").chosen.steps
    return replace(plan, chosen=replace(plan.chosen, steps=steps), ways=ways, refusals=())


def render_rows(plan: Plan, columns: int = 100) -> list[str]:
    return render_plan(plan, ViewStyle(columns=columns)).split("\n")


def render_words(plan: Plan) -> str:
    return " ".join(render_plan(plan, ViewStyle(columns=80)).split())


@pytest.mark.parametrize("source", ["member", "backup", "exact", "undeleted"])
def test_usual_plan_takes_at_most_21_rows_with_its_question(source: str) -> None:
    if source in {"member", "backup"}:
        plan = plan_after_lost_quorum(**({"from_member": "a"} if source == "member" else {}))
    else:
        plan = read_plan("undelete", source)
    assert len(render_rows(plan)) + QUESTION_ROWS <= ROWS_MAX, "\n".join(render_rows(plan))


@pytest.mark.parametrize("runbook", PLANNED)
def test_every_plan_fits_80_columns_and_keeps_its_losses(runbook: str) -> None:
    plan = read_plan(runbook)
    assert [row for row in render_rows(plan, 80) if len(row) > 80 and len(row.split()) > 1] == []
    remarks = (*plan.losses, *plan.afterwards, *plan.changes, *plan.quorum)
    assert [each for each in remarks if " ".join(each.split()) not in render_words(plan)] == []


@pytest.mark.parametrize("runbook", PLANNED)
def test_phases_have_every_step_once_and_in_order(runbook: str) -> None:
    plan = read_plan(runbook)
    phases = summarize_plan(plan, 0).phases
    assert tuple(step for phase in phases for step in phase.steps) == plan.chosen.steps
    assert len(phases) <= 5


def test_step_that_no_phase_names_stays_with_the_step_before_it() -> None:
    phases = list_phases("restore", ["claim", "stage", "bar", "new", "swap", "start", "admit"])
    assert [each.keys for each in phases] == [("claim", "stage"), ("bar", "new", "swap"), ("start",), ("admit",)]


def test_restore_from_a_member_says_that_its_first_phase_stops_the_control_plane() -> None:
    assert "Stop the control plane" in render_rows(plan_after_lost_quorum(from_member="a"))[1]
    assert "Stop" not in render_rows(plan_after_lost_quorum())[1]


def test_plan_says_which_failures_are_undone_and_where_rollback_ends() -> None:
    assert (
        "A failure in 1 or 2 is undone. A later one waits for your decision. From 4 on, there is no rollback."
    ) in render_words(read_plan("restore"))
    assert 'before "Remove the member from the cluster: d1195-1" in 2 is undone' in render_words(read_plan("migrate"))


def test_last_line_says_whether_another_source_loses_less() -> None:
    assert render_rows(plan_after_lost_quorum(from_member="a"))[-1].strip() == "No other source loses less."
    plan = plan_after_lost_quorum()
    assert render_words(plan).endswith("to the same revision: quorate restore demo --from-member a")
    plan = replace(plan, chosen=replace(plan.chosen, snapshot=replace(plan.snapshot, id="demo/older", revision=7)))
    better = "Another source, at revision 41, loses less or the same: quorate restore demo --from-member a"
    assert render_words(plan).endswith(better)
    assert " ".join(render_plan(plan, ViewStyle(is_verbose=True)).split()).endswith(better)
    start = RecoveryOption("start", "start the members", NO_LOSS, "ssh a systemctl start etcd")
    assert render_words(replace(plan, ways=(start,))).endswith("loses nothing: ssh a systemctl start etcd")


@pytest.mark.parametrize("is_verbose", [False, True])
def test_snapshot_without_a_known_time_has_no_age(is_verbose: bool) -> None:
    plan = plan_after_lost_quorum()
    snapshot = replace(plan.snapshot, id="./snapshot.db", created_at="", is_time_guessed=True)
    plan = replace(plan, chosen=replace(plan.chosen, snapshot=snapshot))
    assert "./snapshot.db, age unknown, revision 41" in render_plan(plan, ViewStyle(is_verbose=is_verbose))


def test_gates_overrides_and_absent_nodes_are_shown() -> None:
    plan = plan_after_lost_quorum()
    chosen = replace(plan.chosen, without=("c",), powered_off=("c=seen in the rack",), people=2)
    plan = replace(plan, chosen=chosen, overridden=(Gate("old", "it is old"),), reason="no other")
    words = render_words(replace(plan, refusals=(Gate("disk", "b is full"),)))
    shown = (
        "without c",
        "c=seen in the rack",
        "old: it is old",
        "no other",
        chosen.digest(),
        "REFUSED disk: b is full",
    )
    assert [each for each in shown if each not in words] == []


def test_undelete_ends_with_what_cannot_come_back() -> None:
    lost = Omission("the data of pvc/db", "its volume is deleted")
    plan = replace(read_plan("undelete"), untouched=Untouched(lost=(lost,)), losses=(str(lost), "a warning"))
    assert render_words(plan).endswith(f"warning a warning cannot come back: {lost}")


def test_source_of_an_undelete_names_the_change_log_only_if_it_is_read() -> None:
    assert "and the change log" in render_words(read_plan("undelete", "exact"))
    assert "and the change log" not in render_words(read_plan("undelete", "aborted"))


def test_command_is_never_broken_across_rows() -> None:
    command = "`kubectl -n kube-system delete secret agent-1.node-password.k3s`"
    plan = replace(plan_after_lost_quorum(), afterwards=(f"if an agent was installed again, run {command}",))
    assert any(command in row for row in render_rows(plan, 80))


def test_plan_does_not_call_its_source_the_best_while_a_store_is_unread() -> None:
    plan = replace(plan_after_lost_quorum(from_member="a"), has_unread_store=True)
    assert render_words(plan).endswith("Quorate has not read every store, so another source may lose less.")


def test_way_that_a_person_takes_by_hand_is_named_in_words() -> None:
    way = RecoveryOption("start-added", "start the added voter", NO_LOSS, "quorate inspect demo")
    plan = plan_after_lost_quorum(from_member="a")
    assert render_words(replace(plan, ways=(way, *plan.ways))).endswith("loses nothing: start the added voter.")
