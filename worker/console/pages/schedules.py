"""The schedules with their next and last runs, and the actions that pause, resume and start one."""

import asyncio
import time
from collections.abc import Callable
from functools import partial
from typing import Literal
from urllib.parse import urlencode

from starlette.responses import Response

from quorate.common.advice import advise
from quorate.common.errors import Unreachable
from quorate.engine.temporal_names import parse_schedule_cluster
from worker.console.request import ConsoleRequest
from worker.console.routes import Action, Page, read_choice, select_page
from worker.service.answer import Answer
from worker.service.console.steering import list_safe_schedules, trigger_safe_run
from worker.service.json.schedules import build_schedule_list
from worker.service.schedules.schedule_actions import (
    ScheduleEntry,
    ScheduleSwitch,
    SwitchAnswer,
    build_schedule_entries,
    parse_schedule_id,
    switch_schedule,
)
from worker.service.schedules.schedule_status import advise_schedule_command

SWITCH_WAIT_S, SWITCH_POLL_S = 3.0, 0.05
SCHEDULE_FILTERS: dict[str, Callable[[ScheduleEntry], object]] = {
    "": lambda _: True,
    "findings": lambda each: each.findings,
    "paused": lambda each: each.status and each.status.is_paused,
}


def select_schedules(request: ConsoleRequest) -> list[ScheduleEntry]:
    is_shown = SCHEDULE_FILTERS[read_choice(request, "show", SCHEDULE_FILTERS)]
    cluster, text = request.query.get("cluster", ""), request.query.get("q", "").strip().lower()
    if cluster:
        request.settings.get_cluster(cluster)
    return [
        each
        for each in build_schedule_entries(request.fleet.schedules)
        if cluster in {"", each.cluster} and text in f"{each.cluster} {each.task}".lower() and is_shown(each)
    ]


def count_unread_schedules(request: ConsoleRequest) -> int:
    cluster = request.query.get("cluster", "")
    return sum(cluster in {"", parse_schedule_cluster(each)} for each in request.fleet.unread_schedule_ids)


async def show_schedules(request: ConsoleRequest) -> Response:
    entries = await asyncio.to_thread(select_schedules, request)
    page = select_page(request, sorted(entries, key=lambda each: (not each.findings, each.id)))
    return request.render(
        "schedules.html",
        page=page,
        unread_count=count_unread_schedules(request),
        finding_count=sum(bool(each.findings) for each in entries),
        safe_ids=await asyncio.to_thread(list_safe_schedules, request.settings, page.rows),
        advise_schedule=advise_schedule_command,
    )


async def read_schedules_json(request: ConsoleRequest) -> Answer:
    if not request.fleet.schedules_observed_at or request.fleet.temporal_silent_since is not None:
        raise Unreachable("the schedules are unknown, because Temporal has not answered", next=advise("doctor"))
    if count := count_unread_schedules(request):
        raise Unreachable(f"the daemon has not read {count} of the schedules yet", next=advise("schedule ls"))
    return await asyncio.to_thread(lambda: build_schedule_list(select_schedules(request)))


async def send_switch(verb: Literal["pause", "resume"], request: ConsoleRequest) -> Response:
    name = parse_schedule_id(request.settings, request.path["schedule"])
    switch = ScheduleSwitch(verb, request.person.actor, request.form.get("reason", ""))
    await switch_schedule(request.wiring, name, switch, SwitchAnswer.build_empty(cluster=name.cluster))
    request.fleet_source.request_server_query(name.cluster)
    await wait_for_switch(request, switch)
    return request.redirect(f"/schedules?{urlencode({'cluster': name.cluster})}")


async def wait_for_switch(request: ConsoleRequest, switch: ScheduleSwitch) -> None:
    """Give the daemon a moment to see the switch. A browser without script would else keep the state before it."""
    deadline = time.monotonic() + SWITCH_WAIT_S
    while time.monotonic() < deadline:
        _, status = request.fleet_source.get_fleet().schedules.get(request.path["schedule"], (None, None))
        if status is None or status.is_paused == switch.is_pause:
            return
        await asyncio.sleep(SWITCH_POLL_S)


async def start_run(request: ConsoleRequest) -> Response:
    operation = await trigger_safe_run(request.wiring, request.path["schedule"], request.person.actor)
    request.fleet_source.request_server_query(cluster := parse_schedule_cluster(request.path["schedule"]))
    return request.redirect(
        f"/operations/{operation}" if operation else f"/schedules?{urlencode({'cluster': cluster})}"
    )


ROUTES = (
    Page("/schedules", show_schedules, json=read_schedules_json),
    Action("/schedules/{schedule:path}/pause", partial(send_switch, "pause")),
    Action("/schedules/{schedule:path}/resume", partial(send_switch, "resume")),
    Action("/schedules/{schedule:path}/run-now", start_run),
)
