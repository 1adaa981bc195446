"""The timeline of a cluster, the command for a moment, and the actions that take or prove a backup."""

import asyncio
import math
import time
from dataclasses import dataclass, replace
from datetime import UTC
from typing import Any

from starlette.responses import Response

from quorate.advice import advise
from quorate.errors import NoAnswer, Unreachable
from quorate.text.times import parse_past_time
from worker.console.charts.time_axis import TimeAxis
from worker.console.charts.timeline import PERIODS_S, build_timeline, fit_period
from worker.console.lists import read_choice, read_number, select_page
from worker.console.plan_links import link_plan
from worker.console.request import ConsoleRequest
from worker.console.routes import Action, Page
from worker.service.backups.requests import prepare_backup, prepare_proof
from worker.service.backups.restore_point import RestorePoint, choose_named_backup
from worker.service.backups.timeline import BACKUP_FILTERS, ListedBurst, LogCoverage, StoredBackups
from worker.service.backups.timeline_reader import TimelineReader
from worker.service.json.backups import backup_list_json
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

    def read_time(name: str) -> float | None:
        text = request.query.get(name)
        return math.floor(parse_past_time(text, option=name, now=now, zone=UTC)) if text else None

    at, until = read_time("at"), read_time("until")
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
        before=read_time("before") or math.inf,
        show=read_choice(request, "show", BACKUP_FILTERS),
    )


def open_reader(request: ConsoleRequest) -> TimelineReader:
    return TimelineReader(
        request.backend.store_reads, request.wiring, request.path["cluster"], request.query.get("store", "")
    )


async def show_backups(request: ConsoleRequest) -> Response:
    """Show the timeline. Outages and operations are on it also while the store is away."""
    now, reader = time.time(), open_reader(request)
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


async def read_backups_json(request: ConsoleRequest) -> dict[str, Any]:
    query, reader = parse_backups_query(request, time.time()), open_reader(request)
    backups = await require_backups(reader)
    ids = {each.manifest.id for each in backups.select_backups(before=query.before, show=query.show)}
    data = backup_list_json(backups.listing)
    return {**data, "snapshots": [each for each in data["snapshots"] if each["snapshot"] in ids]}


async def start_backup(request: ConsoleRequest) -> Response:
    backup = prepare_backup(request.settings, request.path["cluster"], request.person.actor)
    run = await request.operations.start_operation("backup", backup)
    return request.redirect(f"/operations/{run.operation}")


async def start_proof(request: ConsoleRequest) -> Response:
    proof = prepare_proof(request.wiring, request.path["cluster"], request.person.actor, warn=ignore)
    run = await request.operations.start_operation("prove", proof)
    return request.redirect(f"/operations/{run.operation}")


ROUTES = (
    Page("/clusters/{cluster}/backups", show_backups, json=read_backups_json),
    Action("/clusters/{cluster}/backup", start_backup),
    Action("/clusters/{cluster}/prove", start_proof),
)
