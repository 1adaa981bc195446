"""The runbook `restore`: restore a cluster from a snapshot or from the data of one member."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from quorate.backup.catalogue import Manifest, find_backup
from quorate.cluster import control_plane
from quorate.cluster.comparison.observations import Kind
from quorate.cluster.comparison.regressions import Announcement
from quorate.cluster.data_source import (
    AssumedBackup,
    MemberHoldings,
    MemberSource,
    RestoreOrigin,
    describe_member_losses,
    find_lowest_revision,
    find_member_source,
    format_log_position,
)
from quorate.cluster.history import find_cluster_id, find_cluster_setback, find_suspect_members
from quorate.cluster.power import parse_power_claims
from quorate.cluster.revision_loss import (
    account_backup_loss,
    account_member_loss,
    account_moment_loss,
    describe_later_restore,
    describe_lost_revisions,
    describe_setback_loss,
    find_last_seen_service,
)
from quorate.cluster.state import Absences, ClusterState
from quorate.common.advice import advise
from quorate.common.errors import BadInput, NoAnswer, Refusal, Unreachable
from quorate.common.operation_ids import format_member_data_id
from quorate.common.quantities import GIB
from quorate.common.times import format_utc_time
from quorate.continuous.log_moments import describe_moment_in_utc
from quorate.engine.approved_plan import ApprovedPlan, BundleRef, NodePlan, SnapshotRef, Step
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import SLOW_DISK_S_PER_GIB, Plan, split_gates
from quorate.engine.procedure import Procedure
from quorate.etcd.consistency_checks import compute_revision_bump
from quorate.etcd.data_loss import LossAccount, RestoreSource
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.controllers import ControllerHold
from quorate.node.facts.diagnostics import DiagnosticsRequest
from quorate.node.facts.effective_flags import V2_FLAG, serves_v2_api
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import KUBELET_KUBECONFIG
from quorate.node.firewall.block_removed import (
    BLOCK_RULES_FILE,
    BlockedAddresses,
    has_block_rule,
    list_member_addresses,
    list_removed_node_followups,
    list_return_risks,
)
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.node.flags.etcd_servers_flag import list_flag_followups
from quorate.node.supervision.supervised_processes import (
    build_process_probe,
    get_etcd_process,
    get_process,
    may_any_be_from_kubeadm,
)
from quorate.remote.disk_sync import get_parent
from quorate.restore import distributions, environment_gates, moments
from quorate.restore.canary_writes import CANARY_S, compute_revision_mark, describe_canary_writes, is_canary_practical
from quorate.restore.distributions import (
    LEAVE_RULE,
    OLD_TOKEN_NOTICE,
    TOKEN_STEP,
    UNTRIED_GATE,
    add_bootstrap_steps,
    describe_key_changes,
)
from quorate.restore.environment_gates import choose_rehearsal_source
from quorate.restore.former_members import MemberChanges, compare_members, describe_member_changes
from quorate.restore.gates import RESTORE_GATE_IDS, describe_newer_etcd, list_old_tools, list_restore_gates
from quorate.restore.key_listing_step import omit_key_listing
from quorate.restore.node_plans import build_node_plan, list_url_ports
from quorate.restore.sources import FileSource, build_file_manifest, choose_kept_data, describe_kept_data_losses
from quorate.runbooks.table import get_runbook

# Steps that other runbooks use too.
CLAIM_STEP = Step("claim", "Claim every node", "nodes.claim", undo="nodes.release", patience_s=30)
BAR_STEP = Step(
    "bar",
    "Keep etcd and the control plane from starting",
    "nodes.bar",
    undo="nodes.unbar",
    patience_s=30,
)
FENCE_API_STEP = Step(
    "fence-api",
    "Stop the control plane",
    "nodes.fence",
    roles="control-plane",
    undo="nodes.resume",
    expected_s=3,
)
FENCE_STEP = Step("fence", "Stop etcd", "nodes.fence", undo="nodes.resume", expected_s=1)
UNBAR_STEP = Step("unbar", "Allow normal starts again", "nodes.unbar", patience_s=30)
RELEASE_STEP = Step("release", "Release the nodes", "nodes.release", patience_s=30)

RESTORE_STEPS = (
    CLAIM_STEP,
    Step(
        "stage",
        "Restore the snapshot beside the live data",
        "nodes.stage",
        undo="nodes.discard",
        patience_s=1800,
        expected_s=10,
        keeps=True,
    ),
    Step(
        "compare",
        "Check that every node restored the same data",
        "nodes.same",
        "cluster",
        patience_s=30,
    ),
    Step("list", "Save the names of the current keys", "members.list", "cluster", patience_s=60),
    BAR_STEP,
    FENCE_API_STEP,
    FENCE_STEP,
    Step("swap", "Swap the data directories", "nodes.swap", undo="nodes.put_back", patience_s=30),
    Step("start", "Start etcd", "nodes.start", undo="nodes.fence", commits=True, patience_s=180, expected_s=3),
    Step("verify", "Verify etcd", "members.verify", "cluster", patience_s=120, expected_s=2),
    Step("admit", "Let clients reach etcd again", "nodes.admit", patience_s=30, admits=True),
    Step(
        "start-api",
        "Start the control plane",
        "nodes.start",
        roles="control-plane",
        undo="nodes.fence",
        patience_s=180,
        expected_s=8,
    ),
    Step("verify-api", "Verify Kubernetes", "kubernetes.verify", "cluster", patience_s=180, expected_s=15),
    Step("kubelets", "Restart the kubelets", "nodes.kubelets", patience_s=60, expected_s=2, may_skip=True),
    Step(
        "differ",
        "List what the restore changed",
        "members.differ",
        "cluster",
        patience_s=60,
        may_skip=True,
    ),
    UNBAR_STEP,
    RELEASE_STEP,
)

# Added if a node lacks the restore tool or etcd, but an image, the store or `etcd.programs` has it.
EQUIP_STEP = Step(
    "equip",
    "Copy the restore tools to the nodes",
    "nodes.equip",
    undo="nodes.unequip",
    expected_s=2,
)
UNEQUIP_STEP = Step(
    "unequip",
    "Remove the restore tools from the nodes",
    "nodes.unequip",
    patience_s=30,
    may_skip=True,
)

# Added to restore a member's own data: taken after the API servers are stopped, and before etcd is.
MEMBER_SNAPSHOT_STEPS = (
    Step(
        "replay",
        "Start a temporary etcd on a copy of the data",
        "nodes.replay",
        "source",
        undo="nodes.forget",
        patience_s=900,
        expected_s=5,
    ),
    Step(
        "take",
        "Store a snapshot of the member",
        "members.take",
        "cluster",
        patience_s=3600,
        expected_s=10,
    ),
    Step("forget", "Remove the copy of the data", "nodes.forget", "source", patience_s=60),
)
# Follows the last step if `take` has stored its snapshot in the state directory. That depends on the measured link,
# so it is in no plan.
UPLOAD_STEP = Step("upload", "Upload the snapshot of the member", "members.upload", "cluster", patience_s=300)
# Added on a distribution, whose server ends and starts again and again while it has no quorum.
# Also added if the member runs, but cannot check a password.
STOP_SOURCE_STEP = replace(FENCE_STEP, key="stop-source", title="Stop the server that has the data", place="source")
# Added if authentication is enabled: runs before anything is stopped.
REHEARSAL_STEPS = (
    Step(
        "rehearse",
        "Start a temporary etcd on the restored data",
        "nodes.replay",
        "rehearsal",
        undo="nodes.forget",
        patience_s=900,
        expected_s=3,
    ),
    Step("log-in", "Test the login on the temporary etcd", "members.log_in", "cluster", patience_s=60),
    Step("strike", "Remove the copy of the data", "nodes.forget", "rehearsal", patience_s=60),
)
FIRST_STEPS = ("claim", "bar", "fence-api")

# Added if a node is gone for good.
BLOCK_STEP = Step("shut-out", "Block the lost nodes", "nodes.shut_out", undo="nodes.let_in", patience_s=30)
# Added if an earlier restore has blocked a node that is a member again.
UNBLOCK_STEP = replace(BLOCK_STEP, title="Unblock the nodes that were blocked earlier")
UNLIST_STEP = Step(
    "unlist",
    "Remove the lost members from --etcd-servers",
    "nodes.unlist",
    undo="nodes.list_again",
    patience_s=30,
)
# Added if the restored data may describe another control plane than the one that runs.
RECORD_STEP = Step(
    "record",
    "Update kubeadm's configuration",
    "kubernetes.correct_record",
    "cluster",
    may_skip=True,
)
ROLES_STEP = Step(
    "roles",
    "Give the new nodes their role again",
    "kubernetes.restore_roles",
    "cluster",
    expected_s=5,
    may_skip=True,
)
# Added if an aborted operation still claims the nodes.
INHERIT_STEP = Step("inherit", "Take over the nodes from the aborted operation", "nodes.inherit", patience_s=30)
READY_STEP = Step(
    "ready",
    "Test a write through the API servers",
    "kubernetes.ready",
    "cluster",
    patience_s=120,
    may_skip=True,
)


def build_survey_probe(cluster: Cluster) -> Probe:
    """Build the probe that a survey runs on every node."""
    etcd, hold = cluster.etcd, ControllerHold(get_etcd_process(cluster))
    return Probe(
        paths=(
            etcd.data_dir,
            f"{etcd.data_dir}/member/snap/db",
            get_parent(etcd.data_dir),
            NFT_PATH,
            KUBELET_KUBECONFIG,
            *list_fence_files(cluster),
        ),
        texts=(BLOCK_RULES_FILE,),
        tables=True,
        spaces=(*etcd.directories, cluster.lock_dir),
        tools=(etcd.restore_tool,),
        signs=build_diagnostics_request(cluster),
        directories=etcd.directories,
        crons=True,
    ) | (build_process_probe(*list_processes(cluster)) | hold.build_probe())


def get_wal_directory(cluster: Cluster, node: NodeState) -> str:
    """Return the directory of a member's write-ahead log; "" if there is no database that it belongs to."""
    if not node.has_database(cluster.etcd.data_dir):
        return ""
    unit = node.units.get(cluster.etcd.process, UnitState(cluster.etcd.process))
    wal_flag = unit.flags.get("wal-dir", "")
    return (unit.directory(wal_flag) or wal_flag) if wal_flag else f"{cluster.etcd.data_dir}/member/wal"


