"""Check whether a drill is allowed on a cluster, and build its request from the inventory."""

from collections.abc import Iterable
from dataclasses import replace

from quorate.backup.request import BackupRequest, build_backup_request
from quorate.common.advice import NO_ADVICE, advise
from quorate.common.errors import BadInput, Refusal
from quorate.drill.own_checks import OwnChecks
from quorate.drill.prove import ProveRequest, advise_sandbox, build_prove_request
from quorate.drill.runbook import DrillRequest
from quorate.drill.scenario import Scenario
from quorate.engine.operation import OperationRequest, build_operation_request
from quorate.engine.options import RestoreOptions
from quorate.inventory.drill_policy import NO_DRILLS
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.same_cluster import group_same_clusters
from quorate.inventory.stores import Store
from quorate.restore.distributions import list_drill_overrides


def build_drill_request(
    inventory: Inventory,
    cluster: str,
    scenario: Scenario,
    operation: str,
    actor: str,
    production: str = "",
    confirmed: str = "",
    *,
    on_member: bool = False,
) -> DrillRequest:
    """Build the request; Refusal if the drill is not allowed.

    `production` repeats the name of a production cluster. With `on_member`, a follower's node is the sandbox.
    """
    settings = inventory.cluster(cluster).with_member_sandbox() if on_member else inventory.cluster(cluster)
    settings.require_nodes(cluster, "a drill")
    check_other_entries(inventory, cluster, scenario)
    check_drill_allowed(scenario, cluster, settings, inventory.stores[settings.backup.store], production)
    if problems := "; ".join(OwnChecks(scenario, settings).list_problems(cluster)):
        raise BadInput(f"{scenario.scenario}: {problems}; nothing was started", next=advise("page", "drill-checks"))
    return DrillRequest(
        operation=operation,
        cluster=cluster,
        settings=settings,
        store=inventory.stores[settings.backup.store],
        scenario=scenario,
        actor=actor,
        prove=build_drill_prove_request(inventory, cluster, scenario, actor, on_member=on_member),
        restore=build_drill_restore_request(inventory, cluster, scenario, operation, actor),
        backup=build_drill_backup_request(inventory, cluster, scenario, actor),
        second=next((inventory.stores[name] for name in settings.backup.copies), None),
        confirmed=confirmed,
    )


def build_drill_backup_request(
    inventory: Inventory, cluster: str, scenario: Scenario, actor: str
) -> BackupRequest | None:
    if not any(stage.abilities.stores_backup or stage.mistake for stage in scenario.stages):
        return None
    return build_backup_request(inventory, cluster, "", actor)


def build_drill_restore_request(
    inventory: Inventory, cluster: str, scenario: Scenario, operation: str, actor: str
) -> OperationRequest | None:
    """Request the newest backup, as in an incident. The inventory's approvers apply, except for the absent one."""
    if not any(stage.runs_plan for stage in scenario.stages):
        return None
    settings = inventory.cluster(cluster)
    for stage in scenario.stages:
        if stage.run and stage.runs_plan:
            settings.check_managed(cluster, stage.run)
    if scenario.absent:
        others = tuple(each for each in settings.approval.approvers if each.name != actor)
        approval = settings.approval.model_copy(update={"approvers": others, "people": 1})
        settings = settings.model_copy(update={"approval": approval})
    request = replace(
        build_operation_request(inventory, cluster, RestoreOptions(), operation="", actor=actor), settings=settings
    )
    if overrides := list_drill_overrides(settings):
        request = replace(request, overrides=overrides, reason=f"{operation}: the drill tries this distribution")
    if not any(stage.mistake for stage in scenario.stages):
        return request
    return replace(
        request, overrides=(*overrides, "quorum-healthy"), reason=f"{operation}: keys were deleted on purpose"
    )


def build_drill_prove_request(
    inventory: Inventory, cluster: str, scenario: Scenario, actor: str, *, on_member: bool
) -> ProveRequest | None:
    if not any(stage.abilities.proves_backup for stage in scenario.stages):
        return None
    return build_prove_request(inventory, cluster, "", actor, on_member=on_member)


