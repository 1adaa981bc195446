"""The overview in an incident: one screen, each fact once, and one next command that works here."""

from dataclasses import replace

import pytest

from quorate.cluster.data_source import name_member_source
from quorate.common.advice import advise
from quorate.common.errors import NoAnswer, NoDaemon
from quorate.diagnosis.advisor import DaemonPresence
from quorate.diagnosis.daemon_absence import add_missing_daemon
from quorate.engine.recovery_option import build_restore_option
from quorate.inventory.policies import Approval
from tests.support.cluster.cluster_states import QUORUM_LOST
from tests.support.cluster.demo_cluster import inventory
from tests.support.monitoring.sample_fleet import build_health
from worker.cli.views.findings import render_ways
from worker.cli.views.status import render_overview
from worker.cli.views.terminal import ViewStyle
from worker.service.diagnosis.cluster_health import summarize_health
from worker.service.diagnosis.overview import Overview, ServerState
from worker.service.installation_advice import fit_to_installation

RAW_ERROR = "a (10.0.0.1:22) did not answer within 10 s"


def build_overview(survey=QUORUM_LOST) -> Overview:
    """The quorum is lost, and no daemon runs."""
    health = build_health("prod", survey)
    cluster = summarize_health(replace(health, findings=add_missing_daemon(health.findings, has_schedule=True)))
    server = ServerState(error=NoDaemon("no daemon", next=advise("up", "--detach")))
    return Overview((cluster,), server, daemon=DaemonPresence(is_running=False, is_started_by_restore=True))


def test_lost_quorum_shows_members_sources_and_one_command():
    assert render_overview(build_overview(), ViewStyle(columns=100)).splitlines() == [
        "prod  FAIL quorum-lost: quorum is lost: 1 of 3 members answer, 2 are needed",
        "  a     answers at revision 41",
        "  b, c  etcd is stopped, and its database is missing",
        "",
        "  restore from  loses                            option",
        "> member a      writes that a does not hold      --from-member a",
        "  the backup    at most 10 min of writes so far  --snapshot latest",
        "",
        "to learn more, add --verbose, or run: quorate page quorum-lost",
        "next: quorate restore prod --from-member a",
    ]


@pytest.mark.parametrize("columns", [40, 60, 80, 100])
def test_lost_quorum_exceeds_the_width_only_for_its_command(columns):
    *lines, command = render_overview(build_overview(), ViewStyle(columns=columns)).splitlines()
    assert [line for line in lines if len(line) > columns] == []
    assert any(line.endswith("--snapshot latest") for line in lines)
    assert command == "next: quorate restore prod --from-member a"


def test_option_of_a_found_file_is_quoted_for_a_shell():
    way = build_restore_option(
        "found-file", "", name_member_source("a"), advise("restore", "prod", "--snapshot", "a:/$(id)")
    )
    assert render_ways((way,), way.advice, ViewStyle()).endswith("--snapshot 'a:/$(id)'")


def test_slow_survivor_is_advised_once_and_its_error_waits_for_verbose():
    overview = build_overview(replace(QUORUM_LOST, nodes={**QUORUM_LOST.nodes, "a": NoAnswer(RAW_ERROR, late=True)}))
    brief, whole = (render_overview(overview, ViewStyle(is_verbose=each)) for each in (False, True))
    assert (RAW_ERROR in brief, "--timeout" in brief, RAW_ERROR in whole) == (False, False, True)
    for text in (brief, whole):
        assert text.count("next: ") == 1
        assert text.endswith("next: quorate restore prod --from-member a")


@pytest.mark.parametrize(
    ("unit", "line"),
    [
        ("", "quorate down  # then: quorate up --detach"),
        ("quorate.service", "sudo systemctl stop quorate.service  # then: sudo systemctl start quorate.service"),
    ],
)
def test_daemon_of_a_service_is_stopped_and_started_by_systemd(tmp_path, unit, line):
    restart = advise("down", comment="then", then=advise("up --detach"))
    assert str(fit_to_installation(restart, inventory(tmp_path), lambda: unit, "")) == line


@pytest.mark.parametrize(
    ("people", "account", "typed", "added"),
    [(1, "root", "", ""), (2, "kim", "", ""), (2, "root", "", " --as NAME"), (2, "root", "kim", " --as kim")],
)
def test_requester_is_named_where_two_people_agree(tmp_path, monkeypatch, people, account, typed, added):
    monkeypatch.setenv("LOGNAME", account)
    whole = inventory(tmp_path)
    cluster = whole.clusters["demo"].model_copy(update={"approval": Approval(people=people)})
    whole = whole.model_copy(update={"clusters": {"demo": cluster}})
    assert str(fit_to_installation(advise("restore", "demo"), whole, str, typed)) == f"quorate restore demo{added}"
    assert str(fit_to_installation(advise("inspect", "demo"), whole, str, typed)) == "quorate inspect demo"