def build_diagnostics_request(cluster: Cluster) -> DiagnosticsRequest:
    """Name the processes and ports whose logs and connections a survey checks."""
    api = next((each.process for each in cluster.control_plane if each.role == "kube-apiserver"), "")
    return DiagnosticsRequest(
        cluster.etcd.process, list_url_ports(tuple(url for m in cluster.members for url in m.client_urls)), api
    )


def list_fence_files(cluster: Cluster) -> tuple[str, ...]:
    """List the file that bars each unit, if it exists."""
    return tuple(path for name in list_processes(cluster) for path in get_process(name).bar_files)


def list_processes(cluster: Cluster) -> tuple[str, ...]:
    return (cluster.etcd.process, *(component.process for component in cluster.control_plane))


@dataclass(frozen=True, slots=True)
class RestoreContext:
    """A request evaluated on an observed cluster: what is restored, and onto which members."""

    request: OperationRequest[RestoreOptions]
    seen: ClusterState
    staying: tuple[Member, ...]
    gone: tuple[Member, ...]
    source: MemberSource | None
    origin: RestoreOrigin
    snapshot: SnapshotRef
    file: FileSource | None = None

    @property
    def settings(self) -> Cluster:
        return self.request.settings

    @property
    def member_changes(self) -> MemberChanges:
        return compare_members(self.origin, self.settings.members)

    @property
    def token_bundle(self) -> BundleRef | None:
        """The bundle whose token the servers get; None if they keep theirs."""
        backup = self.seen.restore.moment_survey.backup if self.seen.restore.moment_survey else self.origin
        if not self.request.options.with_old_token or not isinstance(backup, Manifest):
            return None
        if backup.bundle is None:
            raise Refusal(f"{backup.id} has no bundle, and so no token: omit --with-old-token; nothing was changed")
        return BundleRef(backup.bundle.key, backup.bundle.sha256, backup.bundle.stored_sha256)


