"""Who is told of what failed: once, however often we start, and nobody waits for it."""

import logging
import socket
import threading
import time
import traceback
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

import pytest

from activities.adapters.http import HttpWebhooks
from quorate.common.errors import BadInput, Denied, Failed, QuorateError, Unreachable
from quorate.engine.operation import AwaitedApproval, Hold
from quorate.engine.plan import HoldChoice
from quorate.inventory.parser import parse_inventory
from quorate.monitoring.metrics import RunOutcome
from quorate.monitoring.notification_messages import (
    OUTAGE_OUTCOMES,
    SEVERITY_BY_OUTCOME,
    Notification,
    build_approval_notification,
    build_hold_notification,
    build_run_notifications,
)
from quorate.runbooks.row import DrillVerdict
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.monitoring.daemon_metrics import MetricsExporter, MonitoredCluster
from tests.support.monitoring.webhook_server import WebhookServer, run_webhook_server
from tests.support.report.sample_reports import drill_result
from worker.daemon.monitoring.webhook_delivery import GIVE_UP_AFTER_S, DeadMansSwitch, NotificationOutbox
from worker.runtime.proxies import find_proxy
from worker.service.inputs import make_operation_id

SECRET = "T000-B000-hush"


@pytest.fixture
def hook() -> Iterator[WebhookServer]:
    with run_webhook_server() as made:
        yield made


def told(root: Path, hook: WebhookServer, form: str = "json", more: str = "") -> MonitoredCluster:
    """A site whose webhook is this one; its address is a secret in a file."""
    (root / "url").write_text(f"{hook.url}/{SECRET}\n")
    (root / "key").write_text("routing-key\n")
    key = f", key: file:{root}/key" if form == "pagerduty" else ""
    webhook = f"{{form: {form}, url: file:{root}/url{key}}}"
    return MonitoredCluster(root, f"notify: {{deadman: file:{root}/url, webhooks: [{webhook}{more}]}}\n")


def send(exporter: MetricsExporter, number: int = 0) -> None:
    exporter.notify(number)


def again(exporter: MetricsExporter) -> None:
    """Without having waited as long as it would."""
    exporter.monitor.notifier.receivers[0].retry_at = 0.0
    send(exporter)