def check_other_entries(inventory: Inventory, cluster: str, scenario: Scenario) -> None:
    """Name all entries of a cluster in the refusal: the one that was asked for may well say `drills: allowed`."""
    drills = inventory.cluster(cluster).drills
    names = next((names for names in group_same_clusters(inventory.clusters) if cluster in names), ())
    if names and scenario.faults and not (drills and drills.allowed):
        raise Refusal(
            f"{scenario.scenario} causes faults, but {' and '.join(names)} are one cluster, and not each of them is "
            "marked `drills: allowed`; nothing was started",
            next=advise("config validate", comment=f"after you checked the members of {cluster}"),
        )


def check_drill_allowed(scenario: Scenario, cluster: str, settings: Cluster, store: Store, production: str) -> None:
    """Refuse faults that the inventory does not allow, and faults on production without its explicit name."""
    if production and production != cluster:
        raise BadInput(f"--in-production is {production!r}, but the cluster is {cluster!r}; nothing was started")
    if scenario.faults and not (settings.drills and settings.drills.allowed):
        raise Refusal(
            f"{scenario.scenario} causes faults, but {cluster} is not marked `drills: allowed`; nothing was started",
            next=advise(
                "config validate",
                comment=f"after you set clusters.{cluster}.drills to allowed, if it may have drills",
            ),
        )
    if "reboot" in scenario.fault_kinds and "reboot" not in (settings.drills or NO_DRILLS).extra_faults:
        raise Refusal(
            f"{scenario.scenario} reboots a machine, which `drills: allowed` does not cover; nothing was started",
            next=advise(
                "config validate", comment=f"after you set clusters.{cluster}.drills.extra_faults to [reboot]"
            ),
        )
    if scenario.needs.staging and settings.environment != "staging":
        raise Refusal(
            f"{scenario.scenario} is only allowed on staging, but {cluster} is production; nothing was started"
        )
    if scenario.faults and settings.environment == "production" and production != cluster:
        raise Refusal(
            f"{cluster} is production, and {scenario.scenario} causes faults; nothing was started",
            next=advise(
                "drill start",
                scenario.scenario,
                cluster,
                "--in-production",
                cluster,
                comment="only if you intend this",
            ),
        )
    if scenario.uses_kit and (lacking := tuple(list_missing_kit_needs(settings))):
        raise Refusal(
            f"{scenario.scenario} needs {' and '.join(lacking)}; nothing was started",
            next=advise("page", "site-loss-drill"),
        )
    if lacking := tuple(list_missing_needs(scenario, settings, store)):
        raise Refusal(
            f"{scenario.scenario} needs {' and '.join(lacking)}, which {cluster} does not have; nothing was started",
            next=advise_sandbox(cluster, settings)
            if lacking == list_missing_sandbox(scenario, settings)
            else NO_ADVICE,
        )


def list_missing_kit_needs(settings: Cluster) -> Iterable[str]:
    if not (settings.drills and settings.drills.kit):
        yield "the path of an offline kit in `drills.kit`"
    if not settings.sandbox or settings.sandbox.on_member:
        yield "a sandbox on a machine of its own in `sandbox.host`"


def list_missing_sandbox(scenario: Scenario, settings: Cluster) -> tuple[str, ...]:
    missing = []
    if scenario.needs.sandbox and settings.sandbox is None:
        missing.append("a sandbox")
    if scenario.needs.api_server and not (settings.sandbox and settings.sandbox.api_server):
        missing.append("an API server for the sandbox (sandbox.api_server)")
    return tuple(missing)


def list_missing_needs(scenario: Scenario, settings: Cluster, store: Store) -> Iterable[str]:
    if len(settings.members) < scenario.needs.members:
        yield f"{scenario.needs.members} members"
    yield from list_missing_sandbox(scenario, settings)
    if scenario.needs.copies and not settings.backup.copies:
        yield "a second store (backup.copies)"
    if any(stage.store == "away" for stage in scenario.stages) and not store.can_redirect:
        yield "a store in S3 or Azure"
    # One approval is enough while the requester is absent. Without names the requester could give that one.
    lowers_approval = scenario.absent and settings.approval.people > 1
    if (scenario.needs.approvers or lowers_approval) and len(settings.approval.names) < 2:
        yield "two named approvers"
    if scenario.needs.control_plane and not settings.control_plane:
        yield "API servers that stop apart from etcd" if settings.distribution else "a control plane"
    known = {"leader", "follower", "majority", *(member.name for member in settings.members)}
    unknown = {stage.fault.at for stage in scenario.stages if stage.fault} - known
    if unknown:
        yield f"a member {', '.join(sorted(unknown))}"