def plan_restore(
    request: OperationRequest[RestoreOptions], seen: ClusterState, now: float = 0.0, file: FileSource | None = None
) -> Plan:
    """Plan one request on an observed cluster. The digest leaves out what was only measured.

    The loss is described as of `now`, or else of the survey.
    """
    distributions.require_no_other_servers(request.settings)
    aim = build_restore_context(request, seen, file=file)
    chosen = approve_restore_plan(aim)
    refusals, overridden = split_gates(list_restore_gates(aim.settings, aim.seen, aim.origin), request.overrides)
    open_nodes = [each.member for each in chosen.shares if not each.clients.firewall]
    return Plan(
        operation=request.operation,
        chosen=chosen,
        refusals=refusals,
        overridden=overridden,
        losses=(*describe_restore_costs(aim, now), *list_return_risks(aim.settings, aim.gone)),
        seen=tuple(describe_members(aim.seen)),
        high_water=aim.seen.high_water(),
        had_quorum=aim.seen.has_quorum,
        answering=tuple(sorted(aim.seen.answering)),
        mark=compute_revision_mark(aim.seen) if needs_canary_writes(aim) else 0,
        taken=build_snapshot_ref(file.backup, aim.settings.backup.identities) if file and file.backup else None,
        changes=(
            *describe_member_changes(aim.member_changes, chosen.without),
            *describe_newer_etcd(aim.settings, seen, aim.origin),
            *describe_key_changes(seen.restore.bootstrap),
        ),
        added_members=aim.member_changes.added,
        former_hosts=(*aim.member_changes.former_hosts, *(host for each in aim.gone for host in each.hosts)),
        announced=tuple(list_restore_announcements(aim)),
        afterwards=(
            *moments.warn_of_deletions(request.cluster, aim.source, aim.seen),
            *(f"lost with this restore: {each}" for each in describe_v2_loss(aim)),
            *list_removed_node_followups(aim.settings, request.cluster, aim.gone, open_nodes),
            *list_flag_followups(aim.settings, aim.seen.reachable, aim.gone),
            *control_plane.list_external_api_followups(aim.settings),
            *distributions.list_unit_followups(aim.settings, aim.gone),
            *([OLD_TOKEN_NOTICE] if aim.token_bundle else []),
            *environment_gates.list_certificate_renewals(aim.settings, aim.seen),
        ),
        loss=account_restore_loss(aim.origin, aim.seen),
        served_until=find_last_seen_service(aim.seen),
        follows_setback=bool(find_cluster_setback(aim.seen)),
        surveyed_at=now or seen.asked_at,
        incident=request.incident,
        reason=request.reason,
    )