class TestNotificationContent:
    @pytest.mark.parametrize("outcome", sorted(SEVERITY_BY_OUTCOME.keys() - OUTAGE_OUTCOMES))
    @pytest.mark.slow
    def test_failed_operations_are_notified(self, tmp_path: Path, hook: WebhookServer, outcome: str) -> None:
        site = told(tmp_path, hook)
        exporter, operation = site.exporter(), make_operation_id("backup")
        site.record(operation, {"outcome": outcome, "findings": ["b was silent", "c was too"], "snapshot": "demo/s"})
        send(exporter)
        ((method, path, said),) = hook.calls
        assert (method, path) == ("POST", f"/{SECRET}")
        assert said["format"] == "quorate/notice/v1"
        assert (said["cluster"], said["kind"], said["outcome"]) == ("demo", "backup", outcome)
        assert (said["operation"], said["why"], said["snapshot"]) == (operation, "b was silent; c was too", "demo/s")
        assert said["severity"] in {"critical", "warning"}

    @pytest.mark.parametrize("verdict", list(DrillVerdict))
    def test_failed_drill_notification_contains_expected_and_observed(
        self, tmp_path: Path, hook: WebhookServer, verdict: DrillVerdict
    ) -> None:
        site = told(tmp_path, hook)
        exporter, operation, held = site.exporter(), make_operation_id("drill"), drill_result(verdict)
        site.record(operation, asdict(held))
        send(exporter)
        if verdict is DrillVerdict.PASSED:
            assert hook.calls == []
            return
        (notification,) = hook.bodies
        assert (notification["kind"], notification["outcome"], notification["operation"]) == (
            "drill",
            verdict,
            operation,
        )
        assert notification["why"] == "; ".join(held.findings)
        assert notification["severity"] == ("critical" if verdict is DrillVerdict.FAILED else "warning")

    @pytest.mark.parametrize("outcome", ["verified", "restored", "refused", "frozen"])
    def test_successful_and_refused_operations_are_not_notified(
        self, tmp_path: Path, hook: WebhookServer, outcome: str
    ) -> None:
        site = told(tmp_path, hook)
        exporter = site.exporter()
        site.record(make_operation_id("restore"), {"outcome": outcome})
        send(exporter)
        assert hook.calls == []

    def test_successful_operation_that_left_something_worse_is_notified(
        self, tmp_path: Path, hook: WebhookServer
    ) -> None:
        site = told(tmp_path, hook)
        exporter, worse = site.exporter(), [{"message": "b has lost its taint", "next": "kubectl taint node b"}]
        site.record(make_operation_id("restore"), {"outcome": "restored", "worse": worse})
        send(exporter)
        (notification,) = hook.bodies
        assert notification["title"] == "demo: something is worse after restore"
        assert (notification["why"], notification["next"]) == ("b has lost its taint", "kubectl taint node b")

    def test_held_operation_is_notified_once(self, tmp_path: Path, hook: WebhookServer) -> None:
        exporter = told(tmp_path, hook).exporter()
        hold = Hold(2, "start", "b: etcd.service is failed", (HoldChoice.RETRY,), since=time.time())
        exporter.monitor.temporal.waiting_notifications = (
            build_hold_notification("demo", "restore", "restore-1", hold),
        )
        send(exporter)
        send(exporter)
        (notification,) = hook.bodies
        assert notification["title"] == "demo: restore is held and waits for a person"
        assert notification["why"] == "step start: b: etcd.service is failed"
        assert notification["next"] == "quorate watch restore-1"

    def test_approval_request_is_notified_with_approvers_expiry_and_reason(
        self, tmp_path: Path, hook: WebhookServer
    ) -> None:
        exporter = told(tmp_path, hook).exporter()
        awaiting = AwaitedApproval(
            "5" * 64, 2, ("ann",), 1795879800, ("ann", "bob", "cam"), reason="two disks are gone"
        )
        exporter.monitor.temporal.waiting_notifications = (
            build_approval_notification("demo", "restore", "restore-1", time.time(), awaiting),
        )
        send(exporter)
        send(exporter)
        (notification,) = hook.bodies
        assert notification["title"] == "demo: restore waits for approval"
        assert notification["why"] == "bob, cam may approve it until 2026-11-28T15:30:00Z; reason: two disks are gone"
        assert (notification["next"], notification["severity"]) == ("quorate approve restore-1", "warning")

    def test_slack_notification_escapes_markup(self, tmp_path: Path, hook: WebhookServer) -> None:
        site = told(tmp_path, hook, "slack")
        exporter, operation = site.exporter(), make_operation_id("backup")
        site.record(operation, {"outcome": "failed", "error": {"message": "<b> & more"}})
        send(exporter)
        text = f"*demo: backup failed* (critical)\n&lt;b&gt; &amp; more\n`quorate operations show {operation}`"
        assert hook.bodies == [{"text": text}]

    def test_pagerduty_events_of_one_operation_share_an_incident(self, tmp_path: Path, hook: WebhookServer) -> None:
        site = told(tmp_path, hook, "pagerduty")
        exporter, operation = site.exporter(), make_operation_id("restore")
        home = site.record(operation, {"outcome": "held"})
        (home / "outcome-9.json").write_text('{"outcome": "undone"}')
        send(exporter)
        assert [said["payload"]["severity"] for said in hook.bodies] == ["critical", "warning"]
        assert {said["dedup_key"] for said in hook.bodies} == {operation}
        assert {(said["routing_key"], said["event_action"]) for said in hook.bodies} == {("routing-key", "trigger")}


class TestNotificationOutbox:
    def test_daemon_restart_neither_loses_nor_repeats_notifications(
        self, tmp_path: Path, hook: WebhookServer
    ) -> None:
        site = told(tmp_path, hook)
        first, second = make_operation_id("backup"), make_operation_id("backup")
        exporter = site.exporter()
        site.record(first, {"outcome": "failed"})
        send(exporter)
        site.record(second, {"outcome": "failed", "error": {"kind": "denied"}})
        send(site.exporter())
        assert [said["operation"] for said in hook.bodies] == [first, second]

    def test_new_receiver_gets_no_older_notifications(self, tmp_path: Path, hook: WebhookServer) -> None:
        site = told(tmp_path, hook)
        site.record(make_operation_id("backup"), {"outcome": "failed"})
        send(site.exporter())
        assert hook.calls == []

    def test_receivers_are_notified_independently(self, tmp_path: Path, hook: WebhookServer) -> None:
        site = told(tmp_path, hook, more=f", {{form: slack, url: file:{tmp_path}/url}}")
        exporter = site.exporter()
        site.record(make_operation_id("backup"), {"outcome": "failed"})
        send(exporter)
        send(exporter, 1)
        assert [set(said) == {"text"} for said in hook.bodies] == [False, True]

    def test_notifications_expire_after_a_day(self, tmp_path: Path) -> None:
        outbox, now = NotificationOutbox(tmp_path / "notices.json"), 10**9
        outbox.list_pending("x", (), now)
        notice = Notification("o/1", now + 1, "demo", "o", "backup", "failed")
        assert outbox.list_pending("x", (notice,), now + GIVE_UP_AFTER_S) == (notice,)
        assert outbox.list_pending("x", (notice,), now + GIVE_UP_AFTER_S + 2) == ()

    def test_notification_outbox_is_bounded(self, tmp_path: Path) -> None:
        outbox = NotificationOutbox(tmp_path / "notices.json")
        for day in range(100):
            outbox.mark_done(
                "x", Notification(f"o/{day}", day * 86400.0, "demo", "o", "backup", "failed"), day * 86400.0
            )
        assert outbox.path.read_text().count("o/") <= 8


