"""What commands print about time-outs and waits: `--timeout`, failed attempts, and remedies that wait."""

import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from temporalio.api.enums.v1 import TimeoutType
from temporalio.api.failure.v1 import (
    ActivityFailureInfo,
    ApplicationFailureInfo,
    Failure,
    ServerFailureInfo,
    TimeoutFailureInfo,
)
from temporalio.api.workflow.v1 import PendingActivityInfo
from temporalio.converter import DataConverter

from activities.adapters.ssh.commands import describe_command
from quorate.admission.scheduled_runs import DueResult
from quorate.common.advice import decode_advice
from quorate.common.errors import NoAnswer
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.remedies import RemedyWait, add_remedy_wait
from quorate.diagnosis.rules import collect_findings
from quorate.inventory.policies import FaultKind
from quorate.remote.command import Command, build_node
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.rolling.rolling_states import etcd_node, observe, settings
from worker.cli.common.context import CliContext
from worker.cli.views.findings import render_remedy
from worker.cli.views.schedules import format_schedule_notes
from worker.cli.views.terminal import ViewStyle
from worker.runtime.activity_status import read_activity
from worker.runtime.operation_status import ActivityStatus
from worker.service.doctor.node import advise_on_silent_node
from worker.service.schedules.schedule_actions import ScheduleEntry
from worker.service.schedules.schedule_status import ScheduleRun, ScheduleStatus
from worker.service.text.steps import ByteRates
from worker.state.remedy_waits import FRESH_S, read_remedy_waits, write_remedy_waits
from workflows.child_operations import format_error

OWN_FAILURE = Failure(message="a is slow", application_failure_info=ApplicationFailureInfo(type="unreachable"))


@pytest.mark.parametrize("command", ["quorate doctor demo", "quorate --timeout 60s doctor demo"])
def test_next_commands_wait_as_long_as_this_one(command: str) -> None:
    here = CliContext(Path("/etc/q.yaml"), timeout_s=60)
    assert (
        here.format_advice(decode_advice(here.format_advice(decode_advice(command))))
        == "quorate --config /etc/q.yaml --timeout 60s doctor demo"
    )


@pytest.mark.parametrize(
    ("late", "timeout_s", "advice"),
    [(True, 0, "quorate --timeout 60s doctor demo"), (True, 60, "overloaded"), (False, 0, "does sshd run")],
)
def test_doctor_does_not_ask_whether_a_running_machine_is_on(late: bool, timeout_s: float, advice: str) -> None:
    seen, cluster = replace(observe(nodes={"a": NoAnswer("silent", late=late)}), timeout_s=timeout_s), settings()
    assert advice in str(advise_on_silent_node(build_node("demo", cluster, cluster.members[0]), seen))


async def test_failure_that_the_server_has_shortened_shows_its_own_message() -> None:
    wrapped = Failure(
        message="Failure exceeds size limit.", server_failure_info=ServerFailureInfo(), cause=OWN_FAILURE
    )
    status = await read_activity("a", PendingActivityInfo(last_failure=wrapped))
    assert (status.failure, status.error_kind) == ("a is slow", "unreachable")


async def test_missed_heartbeat_is_explained_with_the_error_before_it() -> None:
    missed = TimeoutFailureInfo(timeout_type=TimeoutType.TIMEOUT_TYPE_HEARTBEAT)
    failure = Failure(message="activity Heartbeat timeout", timeout_failure_info=missed, cause=OWN_FAILURE)
    status = await read_activity("a", PendingActivityInfo(last_failure=failure))
    assert status.failure.startswith("the step reported no progress in time")
    assert status.failure.endswith("before that: a is slow")


@pytest.mark.parametrize(("cause", "ending"), [(None, "has stopped"), (OWN_FAILURE, "before that: a is slow")])
async def test_timeout_that_ends_a_step_is_explained_in_records(cause: Failure | None, ending: str) -> None:
    missed = TimeoutFailureInfo(timeout_type=TimeoutType.TIMEOUT_TYPE_HEARTBEAT)
    timeout = Failure(message="activity Heartbeat timeout", timeout_failure_info=missed, cause=cause)
    failure = Failure(message="Activity task timed out", activity_failure_info=ActivityFailureInfo(), cause=timeout)
    message = format_error(await DataConverter.default.decode_failure(failure))
    assert message.startswith("the step reported no progress in time")
    assert message.endswith(ending)


def test_error_quotes_a_command_but_no_long_script() -> None:
    assert describe_command(Command(("cat", "/etc/etcd.env"))) == "`cat /etc/etcd.env`"
    assert describe_command(Command(("sh", "-c", "true; " * 100))) == "a script"


def test_schedule_says_why_its_last_run_was_skipped() -> None:
    last = ScheduleRun("w", "r", 1.0, "completed", DueResult("demo", "skipped", reason="restore-1 runs"))
    status = ScheduleStatus(
        "quorate/demo/backup",
        "",
        "",
        is_paused=False,
        note="",
        next_run_at=1.0,
        missed_count=0,
        skipped_count=0,
        is_running=False,
        last_run=last,
    )
    notes = format_schedule_notes(ScheduleEntry(status.id, status.timing, status), str)
    assert notes == ["demo: the last run was skipped: restore-1 runs"]


@pytest.mark.parametrize(
    ("age_s", "ending"),
    [
        (0, "starts it at 11:15 UTC at the earliest; it waits because of budget: it has run within the hour"),
        (FRESH_S + 1, "starts it after it has seen the fault for 30 minutes, at the earliest"),
    ],
)
def test_remedy_says_when_the_daemon_starts_it(tmp_path: Path, age_s: float, ending: str) -> None:
    seen, now = observe(down="c", nodes={"c": etcd_node("c", "failed", data=False)}), BACKUP_TIME.timestamp()
    (lost,) = collect_findings(DiagnosisContext("demo", settings(remedies={"data_lost": "act"}), seen, BACKUP_TIME))
    wait = RemedyWait(FaultKind.DATA_LOST, "c", now, now + 1800, "budget: it has run within the hour")
    write_remedy_waits(tmp_path, "demo", [wait])
    finding = add_remedy_wait(lost, read_remedy_waits(tmp_path, "demo", now + age_s))
    assert render_remedy(finding, ViewStyle())[0].endswith(ending)


def test_transfer_whose_count_stands_still_has_no_news_despite_its_heartbeats() -> None:
    rates, now = ByteRates(), time.time()
    rates.update_rate("a", now - 61, "0 MiB stored")
    rates.update_rate("a", now - 60, "50 MiB stored")
    status = SimpleNamespace(activities=[ActivityStatus("a", "50 MiB stored", attempt=1, heartbeat_at=now)])
    (shown,) = rates.measure_activities(status)
    assert (shown.silent_s >= 60, shown.rate) == (True, 0)
