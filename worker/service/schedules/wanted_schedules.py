"""The schedules that the inventory wants, Temporal's form of each, and the requests of scheduled drills."""

import hashlib
import math
import shutil
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import cached_property
from pathlib import Path
from zoneinfo import available_timezones

import structlog
from pydantic import TypeAdapter
from temporalio import client as temporal
from temporalio.client import (
    ScheduleActionStartWorkflow,
    ScheduleCalendarSpec,
    ScheduleIntervalSpec,
    ScheduleOverlapPolicy,
    SchedulePolicy,
    ScheduleRange,
    ScheduleSpec,
    ScheduleState,
)

from activities.adapters.local.check_commands import FIXED_PATH
from quorate.admission.scheduled_runs import (
    DUE_BACKUP_WORKFLOW,
    DUE_DRILL_WORKFLOW,
    DUE_MAINTENANCE_WORKFLOW,
    MAINTENANCE_LATE_S,
    SCHEDULE_ACTOR,
    DueBackup,
    DueDrill,
    DueMaintenance,
    build_due_backup,
    build_due_maintenance,
    compute_schedule_offset_s,
    find_bridging_run,
)
from quorate.common.audit import canonical_json
from quorate.common.errors import BadInput, QuorateError
from quorate.drill.authorization import build_drill_request
from quorate.drill.own_checks import OwnChecks
from quorate.drill.runbook import DrillRequest
from quorate.engine.temporal_names import (
    BACKUP_TASK,
    MAINTAIN_TASK,
    ServerNames,
    format_drill_task,
    get_run_workflow_id,
    parse_schedule_cluster,
    parse_schedule_scenario,
    parse_schedule_task,
)
from quorate.inventory.backup_policy import Schedule
from quorate.inventory.drill_policy import NO_DRILLS
from quorate.inventory.fields import format_setting_duration
from quorate.inventory.mistakes import Mistake
from quorate.inventory.models import Inventory
from quorate.inventory.parser import LEFT_OUT, list_unusable_schedules
from worker.inventory_file import Settings
from worker.runtime.namespace_ownership import NamespaceOwnership, read_ownership
from worker.runtime.operations_client import get_version
from worker.scenarios import find_scenario

# The next run is due soon; a postponed run would only be late as well.
OVERLAP_POLICY = ScheduleOverlapPolicy.SKIP
CATCHUP_MAX = timedelta(hours=12)  # limit for one run: a run that no daemon carries out would block all later ones
DueRun = DueBackup | DueDrill | DueMaintenance
DUE_ADAPTER: TypeAdapter[DueRun] = TypeAdapter(DueRun)
log = structlog.get_logger("quorate.daemon")