class TestFailedDelivery:
    def test_failed_notification_is_retried(self, tmp_path: Path, hook: WebhookServer) -> None:
        site = told(tmp_path, hook)
        exporter = site.exporter()
        site.record(make_operation_id("backup"), {"outcome": "failed"})
        name = exporter.monitor.notifier.receivers[0].name
        hook.status = 503
        with pytest.raises(Unreachable, match=f"webhook {name}: it answered 503"):
            send(exporter)
        assert exporter.figure("quorate_notices_waiting", receiver=name) == 1
        with pytest.raises(Unreachable):
            send(exporter)
        assert len(hook.calls) == 1, "it was not left alone meanwhile"
        hook.status = 200
        again(exporter)
        assert exporter.figure("quorate_notices_waiting", receiver=name) == 0
        assert len(hook.calls) == 2

    def test_notification_retries_back_off_to_five_minutes(self, tmp_path: Path, hook: WebhookServer) -> None:
        site = told(tmp_path, hook)
        exporter = site.exporter()
        site.record(make_operation_id("backup"), {"outcome": "failed"})
        hook.status, waits = 500, []
        for _ in range(8):
            with pytest.raises(Unreachable):
                again(exporter)
            waits.append(round(exporter.monitor.notifier.receivers[0].retry_at - time.monotonic()))
        assert waits == [10, 20, 40, 80, 160, 300, 300, 300]

    def test_refused_notification_does_not_block_others(self, tmp_path: Path, hook: WebhookServer) -> None:
        site = told(tmp_path, hook)
        exporter = site.exporter()
        for _ in range(2):
            site.record(make_operation_id("backup"), {"outcome": "failed"})
        hook.status = 400
        with pytest.raises(Denied):
            send(exporter)
        assert len(hook.calls) == 2

    def test_webhook_redirect_is_not_followed(self, hook: WebhookServer) -> None:
        hook.status = 302
        with pytest.raises(Denied, match="it answered 302"):
            HttpWebhooks().call("a webhook", hook.url, b"{}")
        assert len(hook.calls) == 1

    @pytest.mark.parametrize(
        "url", ["http://127.0.0.1:1/{}", "http://[::1/{}", "ftp://host/{}", "{}", "http://host.invalid/{}"]
    )
    def test_webhook_address_is_in_no_error_and_no_log(
        self, url: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
    ) -> None:
        caplog.set_level(logging.INFO)  # as the daemon's is
        with pytest.raises(QuorateError, match="a webhook") as error:
            HttpWebhooks().call("a webhook", url.format(SECRET), b"{}")
        assert SECRET not in "".join(traceback.format_exception(error.value)) + caplog.text

    def test_webhook_address_is_not_in_state_directory(self, tmp_path: Path, hook: WebhookServer) -> None:
        site = told(tmp_path, hook)
        exporter = site.exporter()
        site.record(make_operation_id("backup"), {"outcome": "failed"})
        send(exporter)
        assert len(hook.calls) == 1
        written = "".join(path.read_text() for path in (tmp_path / "state").rglob("*.json"))
        assert SECRET not in written
        assert SECRET not in exporter.text


class TestDeadMansSwitch:
    def test_dead_mans_switch_is_called_only_while_temporal_answers(
        self, tmp_path: Path, hook: WebhookServer
    ) -> None:
        monitor = told(tmp_path, hook).exporter().monitor
        (ping,) = [check.run for check in monitor.list_own_thread_checks() if check.name == "dead man's switch"]
        ping()
        assert hook.calls == [("GET", f"/{SECRET}", None)]
        monitor.temporal.answered_at = time.monotonic() - 100.0
        with pytest.raises(Failed, match="has not answered for 100 s"):
            ping()
        assert len(hook.calls) == 1

    def test_failed_dead_mans_switch_error_hides_address(self, tmp_path: Path, hook: WebhookServer) -> None:
        monitor = told(tmp_path, hook).exporter().monitor
        hook.status = 404
        switch = DeadMansSwitch(f"file:{tmp_path}/url", monitor.wiring.webhooks, monitor.wiring.secrets, lambda: 0.0)
        with pytest.raises(Denied) as error:
            switch.ping()
        assert SECRET not in str(error.value)


