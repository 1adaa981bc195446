"""Schedules: what the inventory wants, what the server is told, and what becomes of what is due."""

import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from uuid import uuid4

import pytest
from temporalio.api.enums.v1 import IndexedValueType
from temporalio.api.operatorservice.v1 import AddSearchAttributesRequest
from temporalio.client import (
    Client,
    ScheduleActionExecutionStartWorkflow,
    ScheduleActionStartWorkflow,
    ScheduleIntervalSpec,
    ScheduleSpec,
    ScheduleState,
    WorkflowHandle,
)
from temporalio.service import RPCError, RPCStatusCode

from quorate.admission.scheduled_runs import (
    MAINTENANCE_LATE_S,
    SCHEDULE_CHANGE_S,
    DueBackup,
    DueResult,
    compute_schedule_offset_s,
    explain_late_maintenance,
)
from quorate.admission.scheduled_runs import build_due_backup as due_of
from quorate.backup.catalogue import load_manifests
from quorate.backup.marks import Mark, MarkKind, write_mark
from quorate.backup.request import build_backup_request
from quorate.backup_runbooks.backup import BACKUP_STEPS, BackupResult
from quorate.backup_runbooks.prune import PruneRequest
from quorate.common.errors import BadInput
from quorate.drill.prove import ProveRequest
from quorate.inventory.backup_policy import Backup as Policy
from quorate.inventory.backup_policy import Retention, Schedule
from quorate.inventory.fields import format_setting_duration
from quorate.inventory.parser import parse_inventory
from quorate.remote.command import Node
from tests.fakes.store import MemoryStore
from tests.support.backup.backup_steps import STORE_SETTINGS, BackupRun, filled_cluster, replace_trailer
from tests.support.backup.signing import SIGNING_KEY
from tests.support.cluster.demo_cluster import INVENTORY, SSH
from tests.support.daemon.daemon_workers import SCHEDULE_ID, run_daemon_workers, scheduled_settings, wait_for_answer
from tests.support.daemon.queues import SCHEDULED_QUEUE, STREAMS_QUEUE
from tests.support.daemon.running_workflow import SLEEPING_QUEUE, SleepingWorkflow
from tests.support.daemon.temporal_worker import build_worker
from worker.daemon.temporal.schedules import ORPHANED_NOTE, reconcile_schedule, reconcile_schedules
from worker.inventory_file import Settings
from worker.runtime.temporal_connection import read_search_attributes
from worker.runtime.temporal_server import SEARCH_ATTRIBUTES
from worker.service.inputs import Requester
from worker.service.operations.requests import build_request
from worker.service.schedules.schedule_status import (
    ScheduleRun,
    ScheduleStatus,
    describe_schedule,
    find_schedule_findings,
    read_schedule_history,
    read_schedule_run,
    read_schedule_status,
)
from worker.service.schedules.wanted_schedules import CATCHUP_MAX, DUE_ADAPTER, WantedSchedule, list_wanted_schedules

STATE = ScheduleState()


class TestInventory:
    def told(self, schedule: str) -> Policy:
        text = INVENTORY.format(state="/state", store="/store")
        return (
            parse_inventory(text.replace("store: here}", f"store: here, schedule: {schedule}}}"), "q.yaml")
            .clusters["demo"]
            .backup
        )

    @pytest.mark.parametrize("schedule", ["off", "'off'", "null"])
    def test_backup_is_not_scheduled_by_default(self, schedule: str) -> None:
        assert self.told(schedule).schedule is Policy(store="here").schedule is None

    @pytest.mark.parametrize(
        ("schedule", "expected_s"),
        [
            ("on", 3600),
            ("'on'", 3600),
            ("{every: 30m, jitter: 5m}", 1800),
            ("{cron: '0 */6 * * *', time_zone: Europe/Zurich}", 6 * 3600),
        ],
    )
    def test_expected_backup_interval_follows_schedule(self, schedule: str, expected_s: float) -> None:
        assert self.told(schedule).expected_s == expected_s

    def test_backup_preset_is_overridden_by_explicit_fields(self) -> None:
        text = INVENTORY.format(state="/state", store="/store")
        one_line = parse_inventory(text.replace("store: here}", "store: here, preset: daily-7}"), "q.yaml")
        policy = one_line.clusters["demo"].backup
        assert (policy.expected_s, policy.verify_within) == (86400, 86400)
        assert policy.retention is not None
        assert (policy.retention.keep_within, policy.retention.min_verified) == (7 * 86400, 3)
        said = text.replace("store: here}", "store: here, preset: daily-7, retention: {last: 30}}")
        assert parse_inventory(said, "q.yaml").clusters["demo"].backup.retention == Retention(last=30)
        with pytest.raises(BadInput, match="q.yaml:[0-9]+: clusters.demo.backup.preset: must be 'daily-7'"):
            parse_inventory(text.replace("store: here}", "store: here, preset: weekly}"), "q.yaml")

    @pytest.mark.parametrize(
        ("schedule", "field", "what"),
        [
            ("{cron: '0 25 * * *'}", "schedule.cron", "hour is '25': expected 0-23"),
            ("{cron: '0 2 * * *', time_zone: Mars/Base}", "schedule.time_zone", "such as Europe/Zurich"),
            ("{cron: '0 2 * * *', time_zone: ../etc}", "schedule.time_zone", "must match"),
            ("{time_zone: Europe/Zurich}", "schedule", "time_zone only with cron"),
            ("{every: 1h, cron: '0 2 * * *'}", "schedule", "cron or every, not both"),
            ("{every: 5s}", "schedule.every", "greater than or equal to 10"),
            ("{every: 1h, jitter: 1h}", "backup", "jitter below the interval, which is 3600s"),
            ("{when: noon}", "schedule.when", "unknown field"),
            ("daily", "schedule", "found 'daily'"),
        ],
    )
    def test_invalid_schedule_is_refused_with_line_number(self, schedule: str, field: str, what: str) -> None:
        with pytest.raises(BadInput) as raised:
            self.told(schedule)
        (line,) = str(raised.value).splitlines()
        assert line.startswith("q.yaml:14: clusters.demo.backup")
        assert field in line
        assert what in line

    def test_backup_policy_survives_serialization(self) -> None:
        policy = self.told("{cron: '0 2 * * *', time_zone: Europe/Zurich, jitter: 90s}")
        assert Policy.model_validate_json(policy.model_dump_json()) == policy

    @pytest.mark.parametrize(
        ("seconds", "text"), [(90, "90s"), (3600, "1h"), (5400, "90m"), (604800, "1w"), (0.5, "0.5s")]
    )
    def test_duration_is_written_with_units(self, seconds: float, text: str) -> None:
        assert format_setting_duration(seconds) == text


