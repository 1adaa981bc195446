"""Plan a restore onto new machines: the steps of every restore, and those that make blank machines members."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from quorate.backup.catalogue import Manifest
from quorate.cluster.revision_loss import find_last_seen_service
from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import BadInput, NoAnswer, Refusal
from quorate.engine.approved_plan import BundleRef, NodePlan, SiteMove, Step
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Gate, Plan, split_gates
from quorate.inventory.models import Cluster
from quorate.node.controllers import HELD_CONTROLLERS, ControllerHold
from quorate.node.distributions.server_state import ServerState
from quorate.node.facts.probe import NodeState, PathState, Probe, UnitState
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM, KUBELET_UNIT, PodManifest
from quorate.node.missing_files import get_lay_path, list_parent_directories
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.node.supervision.supervised_processes import SupervisedProcess, get_etcd_process, may_any_be_from_kubeadm
from quorate.restore import runbook
from quorate.restore.canary_writes import compute_revision_mark
from quorate.restore.distributions import SET_ASIDE_STEP, add_bootstrap_steps, require_no_other_servers
from quorate.restore.gates import list_restore_gates
from quorate.restore.lay import list_pod_manifests
from quorate.restore.moments import build_moment_snapshot_ref
from quorate.restore.site.addresses import choose_templates, describe_machine
from quorate.restore.site.bundle_contents import BundleContents, BundledNode
from quorate.restore.site.followups import (
    describe_site_changes,
    find_old_endpoint,
    list_endpoint_pods,
    list_followups,
    pair_endpoints,
)
from quorate.restore.site.gates import (
    SHARED_GATE_IDS,
    SOURCE_GATE_IDS,
    NewNode,
    SiteSurvey,
    has_control_plane,
    list_interface_paths,
    list_site_gates,
    locate_programs,
)
from quorate.restore.site.node_files import SiteFiles, has_given_name
from quorate.restore.site.server_files import list_written_paths

SITE_PAGE = "restore-lost-site"

_RESTORE_STEPS = {step.key: step for step in runbook.RESTORE_STEPS}
SITE_STEPS = (
    _RESTORE_STEPS["claim"],
    Step("credentials", "Write Quorate's own credentials if they are missing", "site.credentials", "cluster"),
    Step(
        "lay", "Write the files with the new addresses", "site.lay", undo="nodes.unlay", patience_s=180, expected_s=3
    ),
    Step("kubelet", "Start the kubelets", "site.start_kubelet", undo="site.stop_kubelet", expected_s=2),
    *(_RESTORE_STEPS[key] for key in ("stage", "compare", "bar", "fence")),
    Step("enable", "Enable the units, and keep the controllers stopped", "site.enable", undo="site.disable"),
    *(_RESTORE_STEPS[key] for key in ("swap", "start", "verify", "admit")),
    replace(_RESTORE_STEPS["start-api"], title="Start the API servers"),
    Step(
        "ready", "Wait until the API servers are ready", "kubernetes.ready", "cluster", patience_s=180, expected_s=5
    ),
    Step(
        "endpoint",
        "Start the pods of the virtual IP",
        "site.start_endpoint",
        patience_s=120,
        expected_s=8,
        may_skip=True,
    ),
    Step("record", "Write the new addresses into kubeadm's configuration", "site.record", "cluster", may_skip=True),
    runbook.ROLES_STEP,
    Step("retire", "Delete the Nodes of the old members", "site.retire", "cluster", may_skip=True),
    replace(_RESTORE_STEPS["verify-api"], expected_s=2),
    Step("settle", "Remove the temporary hard links", "nodes.settle", patience_s=30),
    _RESTORE_STEPS["unbar"],
    _RESTORE_STEPS["release"],
)
KUBERNETES_STEP_KEYS = frozenset({"start-api", "ready", "record", "roles", "retire", "verify-api"})
# A server of a distribution does this work itself when it starts.
SERVER_OWN_STEP_KEYS = frozenset({"credentials", "kubelet", "start-api", "record", "roles", SET_ASIDE_STEP.key})
FETCH_CREDENTIALS_STEP = Step(
    "fetch", "Copy Quorate's own credentials from a server", "site.fetch_credentials", "cluster", patience_s=120
)


def require_new_machines(request: OperationRequest[RestoreOptions], seen: ClusterState, manifest: Manifest) -> None:
    """Raise BadInput if the cluster has data of its own, and Refusal if it cannot be made on new machines."""
    data_dir = request.settings.etcd.data_dir
    if used := sorted(
        {*seen.answering, *(name for name, node in seen.reachable.items() if node.has_database(data_dir))}
    ):
        raise BadInput(
            f"{manifest.id} is a backup of {manifest.cluster}, and {request.cluster} has data of its own on "
            f"{', '.join(used)}: a backup of another cluster is restored only onto blank machines",
            next=advise("page", SITE_PAGE),
        )
    require_supported(request.settings)
    require_no_other_servers(request.settings)


def require_supported(settings: Cluster) -> None:
    if (distribution := settings.own_distribution) and not distribution.has_site_restore:
        raise Refusal(
            f"Quorate does not restore a cluster of the distribution {distribution.id} onto new machines; "
            "nothing was changed. `quorate snapshots pull` with --bundle writes the snapshot and the old machines' "
            f"files; restore them by hand as the manual of {distribution.title} says",
            next=advise("page", SITE_PAGE),
        )


def build_site_move(
    settings: Cluster, bundle: BundleContents, hostnames: Mapping[str, str], endpoint: str = ""
) -> SiteMove:
    """Pair the machines. A kubelet registers under its host name, unless the old one was given a name."""
    templates = choose_templates(bundle.nodes, [each.name for each in settings.members])
    new = []
    for member in settings.members:
        node_name = member.name if has_given_name(bundle, templates[member.name]) else hostnames[member.name]
        new.append(describe_machine(member, node_name=node_name.lower(), template=templates[member.name]))
    authority = settings.etcd.authority
    return SiteMove(
        old=tuple(map(describe_machine, bundle.settings.members)),
        new=tuple(new),
        authority=(authority.cert, authority.key) if authority else (),
        endpoint=pair_endpoints(settings, bundle, endpoint),
    )


def build_site_probe(settings: Cluster, template: BundledNode, files: SiteFiles) -> Probe:
    """Probe the places of the files, the directories above them and above the data, and the programs."""
    paths = (*files.paths, *(get_lay_path(path, list_pod_manifests(settings)) for path in files.paths))
    programs = (place for place in locate_programs(template, files).values() if place.startswith("/"))
    folders = list_parent_directories((*paths, *settings.etcd.directories))
    interfaces = list_interface_paths(files.server.settings) if files.server else ()
    return Probe(
        paths=(*paths, *folders, *programs, *interfaces, *list_written_paths(settings)), units=(KUBELET_UNIT,)
    )


def plan_source_refusal(
    request: OperationRequest[RestoreOptions], seen: ClusterState, manifest: Manifest
) -> Plan | None:
    """Return a refused plan if a node does not answer, or if the backup is not trusted or cannot be opened."""
    plan = build_base_plan(request, seen, manifest, (), SOURCE_GATE_IDS)
    return plan if plan.refusals else None


def plan_site_restore(request: OperationRequest[RestoreOptions], survey: SiteSurvey) -> Plan:
    settings, manifest = request.settings, survey.manifest
    assert manifest.bundle
    foreseen = {node.name: foresee_node(settings, survey.seen.reachable[node.name], node) for node in survey.nodes}
    seen = replace(survey.seen, nodes={**foreseen})
    plan = build_base_plan(request, seen, manifest, list_site_gates(survey), SHARED_GATE_IDS)
    node_plans = tuple(
        build_site_node_plan(node_plan, survey, node)
        for node_plan, node in zip(plan.chosen.shares, survey.nodes, strict=True)
    )
    bundle = BundleRef(manifest.bundle.key, manifest.bundle.sha256, manifest.bundle.stored_sha256)
    steps = tuple(step for step in plan.chosen.steps if is_step_needed(step, settings, node_plans))
    if settings.distribution:
        steps = adapt_steps_to_servers(steps, request.overrides)
    return replace(
        plan,
        chosen=replace(plan.chosen, shares=node_plans, steps=steps, bundle=bundle),
        losses=(*plan.losses, *describe_server_risks(survey)),
        changes=tuple(describe_site_changes(survey)),
        seen=(*plan.seen, *describe_old_site(survey)),
        added_members=tuple(each.name for each in settings.members),
        silent_ports=() if survey.answers else survey.old_ports,
        former_hosts=survey.move.list_former_names(),
        afterwards=tuple(list_followups(request.cluster, survey, node_plans)),
    )


def adapt_steps_to_servers(steps: tuple[Step, ...], overrides: Collection[str]) -> tuple[Step, ...]:
    """Adapt the steps to a distribution. An undo keeps no data, since the machine would not be blank with it."""
    steps = runbook.insert_after("start", FETCH_CREDENTIALS_STEP, add_bootstrap_steps(steps, overrides))
    return tuple(replace(step, keeps=False) for step in steps if step.key not in SERVER_OWN_STEP_KEYS)


def describe_server_risks(survey: SiteSurvey) -> Iterator[str]:
    """Describe what the plan could not check of a distribution's servers, and the pods that no hold keeps back."""
    yield from survey.seen.restore.bootstrap.unknown if survey.seen.restore.bootstrap else ()
    if names := sorted({each.name for each in survey.stored_nodes} & {each.node_name for each in survey.move.new}):
        yield f"the data has Nodes named like new machines ({', '.join(names)}): their pods start before a thaw"


