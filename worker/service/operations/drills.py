"""Drills: prepare the request of one, list the scenarios, and tell when each one last ran."""

from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from quorate.advice import Advice, advise
from quorate.drill.coverage import DrillCoverage
from quorate.scenario.fields import Scenario
from worker.inventory_file import Settings
from worker.scenarios import find_scenario, list_shipped_scenarios, read_scenario
from worker.service.inputs import make_operation_id
from worker.service.records.operation_history import read_drill_coverage
from worker.service.requester import check_confirmed_name

if TYPE_CHECKING:
    from quorate.runbooks.drill import DrillRequest


def prepare_drill(
    settings: Settings,
    scenario: str,
    cluster: str,
    actor: str,
    *,
    in_production: str = "",
    confirm: str = "",
    on_member: bool = False,
) -> DrillRequest:
    """Prepare a drill of a scenario, by its name or its path. Refusal if the drill is not allowed.

    `in_production` allows faults on a production cluster, and `confirm` approves every restore of the drill. Each
    repeats the name of the cluster.
    """
    # These load the engine and Temporal, which the lists do not need.
    from quorate.drill.authorization import build_drill_request
    from worker.runtime.operations_client import get_version

    settings.get_cluster(cluster)
    check_confirmed_name(cluster, confirm)
    request = build_drill_request(
        settings.inventory,
        cluster,
        find_scenario(scenario),
        make_operation_id("drill"),
        actor,
        production=in_production,
        confirmed=actor if confirm else "",
        on_member=on_member,
    )
    return replace(request, version=get_version())


def read_shipped_scenarios() -> list[Scenario]:
    return [read_scenario(path) for path in list_shipped_scenarios().values()]


def list_last_drills(settings: Settings) -> tuple[DrillCoverage, ...]:
    """List the last run of each scenario on each cluster, and the drills that are required but never ran."""
    return read_drill_coverage(settings.inventory, settings.operations, datetime.now(UTC))


def list_due_drills(settings: Settings) -> list[DrillCoverage]:
    return [each for each in list_last_drills(settings) if each.why_due]


def advise_drill(settings: Settings, drill: DrillCoverage) -> Advice:
    """Advise the command that runs a drill. A scenario of the user's own is named by its file."""
    cluster = settings.inventory.clusters.get(drill.cluster)
    policy = cluster.drills.scenarios.get(drill.scenario) if cluster and cluster.drills else None
    return advise("drill start", policy.file if policy and policy.file else drill.scenario, drill.cluster)