def one(root: Path, schedule: str = "on") -> WantedSchedule:
    (only,) = list_wanted_schedules(scheduled_settings(root, schedule)).values()
    return only


class TestWanted:
    def test_schedules_are_wanted_only_for_clusters_that_have_one(self, tmp_path: Path) -> None:
        assert list(list_wanted_schedules(scheduled_settings(tmp_path))) == [SCHEDULE_ID]
        assert list_wanted_schedules(scheduled_settings(tmp_path, "off")) == {}

    def test_scheduled_backup_has_same_request_as_command_line(self, tmp_path: Path) -> None:
        due = one(tmp_path).due
        assert due.request == build_backup_request(scheduled_settings(tmp_path).inventory, "demo", "", "schedule")

    def test_scheduled_backup_includes_proof_by_policy(self, tmp_path: Path) -> None:
        assert one(tmp_path).due.prove == ()
        text = INVENTORY.format(state="/state", store="/store")
        text = text.replace("store: here}", "store: here, restore_within: 1d}") + "    sandbox: {host: h}\n"
        (proof,) = due_of(parse_inventory(text, "q.yaml"), "demo", "1").prove
        assert (proof.within_s, proof.actor, proof.snapshot, proof.node.host) == (86400, "schedule", "", "h")

    def test_schedules_of_same_inventory_have_same_digest(self, tmp_path: Path) -> None:
        assert one(tmp_path).digest == one(tmp_path).digest

    @pytest.mark.parametrize("schedule", ["{every: 2h}", "{jitter: 1m}", "{cron: '0 * * * *'}"])
    def test_schedule_digest_covers_timing(self, tmp_path: Path, schedule: str) -> None:
        assert one(tmp_path, schedule).digest != one(tmp_path).digest

    def test_schedule_digest_covers_backup_request(self, tmp_path: Path) -> None:
        made = one(tmp_path)
        other = replace(made.due, request=replace(made.due.request, recipients=("age1x",)))
        assert replace(made, due=other).digest != made.digest

    def test_backup_steps_fit_into_time_limit_of_scheduled_run(self) -> None:
        assert timedelta(seconds=sum(step.patience_s for step in BACKUP_STEPS)) < CATCHUP_MAX

    def test_schedule_catches_up_one_missed_run(self, tmp_path: Path) -> None:
        for schedule, hours in (("on", 1), ("{cron: '0 0,6 * * *'}", 18)):
            laid = one(tmp_path, schedule).build_temporal_schedule(STATE)
            assert laid.policy.catchup_window == timedelta(hours=hours)
            assert laid.policy.overlap.name == "SKIP"

    def test_interval_schedule_has_cluster_offset_and_cron_none(self, tmp_path: Path) -> None:
        hourly = one(tmp_path).build_temporal_schedule(STATE).spec
        assert [each.offset for each in hourly.intervals] == [
            timedelta(seconds=compute_schedule_offset_s("demo", 3600))
        ]
        nightly = one(tmp_path, "{cron: '0 2 * * *'}").build_temporal_schedule(STATE).spec
        assert (nightly.cron_expressions, list(nightly.intervals)) == (["0 2 * * *"], [])


NOW = ScheduleStatus(
    SCHEDULE_ID,
    "every 1h",
    "",
    is_paused=False,
    note="",
    next_run_at=1.0,
    missed_count=0,
    skipped_count=0,
    is_running=False,
)
LAST = ScheduleRun("w", "r", 1.0, "completed", DueResult("demo", "verified"))