def build_restore_context(
    request: OperationRequest[RestoreOptions],
    seen: ClusterState,
    assumed: AssumedBackup | None = None,
    *,
    file: FileSource | None = None,
) -> RestoreContext:
    """Build the context, in which nodes vouched for as powered off, or left out, count as such.

    A member that an earlier operation left out and that is still unreachable stays out without being named again.
    """
    away = {
        name: f"{operation} has left it out"
        for name, operation in sorted(seen.left_out_by.items())
        if name in seen.unreachable and name not in seen.answering
    }
    without = tuple(dict.fromkeys((*request.options.without, *away)))
    request = replace(request, options=replace(request.options, without=without))
    powered_off = {**away, **parse_power_claims(request.options.powered_off)}
    seen = replace(seen, absences=Absences(powered_off, left_out=without))
    staying, gone = split_members(request, seen)
    if assumed:
        placeholder = build_member_snapshot_ref(request, MemberHoldings("", "", version=assumed.version))
        return RestoreContext(request, seen, staying, gone, None, assumed, placeholder)
    if file:
        described = build_file_manifest(file.file, request.cluster, seen)
        placeholder = replace(build_snapshot_ref(described, ()), created_at="")
        return RestoreContext(request, seen, staying, gone, None, described, placeholder, file)
    source, origin, snapshot = find_restore_source(request, seen)
    return RestoreContext(request, seen, staying, gone, source, origin, snapshot)


def approve_restore_plan(aim: RestoreContext) -> ApprovedPlan:
    """Build the part of the plan that is approved."""
    request, settings, seen = aim.request, aim.settings, aim.seen
    trial = choose_rehearsal_source(settings, seen, aim.origin)
    node_plans = tuple(
        build_node_plan(request, member, seen, aim.source or trial, aim.gone) for member in aim.staying
    )
    steps = select_restore_steps(settings, aim.source, aim.gone, node_plans, trial, lifts=has_earlier_block(aim))
    if not seen.has_quorum:
        steps = omit_key_listing(steps)
    if seen.restore.moment_survey:
        steps = add_fold_steps(steps)
    if settings.has_server_token:
        steps = add_bootstrap_steps(steps, request.overrides)
    if aim.token_bundle:
        steps = insert_before("start", TOKEN_STEP, steps)
    for step in list_correction_steps(aim):
        steps = insert_before("differ", step, steps)
    return ApprovedPlan(
        runbook="restore",
        cluster=request.cluster,
        cluster_id=find_cluster_id(seen),
        snapshot=aim.snapshot,
        store=request.store,
        shares=node_plans,
        steps=tuple(extend_step_times(steps, aim)),
        bump=compute_restore_bump(aim),
        overrides=tuple(sorted(set(request.overrides))),
        people=settings.approval.people,
        approvers=settings.approval.names,
        signers=settings.approval.signers,
        powered_off=tuple(sorted(set(request.options.powered_off))),
        kubeconfig=settings.kubernetes.kubeconfig if settings.kubernetes else "",
        api_urls=list_remaining_apis(settings, aim.gone),
        source=aim.source,
        without=tuple(sorted(member.name for member in aim.gone)),
        rehearsal=trial,
        bundle=aim.token_bundle,
        absent=build_blocked_addresses(settings, aim.gone, node_plans, lifts=has_earlier_block(aim)),
        moment=moments.build_moment_source(seen.restore.moment_survey) if seen.restore.moment_survey else None,
        file=aim.file.file if aim.file else None,
    )