def build_site_context(
    request: OperationRequest[RestoreOptions], seen: ClusterState, manifest: Manifest
) -> runbook.RestoreContext:
    """Build the context of the backup, or of the surveyed moment that is folded from it."""
    settings = request.settings
    if survey := seen.restore.moment_survey:
        origin, snapshot = survey.origin, build_moment_snapshot_ref(survey, settings)
    else:
        origin, snapshot = manifest, runbook.build_snapshot_ref(manifest, settings.backup.identities)
    return runbook.RestoreContext(request, seen, settings.members, (), None, origin, snapshot)


def build_base_plan(
    request: OperationRequest[RestoreOptions],
    seen: ClusterState,
    manifest: Manifest,
    site_gates: tuple[Gate, ...],
    shared_gate_ids: Collection[str],
) -> Plan:
    """Plan the data as every restore does: tools, revision, and the gates that hold for blank machines too."""
    settings = request.settings
    context = build_site_context(request, seen, manifest)
    chosen = runbook.approve_restore_plan(context)
    steps = runbook.add_fold_steps(SITE_STEPS) if chosen.moment else SITE_STEPS
    steps = tuple(runbook.extend_step_times(runbook.add_node_steps(steps, chosen.shares), context))
    shared_gates = (gate for gate in list_restore_gates(settings, seen, context.origin) if gate.id in shared_gate_ids)
    refusals, overridden = split_gates((*site_gates, *shared_gates), request.overrides)
    old_site = replace(seen, etcd=dict.fromkeys(seen.etcd, NoAnswer("")))  # nobody has seen it stop
    return Plan(
        operation=request.operation,
        chosen=replace(chosen, cluster_id="", steps=steps, rehearsal=None, absent=None),
        refusals=refusals,
        overridden=overridden,
        losses=(
            *runbook.describe_losses(context.origin, None, old_site),
            *runbook.describe_open_ports(settings.members, seen),
        ),
        seen=tuple(describe_new_nodes(seen)),
        high_water=seen.high_water(),
        had_quorum=False,
        mark=compute_revision_mark(seen) if runbook.needs_canary_writes(context) else 0,
        loss=runbook.account_restore_loss(context.origin, old_site),
        served_until=find_last_seen_service(old_site),
        surveyed_at=seen.asked_at,
        incident=request.incident,
        reason=request.reason,
    )