class TestFindings:
    def found(self, root: Path, now: ScheduleStatus | None) -> list[tuple[str, str]]:
        want = one(root)
        there = now if now is None or now.digest else replace(now, digest=want.digest)
        return [(each.id, each.evidence) for each in find_schedule_findings(SCHEDULE_ID, want, there)]

    def test_regular_schedule_has_no_findings(self, tmp_path: Path) -> None:
        assert self.found(tmp_path, NOW) == self.found(tmp_path, replace(NOW, last_run=LAST)) == []

    def test_missed_runs_are_no_schedule_finding(self, tmp_path: Path) -> None:
        assert self.found(tmp_path, replace(NOW, missed_count=7, skipped_count=3)) == []

    def test_paused_schedule_finding_quotes_note(self, tmp_path: Path) -> None:
        paused = replace(NOW, is_paused=True, note="paused by kim: CHG-7")
        assert self.found(tmp_path, paused) == [("schedule-paused", "paused by kim: CHG-7")]

    @pytest.mark.parametrize(
        ("result", "evidence"),
        [
            (DueResult("demo", "failed", reason="the store is away"), "the store is away"),
            (DueResult("demo", "degraded", findings=("b was silent", "c too")), "b was silent; c too"),
        ],
    )
    def test_failed_last_scheduled_run_is_a_finding(self, tmp_path: Path, result: DueResult, evidence: str) -> None:
        last = replace(LAST, result=result)
        assert self.found(tmp_path, replace(NOW, last_run=last)) == [("schedule-run", evidence)]
        running = replace(NOW, last_run=replace(LAST, state="running", result=None), previous_run=last)
        assert self.found(tmp_path, running) == [("schedule-run", evidence)]
        want = one(tmp_path)
        (finding,) = find_schedule_findings(SCHEDULE_ID, want, replace(running, digest=want.digest))
        assert str(finding.advice.then) == "quorate schedule run-now demo"

    def test_backup_that_was_skipped_for_another_operation_is_no_finding(self, tmp_path: Path) -> None:
        last = replace(LAST, result=DueResult("demo", "skipped", reason="restore-1 has claimed the cluster"))
        assert self.found(tmp_path, replace(NOW, last_run=last)) == []

    def test_run_older_than_the_retention_is_no_finding(self, tmp_path: Path) -> None:
        last = replace(LAST, state="forgotten", result=None)
        assert self.found(tmp_path, replace(NOW, last_run=last)) == []

    def test_timed_out_scheduled_run_is_a_finding(self, tmp_path: Path) -> None:
        last = replace(LAST, state="timed_out", result=None)
        assert self.found(tmp_path, replace(NOW, last_run=last)) == [
            ("schedule-run", "no daemon started it within 12 h")
        ]

    def test_missing_or_different_schedule_is_a_finding(self, tmp_path: Path) -> None:
        assert [each for each, _ in self.found(tmp_path, None)] == ["schedule-differs"]
        assert [each for each, _ in self.found(tmp_path, replace(NOW, digest="other"))] == ["schedule-differs"]
        assert [each.id for each in find_schedule_findings(SCHEDULE_ID, None, NOW)] == ["schedule-differs"]

    def test_inventory_changed_but_not_in_force_leads_to_reload(self, tmp_path: Path) -> None:
        want = one(tmp_path)
        (found,) = find_schedule_findings(SCHEDULE_ID, want, replace(NOW, digest="other", timing=want.timing))
        assert "was changed after the daemon had read it" in found.message
        assert str(found.advice) == "quorate reload  # if you intend the edit"

    def test_schedule_removed_from_inventory_has_no_findings(self) -> None:
        assert find_schedule_findings(SCHEDULE_ID, None, replace(NOW, is_paused=True, note=ORPHANED_NOTE)) == ()


async def seen(client: Client, id_: str = SCHEDULE_ID) -> ScheduleStatus:
    found = await read_schedule_status(client, id_)
    assert found
    return found