def add_fold_steps(steps: tuple[Step, ...]) -> tuple[Step, ...]:
    return insert_after("claim", moments.FOLD_STEP, insert_after("compare", moments.DISCARD_FOLD_STEP, steps))


def list_correction_steps(aim: RestoreContext) -> Iterator[Step]:
    """List the steps that correct what older data says about versions and nodes. A member's present data is true."""
    settings, changes = aim.settings, aim.member_changes
    if settings.kubernetes is None or (aim.source and not aim.source.operation):
        return
    if get_etcd_process(settings).distribution:  # each server corrects its own Node when it starts
        return
    if may_any_be_from_kubeadm(list_processes(settings)) or changes != MemberChanges():
        yield RECORD_STEP
    if settings.control_plane and changes.added:
        yield ROLES_STEP


def list_restore_announcements(aim: RestoreContext) -> Iterator[Announcement]:
    """Announce nodes that are left out, and API servers that the plan tells a person to restart."""
    yield from (Announcement(node=each.name) for each in aim.gone)
    if not (aim.settings.control_plane or get_etcd_process(aim.settings).runs_control_plane):
        yield Announcement(Kind.API_SERVER)


def describe_v2_loss(aim: RestoreContext) -> Iterator[str]:
    """Name the keys of the v2 API if a member serves it, or did so at the backup."""
    now = (node.units.get(aim.settings.etcd.process, UnitState("")).flags for node in aim.seen.reachable.values())
    versions = [each.version for each in aim.seen.answering.values()] or [aim.origin.version]
    if any(serves_v2_api(flags, version) for flags in now for version in versions):
        yield (
            f"every key of the v2 API (etcd runs with --{V2_FLAG}): no snapshot has them, so their clients have to "
            "write them again; the kept data directory has them until `quorate tidy`"
        )
    elif any(serves_v2_api(flags, aim.origin.version) for flags in aim.origin.flags.values()):
        yield f"every key of the v2 API of that time (etcd ran with --{V2_FLAG} at the backup): no snapshot has them"


def compute_restore_bump(aim: RestoreContext) -> int:
    """Return by how much the restore tool raises the revision. Of a member's data, only a lower bound is known.

    A larger amount is as safe, so a plan that was shown keeps its amount while that is enough.
    """
    if list_old_tools(aim.settings, aim.seen):
        return 0
    origin = aim.origin
    revision = find_lowest_revision(origin, aim.seen) if isinstance(origin, MemberHoldings) else origin.revision
    shown = aim.request.shown
    return max(compute_revision_bump(revision, aim.seen.high_water()), shown.bump if shown else 0)


def describe_restore_costs(aim: RestoreContext, now: float) -> Iterator[str]:
    """Describe what will be lost and what may go wrong."""
    yield from describe_losses(aim.origin, aim.source, aim.seen, now)
    yield from (f"warning: {each}" for each in moments.warn_of_deletions(aim.request.cluster, aim.source, aim.seen))
    yield from describe_v2_loss(aim)
    yield from distributions.describe_unit_risks(aim.settings, aim.source, aim.seen)
    yield from describe_open_ports(aim.staying, aim.seen)
    if needs_canary_writes(aim):
        yield describe_canary_writes(aim.seen, aim.origin.revision)