def foresee_node(settings: Cluster, seen: NodeState, node: NewNode) -> NodeState:
    """Return the state with the etcd that the node will have: its flags, its account and its image."""
    process = settings.etcd.process
    properties, image = node.template.units.get(process, {}), node.template.programs.get(ETCD_PROGRAM, "")
    manifest = PodManifest(process, ETCD_PROGRAM, ETCD_PROGRAM, (), image=image)
    unit = replace(
        seen.units.get(process, UnitState(process)),
        load="loaded",
        user=properties.get("User", ""),
        group=properties.get("Group", ""),
        merged_flags=node.get_flags(ETCD_PROGRAM),
        manifest=manifest if get_etcd_process(settings).runs_from_image else None,
    )
    marker = ControllerHold(get_etcd_process(settings)).marker
    laid = {marker: PathState("regular file", "root:root", "600", "", 0)} if marker in node.files.files else {}
    return replace(seen, units={**seen.units, process: unit}, paths=seen.paths | laid)


def foresee_server(node: NewNode) -> ServerState | None:
    """Return the state that a server of a distribution will have with its files; None for any other machine."""
    if (server := node.files.server) is None:
        return None
    own = node.addresses.own
    return replace(
        server.state,
        etcd_dir=f"{server.settings.server_dir}/db/etcd",
        node_name=own.node_name,
        addresses=frozenset((*node.state.signs.addresses, *own.hosts)),
    )