@pytest.mark.server
class TestReconcile:
    async def test_schedule_is_created_once_and_updated_with_inventory(self, client: Client, tmp_path: Path) -> None:
        assert await reconcile_schedules(scheduled_settings(tmp_path), client) == {SCHEDULE_ID: "created"}
        assert await reconcile_schedules(scheduled_settings(tmp_path), client) == {SCHEDULE_ID: "kept"}
        nightly = scheduled_settings(tmp_path, "{cron: '0 2 * * *', time_zone: Europe/Zurich}")
        assert await reconcile_schedules(nightly, client) == {SCHEDULE_ID: "changed"}
        laid = await describe_schedule(client, SCHEDULE_ID)
        assert laid
        assert laid.schedule.spec.time_zone_name == "Europe/Zurich"
        assert laid.schedule.policy.catchup_window == timedelta(days=1)
        now = await seen(client)
        assert (now.timing, now.is_paused, now.missed_count) == ("0 2 * * * Europe/Zurich", False, 0)
        assert now.next_run_at
        assert find_schedule_findings(SCHEDULE_ID, list_wanted_schedules(nightly)[SCHEDULE_ID], now) == ()

    async def test_older_schedule_gets_offset_without_skipping_a_run(self, client: Client, tmp_path: Path) -> None:
        want = one(tmp_path, "{every: 15m}")
        older = want.build_temporal_schedule(STATE)
        older.spec = ScheduleSpec(intervals=[ScheduleIntervalSpec(every=timedelta(minutes=15))])
        assert isinstance(older.action, ScheduleActionStartWorkflow)
        older.action.memo = {"digest": "of an older version"}
        await client.create_schedule(SCHEDULE_ID, older)
        promised = (await seen(client)).next_run_at
        assert promised
        assert str(await reconcile_schedule(client, want)) == "changed"
        laid = await describe_schedule(client, SCHEDULE_ID)
        assert laid
        first, second, third, *_ = (at.timestamp() for at in laid.info.next_action_times)
        assert first <= max(promised, time.time() + SCHEDULE_CHANGE_S + 1)
        assert (second - first <= 900, third - second) == (True, 900)
        assert third % 900 == compute_schedule_offset_s("demo", 900)
        assert str(await reconcile_schedule(client, want)) == "kept"

    async def test_schedule_update_keeps_pause_and_note(self, client: Client, tmp_path: Path) -> None:
        await reconcile_schedules(scheduled_settings(tmp_path), client)
        await client.get_schedule_handle(SCHEDULE_ID).pause(note="paused by kim: CHG-7")
        assert await reconcile_schedules(scheduled_settings(tmp_path), client) == {SCHEDULE_ID: "kept"}
        assert await reconcile_schedules(scheduled_settings(tmp_path, "{every: 2h}"), client) == {
            SCHEDULE_ID: "changed"
        }
        now = await seen(client)
        assert (now.timing, now.is_paused, now.note, now.next_run_at) == (
            "every 2h",
            True,
            "paused by kim: CHG-7",
            None,
        )

    async def test_unwanted_schedule_is_paused_and_resumed_when_wanted_again(
        self, client: Client, tmp_path: Path
    ) -> None:
        await reconcile_schedules(scheduled_settings(tmp_path), client)
        await wait_for_answer(lambda: listed(client))
        assert await reconcile_schedules(scheduled_settings(tmp_path, "off"), client) == {
            SCHEDULE_ID: "paused: not in the inventory"
        }
        now = await seen(client)
        assert (now.is_paused, now.note) == (True, ORPHANED_NOTE)
        other = scheduled_settings(tmp_path, cluster="other")
        assert (await reconcile_schedules(other, client))[SCHEDULE_ID] == "left paused: not in the inventory"
        assert (await reconcile_schedules(scheduled_settings(tmp_path), client))[SCHEDULE_ID] == "changed"
        now = await seen(client)
        assert (now.is_paused, now.note) == (False, "")

    async def test_manual_pause_survives_removal_from_inventory(self, client: Client, tmp_path: Path) -> None:
        await reconcile_schedules(scheduled_settings(tmp_path), client)
        await client.get_schedule_handle(SCHEDULE_ID).pause(note="paused by kim: CHG-7")
        await wait_for_answer(lambda: listed(client))
        assert await reconcile_schedules(scheduled_settings(tmp_path, "off"), client) == {
            SCHEDULE_ID: "left paused: not in the inventory"
        }
        assert await reconcile_schedules(scheduled_settings(tmp_path), client) == {SCHEDULE_ID: "kept"}
        assert (await seen(client)).note == "paused by kim: CHG-7"

    async def test_schedules_of_other_programs_are_not_changed(self, client: Client, tmp_path: Path) -> None:
        laid = one(tmp_path).build_temporal_schedule(STATE)
        await client.create_schedule("their/own/backup", laid)
        await client.create_schedule("quorate/demo/drill", laid)
        await wait_for_answer(lambda: listed(client, 2))
        assert await reconcile_schedules(scheduled_settings(tmp_path, "off"), client) == {}

    async def test_schedule_refused_by_server_is_reported_without_error(self, client: Client, tmp_path: Path) -> None:
        nonsense = Schedule.model_construct(cron="not cron at all", every=None, jitter=0.0, time_zone="UTC")
        made = one(tmp_path)
        odd = replace(made, schedule=nonsense)
        assert str(await reconcile_schedule(client, odd)).startswith("refused: ")
        assert await read_schedule_status(client, SCHEDULE_ID) is None


DRILLED = """    sandbox: {host: 10.9.9.9}
    drills:
      scenarios:
        restore-sandbox: {within: 1d, schedule: {cron: "0 3 * * *"}}
        leader-failover: {within: 90d, schedule: {every: 30d}}
        network-partition: 90d
"""