def split_members(
    request: OperationRequest[RestoreOptions], seen: ClusterState
) -> tuple[tuple[Member, ...], tuple[Member, ...]]:
    """Split the members into restored ones and those gone for good.

    BadInput if one to leave out answers, since it could be fenced.
    """
    gone = tuple(member for member in request.settings.members if member.name in request.options.without)
    if here := sorted(member.name for member in gone if member.name in (seen.reachable | seen.answering)):
        raise BadInput(f"{', '.join(here)} can be reached and is restored with the others: omit --without")
    staying = tuple(member for member in request.settings.members if member not in gone)
    if not staying:
        raise BadInput("--without names every member: no member is left to restore")
    return staying, gone


def list_remaining_apis(settings: Cluster, gone: tuple[Member, ...]) -> tuple[str, ...]:
    """List the URLs of the API servers that remain."""
    hosts = {host for member in gone for host in member.hosts}
    urls = settings.kubernetes.api_urls if settings.kubernetes else ()
    return tuple(url for url in urls if urlsplit(url).hostname not in hosts)


def has_earlier_block(aim: RestoreContext) -> bool:
    """Tell whether an earlier operation blocks addresses on a node that this one restores."""
    return any(
        has_block_rule(node) for name, node in aim.seen.reachable.items() if name not in aim.request.options.without
    )


def build_blocked_addresses(
    settings: Cluster, gone: tuple[Member, ...], node_plans: tuple[NodePlan, ...] = (), *, lifts: bool
) -> BlockedAddresses | None:
    """Build the block rule; an empty one if only the rule of an earlier operation is lifted."""
    known = tuple(list_member_addresses(gone))
    heard = dict.fromkeys(
        (*list_etcd_ports(settings), *(port for node_plan in node_plans for port in node_plan.clients.ports))
    )
    return BlockedAddresses(known, tuple(heard), get_etcd_process(settings).starting_unit) if known or lifts else None


def list_etcd_ports(settings: Cluster) -> tuple[int, ...]:
    return list_url_ports(tuple(url for member in settings.members for url in member.client_urls + member.peer_urls))


def find_restore_source(
    request: OperationRequest[RestoreOptions], seen: ClusterState
) -> tuple[MemberSource | None, RestoreOrigin, SnapshotRef]:
    """Return the source as the plan approves it, as the gates judge it, and as every step names it."""
    if request.options.from_kept:
        source, holdings = choose_kept_data(
            request.options.from_kept, request.options.from_member, request.cluster, request.settings, seen
        )
        return source, holdings, build_member_snapshot_ref(request, holdings)
    if request.options.from_member:
        source, holdings = find_member_source(request.options.from_member, request.cluster, request.settings, seen)
        return source, holdings, build_member_snapshot_ref(request, holdings)
    if survey := seen.restore.moment_survey:
        return None, survey.origin, moments.build_moment_snapshot_ref(survey, request.settings)
    unread = seen.store_error
    if unread and (copies := request.settings.backup.copies):  # a slow store can use up the time of all
        unread += f"; to restore from a copy, add {' or '.join(f'--store {each}' for each in copies)}"
    if request.options.moment:
        raise Unreachable(f"the change log cannot be read: {unread}", next=advise("doctor", request.cluster))
    manifest = find_backup(
        seen.manifests, request.options.snapshot, request.cluster, seen.related(), seen.backups.discounted, unread
    )
    return None, manifest, build_snapshot_ref(manifest, request.settings.backup.identities)


def build_member_snapshot_ref(request: OperationRequest[RestoreOptions], holdings: MemberHoldings) -> SnapshotRef:
    """Build a placeholder for a snapshot that does not exist yet. It holds no measured values."""
    return SnapshotRef(
        id=format_member_data_id(request.cluster, holdings.member),
        key="",
        revision=0,
        cluster_id=holdings.cluster_id,
        created_at="",
        size_bytes=0,
        sha256="",
        db_sha256="",
        stored_bytes=0,
        stored_sha256="",
        etcd_version=holdings.version,
        recipients=request.settings.backup.recipients,
        identities=request.settings.backup.identities,
    )


def account_restore_loss(origin: RestoreOrigin, seen: ClusterState) -> LossAccount:
    """Account for the source of a plan."""
    if not isinstance(origin, Manifest):
        account = account_member_loss(seen, origin.cluster_id, origin.revision)
        is_suspect = isinstance(origin, MemberHoldings) and origin.member in find_suspect_members(seen)
        return replace(account, began_after=0.0) if is_suspect else account
    survey = seen.restore.moment_survey
    return (
        account_moment_loss(seen, survey.moment)
        if survey and survey.moment.chain
        else account_backup_loss(seen, origin)
    )


