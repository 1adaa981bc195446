"""The backups of a cluster over time, the command for a moment, and the actions that take or prove a backup."""

import asyncio
import math
import time
from dataclasses import dataclass
from datetime import UTC
from typing import Any

from starlette.responses import Response

from quorate.advice import advise
from quorate.errors import NoAnswer, Unreachable
from quorate.text.times import parse_past_time
from worker.console.charts.time_axis import DAY_S, TimeAxis
from worker.console.charts.timeline import build_timeline
from worker.console.lists import read_choice, read_number, select_page
from worker.console.request import ConsoleRequest
from worker.console.routes import Action, Page
from worker.service.backups.requests import prepare_backup, prepare_proof
from worker.service.backups.restore_point import RestorePoint, choose_named_backup
from worker.service.backups.timeline import BACKUP_FILTERS, LogCoverage, StoredBackups
from worker.service.backups.timeline_reader import TimelineReader
from worker.service.json.backups import backup_list_json
from worker.service.server_query import ignore

PERIODS_S = {"1h": 3600, "6h": 6 * 3600, "24h": DAY_S, "7d": 7 * DAY_S, "30d": 30 * DAY_S}
DEFAULT_PERIOD = "24h"
BACKUP_ROWS = 25


@dataclass(frozen=True, slots=True)
class BackupsQuery:
    period_s: int
    until: float | None  # the end of the picture; None follows the present
    at: float | None
    burst: int  # the first revision of a burst that began just after `at`
    backup: str
    before: float
    show: str


def parse_backups_query(request: ConsoleRequest, now: float) -> BackupsQuery:
    """Parse the parameters. If the chosen time is outside the picture, the picture moves to it."""

    def read_time(name: str) -> float | None:
        text = request.query.get(name)
        return math.floor(parse_past_time(text, option=name, now=now, zone=UTC)) if text else None

    period_s = PERIODS_S[read_choice(request, "period", PERIODS_S) or DEFAULT_PERIOD]
    at, until = read_time("at"), read_time("until")
    if at and not 0 <= (until or now) - at <= period_s:
        until = at + period_s / 2 if at + period_s / 2 < now else None
    return BackupsQuery(
        period_s=period_s,
        until=until,
        at=at,
        burst=read_number(request, "burst", default=0),
        backup=request.query.get("backup", ""),
        before=read_time("before") or math.inf,
        show=read_choice(request, "show", BACKUP_FILTERS),
    )


def open_reader(request: ConsoleRequest) -> TimelineReader:
    return TimelineReader(
        request.backend.store_reads, request.wiring, request.path["cluster"], request.query.get("store", "")
    )


async def show_backups(request: ConsoleRequest) -> Response:
    now, reader = time.time(), open_reader(request)
    query, cluster = parse_backups_query(request, now), request.settings.get_cluster(reader.cluster)
    values = {"name": reader.cluster, "of": reader.cluster, "cluster": cluster, "query": query, "periods": PERIODS_S}
    backups = await reader.read_backups()
    if isinstance(backups, NoAnswer):
        return request.render("backups.html", **values, backups=None, why_unknown=backups)
    log_answer = await reader.read_log(backups)
    search_answer, point = await asyncio.gather(
        reader.read_deletions(backups, log_answer, period_s=query.period_s, until=query.until),
        read_chosen_point(reader, query, backups, log_answer),
    )
    log = None if isinstance(log_answer, NoAnswer) else log_answer
    search = None if isinstance(search_answer, NoAnswer) else search_answer
    end = query.until or time.time()
    picture = build_timeline(TimeAxis(end - query.period_s, end), backups.newest_first, log, search)
    bursts = {(each.second_before, each.burst.first_revision): each for each in picture.bursts}
    return request.render(
        "backups.html",
        **values,
        backups=backups,
        newest=backups.find_last_before(math.inf),
        log=log,
        summary=request.fleet.clusters.get(reader.cluster),
        search=search,
        why_unknown="" if search else search_answer,
        picture=picture,
        point=point,
        deletion=bursts.get((int(query.at or 0), query.burst)),
        page=select_page(request, backups.select_backups(before=query.before, show=query.show), BACKUP_ROWS),
    )


async def read_chosen_point(
    reader: TimelineReader, query: BackupsQuery, backups: StoredBackups, log: LogCoverage | NoAnswer
) -> RestorePoint | None:
    if query.backup:
        return choose_named_backup(backups, query.backup)
    return await reader.read_restore_point(backups, log, query.at) if query.at else None


async def read_backups_json(request: ConsoleRequest) -> dict[str, Any]:
    query, reader = parse_backups_query(request, time.time()), open_reader(request)
    backups = await reader.read_backups()
    if isinstance(backups, NoAnswer):
        raise Unreachable(backups.reason, next=advise("doctor", reader.cluster))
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
