"""The drills that are due, and the last drill of each scenario on each cluster."""

import asyncio
from functools import cache

from starlette.responses import Response

from quorate.common.advice import advise
from quorate.drill.coverage import DrillCoverage
from quorate.runbooks.row import DrillVerdict
from worker.console.request import ConsoleRequest
from worker.console.routes import Page, read_choice, select_page
from worker.service.answer import Answer
from worker.service.console.record_selection import require_records
from worker.service.json.drills import DueDrills, build_drill_list, build_last_drills
from worker.service.operations.drills import read_shipped_scenarios

DUE_ROWS, FIRST_DUE_ROWS = 20, 5
load_scenarios = cache(read_shipped_scenarios)


def get_search_text(request: ConsoleRequest) -> str:
    return request.query.get("q", "").strip().lower()


def select_drills(request: ConsoleRequest) -> list[DrillCoverage]:
    text = get_search_text(request)
    return [each for each in request.fleet.drills if text in each.cluster.lower() or text in each.scenario.lower()]


async def show_drills(request: ConsoleRequest) -> Response:
    drills, text = select_drills(request), get_search_text(request)
    only_due = bool(read_choice(request, "show", ("due",)))
    due = sorted((each for each in drills if each.why_due), key=lambda each: each.verdict != DrillVerdict.FAILED)
    due_page, drilled = select_page(request, due, DUE_ROWS), {each.cluster for each in drills}
    names = drilled | {each for each in request.fleet.clusters if text in each.lower()}
    page = select_page(request, sorted(names, key=lambda name: (name not in drilled, name)))
    shown_names, due_rows = set(page.rows), due_page.rows if only_due else due[:FIRST_DUE_ROWS]
    cells = {(each.cluster, each.scenario): each for each in drills if each.cluster in shown_names}
    # Completing the command of a drill reads its scenario.
    commands = await asyncio.to_thread(
        lambda: [request.format_own_command(advise("drill start", each.scenario, each.cluster)) for each in due_rows]
    )
    return request.render(
        "drills.html",
        only_due=only_due,
        due=list(zip(due_rows, commands, strict=True)),
        due_page=due_page,
        page=page,
        cells=cells,
        drilled=drilled,
        columns=sorted({scenario for _, scenario in cells}),
        scenarios=await asyncio.to_thread(load_scenarios),
    )


async def read_drills_json(request: ConsoleRequest) -> Answer:
    require_records(request.fleet)
    if read_choice(request, "show", ("due",)):
        return DueDrills(due=build_last_drills(each for each in select_drills(request) if each.why_due))
    return build_drill_list(await asyncio.to_thread(load_scenarios), select_drills(request))


ROUTES = (Page("/drills", show_drills, json=read_drills_json),)