def describe_losses(
    origin: RestoreOrigin, source: MemberSource | None, seen: ClusterState, now: float = 0.0
) -> tuple[str, ...]:
    if source and source.operation:
        return tuple(describe_kept_data_losses(source, seen))
    if isinstance(origin, MemberHoldings) and source:
        return describe_member_losses(source, origin, seen)
    assert isinstance(origin, Manifest), "what is no member's is a backup"
    survey = seen.restore.moment_survey
    point = describe_moment_in_utc(survey.moment) if survey else ""
    since_backup, *others = build_backup_source(origin, seen, now, point=point).list_losses()
    details = moments.describe_lost_writes(survey, seen) if survey else moments.describe_saved_writes(origin, seen)
    cluster_id = survey.origin.cluster_id if survey else origin.cluster_id
    return (since_backup, *details, *others, *describe_later_restore(seen, cluster_id))


def needs_canary_writes(aim: RestoreContext) -> bool:
    """Tell whether canary writes replace the bump that an old restore tool lacks.

    If they would take too long, the gate has to be overridden instead.
    """
    return bool(list_old_tools(aim.settings, aim.seen)) and is_canary_practical(aim.seen, aim.origin.revision)


def extend_step_times(steps: tuple[Step, ...], aim: RestoreContext) -> Iterator[Step]:
    """Add time for canary writes and, by size, for copies, so that a working step does not time out."""
    for step in steps:
        if step.key == "verify" and needs_canary_writes(aim):
            yield replace(step, patience_s=step.patience_s + CANARY_S)
        elif step.verb == "nodes.replay":
            yield replace(step, patience_s=max(step.patience_s, aim.origin.size_bytes // GIB * SLOW_DISK_S_PER_GIB))
        else:
            yield step


def select_restore_steps(
    settings: Cluster,
    source: MemberSource | None = None,
    gone: tuple[Member, ...] = (),
    node_plans: tuple[NodePlan, ...] = (),
    trial: MemberSource | None = None,
    *,
    lifts: bool = False,
) -> tuple[Step, ...]:
    """Drop the control plane's steps if there is none, and add the steps that this cluster needs."""
    about = set() if settings.control_plane else {"fence-api", "start-api", "verify-api", "kubelets"}
    if settings.kubernetes and get_etcd_process(settings).runs_control_plane:
        about -= {"verify-api"}
    steps = order_restore_steps(tuple(step for step in RESTORE_STEPS if step.key not in about), source)
    is_server = get_etcd_process(settings).distribution
    if source and source.scratch and not source.operation and (is_server or source.is_running):
        steps = insert_before("replay", STOP_SOURCE_STEP, steps)
    if lifts:  # nodes that are let in are fenced first
        steps = insert_after("fence", BLOCK_STEP if any(list_member_addresses(gone)) else UNBLOCK_STEP, steps)
    elif any(list_member_addresses(gone)):
        steps = insert_after("bar", BLOCK_STEP, steps)
    if trial:
        for step in reversed(REHEARSAL_STEPS):
            steps = insert_after("compare", step, steps)
    return add_node_steps(steps, node_plans)


def order_restore_steps(steps: tuple[Step, ...], source: MemberSource | None) -> tuple[Step, ...]:
    """Put the snapshot of a member's data after the last write and before anything is staged."""
    if source is None:
        return steps
    taking = tuple(step for step in MEMBER_SNAPSHOT_STEPS if source.scratch or step.place != "source")
    first = tuple(step for step in steps if step.key in FIRST_STEPS)
    return (*first, *taking, *(step for step in steps if step.key not in FIRST_STEPS))


def add_node_steps(steps: tuple[Step, ...], node_plans: tuple[NodePlan, ...]) -> tuple[Step, ...]:
    """Add steps that only some nodes need. Inherited claims are never returned, since the older operation is over.

    Tools exist before anything is staged or stopped, and are removed before the nodes are released. Server lists are
    edited while every API server is stopped; a static pod's manifest is then where no kubelet reads it.
    """
    if any(each.unlists for each in node_plans):
        steps = insert_after("fence-api", UNLIST_STEP, steps)
    if any(each.needs_programs for each in node_plans):
        steps = insert_after("claim", EQUIP_STEP, insert_before("unbar", UNEQUIP_STEP, steps))
    return (INHERIT_STEP, *steps) if any(each.inherits for each in node_plans) else steps


def insert_before(key: str, added: Step, steps: tuple[Step, ...]) -> tuple[Step, ...]:
    place = next(number for number, step in enumerate(steps) if step.key == key)
    return (*steps[:place], added, *steps[place:])


def insert_after(key: str, added: Step, steps: tuple[Step, ...]) -> tuple[Step, ...]:
    place = next(number for number, step in enumerate(steps, 1) if step.key == key)
    return (*steps[:place], added, *steps[place:])


def build_snapshot_ref(manifest: Manifest, identities: tuple[str, ...]) -> SnapshotRef:
    return SnapshotRef(
        id=manifest.id,
        key=manifest.key,
        revision=manifest.revision,
        cluster_id=manifest.cluster_id,
        created_at=manifest.created_at.isoformat(),
        size_bytes=manifest.size_bytes,
        sha256=manifest.sha256,
        db_sha256=manifest.db_sha256,
        stored_bytes=manifest.stored_bytes,
        stored_sha256=manifest.stored_sha256,
        etcd_version=manifest.source.version,
        keys=dict(manifest.keys),
        recipients=manifest.recipients,
        identities=identities if manifest.encryption else (),
        is_time_guessed=manifest.is_time_guessed,
        is_examined=bool(manifest.pages and manifest.live),
    )


def build_backup_source(
    manifest: Manifest, seen: ClusterState, now: float = 0.0, *, point: str = ""
) -> RestoreSource:
    """Say what the restore takes back, as of `now` or of the survey. `point` names a moment that is restored."""
    now = now or seen.asked_at or seen.now
    account = account_restore_loss(manifest, seen) if point else account_backup_loss(seen, manifest)
    if manifest.is_time_guessed and not account.began_after:
        point = f"revision {manifest.revision}, whose time is unknown"
    point = point or f"{format_utc_time(manifest.created_at)} (revision {manifest.revision})"
    others = [
        f"the writes in a NEWER backup: {each.describe_with_hint(now)}" for each in seen.list_passed_over(manifest)
    ]
    others += describe_setback_loss(seen, is_suspect=bool(manifest.setback) and not manifest.counts)
    if seen.has_quorum:
        others.insert(
            0, "every write from now until the restore stops etcd, because the cluster still accepts writes"
        )
    return RestoreSource(
        "the backup",
        account.build_write_loss(f"after {point}", now),
        other_losses=tuple(others),
        backup=manifest.id,
        revision=manifest.revision,
        revisions_text=describe_lost_revisions(seen, manifest.cluster_id, manifest.revision),
    )


def describe_open_ports(members: tuple[Member, ...], seen: ClusterState) -> Iterator[str]:
    """Warn about nodes without a firewall that could keep clients out."""
    for member in members:
        node = seen.nodes.get(member.name)
        if isinstance(node, NodeState) and NFT_PATH not in node.paths:
            yield f"{member.name} has no {NFT_PATH}: its clients can write before the restore is verified"
        elif isinstance(node, NodeState) and node.has_broken_nft:
            yield (
                f"systemd cannot load a firewall rule on {member.name} (see `journalctl -t quorate-nft` there): its "
                "clients can write before the restore is verified"
            )


def describe_members(seen: ClusterState, without: Collection[str] = ()) -> Iterator[str]:
    """Describe each member in one line: its status, or why it did not answer."""
    for name in sorted(seen.etcd.keys() - without):
        etcd, node = seen.etcd[name], seen.nodes.get(name)
        where = node.reason if isinstance(node, NoAnswer) else "the node answers" if node else "no SSH"
        if isinstance(etcd, NoAnswer):
            yield f"{name}: {where}; etcd does not answer: {etcd.reason}"
        else:
            role = "leader" if etcd.leads else "follower" if etcd.leader else "without a leader"
            yield f"{name}: {where}; etcd {etcd.version} {role}, revision {etcd.revision}, cluster {etcd.cluster_id}"
    for name in sorted(seen.log_positions.keys() - without):
        disk = seen.log_positions[name]
        if isinstance(disk, NoAnswer):
            yield f"{name}: its write-ahead log cannot be read ({disk.reason})"
        else:
            yield f"{name}: its write-ahead log {format_log_position(disk)}; committed up to {disk.commit}"


RUNBOOK = get_runbook("restore")
PROCEDURE = Procedure(
    steps=RESTORE_STEPS, result=OperationResult, gates=(*RESTORE_GATE_IDS, LEAVE_RULE.id, UNTRIED_GATE)
)
