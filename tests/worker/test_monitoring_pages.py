"""docs/reference/metrics.md and docs/reference/notifications.md list what the daemon exports and sends."""

import re
from pathlib import Path
from typing import get_args

import pytest
from prometheus_client.parser import text_string_to_metric_families

from quorate.monitoring.metrics import BACKUP_STATES, METRICS
from quorate.monitoring.notifications import (
    RESOLVED_OUTCOME,
    SEVERITY_BY_OUTCOME,
    Notification,
    WebhookForm,
    build_webhook_body,
)
from tests.support.daemon_metrics import OBJECTIVES_AND_WEBHOOK, MonitoredCluster, backup_manifest
from tests.support.repository import ROOT

METRICS_PAGE = (ROOT / "docs/reference/metrics.md").read_text()
NOTIFICATIONS_PAGE = (ROOT / "docs/reference/notifications.md").read_text()


def list_rows(page: str, heading: str) -> list[tuple[str, str]]:
    """Return the first two cells of each row in the table below a heading."""
    section = page.partition(f"# {heading}\n")[2].partition("\n#")[0]
    return re.findall(r"^\| `([\w.-]+)` \| (.+?) \|", section, re.MULTILINE)


def test_metrics_page_lists_every_exported_metric_with_type_and_labels(tmp_path: Path) -> None:
    site = MonitoredCluster(tmp_path, OBJECTIVES_AND_WEBHOOK)
    site.keep(backup_manifest())
    exporter = site.exporter()
    exporter.look()
    defined = {each.name: each.labels for each in METRICS}  # for metrics that have no sample now
    exported = [
        (
            family.name + "_total" * (family.type == "counter"),
            family.type,
            sorted(family.samples[0].labels if family.samples else defined[family.name]),
        )
        for family in text_string_to_metric_families(exporter.text)
    ]
    rows = re.findall(r"^\| `(\w+)` \| (gauge|counter) \| (.+?) \| .+\. \|$", METRICS_PAGE, re.MULTILINE)
    listed = [(name, kind, sorted(re.findall(r"`(\w+)`", labels))) for name, kind, labels in rows]
    assert sorted(listed) == sorted(exported)


def test_metrics_page_explains_every_state_of_a_backup() -> None:
    assert [state for state, _ in list_rows(METRICS_PAGE, "States of a backup")] == ["state", *BACKUP_STATES]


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
