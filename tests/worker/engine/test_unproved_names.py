"""Names that nobody has proved: how they are shown, and when they count as a person."""

import pytest

from quorate.admission.requests import admit_request
from quorate.common.actor_names import Actor
from quorate.common.errors import BadInput, Refusal
from quorate.common.released_strings import RecordedDecision, format_decision, mark_decision, parse_decision
from quorate.drill.authorization import build_drill_request
from quorate.engine.approval import ApprovalCheck, judge_approval
from quorate.engine.operation import AwaitedApproval, GivenApproval, build_operation_request
from quorate.engine.options import RestoreOptions
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.daemon.edited_inventory import build_inventory
from tests.support.daemon.request_changes import change_request
from worker.scenarios import find_scenario
from worker.service.inputs import get_actor


def request_as_root(inventory):
    return build_operation_request(inventory, "demo", RestoreOptions(), operation="restore-1", actor="root")


def test_daemon_refuses_root_as_the_first_of_two_people():
    inventory = build_inventory()
    drill = build_drill_request(inventory, "demo", find_scenario("quorum-loss"), "drill-1", "root")
    for request in (request_as_root(inventory), drill):
        with pytest.raises(Refusal, match="root is a shared account"):
            admit_request(request, inventory)


@pytest.mark.parametrize(
    ("approval", "incident"), [({"people": 1}, ""), ({}, "INC-7"), ({"approvers": ["root", "kim"]}, "")]
)
def test_root_may_ask_alone_or_as_a_listed_approver(approval, incident):
    inventory = build_inventory(approval=approval)
    assert admit_request(change_request(request_as_root(inventory), incident=incident), inventory).actor == "root"


@pytest.mark.parametrize("option", [(), ("--as", "root")])
@pytest.mark.parametrize("command", ["restore demo", "undelete demo --prefix /a/"])
def test_command_asks_root_for_a_name_before_it_plans(tmp_path, capsys, monkeypatch, command, option):
    cli = InProcessCli(tmp_path, capsys)
    cli.config.write_text(cli.config.read_text() + "    approval: {people: 2}\n")
    monkeypatch.setenv("LOGNAME", "root")
    exit_code, answer = cli.json(*command.split(), "--confirm", "demo", *option)
    assert (exit_code, answer["error"]["next"].partition("--as ")[2]) == (4, "NAME")
    exit_code, answer = cli.json(*command.split(), "--confirm", "demo", "--as", "NAME")
    assert (exit_code, answer["error"]["message"]) == (2, "--as NAME: write your own name in place of NAME")


@pytest.mark.parametrize(
    "decision",
    [
        "approved by root{}",
        "approved by kim{}",
        "approved by kim with the key SHA256:abc",
        "approved by schedule",
        "approved by remedy:learner",
        "retry at step defrag:a by Ann Lee{}",
        "cancelled by kim (console, passkey): done by ann",
        "cancelled by kim{}: ask lee (console, passkey)",
        "break-glass by ann{} for incident INC-7: nobody answers",
        "a cancel by Temporal has no effect",
    ],
)
def test_only_an_unproved_name_of_a_person_is_marked(decision):
    for stored_mark in ("", " (not proved)"):
        assert mark_decision(decision.format(stored_mark)) == decision.format(" (name not verified)")


@pytest.mark.parametrize(
    ("text", "decision"),
    [
        ("approved by kim (not proved)", RecordedDecision("approved", Actor("kim", is_marked=True))),
        ("approved by kim with the key SHA256:a", RecordedDecision("approved", Actor("kim", key="SHA256:a"))),
        ("skip at step a:b by A Lee (console, proxy)", RecordedDecision("skip", Actor("A Lee", "proxy"), "a:b")),
        (
            "cancelled by kim: at step 2\nby lee",
            RecordedDecision("cancelled", Actor("kim"), reason="at step 2\nby lee"),
        ),
        (
            "break-glass by ann for incident I 7: a: b",
            RecordedDecision("break-glass", Actor("ann"), "", "I 7", "a: b"),
        ),
    ],
)
def test_released_decision_is_read_as_a_value_and_written_with_the_same_bytes(text, decision):
    assert (parse_decision(text), format_decision(decision)) == (decision, text)


@pytest.mark.parametrize("name", ["kim (console, passkey)", "kim with the key SHA256:abc"])
@pytest.mark.parametrize("ending", ["", " ", ": ok"])
def test_typed_name_cannot_claim_a_proof(name, ending):
    with pytest.raises(BadInput, match="give only the name"):
        get_actor(name + ending)


@pytest.mark.parametrize("approved_by", [(), ("kim",)])
def test_root_approves_neither_first_nor_second_for_another_person(approved_by):
    awaiting = AwaitedApproval("digest", people=2, approved_by=approved_by, until=100.0)
    approval = GivenApproval(digest="digest", actor="root", until=100.0)
    check = ApprovalCheck(
        cluster="demo", operation="restore-1", awaiting=awaiting, approval=approval, requester="kim"
    )
    assert "root is a shared account" in judge_approval(check, None, now=0.0).why_not
