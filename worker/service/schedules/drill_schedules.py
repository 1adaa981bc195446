"""Build the request of a scheduled drill, and find the entries of an inventory that could never run."""

import shutil
from collections.abc import Iterator
from pathlib import Path
from zoneinfo import available_timezones

from activities.adapters.local.check_commands import FIXED_PATH
from quorate.drill.authorization import build_drill_request
from quorate.drill.own_checks import OwnChecks
from quorate.errors import BadInput, QuorateError
from quorate.inventory.drill_policy import NO_DRILLS
from quorate.inventory.mistakes import Mistake
from quorate.inventory.models import Inventory
from quorate.inventory.warnings import LEFT_OUT, list_unusable_schedules
from quorate.runbooks.drill import DrillRequest
from quorate.schedule.due_runs import SCHEDULE_ACTOR
from worker.scenarios import find_scenario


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
