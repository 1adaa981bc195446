"""The fleet page: what needs a person, then all clusters with the worst first. It asks no node and no server."""

import html
import time
from functools import lru_cache

from markupsafe import Markup
from starlette.responses import Response

from quorate.common.control_characters import show_invisible
from worker.console.operation_view import format_operation_title
from worker.console.rendering import render_live_duration
from worker.console.request import ConsoleRequest
from worker.console.routes import Page, select_page
from worker.service.answer import Answer
from worker.service.diagnosis.cluster_summary import UNKNOWN, ClusterSummary
from worker.service.diagnosis.fleet import Fleet, FleetFilter, parse_fleet_filter
from worker.service.diagnosis.overview import build_fleet_overview
from worker.service.json.overview import build_status_answer

CLUSTERS_SHOWN = 100
URGENT_SHOWN = 5  # of each kind, so that the list stays short if every cluster fails
WAITING_LINKED = 50  # further operations that wait get only a link


async def show_fleet(request: ConsoleRequest) -> Response:
    """The filter selects the rows of the table. It hides nothing that needs a person."""
    request.marks_fields = True
    fleet, fleet_filter = request.fleet, parse_filter(request)
    children = {each.child.run.operation for each in fleet.waiting_operations if each.child}
    waiting = [each for each in fleet.waiting_operations if each.run.operation not in children]
    waiting_clusters = {each.run.cluster for each in waiting}
    clusters = fleet_filter.select_clusters(fleet.worst_first) if fleet_filter else fleet.worst_first
    page = select_page(request, clusters, CLUSTERS_SHOWN)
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
        page=page,
        rows=[(each, fleet.running_by_cluster.get(each.name), render_figures(each, fleet)) for each in page.rows],
        format_title=format_operation_title,
    )


def render_figures(cluster: ClusterSummary, fleet: Fleet) -> Markup:
    """Render the cells from the quorum to the last drill. In the template, they take twice as long."""
    now, quorum = time.time(), cluster.quorum
    polled, listed = render_age("observed", quorum.observed_at), render_age("store read", cluster.store.observed_at)
    backup = cluster.format_newest_backup(now)
    drill = cluster.format_last_drill(now) if fleet.records_observed_at else UNKNOWN
    return Markup(  # noqa: S704 - every text is escaped
        f'<td role="cell"><span class="label">quorum </span>{escape_text(quorum.text)}{polled}</td>\n'
        f'<td role="cell"><span class="label">backup </span>{escape_text(backup)}{listed}</td>\n'
        f'<td role="cell"><span class="label">a restore loses </span>{escape_text(cluster.format_loss())}</td>\n'
        f'<td role="cell" class="proved">{escape_text(cluster.format_restore_proof(now))}</td>\n'
        f'<td role="cell" class="drill">{escape_text(drill)}</td>'
    )


def render_age(label: str, observed_at: float) -> str:
    return f" <small>{label} {render_live_duration('ago', observed_at)} ago</small>" if observed_at else ""


@lru_cache(1024)
def escape_text(text: str) -> str:
    return html.escape(show_invisible(text))


async def read_fleet_json(request: ConsoleRequest) -> Answer:
    return build_status_answer(build_fleet_overview(request.fleet, parse_filter(request)))


def check_labels(text: str) -> FleetFilter:
    return parse_fleet_filter(labels=[text])


def parse_filter(request: ConsoleRequest) -> FleetFilter:
    query = request.query
    return parse_fleet_filter(
        name=query.get("q", ""),
        states=query.getlist("state"),
        environments=query.getlist("env"),
        labels=query.getlist("label") if request.read_field("label", check_labels) else (),
    )


ROUTES = (Page("/", show_fleet, json=read_fleet_json),)