@dataclass(frozen=True)
class WantedSchedule:
    """One schedule of the inventory: what it starts, and when. `expected_s` is its longest interval."""

    id: str
    workflow: str
    due: DueRun
    schedule: Schedule
    expected_s: float
    owner: str = ""  # the state directory whose daemon made it

    @property
    def cluster(self) -> str:
        return parse_schedule_cluster(self.id)

    @property
    def description(self) -> str:
        if scenario := parse_schedule_scenario(self.id):
            return f"the drill {scenario} of {self.cluster}"
        return f"the {'maintenance' if self.is_maintenance else 'backup'} of {self.cluster}"

    @property
    def is_maintenance(self) -> bool:
        return parse_schedule_task(self.id) == MAINTAIN_TASK

    @cached_property
    def digest(self) -> str:
        """Return a digest of the definition. Digests are compared because the server rewrites cron expressions."""
        definition = {
            "timing": self.timing,
            "offset_s": self.offset_s,
            "catchup_s": self.catchup_s,
            "overlap": OVERLAP_POLICY.name,
            "longest": str(CATCHUP_MAX),
        }
        text = canonical_json({**definition, "due": DUE_ADAPTER.dump_python(self.due, mode="json")})
        return hashlib.sha256(text.encode()).hexdigest()

    @property
    def timing(self) -> str:
        """`every 1h`, or the cron expression and its zone."""
        schedule = self.schedule
        period = (
            f"{schedule.cron} {schedule.time_zone}"
            if schedule.cron
            else f"every {format_setting_duration(self.expected_s)}"
        )
        return f"{period}, up to {format_setting_duration(schedule.jitter)} later" if schedule.jitter else period

    @property
    def offset_s(self) -> int:
        """Return the offset of an interval schedule; a cron expression needs none, because it names its minute."""
        task = MAINTAIN_TASK if self.is_maintenance else parse_schedule_scenario(self.id)
        name = f"{self.cluster}/{task}".rstrip("/")
        return 0 if self.schedule.cron else compute_schedule_offset_s(name, self.expected_s)

    @property
    def task_queue(self) -> str:
        names = ServerNames.of(self.id)
        return names.scheduled_queue if parse_schedule_task(self.id) == BACKUP_TASK else names.steps_queue

    @property
    def catchup_s(self) -> float:
        """Return one interval, so that after a downtime only the newest missed run is made up for.

        The others are counted. A maintenance keeps to its hour.
        """
        return min(self.expected_s, MAINTENANCE_LATE_S) if self.is_maintenance else self.expected_s

    def find_backup_after(self, moment: float) -> float:
        """Return when a backup with an interval is due next; infinity for any other schedule."""
        if self.schedule.cron or self.workflow != DUE_BACKUP_WORKFLOW:
            return math.inf
        return moment + (self.offset_s - moment) % self.expected_s

    def build_temporal_schedule(self, state: ScheduleState, next_run_at: float | None = None) -> temporal.Schedule:
        """Build Temporal's schedule. `next_run_at` is the next run of the schedule that it replaces."""
        return temporal.Schedule(
            action=ScheduleActionStartWorkflow(
                self.workflow,
                self.due,
                id=get_run_workflow_id(self.id),
                task_queue=self.task_queue,
                execution_timeout=CATCHUP_MAX,
                memo={
                    "cluster": self.cluster,
                    "kind": self.workflow,
                    "actor": SCHEDULE_ACTOR,
                    "version": self.due.version,
                    "timing": self.timing,
                    "digest": self.digest,
                    "owner": self.owner,
                },
                static_summary=f"{self.description} that is due",
            ),
            spec=self._build_spec(next_run_at),
            policy=SchedulePolicy(overlap=OVERLAP_POLICY, catchup_window=timedelta(seconds=self.catchup_s)),
            state=state,
        )

    def _build_spec(self, next_run_at: float | None) -> ScheduleSpec:
        schedule = self.schedule
        jitter = timedelta(seconds=schedule.jitter) or None
        if schedule.cron:
            return ScheduleSpec(cron_expressions=[schedule.cron], jitter=jitter, time_zone_name=schedule.time_zone)
        every_s, offset_s = self.expected_s, self.offset_s
        bridging_run = find_bridging_run(
            next_run_at, time.time(), every_s=every_s, offset_s=offset_s, jitter_s=schedule.jitter
        )
        return ScheduleSpec(
            intervals=[ScheduleIntervalSpec(every=timedelta(seconds=every_s), offset=timedelta(seconds=offset_s))],
            calendars=[build_calendar_spec(bridging_run)] if bridging_run else [],
            jitter=jitter,
        )


def build_calendar_spec(moment: int) -> ScheduleCalendarSpec:
    """Return a calendar entry for a single second."""
    date = datetime.fromtimestamp(moment, UTC)
    second, minute, hour, day, month, year = (
        [ScheduleRange(each)] for each in (date.second, date.minute, date.hour, date.day, date.month, date.year)
    )
    return ScheduleCalendarSpec(second, minute, hour, day, month, year)


@dataclass(frozen=True, slots=True)
class BackupScheduleCache:
    """The last backup schedule of each cluster. One takes milliseconds to build, and a reload needs them all."""

    entries: dict[str, tuple[object, WantedSchedule]] = field(default_factory=dict)  # each with what it depends on
    locks: dict[str, threading.Lock] = field(default_factory=dict)  # a run that is due waits for no other cluster

    def build_schedule(
        self, inventory: Inventory, name: str, ownership: NamespaceOwnership, version: str
    ) -> WantedSchedule:
        inventory, policy = select_cluster(inventory, name), inventory.clusters[name].backup
        assert policy.schedule
        # A bundle has the fields that are set, and the equality of models may ignore which those are.
        inputs = inventory, hash(inventory.model_dump_json(exclude_unset=True)), ownership, version
        with self.locks.setdefault(name, threading.Lock()):
            cached_inputs, schedule = self.entries.get(name, (None, None))
            if schedule is None or cached_inputs != inputs:
                due = build_due_backup(inventory, name, version)
                schedule = WantedSchedule(
                    ownership.names.schedule(name),
                    DUE_BACKUP_WORKFLOW,
                    due,
                    policy.schedule,
                    policy.expected_s,
                    ownership.owner,
                )
            self.entries[name] = inputs, schedule
        return schedule


BACKUP_SCHEDULES = BackupScheduleCache()


def select_cluster(inventory: Inventory, name: str) -> Inventory:
    """Return the inventory without its other clusters."""
    clusters = {name: inventory.clusters[name]} if name in inventory.clusters else {}
    return inventory.model_copy(update={"clusters": clusters})