class TestDrills:
    def test_only_permitted_drills_are_scheduled(self, tmp_path: Path) -> None:
        found = list_wanted_schedules(Settings(tmp_path / "q.yaml", parse_inventory(self.text(tmp_path), "q.yaml")))
        assert list(found) == ["quorate/demo/drill/restore-sandbox"]  # faults are not allowed there
        (each,) = found.values()
        assert (each.timing, each.workflow, each.expected_s) == ("0 3 * * * UTC", "drill.due", 86400)
        assert each.description == "the drill restore-sandbox of demo"

    def test_drill_schedule_needs_a_time(self, tmp_path: Path) -> None:
        with pytest.raises(BadInput, match=r"clusters.demo.drills.*: expected cron or every in schedule"):
            parse_inventory(self.text(tmp_path).replace('{cron: "0 3 * * *"}', "{jitter: 5m}"), "q.yaml")

    @pytest.mark.slow
    async def test_drill_schedule_is_created_kept_and_paused_when_removed(
        self, client: Client, tmp_path: Path
    ) -> None:
        id_ = "quorate/demo/drill/restore-sandbox"
        with_it = Settings(tmp_path / "q.yaml", parse_inventory(self.text(tmp_path), "q.yaml"))
        assert await reconcile_schedules(with_it, client) == {id_: "created"}
        assert await reconcile_schedules(with_it, client) == {id_: "kept"}
        there = await read_schedule_status(client, id_)
        assert there and there.next_run_at
        assert find_schedule_findings(id_, list_wanted_schedules(with_it)[id_], there) == ()
        (finding,) = find_schedule_findings(id_, list_wanted_schedules(with_it)[id_], replace(there, is_paused=True))
        assert (finding.message, str(finding.advice)) == (
            "the schedule of demo's drill restore-sandbox is paused",
            "quorate schedule resume demo --drill restore-sandbox",
        )
        await wait_for_answer(lambda: listed(client, 1))
        assert await reconcile_schedules(scheduled_settings(tmp_path, "off"), client) == {
            id_: "paused: not in the inventory"
        }

    def text(self, root: Path) -> str:
        return INVENTORY.format(state=root / "state", store=root / "store") + DRILLED


def maintained_settings(root: Path, schedule: str = "{cron: '0 4 * * 0'}", more: str = "") -> Settings:
    text = INVENTORY.format(state=root / "state", store=root / "store")
    text += f"    maintenance:\n      schedule: {schedule}\n{more}"
    return Settings(root / "q.yaml", parse_inventory(text, "q.yaml"))


MAINTENANCE_ID = "quorate/demo/maintain"


