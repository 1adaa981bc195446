"""The timeline of a cluster, the command for a moment, and the actions that take or prove a backup."""

import asyncio
import math
import time
from dataclasses import dataclass, replace
from datetime import UTC

from starlette.responses import Response

from quorate.common.advice import advise
from quorate.common.errors import Busy, NoAnswer, Refusal, Unreachable
from quorate.common.times import parse_past_time
from quorate.runbooks.table import get_lock
from worker.console.charts import PERIODS_S, TimeAxis, build_timeline, fit_period
from worker.console.request import ConsoleRequest
from worker.console.routes import Action, Page, link_plan, read_choice, read_number, select_page
from worker.service.answer import Answer
from worker.service.backup.requests import prepare_backup, prepare_proof
from worker.service.backup.timeline import (
    BACKUP_FILTERS,
    ListedBurst,
    LogCoverage,
    RestorePoint,
    StoredBackups,
    choose_named_backup,
)
from worker.service.backup.timeline_reader import TimelineReader
from worker.service.json.backups import build_backup_list_answer
from worker.service.server_query import ignore

DEFAULT_PERIOD = "24h"
BACKUP_ROWS = 25


@dataclass(frozen=True, slots=True)
class BackupsQuery:
    period: str  # "" until it is fitted to the data
    until: float | None  # the end of the picture; None follows the present
    at: float | None
    burst: int  # a revision of a burst
    place: str  # of that burst
    backup: str
    before: float
    show: str

    @property
    def period_s(self) -> int:
        return PERIODS_S[self.period or DEFAULT_PERIOD]


def parse_backups_query(request: ConsoleRequest, now: float) -> BackupsQuery:
    """Parse the parameters. If the chosen time is outside the picture, the picture moves to it."""

    def parse_time(text: str) -> float:
        return math.floor(parse_past_time(text, option="the time", now=now, zone=UTC))

    at, until = request.read_field("at", parse_time), request.read_field("until", parse_time)
    period = read_choice(request, "period", PERIODS_S) or (DEFAULT_PERIOD if at or until else "")
    period_s = PERIODS_S[period or DEFAULT_PERIOD]
    if at and not 0 <= (until or now) - at <= period_s:
        until = at + period_s / 2 if at + period_s / 2 < now else None
    return BackupsQuery(
        period=period,
        until=until,
        at=at,
        burst=read_number(request, "burst", default=0),
        place=request.query.get("place", ""),
        backup=request.query.get("backup", ""),
        before=request.read_field("before", parse_time) or math.inf,
        show=read_choice(request, "show", BACKUP_FILTERS),
    )


def open_reader(request: ConsoleRequest) -> TimelineReader:
    return TimelineReader(
        request.backend.store_reads, request.wiring, request.path["cluster"], request.query.get("store", "")
    )


async def show_backups(request: ConsoleRequest) -> Response:
    """Show the timeline. Outages and operations are on it also while the store is away."""
    now, reader, request.marks_fields = time.time(), open_reader(request), True
    query = parse_backups_query(request, now)
    stored, events = await asyncio.gather(
        reader.read_backups(), reader.read_events(request.fleet, period_s=query.period_s, until=query.until)
    )
    backups = None if isinstance(stored, NoAnswer) else stored
    listed = backups.newest_first if backups else []
    if not query.period:
        query = replace(query, period=fit_period(listed, events.events, now))
        if query.period_s > PERIODS_S[DEFAULT_PERIOD]:
            events = await reader.read_events(request.fleet, period_s=query.period_s, until=None)
    log, search, point, why_unknown = None, None, None, stored if isinstance(stored, NoAnswer) else None
    if backups:
        log_answer = await reader.read_log(backups)
        search_answer, point = await asyncio.gather(
            reader.read_bursts(backups, log_answer, period_s=query.period_s, until=query.until),
            read_chosen_point(reader, query, backups, log_answer),
        )
        log = None if isinstance(log_answer, NoAnswer) else log_answer
        search, why_unknown = (None, search_answer) if isinstance(search_answer, NoAnswer) else (search_answer, None)
    end = query.until or time.time()
    rows = backups.select_backups(before=query.before, show=query.show) if backups else []
    return request.render(
        "backups.html",
        name=reader.cluster,
        of=reader.cluster,
        cluster=request.settings.get_cluster(reader.cluster),
        query=query,
        periods=PERIODS_S,
        backups=backups,
        newest=backups.find_last_before(math.inf) if backups else None,
        log=log,
        summary=request.fleet.clusters.get(reader.cluster),
        backup_refusal=find_backup_refusal(request),
        search=search,
        why_unknown=why_unknown,
        picture=build_timeline(TimeAxis(end - query.period_s, end), listed, log, search, events.events),
        event_notes=events.notes,
        point=point,
        chosen=search.find_burst(query.burst, query.place) if search else None,
        page=select_page(request, rows, BACKUP_ROWS),
        link_plan=link_plan,
    )