def build_site_node_plan(node_plan: NodePlan, survey: SiteSurvey, node: NewNode) -> NodePlan:
    """Add the files and the units. The controllers are taken out of the processes that the restore starts."""
    settings, there = survey.settings, node.state.paths
    pairs = ((get_lay_path(path, list_pod_manifests(settings)), path) for path in node.files.paths)
    lays = tuple((place, path) for place, path in pairs if place not in there and path not in there)
    folders = list_parent_directories((*(path for pair in lays for path in pair), *settings.etcd.directories))
    control = tuple(map(mark_stopped, node_plan.control))
    # These pods could take the virtual IP away from an old site that answers, or from peers that do not know them.
    may_start_pods = not survey.answers and node.addresses.own not in survey.move.list_added_machines()
    pods = tuple(list_endpoint_pods(settings, node.template)) if may_start_pods else ()
    move = replace(
        survey.move,
        endpoint_pods=pods,
        endpoint_url=node.addresses.replace_addresses(find_old_endpoint(survey.bundle)) if pods else "",
        controllers=tuple(each for each in control if each.role != API_SERVER_PROGRAM),
        enables=tuple(list_units_to_enable(settings, node)),
        has_kubelet=KUBELET_UNIT in node.template.units,
        held=HELD_CONTROLLERS if node.files.server else (),
        fetches=survey.fetches,
        leftovers=tuple(path for path in list_written_paths(settings) if path not in there),
    )
    node_plan = replace(
        node_plan,
        etcd=mark_stopped(node_plan.etcd),
        control=tuple(each for each in control if each.role == API_SERVER_PROGRAM),
        lays=lays,
        makes=tuple(each for each in folders if each not in there),
        site=move,
    )
    if data := node.files.files.get(settings.etcd.data_dir):
        node_plan = replace(node_plan, owner=f"{data.owner}:{data.group}", mode=f"{data.mode:o}")
    if wal := node.files.files.get(settings.etcd.wal_dir or ""):
        node_plan = replace(node_plan, wal_owner=f"{wal.owner}:{wal.group}", wal_mode=f"{wal.mode:o}")
    return node_plan


def mark_stopped(process: SupervisedProcess) -> SupervisedProcess:
    """Set the state that an undo returns to. A manifest stays parked, or the kubelet would start it."""
    return replace(process, before=FROZEN_STATE if process.is_run_by_kubelet else "inactive")


def list_units_to_enable(settings: Cluster, node: NewNode) -> Iterator[str]:
    for name in (*runbook.list_processes(settings), KUBELET_UNIT):
        present = node.state.units.get(name)
        is_enabled = present and present.load == "loaded" and present.file_state == "enabled"
        if node.template.units.get(name, {}).get("UnitFileState") == "enabled" and not is_enabled:
            yield name


def is_step_needed(step: Step, settings: Cluster, node_plans: tuple[NodePlan, ...]) -> bool:
    if step.key == "kubelet":
        return any(node_plan.site and node_plan.site.has_kubelet for node_plan in node_plans)
    if step.key == "endpoint":
        return any(node_plan.site and node_plan.site.endpoint_pods for node_plan in node_plans)
    if step.key == "record":
        return bool(settings.control_plane) and may_any_be_from_kubeadm(runbook.list_processes(settings))
    return has_control_plane(settings) or step.key not in KUBERNETES_STEP_KEYS


def describe_new_nodes(seen: ClusterState) -> Iterator[str]:
    yield from (f"{name}: the node answers, and has no etcd data" for name in sorted(seen.reachable))
    yield from (f"{name}: {answer.reason}" for name, answer in sorted(seen.unreachable.items()))


def describe_old_site(survey: SiteSurvey) -> Iterator[str]:
    if silent := [each for each in survey.old_ports if each not in survey.answers]:
        yield (
            f"{survey.manifest.cluster}: nothing answers at {', '.join(silent)}; it is unknown whether these "
            "machines are off or only cut off, and Quorate does not change them"
        )
