"""Fit advice to what the inventory lacks: `--on-member` without a sandbox, and a file for a restore without SSH.

A front end passes all advice through `complete_advice`, so no rule that advises a command has to think of it.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput
from quorate.diagnosis.advisor import find_restored_cluster
lazy from quorate.drill.authorization import list_missing_sandbox
lazy from quorate.drill.prove import build_reading_request
lazy from quorate.inventory.models import Inventory
lazy from worker.scenarios import find_scenario

ON_MEMBER = "--on-member"
REHEARSAL_GATE = "no-rehearsal"
SANDBOX_PAGES = (advise("page", "prove"), advise("page", REHEARSAL_GATE))


def complete_advice(advice: Advice, load_inventory: Callable[[], Inventory], typed_command: Advice) -> Advice:
    """Return advice that works with the inventory, which is loaded only for a restore and for users of a sandbox.

    If `typed_command` has failed for lack of a sandbox, it takes the place of the page about the sandbox.
    """
    if advice.with_comment("") in SANDBOX_PAGES and needs_member(typed_command, load_inventory):
        advice = typed_command.with_comment("runs the sandbox on a member that is not the leader")
    if advice.then:
        advice = replace(advice, then=complete_advice(advice.then, load_inventory, typed_command))
    with suppress(BadInput):
        if (name := find_restored_cluster(advice)) and not load_inventory().cluster(name).has_nodes:
            from quorate.diagnosis.refused_advice import advise_pull  # it loads the catalogue, which is slow

            return advise_pull(advice)
    if not needs_member(advice, load_inventory):
        return advice
    words = advice.arguments
    end = words.index("--") if "--" in words else len(words)
    return replace(advice, arguments=(*words[:end], ON_MEMBER, *words[end:]))


def needs_member(advice: Advice, load_inventory: Callable[[], Inventory]) -> bool:
    """Tell whether a command is refused for lack of a sandbox, and a member's node would take its place."""
    words = advice.words
    words = words[: words.index("--")] if "--" in words else words
    if not advice.runs_quorate or ON_MEMBER in words:
        return False
    match words[1:]:
        case ("undelete", target, *options) if is_exact_undelete(load_inventory(), target, options):
            return False
        case ("undelete", target, *_) | ("snapshots", "extract" | "browse", target, *_):
            inventory = load_inventory()
            return has_spare_member(inventory, target) and not can_read_objects(inventory, get_cluster_name(target))
        case ("snapshots", "verify", target, *options) if "--restore" in options:
            pass
        case ("upgrade", target, *options) if REHEARSAL_GATE not in options:
            pass
        case ("drill", "start", scenario, target, *_):
            inventory = load_inventory()
            return has_spare_member(inventory, target) and is_drill_without_sandbox(inventory, target, scenario)
        case _:
            return False
    inventory = load_inventory()
    return has_spare_member(inventory, target) and inventory.cluster(get_cluster_name(target)).sandbox is None


def is_exact_undelete(inventory: Inventory, cluster: str, options: list[str]) -> bool:
    is_default = cluster in inventory.clusters and inventory.clusters[cluster].undeletes_exactly
    return "--exact" in options or "--prefix" in options or (is_default and "--through-api" not in options)


def get_cluster_name(target: str) -> str:
    """Return the cluster of a snapshot id, or the name itself."""
    return target.partition("/")[0]


def has_spare_member(inventory: Inventory, target: str) -> bool:
    settings = inventory.clusters.get(get_cluster_name(target))
    return settings is not None and settings.has_spare_member


def can_read_objects(inventory: Inventory, cluster: str) -> bool:
    with suppress(BadInput):
        return bool(build_reading_request(inventory, cluster, "", ""))
    return False


def is_drill_without_sandbox(inventory: Inventory, cluster: str, scenario: str) -> bool:
    with suppress(BadInput):
        settings = inventory.cluster(cluster)
        return bool(list_missing_sandbox(find_scenario(scenario, settings.drills), settings))
    return False