async def read_chosen_burst(request: ConsoleRequest) -> ListedBurst | None:
    query, reader = parse_backups_query(request, time.time()), open_reader(request)
    backups = await require_backups(reader)
    log = await reader.read_log(backups)
    search = await reader.read_bursts(backups, log, period_s=query.period_s, until=query.until)
    if isinstance(search, NoAnswer):
        raise Unreachable(search.reason, next=advise("changes", reader.cluster))
    return search.find_burst(query.burst, query.place)


async def require_backups(reader: TimelineReader) -> StoredBackups:
    backups = await reader.read_backups()
    if isinstance(backups, NoAnswer):
        raise Unreachable(backups.reason, next=advise("doctor", reader.cluster))
    return backups


async def read_chosen_point(
    reader: TimelineReader, query: BackupsQuery, backups: StoredBackups, log: LogCoverage | NoAnswer
) -> RestorePoint | None:
    if query.backup:
        return choose_named_backup(backups, query.backup)
    return await reader.read_restore_point(backups, log, query.at) if query.at else None


async def read_backups_json(request: ConsoleRequest) -> Answer:
    query, reader = parse_backups_query(request, time.time()), open_reader(request)
    backups = await require_backups(reader)
    ids = {each.manifest.id for each in backups.select_backups(before=query.before, show=query.show)}
    answer = build_backup_list_answer(backups.listing)
    answer.snapshots = [each for each in answer.snapshots if each.snapshot in ids]
    return answer


def find_backup_refusal(request: ConsoleRequest) -> str:
    """Say why a backup would only fail, or "". It would try for a minute, and nobody can cancel it."""
    name = request.path["cluster"]
    findings = summary.findings if (summary := request.fleet.clusters.get(name)) else ()
    lacks_quorum = any(each.id in {"quorum-lost", "majority-unreachable"} for each in findings)
    if lacks_quorum and request.settings.get_cluster(name).backup.when_sick == "refuse":
        return f"No backup can be taken now, because Quorate finds no quorum in {name}."
    return ""


async def start_backup(request: ConsoleRequest) -> Response:
    if refusal := find_backup_refusal(request):
        raise Refusal(refusal, next=advise("inspect", request.path["cluster"]))
    backup = prepare_backup(request.settings, request.path["cluster"], request.person.actor)
    return await start_or_show_operation(request, "backup", backup)


async def start_proof(request: ConsoleRequest) -> Response:
    proof = prepare_proof(request.wiring, request.path["cluster"], request.person.actor, warn=ignore)
    return await start_or_show_operation(request, "prove", proof)


async def start_or_show_operation(request: ConsoleRequest, kind: str, operation_request: object) -> Response:
    """Start an operation, and go to its page. If one of its kind runs, as after a double click, go to that."""
    client = request.operations
    try:
        run = await client.start_operation(kind, operation_request)
    except Busy:
        holder = await client.read_latest_run(client.names.workflow(request.path["cluster"], get_lock(kind)))
        if holder is None:
            raise
        run = holder
    return request.redirect(f"/operations/{run.operation}")


ROUTES = (
    Page("/clusters/{cluster}/backups", show_backups, json=read_backups_json),
    Action("/clusters/{cluster}/backup", start_backup),
    Action("/clusters/{cluster}/prove", start_proof),
)