class TestMaintenance:
    def one(self, root: Path, schedule: str = "{cron: '0 4 * * 0'}") -> WantedSchedule:
        (only,) = list_wanted_schedules(maintained_settings(root, schedule)).values()
        return only

    def test_maintenance_is_scheduled_with_request_of_command_line(self, tmp_path: Path) -> None:
        want = self.one(tmp_path)
        assert (want.id, want.workflow, want.timing) == (MAINTENANCE_ID, "maintain.due", "0 4 * * 0 UTC")
        assert want.description == "the maintenance of demo"
        typed = build_request(maintained_settings(tmp_path), "maintain", "demo", Requester("schedule"))
        assert want.due.request == replace(typed, operation="", confirmed=True)

    def test_schedules_of_clusters_without_maintenance_keep_their_digest(self, tmp_path: Path) -> None:
        (drill,) = list_wanted_schedules(
            Settings(tmp_path, parse_inventory(TestDrills().text(tmp_path), "q"))
        ).values()
        assert '"maintenance"' not in DUE_ADAPTER.dump_json(drill.due).decode()

    def test_missed_maintenance_is_not_made_up_for_at_another_hour(self, tmp_path: Path) -> None:
        assert self.one(tmp_path).build_temporal_schedule(STATE).policy.catchup_window == timedelta(
            seconds=MAINTENANCE_LATE_S
        )
        assert self.one(tmp_path, "{every: 10m}").build_temporal_schedule(STATE).policy.catchup_window == timedelta(
            minutes=10
        )
        assert explain_late_maintenance(MAINTENANCE_LATE_S) == ""
        assert explain_late_maintenance(MAINTENANCE_LATE_S + 1) == "no daemon started it within 60 min"

    @pytest.mark.parametrize(
        ("schedule", "more", "line", "told"),
        [
            ("{jitter: 5m}", "", 15, "maintenance: expected cron or every in schedule"),
            ("{every: 1h, jitter: 1h}", "", 15, "maintenance: expected schedule.jitter below the interval"),
            (
                "{cron: '0 4 * * 0', time_zone: Mars/Base}",
                "",
                16,
                "schedule.time_zone: must be the name of a time zone",
            ),
            (
                "{every: 1w}",
                "    approval: {people: 2, approvers: [kim, lee]}\n",
                16,
                "approval.people: 2); remove `maintenance` and run `quorate maintain demo`",
            ),
            ("{every: 1w}", "    distribution: k3s\n", 16, "K3s starts and stops etcd itself"),
        ],
    )
    def test_impossible_maintenance_schedule_is_refused_with_its_line(
        self, tmp_path: Path, schedule: str, more: str, line: int, told: str
    ) -> None:
        with pytest.raises(BadInput) as raised:
            maintained_settings(tmp_path, schedule, more)
        (only,) = str(raised.value).splitlines()
        assert only.startswith(f"q.yaml:{line}: clusters.demo.maintenance")
        assert told in only

    def test_maintenance_of_single_member_needs_a_person(self, tmp_path: Path) -> None:
        text = "\n".join(
            each
            for each in INVENTORY.format(state=tmp_path, store=tmp_path).splitlines()
            if "name: b" not in each and "name: c" not in each
        )
        with pytest.raises(BadInput, match="run `quorate maintain demo` at a quiet hour"):
            parse_inventory(f"{text}\n    maintenance: {{schedule: {{every: 1w}}}}\n", "q.yaml")

    @pytest.mark.parametrize(
        ("outcome", "told"),
        [
            ("maintained", []),
            ("skipped", []),
            ("undone", ["the last demo's maintenance on its schedule: undone"]),
            ("full", ["the last demo's maintenance on its schedule: full"]),
        ],
    )
    def test_skipped_maintenance_is_no_finding(self, tmp_path: Path, outcome: str, told: list[str]) -> None:
        want, last = self.one(tmp_path), replace(LAST, result=DueResult("demo", outcome, reason="not-worth-it: …"))
        found = find_schedule_findings(MAINTENANCE_ID, want, replace(NOW, digest=want.digest, last_run=last))
        assert [each.message for each in found] == told
        assert {str(each.advice.then) for each in found} <= {"quorate schedule run-now demo --maintenance"}

    def test_maintenance_that_is_held_beyond_its_run_is_no_second_finding(self, tmp_path: Path) -> None:
        want, last = self.one(tmp_path), replace(LAST, state="timed_out", result=None, operation="maintain-1")
        assert last.reason == "maintain-1 has not ended within 12 h"
        now = replace(NOW, digest=want.digest, last_run=last)
        assert find_schedule_findings(MAINTENANCE_ID, want, now) == ()
        (never,) = find_schedule_findings(MAINTENANCE_ID, want, replace(now, last_run=replace(last, operation="")))
        assert never.evidence == "no daemon started it within 12 h"

    @pytest.mark.slow
    async def test_maintenance_schedule_is_created_kept_and_paused_when_removed(
        self, client: Client, tmp_path: Path
    ) -> None:
        with_it = maintained_settings(tmp_path)
        assert await reconcile_schedules(with_it, client) == {MAINTENANCE_ID: "created"}
        assert await reconcile_schedules(with_it, client) == {MAINTENANCE_ID: "kept"}
        there = await read_schedule_status(client, MAINTENANCE_ID)
        assert there and there.next_run_at
        assert find_schedule_findings(MAINTENANCE_ID, self.one(tmp_path), there) == ()
        await wait_for_answer(lambda: listed(client, 1))
        assert await reconcile_schedules(scheduled_settings(tmp_path, "off"), client) == {
            MAINTENANCE_ID: "paused: not in the inventory"
        }


async def listed(client: Client, count: int = 1) -> bool:
    """The server's list is a moment late."""
    return len([each async for each in await client.list_schedules()]) >= count