class TestProxy:
    """A daemon whose machine reaches the outside through one."""

    @pytest.fixture(autouse=True)
    def environment(self, monkeypatch: pytest.MonkeyPatch) -> None:
        for name in ("http_proxy", "https_proxy", "all_proxy", "no_proxy"):
            monkeypatch.delenv(name, raising=False)
            monkeypatch.delenv(name.upper(), raising=False)

    @pytest.mark.parametrize("name", ["HTTP_PROXY", "http_proxy", "ALL_PROXY"])
    def test_webhooks_and_dead_mans_switch_use_proxy(
        self, tmp_path: Path, hook: WebhookServer, monkeypatch: pytest.MonkeyPatch, name: str
    ) -> None:
        monkeypatch.setenv(name, hook.url.removeprefix("http://"))
        wiring = told(tmp_path, hook).exporter().monitor.wiring
        (tmp_path / "away").write_text("http://alerts.invalid/ping\n")
        DeadMansSwitch(f"file:{tmp_path}/away", wiring.webhooks, wiring.secrets, lambda: 0.0).ping()
        wiring.webhooks.call("a webhook", "http://alerts.invalid/told", b"{}")
        assert [path for _, path, _ in hook.calls] == ["http://alerts.invalid/ping", "http://alerts.invalid/told"]

    def test_proxy_is_asked_to_tunnel_tls_to_receiver(self, monkeypatch: pytest.MonkeyPatch) -> None:
        with socket.create_server(("127.0.0.1", 0)) as proxy:
            monkeypatch.setenv("HTTPS_PROXY", f"http://ann:p%40ss@127.0.0.1:{proxy.getsockname()[1]}")
            asked: list[str] = []

            def listen() -> None:
                client, _ = proxy.accept()
                asked.append(client.recv(4096).decode())
                client.close()

            listening = threading.Thread(target=listen)
            listening.start()
            with pytest.raises(
                Unreachable, match=r"a webhook: .*which HTTPS_PROXY names.*add alerts.invalid to NO_PROXY"
            ):
                HttpWebhooks(find_proxy).call("a webhook", "https://alerts.invalid/told", b"{}")
            listening.join()
        assert asked[0].startswith("CONNECT alerts.invalid:443 ")
        assert b64encode(b"ann:p@ss").decode() in asked[0]

    def test_no_proxy_hosts_are_reached_directly(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setenv("HTTPS_PROXY", "http://proxy:3128")
        monkeypatch.setenv("NO_PROXY", "internal.example.com,10.0.0.5")
        direct = (
            "https://chat.internal.example.com/x",
            "https://10.0.0.5:8443/x",
            "https://localhost/x",
            "https://[::1]/",
        )
        assert [find_proxy(url) for url in direct] == [""] * len(direct)
        assert find_proxy("https://hooks.slack.com/x") == "http://proxy:3128"
        assert find_proxy("http://hooks.slack.com/x") == ""


@pytest.mark.parametrize(
    ("notify", "message"),
    [
        ("{webhooks: [{form: slack}]}", "needs url"),
        ("{webhooks: [{form: pagerduty, url: 'file:/u'}]}", "needs key"),
        ("{webhooks: [{form: json, url: 'file:/u', key: 'file:/k'}]}", "no key"),
        ("{deadman: 'https://host/secret'}", "file:/absolute/path"),
    ],
)
def test_webhook_url_must_be_a_reference_and_fit_its_form(tmp_path: Path, notify: str, message: str) -> None:
    with pytest.raises(BadInput, match=message):
        parse_inventory(INVENTORY.format(state=tmp_path, store=tmp_path) + f"notify: {notify}\n", "quorate.yaml")


def test_fenced_left_out_node_is_notified_as_critical() -> None:
    run = RunOutcome("demo", "fence", "fenced", 1.0, "fence-1", "outcome.json", 2.0, "b came back")
    (notification,) = build_run_notifications((run,))
    assert (notification.severity, str(notification.advice)) == ("critical", "quorate operations show fence-1")
    assert notification.title == "demo: a node that a restore had left out came back and was stopped"