def list_wanted_schedules(
    settings: Settings, ownership: NamespaceOwnership | None = None, only_cluster: str = ""
) -> dict[str, WantedSchedule]:
    """List the wanted schedules by id. `quorate config validate` refuses those that cannot run."""
    ownership, version = ownership or read_ownership(settings), get_version()
    if only_cluster:
        settings = replace(settings, inventory=select_cluster(settings.inventory, only_cluster))
    schedules = [
        BACKUP_SCHEDULES.build_schedule(settings.inventory, name, ownership, version)
        for name, cluster in settings.inventory.clusters.items()
        if cluster.backup.schedule
    ]
    schedules += [
        WantedSchedule(
            ownership.names.schedule(name, MAINTAIN_TASK),
            DUE_MAINTENANCE_WORKFLOW,
            build_due_maintenance(settings.inventory, name, version),
            cluster.maintenance.schedule,
            cluster.maintenance.schedule.longest_s,
            ownership.owner,
        )
        for name, cluster in settings.inventory.clusters.items()
        if cluster.maintenance
    ]
    schedules += list_drill_schedules(settings, ownership, version)
    return {each.id: each for each in schedules if each.schedule.is_usable(each.expected_s)}


def list_drill_schedules(settings: Settings, ownership: NamespaceOwnership, version: str) -> Iterator[WantedSchedule]:
    """Yield the schedules of drills. Log a drill that is not permitted; it does not prevent backups."""
    for name, cluster in settings.inventory.clusters.items():
        for scenario, policy in (cluster.drills.scenarios if cluster.drills else {}).items():
            if policy.schedule is None:
                continue
            try:
                request = build_scheduled_drill(settings.inventory, name, scenario)
            except QuorateError as error:
                log.error("a drill is not scheduled", cluster=name, scenario=scenario, error=str(error))  # noqa: TRY400
                continue
            yield WantedSchedule(
                ownership.names.schedule(name, format_drill_task(scenario)),
                DUE_DRILL_WORKFLOW,
                DueDrill(request, version),
                policy.schedule,
                policy.schedule.longest_s,
                ownership.owner,
            )


# Build the request of a scheduled drill, and find the entries of an inventory that could never run.


def build_scheduled_drill(inventory: Inventory, cluster: str, name: str) -> DrillRequest:
    """Build the request of each run. An error says why the schedule cannot run."""
    settings = inventory.cluster(cluster)
    scenario, policy = find_scenario(name, settings.drills), (settings.drills or NO_DRILLS).get_policy(name)
    if policy.schedule and (zone := policy.schedule.time_zone) != "UTC" and zone not in available_timezones():
        raise BadInput(f"{zone!r} is not the name of a time zone, such as Europe/Zurich")
    request = build_drill_request(inventory, cluster, scenario, "", SCHEDULE_ACTOR, production=cluster)
    if scenario.faults and settings.environment == "production" and not policy.in_production:
        raise BadInput(f"{name} causes faults on production; add `in_production: true` if you intend that")
    return request


def find_schedule_mistakes(folder: Path, inventory: Inventory) -> Iterator[Mistake]:
    """Find the schedules and the drills that cannot run. The daemon leaves them out, so that backups go on."""
    for cluster, settings in inventory.clusters.items():
        yield from (
            (("clusters", cluster, *each, "schedule"), LEFT_OUT) for each in list_unusable_schedules(settings)
        )
    yield from find_drill_mistakes(folder, inventory)


def find_drill_mistakes(folder: Path, inventory: Inventory) -> Iterator[Mistake]:
    """`folder` is that of the inventory, in which the commands of checks run."""
    for cluster, settings in inventory.clusters.items():
        for name, policy in (settings.drills or NO_DRILLS).scenarios.items():
            path = ("clusters", cluster, "drills", "scenarios", name)
            try:
                if policy.schedule:
                    request = build_scheduled_drill(inventory, cluster, name)
                    yield from ((path, each) for each in list_missing_programs(folder, request))
                else:
                    checks = OwnChecks(find_scenario(name, settings.drills), settings)
                    yield from ((path, each) for each in checks.list_problems(cluster))
            except QuorateError as error:
                yield path, f"the drill cannot run: {'; '.join(str(error).splitlines())}"


def list_missing_programs(folder: Path, request: DrillRequest) -> Iterator[str]:
    checks = (request.settings.drills or NO_DRILLS).checks
    for name in OwnChecks(request.scenario, request.settings).names:
        for program in checks[name].command[:1]:
            if not shutil.which(folder / program if "/" in program else program, path=FIXED_PATH):
                yield f"the check {name} cannot run: this machine has no executable {program}"