@pytest.mark.server
class TestDue:
    async def test_triggered_schedule_takes_ordinary_backup(self, client: Client, tmp_path: Path) -> None:
        backup_run = BackupRun(name="demo")
        await reconcile_schedules(scheduled_settings(tmp_path), client)
        async with run_daemon_workers(client, backup_run):
            await client.get_schedule_handle(SCHEDULE_ID).trigger()
            last = await wait_for_answer(lambda: over(client))
        assert last.result
        assert (last.outcome, last.operation) == ("verified", last.result.operation)
        (manifest,) = load_manifests(backup_run.store, "demo")
        assert (manifest.id, manifest.operation, manifest.actor) == (last.result.snapshot, last.operation, "schedule")
        backup = await client.get_workflow_handle("quorate/demo/backup").describe()
        assert await backup.memo() == {
            "operation": last.operation,
            "cluster": "demo",
            "kind": "backup",
            "actor": "schedule",
            "version": one(tmp_path).due.version,
        }
        (run,) = await wait_for_answer(lambda: read_schedule_history(client, SCHEDULE_ID, 10))
        assert run.result == last.result

    async def test_each_scheduled_run_has_its_own_operation_id(self, client: Client, tmp_path: Path) -> None:
        async with run_daemon_workers(client, BackupRun(name="demo")):
            first, second = [await (await due(client, tmp_path)).result() for _ in "ab"]
        assert first.operation < second.operation
        assert {first.outcome, second.outcome} <= {"verified", "failed"}

    async def test_scheduled_backup_carries_search_attributes_of_server(self, client: Client, tmp_path: Path) -> None:
        known = dict.fromkeys(SEARCH_ATTRIBUTES[:2], IndexedValueType.INDEXED_VALUE_TYPE_KEYWORD)
        operator, namespace = client.operator_service, client.namespace
        await operator.add_search_attributes(AddSearchAttributesRequest(namespace=namespace, search_attributes=known))
        await wait_for_answer(lambda: has(client, SEARCH_ATTRIBUTES[1]))
        async with run_daemon_workers(client, BackupRun(name="demo")):
            await (await due(client, tmp_path)).result()
        backup = await client.get_workflow_handle("quorate/demo/backup").describe()
        carried = {pair.key.name: pair.value for pair in backup.typed_search_attributes}
        assert [carried.get(name) for name in SEARCH_ATTRIBUTES] == ["demo", "backup", None]

    @pytest.mark.parametrize(
        ("slot", "operation", "outcome", "reason"),
        [
            ("op", "restore-1", "skipped", "restore-1 has claimed the cluster"),
            ("op", "freeze-1", "skipped", "freeze-1 has claimed the cluster"),
            ("op", "tidy-1", "verified", ""),
            ("op", "maintain-1", "verified", ""),
            ("backup", "backup-1", "skipped", "backup-1 is already running"),
        ],
    )
    async def test_scheduled_backup_is_skipped_beside_held_operation_unless_cluster_serves(
        self, client: Client, tmp_path: Path, slot: str, operation: str, outcome: str, reason: str
    ) -> None:
        backup_run = BackupRun(name="demo")
        async with (
            run_daemon_workers(client, backup_run),
            build_worker(client, task_queue=SLEEPING_QUEUE, workflows=[SleepingWorkflow]),
        ):
            holder = await client.start_workflow(
                SleepingWorkflow.run,
                id=f"quorate/demo/{slot}",
                task_queue=SLEEPING_QUEUE,
                memo={"operation": operation, "hold": {"number": 1}},
            )
            result = await (handle := await due(client, tmp_path)).result()
            await holder.terminate()
            started = ScheduleActionExecutionStartWorkflow(handle.id, handle.first_execution_run_id or "")
            shown = await read_schedule_run(client, started, datetime.now(UTC))
            assert (result.outcome, result.reason) == (shown.outcome, shown.reason) == (outcome, reason)
            assert bool(load_manifests(backup_run.store, "demo")) is (outcome == "verified")

    async def test_failed_scheduled_backup_has_sealed_record(self, client: Client, tmp_path: Path) -> None:
        cluster = filled_cluster()
        cluster.sends = replace_trailer
        backup_run = BackupRun(cluster, name="demo")
        async with run_daemon_workers(client, backup_run):
            result = await (await due(client, tmp_path)).result()
            backup = client.get_workflow_handle("quorate/demo/backup")
            events = [each async for each in backup.fetch_history_events()]
        assert (result.outcome, result.snapshot) == ("failed", "")
        assert "its trailer says" in result.reason
        scheduled = [each.activity_task_scheduled_event_attributes.activity_type.name for each in events]
        assert "ledger.seal" in scheduled

    async def test_scheduled_backup_is_followed_by_verify_and_prune(self, client: Client, tmp_path: Path) -> None:
        backup_run = BackupRun(name="demo")
        old = backup_run.carry_out().snapshot
        backup_run.clock.now += 30 * 86400
        made = replace(
            one(tmp_path).due,
            prune=(PruneRequest("", "demo", STORE_SETTINGS, "schedule", Retention(last=1, min_verified=1)),),
        )
        async with run_daemon_workers(client, backup_run):
            result = await (await begun(client, made)).result()
        assert (result.outcome, result.findings) == ("verified", ())
        assert [each.id for each in load_manifests(backup_run.store, "demo")] == [result.snapshot]
        assert any(f"{old.partition('/')[2]}/marks" in act and "verified" in act for act in backup_run.notes.acts)

    async def test_failed_prune_is_a_finding_of_scheduled_backup(self, client: Client, tmp_path: Path) -> None:
        backup_run = BackupRun(name="demo")
        backup_run.carry_out()
        assert isinstance(backup_run.store, MemoryStore)
        lost = next(key for key in backup_run.store.objects if key.endswith("manifest.json"))
        backup_run.store.hide(lost)
        backup_run.clock.now += 86400
        made = replace(
            one(tmp_path).due,
            prune=(PruneRequest("", "demo", STORE_SETTINGS, "schedule", Retention(last=1, min_verified=1)),),
        )
        async with run_daemon_workers(client, backup_run):
            result = await (await begun(client, made)).result()
        assert result.outcome == "degraded"
        assert "a delete marker hides it" in result.findings[-1]

    async def test_failed_due_proof_is_a_finding_of_scheduled_backup(self, client: Client, tmp_path: Path) -> None:
        backup_run = BackupRun(name="demo")
        backup_run.carry_out()
        backup_run.clock.now += 86400
        (first,) = load_manifests(backup_run.store, "demo")
        at = datetime.fromtimestamp(backup_run.clock.now - 60, UTC)
        write_mark(backup_run.store, Mark(first.directory, MarkKind.RESTORED, at, "ada", "prove-0"), SIGNING_KEY)
        node = Node("attic", "10.9.9.9", SSH, "/var/lib/quorate", "sandbox")
        proof = ProveRequest("", "demo", STORE_SETTINGS, node, "/data", "/etcd", "/etcdutl", within_s=3600)
        nobody = replace(proof, within_s=0, trust=("ssh-ed25519 AAAA",))
        for asked, outcome, told in ((proof, "verified", ""), (nobody, "degraded", "has no snapshot latest")):
            backup_run.clock.now += 60
            async with run_daemon_workers(client, backup_run):
                result = await (await begun(client, replace(one(tmp_path).due, prove=(asked,)))).result()
            assert result.outcome == outcome
            assert [told in each and each.startswith("prove-") for each in result.findings] == [True] * bool(told)

    async def test_scheduled_backups_queue_while_manual_ones_run_at_once(
        self, client: Client, tmp_path: Path
    ) -> None:
        cluster, streams, go_on = filled_cluster(), threading.Event(), threading.Event()

        def first_is_slow(blobs: Iterator[bytes]) -> Iterator[bytes]:
            if not streams.is_set():
                streams.set()
                go_on.wait(30)
            yield from blobs

        cluster.sends = first_is_slow
        backup_run, made = BackupRun(cluster, name="demo"), one(tmp_path).due
        assert isinstance(made, DueBackup)
        async with run_daemon_workers(client, backup_run):
            first = await begun(client, made)
            await wait_for_answer(lambda: waits(streams))
            second = await begun(client, replace(made, request=replace(made.request, cluster="other")))
            waiting = await wait_for_answer(lambda: as_waiting(client, second))
            assert (waiting.outcome, waiting.reason) == (
                "running",
                "it waits until other scheduled backups have ended",
            )
            by_hand = replace(made.request, cluster="third", operation="backup-by-hand", actor="ada")
            result = await client.execute_workflow(
                "backup", by_hand, id="quorate/third/backup", task_queue=STREAMS_QUEUE, result_type=BackupResult
            )
            assert result.outcome == "verified"
            assert await as_waiting(client, second)
            assert not (await read_schedule_run(client, as_started(first), datetime.now(UTC))).is_waiting
            go_on.set()
            assert [(await each.result()).outcome for each in (first, second)] == ["verified"] * 2

    @pytest.mark.parametrize("end", ["terminate", "cancel"])
    async def test_backup_continues_when_scheduled_run_is_ended(
        self, client: Client, tmp_path: Path, end: str
    ) -> None:
        cluster, streams, go_on = filled_cluster(), threading.Event(), threading.Event()

        def slow(blobs: Iterator[bytes]) -> Iterator[bytes]:
            streams.set()
            go_on.wait(30)
            yield from blobs

        cluster.sends = slow
        backup_run = BackupRun(cluster, name="demo")
        async with run_daemon_workers(client, backup_run):
            handle = await due(client, tmp_path)
            await wait_for_answer(lambda: waits(streams))
            await getattr(handle, end)()
            with pytest.raises(Exception, match="[Tt]erminated|[Cc]ancelled|failed"):
                await handle.result()
            go_on.set()
            await client.get_workflow_handle("quorate/demo/backup").result()
        assert [each.outcome for each in load_manifests(backup_run.store, "demo")] == ["verified"]


