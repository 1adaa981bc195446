"""Drills: prepare the request of one, list the scenarios, and tell when each one last ran."""

from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from quorate.common.advice import advise
from quorate.common.errors import BadInput
from quorate.drill.coverage import DrillCoverage
from quorate.drill.scenario import Scenario
from worker.inventory_file import Settings
from worker.scenarios import find_scenario, list_shipped_scenarios, read_scenario, require_own_name
from worker.service.inputs import check_confirmed_name, make_operation_id
from worker.service.records.operation_history import read_drill_coverage
lazy from quorate.drill.authorization import build_drill_request
lazy from quorate.drill.runbook import DrillRequest
lazy from worker.runtime.operations_client import get_version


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
    drills = settings.get_cluster(cluster).drills
    check_confirmed_name(cluster, confirm)
    request = build_drill_request(
        settings.inventory,
        cluster,
        find_scenario(scenario, drills),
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


def validate_scenario(path: Path, open_settings: Callable[[], Settings]) -> Scenario:
    """Read a scenario file. If it names checks of an inventory, and one can be read, a cluster has to define them."""
    scenario = read_scenario(path)
    require_own_name(scenario, None)
    try:
        clusters = open_settings().inventory.clusters.values() if scenario.list_own_checks() else ()
    except BadInput:
        return scenario
    defined = {name for each in clusters if each.drills for name in each.drills.checks}
    if missing := [name for name in scenario.list_own_checks() if name not in defined]:
        raise BadInput(
            f"{path}: the check {', '.join(missing)} is neither built in nor in the `drills.checks` of any cluster",
            next=advise("page", "drill-checks"),
        )
    return scenario
