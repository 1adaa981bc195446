"""docs/reference/metrics.md and docs/reference/notifications.md list what the daemon exports and sends."""

import re
from typing import get_args

import pytest

from quorate.monitoring.notification_messages import (
    RESOLVED_OUTCOME,
    SEVERITY_BY_OUTCOME,
    Notification,
    WebhookForm,
    build_webhook_body,
)
from tests.support.repository import ROOT
from worker.daemon.monitoring.metrics_server import build_registry

METRICS_PAGE = (ROOT / "docs/reference/metrics.md").read_text()
NOTIFICATIONS_PAGE = (ROOT / "docs/reference/notifications.md").read_text()


def list_rows(page: str, heading: str) -> list[tuple[str, str]]:
    """Return the first two cells of each row in the table below a heading."""
    section = page.partition(f"# {heading}\n")[2].partition("\n#")[0]
    return re.findall(r"^\| `([\w.-]+)` \| (.+?) \|", section, re.MULTILINE)


def test_metrics_page_lists_every_metric_of_the_process_with_type_and_labels() -> None:
    """The Prometheus library defines these metrics, so their table is not generated."""
    exported = [
        (sample.name, family.type, sorted(sample.labels))
        for family in build_registry(None).collect()
        for sample in family.samples
    ]
    section = METRICS_PAGE.partition("## The process\n")[2]
    rows = re.findall(r"^\| `(\w+)` \| (gauge|counter) \| (.+?) \| .+\. \|$", section, re.MULTILINE)
    listed = [(name, kind, sorted(re.findall(r"`(\w+)`", labels))) for name, kind, labels in rows]
    assert sorted(listed) == sorted(exported)


def test_notifications_page_lists_every_event_with_its_severity() -> None:
    _, *rows = list_rows(NOTIFICATIONS_PAGE, "Events")
    assert dict(rows) == {**SEVERITY_BY_OUTCOME, RESOLVED_OUTCOME: "info"}


@pytest.mark.parametrize("form", get_args(WebhookForm))
def test_notifications_page_explains_every_field_of_a_body(form: WebhookForm) -> None:
    body = build_webhook_body(
        form, Notification("backup-1/outcome.json", 0.0, "prod", "backup-1", "backup", "failed")
    )
    sent = [*body, *(f"payload.{name}" for name in body.get("payload", ()))]
    assert [name for name, _ in list_rows(NOTIFICATIONS_PAGE, f"The form {form}")] == sent