async def due(client: Client, root: Path) -> WorkflowHandle[object, DueResult]:
    return await begun(client, one(root).due)


async def begun(client: Client, made: DueBackup) -> WorkflowHandle[object, DueResult]:
    return await client.start_workflow(
        "backup.due", made, id=f"due-{uuid4()}", task_queue=SCHEDULED_QUEUE, result_type=DueResult
    )


def as_started(handle: WorkflowHandle[object, DueResult]) -> ScheduleActionExecutionStartWorkflow:
    return ScheduleActionExecutionStartWorkflow(handle.id, handle.first_execution_run_id or "")


async def as_waiting(client: Client, handle: WorkflowHandle[object, DueResult]) -> ScheduleRun | None:
    run = await read_schedule_run(client, as_started(handle), datetime.now(UTC))
    return run if run.is_waiting else None


async def has(client: Client, name: str) -> bool:
    return name in await read_search_attributes(client)


async def over(client: Client) -> ScheduleRun | None:
    now = await read_schedule_status(client, SCHEDULE_ID)
    return now.last_run if now and now.last_run and now.last_run.result else None


async def waits(event: threading.Event) -> bool:
    return event.is_set()


@pytest.mark.parametrize("status", [RPCStatusCode.CANCELLED, RPCStatusCode.FAILED_PRECONDITION])
async def test_lost_workflow_query_is_repeated(status: RPCStatusCode) -> None:
    """It would answer after 5 s; the second one is answered at once."""
    asked: list[timedelta] = []

    async def describe(rpc_timeout: timedelta) -> str:
        asked.append(rpc_timeout)
        if len(asked) == 1:
            raise RPCError("Timeout expired", status, b"")
        return "described"

    client = SimpleNamespace(get_schedule_handle=lambda _: SimpleNamespace(describe=describe))
    assert await describe_schedule(client, "quorate/demo/backup") == "described"  # type: ignore[arg-type]
    assert asked[0] < timedelta(seconds=5) < asked[1]
