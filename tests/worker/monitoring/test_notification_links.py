"""A notification links to the console's page about its event."""

from dataclasses import replace

import pytest

from quorate.monitoring.notification_messages import APPROVAL_OUTCOME, Notification, build_webhook_body

CONSOLE = "https://quorate.example.org"
WAITING = Notification("restore-1/approval", 0.0, "prod", "restore-1", "restore", APPROVAL_OUTCOME)


def test_every_form_links_to_the_operation():
    link, text = f"{CONSOLE}/operations/restore-1", "Read the plan and answer"
    assert build_webhook_body("json", WAITING, link_base=CONSOLE)["link"] == link
    assert f"\n<{link}|{text}>\n" in build_webhook_body("slack", WAITING, link_base=CONSOLE)["text"]
    assert build_webhook_body("pagerduty", WAITING, link_base=CONSOLE)["links"] == [{"href": link, "text": text}]


def test_no_form_has_a_link_without_a_console():
    assert build_webhook_body("json", WAITING)["link"] == ""
    assert "<" not in build_webhook_body("slack", WAITING)["text"]
    assert build_webhook_body("pagerduty", WAITING)["links"] == []


@pytest.mark.parametrize(
    ("changes", "path"),
    [
        ({"outcome": "resolved"}, "/clusters/prod"),
        ({"operation": "", "cluster": "a|b>"}, "/clusters/a%7Cb%3E"),
        ({"operation": "", "cluster": ""}, "/"),
    ],
)
def test_event_without_an_operation_links_to_its_cluster_or_the_fleet(changes, path):
    assert build_webhook_body("json", replace(WAITING, **changes), link_base=CONSOLE)["link"] == CONSOLE + path
