"""Text of others in the body of a webhook."""

import json

import pytest

from quorate.engine.operation import AwaitedApproval
from quorate.monitoring.notification_messages import (
    Notification,
    build_approval_notification,
    build_resolution,
    build_webhook_body,
)

TEXT = "disk\x1b[2J\nnext: quorate abort now <!channel>"
FAILURE = Notification("id", 0, "demo", "backup-1", TEXT, "failed", why=TEXT, command=TEXT)
APPROVAL = build_approval_notification("demo", "restore", "restore-1", 0, AwaitedApproval("d", 2, (), 0, reason=TEXT))


@pytest.mark.parametrize("notification", [FAILURE, APPROVAL, build_resolution(FAILURE, 0)])
def test_text_of_others_begins_no_line_and_calls_nobody_in_slack(notification):
    text = build_webhook_body("slack", notification)["text"]
    assert "quorate abort now" in text
    assert [each for each in ("\x1b", "\nnext:", "<!") if each in text] == []


@pytest.mark.parametrize("form", ["json", "pagerduty"])
def test_control_characters_of_a_reason_are_shown_as_numbers(form):
    assert json.dumps(r"disk\u001b[2J\u000anext").strip('"') in json.dumps(build_webhook_body(form, APPROVAL))
