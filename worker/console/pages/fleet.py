"""The fleet page: what needs a person, then all clusters with the worst first. It asks no node and no server."""

from typing import Any

from starlette.responses import Response

from worker.console.lists import select_page
from worker.console.operation_view import format_operation_title
from worker.console.request import ConsoleRequest
from worker.console.routes import Page
from worker.service.health.fleet import FleetFilter, parse_fleet_filter
from worker.service.json.overview import fleet_json

CLUSTERS_SHOWN = 100
URGENT_SHOWN = 5  # of each kind, so that the list stays short if every cluster fails
WAITING_LINKED = 50  # further operations that wait get only a link


async def show_fleet(request: ConsoleRequest) -> Response:
    """The filter selects the rows of the table. It hides nothing that needs a person."""
    fleet, fleet_filter = request.fleet, parse_filter(request)
    children = {each.child.run.operation for each in fleet.waiting_operations if each.child}
    waiting = [each for each in fleet.waiting_operations if each.run.operation not in children]
    waiting_clusters = {each.run.cluster for each in waiting}
    clusters = fleet_filter.select_clusters(fleet.worst_first) if fleet_filter else fleet.worst_first
    return request.render(
        "fleet.html",
        fleet=fleet,
        filter=fleet_filter,
        waiting=sorted(waiting, key=lambda each: not (each.child or each).awaiting),  # an approval expires
        failing=[
            each for each in fleet.worst_first[: fleet.state_counts["FAIL"]] if each.name not in waiting_clusters
        ],
        limit=URGENT_SHOWN,
        link_limit=WAITING_LINKED,
        page=select_page(request, clusters, CLUSTERS_SHOWN),
        format_title=format_operation_title,
    )


async def read_fleet_json(request: ConsoleRequest) -> dict[str, Any]:
    return fleet_json(request.fleet, parse_filter(request), request.format_advice)


def parse_filter(request: ConsoleRequest) -> FleetFilter:
    query = request.query
    return parse_fleet_filter(
        name=query.get("q", ""),
        states=query.getlist("state"),
        environments=query.getlist("env"),
        labels=query.getlist("label"),
    )


ROUTES = (Page("/", show_fleet, json=read_fleet_json),)
