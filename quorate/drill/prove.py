"""The runbook `prove`: start etcd from a backup in the sandbox, and compare its content with the manifest."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from hashlib import sha256

from quorate.backup.catalogue import LATEST, BackupIndex, Manifest, find_backup
from quorate.backup.programs import API_SERVER
from quorate.backup.request import PodSource, list_pod_sources
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput, Refusal
from quorate.continuous.changes import Moment
from quorate.continuous.log_index import RestorableRange
from quorate.drill.sandbox.etcd_server import (
    SANDBOX_CLAIM,
    SANDBOX_LOCK_DIR,
    SandboxTrial,
    build_sandbox_node,
    name_sandbox,
)
from quorate.drill.sandbox.member_choice import MemberPlacement, MemberSandbox, SandboxMember
from quorate.engine.approved_plan import Step
from quorate.engine.procedure import Procedure
from quorate.engine.recovery_times import Check
from quorate.etcd.members import build_etcd_target
from quorate.inventory.distributions import locate_files
from quorate.inventory.machines import DEFAULT_API_SERVER, Sandbox
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.stores import Store
from quorate.node.data.data_directory import NodeClaim
from quorate.remote.command import Node, build_node
from quorate.runbooks.table import get_runbook

PROVE_WORKFLOW = "prove"
SANDBOX_BUSY_S = 2 * 3600.0  # the longest time to wait for another operation in the sandbox
SANDBOX_POLL_S = 20.0
MEMBER_CPU_PERCENT, MEMBER_WRITE_MIB_S = 100, 50  # the default limits on the node of a member

PROVE_STEPS = (
    Step("choose", "Choose the newest usable backup", "sandbox.choose", "cluster", patience_s=300),
    Step("claim", "Claim the sandbox", "sandbox.claim", "cluster", patience_s=60),
    Step(
        "restore",
        "Restore the backup in the sandbox",
        "sandbox.restore",
        "cluster",
        patience_s=3600,
    ),
    Step("read", "Compare the restored data with the manifest", "sandbox.read", "cluster", patience_s=3600),
    Step(
        "start",
        "Start etcd on the data and compare its hash",
        "sandbox.start",
        "cluster",
        patience_s=900,
    ),
    Step(
        "serve",
        "Start an API server, if one is configured",
        "sandbox.serve",
        "cluster",
        patience_s=900,
    ),
    Step("ask", "Read through the API server", "sandbox.ask", "cluster", patience_s=600),
    Step(
        "remove",
        "Empty the sandbox and check that it is empty",
        "sandbox.remove",
        "cluster",
        patience_s=600,
    ),
    Step("mark", "Record the result", "sandbox.mark", "cluster", patience_s=300),
)
CHECK_STEP = Step(
    "check", "Run your own checks on the data", "sandbox.check", "cluster", patience_s=3600
)  # in a drill
CLEAR_ACTIVITY = "sandbox.clear"  # between two tries: like `remove`, but keeps the claim


@dataclass(frozen=True, slots=True)
class ProveRequest:
    """The request of a proof, with all inventory settings that it reads: references, no secrets."""

    operation: str
    cluster: str
    store: Store
    node: Node
    data_dir: str
    etcd: str
    restore_tool: str
    actor: str = ""
    identities: tuple[str, ...] = ()
    trust: tuple[str, ...] = ()
    snapshot: str = ""  # "" chooses the newest that counts
    within_s: float = 0.0  # skip the proof if one is more recent than this; 0 never skips
    api_server: str = ""  # the API server program to start on the restored etcd; "" starts none
    images: tuple[PodSource, ...] = ()  # pods whose images have the programs that the sandbox lacks
    on_member: MemberSandbox | None = None  # if the sandbox is a follower's node; `node` has no host until then
    placement: MemberPlacement | None = None  # once that follower is chosen
    moment: Moment | None = None  # a session serves it in place of the backup; a proof restores it afterwards
    programs: str = ""  # a release on this machine with the programs that neither sandbox nor images have
    token_file: str = ""  # on a member's node, if the cluster keeps the key of its Secrets in etcd
    wants_newest_moment: bool = False  # a drill restores it after the backup
    checks: tuple[str, ...] = ()  # the inventory's checks that a drill runs on the newest data

    @property
    def trial(self) -> SandboxTrial:
        limits = self.placement.limits if self.placement else None
        return SandboxTrial(self.data_dir, self.operation, self.etcd, limits=limits)

    @property
    def place(self) -> str:
        """Where the steps run, for people."""
        return "follower" if self.on_member and not self.placement else self.node.name

    def with_placement(self, placement: MemberPlacement | None) -> ProveRequest:
        """Return the request with the node of the chosen member."""
        if not (placement and self.on_member):
            return self
        return replace(self, node=self.on_member.get_member(placement.member).node, placement=placement)


@dataclass(frozen=True, slots=True)
class ProofBackup:
    """The chosen backup, or a note why none was chosen.

    `manifest_sha256` is the hash of the manifest as it was read, so that every step uses the same one.
    """

    snapshot: str = ""
    manifest_key: str = ""
    manifest_sha256: str = ""
    note: str = ""
    placement: MemberPlacement | None = None  # only for a sandbox on a member
    moment: Moment | None = None  # of the change log; the proof restores it after the backup


@dataclass(frozen=True, slots=True)
class RestoredBackup:
    """The restore tool that was used, and the size of the restored database."""

    tool: str = ""
    size_bytes: int = 0
    newer_etcd: str = ""  # the version of the sandbox's etcd, if it has a later minor version than the backup


@dataclass(frozen=True, slots=True)
class BackupComparison:
    """The difference between restored data and manifest; "" if there is none.

    A note says what could not be compared.
    """

    differs: str = ""
    note: str = ""
    facts: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ApiServerResult:
    """The result of an API server on the restored etcd.

    `wrong` is a problem of the API server. It does not discredit the backup, which has been compared already.
    """

    wrong: str = ""
    notes: tuple[str, ...] = ()
    facts: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ProveStepInput:
    request: ProveRequest
    step: str
    turn: int
    chosen: ProofBackup = ProofBackup()
    restored: RestoredBackup = RestoredBackup()
    differs: str = ""  # the difference, if two tries found one
    notes: tuple[str, ...] = ()
    facts: dict[str, str] = field(default_factory=dict)
    left: str = ""  # leftovers that could not be removed
    unserved: str | None = None  # why no API server serves the data; None: none was requested or reached
    duration_s: float = 0.0
    times: dict[str, float] = field(default_factory=dict)  # by step, when it was done
    moment_problem: str = ""  # why the moment could not be restored; it says nothing about the backup
    served_moment: Moment | None = None
    checks: tuple[Check, ...] = ()

    def with_backup(self, chosen: ProofBackup) -> ProveStepInput:
        """Return the input for the steps after `choose`."""
        return replace(self, chosen=chosen, request=self.request.with_placement(chosen.placement))


@dataclass(frozen=True, slots=True)
class ProveResult:
    """The JSON result. `outcome` is `proved`, `degraded` (proved, with findings) or `unsound`."""

    operation: str
    outcome: str
    snapshot: str = ""  # "" if nothing was due
    newest: str = ""  # the newest backup that counts after the run
    restored_bytes: int = 0
    duration_s: float = 0.0
    findings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    facts: dict[str, str] = field(default_factory=dict)
    times: dict[str, float] = field(default_factory=dict)  # by step, when it was done
    unserved: str | None = None  # why no API server serves the data, "" if one does; None: none was requested
    moment: Moment | None = None  # of the change log, if etcd has served one too
    moment_problem: str = ""  # one of `findings`
    checks: tuple[Check, ...] = ()  # of the inventory, by their names


def build_prove_request(
    inventory: Inventory,
    cluster: str,
    operation: str,
    actor: str,
    snapshot: str = "",
    within_s: float = 0.0,
    *,
    store: Store | None = None,
    on_member: bool = False,
) -> ProveRequest:
    """Build the request of a proof, which by default reads any store that has the backup."""
    settings = inventory.cluster(cluster).with_member_sandbox() if on_member else inventory.cluster(cluster)
    store = store or inventory.stores[settings.backup.store]
    request = build_sandbox_request(settings, cluster, store, operation=operation, actor=actor)
    return replace(request, snapshot=snapshot, within_s=within_s)


def build_reading_request(
    inventory: Inventory,
    cluster: str,
    operation: str,
    actor: str,
    *,
    store: Store | None = None,
    on_member: bool = False,
) -> ProveRequest:
    """Build the request of a session that reads objects through an API server. BadInput says what is missing."""
    request = build_prove_request(inventory, cluster, operation, actor, store=store, on_member=on_member)
    if request.api_server:
        return request
    if request.on_member or request.programs or any(each.supplies(API_SERVER) for each in request.images):
        return replace(request, api_server=DEFAULT_API_SERVER)
    raise BadInput(
        f"{cluster} has no API server in {name_sandbox(request.node.name)}, which is needed to read objects from a "
        "backup",
        next=advise_sandbox(cluster, inventory.cluster(cluster)),
    )


def advise_sandbox(cluster: str, settings: Cluster) -> Advice:
    """Advise how a command gets the sandbox that it lacks. A small cluster can spare no member for it."""
    place = (
        "member"
        if settings.has_spare_member
        else "{host: ADDRESS}"
        if settings.has_nodes
        else "{host: ADDRESS, ssh: …}"
    )
    addition = "{api_server: …}" if settings.sandbox else place
    repetition = "repeat your command with --on-member, or " if settings.has_spare_member else ""
    return advise(
        "page", "prove", comment=f"{repetition}add `sandbox: {addition}` to clusters.{cluster} in the inventory"
    )


def build_member_sandbox(settings: Cluster, cluster: str, sandbox: Sandbox) -> MemberSandbox:
    """Describe the members as sandboxes. Their nodes get a lock and a claim apart from those of the member."""
    settings.require_nodes(cluster, "a sandbox on a member")
    member_claim = NodeClaim(settings.lock_dir, cluster, "").file
    if member_claim == NodeClaim(SANDBOX_LOCK_DIR, SANDBOX_CLAIM, "").file:
        raise BadInput(f"a cluster with the name {cluster} cannot have a sandbox on a member: rename the cluster")
    members = (
        SandboxMember(
            replace(build_node(SANDBOX_CLAIM, settings, each), lock_dir=SANDBOX_LOCK_DIR),
            build_etcd_target(settings, each),
        )
        for each in settings.members
    )
    return MemberSandbox(
        tuple(members),
        member_claim,
        cpu_percent=sandbox.cpu_percent or MEMBER_CPU_PERCENT,
        write_mib_s=sandbox.write_mib_s or MEMBER_WRITE_MIB_S,
        memory_mib=sandbox.memory_mib or 0,
    )


def build_sandbox_request(
    settings: Cluster, cluster: str, store: Store, *, operation: str, actor: str
) -> ProveRequest:
    """Build the request to restore the newest backup in the sandbox; BadInput if the cluster has no sandbox."""
    if (sandbox := settings.sandbox) is None:
        raise BadInput(
            f"{cluster} has no sandbox, the place where a backup is restored to prove it or to read it",
            next=advise_sandbox(cluster, settings),
        )
    images = list_pod_sources(cluster, settings)
    # A member's node has an API server only if the cluster runs one there, or in an image, or one was installed.
    has_api_server = (
        not sandbox.on_member
        or sandbox.api_server != DEFAULT_API_SERVER
        or any(each.role == API_SERVER for each in settings.control_plane)
        or any(each.supplies(API_SERVER) for each in images)
        or bool(settings.distribution and settings.kubernetes)
    )
    return ProveRequest(
        operation=operation,
        cluster=cluster,
        store=store,
        node=build_sandbox_node(settings, sandbox),
        data_dir=sandbox.data_dir,
        etcd=sandbox.etcd,
        restore_tool=settings.etcd.restore_tool if sandbox.on_member else sandbox.restore_tool,
        api_server=(sandbox.api_server or "") if has_api_server else "",
        actor=actor,
        identities=settings.backup.identities,
        trust=settings.trust,
        images=images,
        programs=settings.etcd.programs or "",
        token_file=locate_files(settings.distribution, settings.etcd.data_dir).token,
        on_member=build_member_sandbox(settings, cluster, sandbox) if sandbox.on_member else None,
    )


def is_proof_due(index: BackupIndex, within_s: float, now: datetime) -> bool:
    """Tell whether the last proof is older than `within_s`."""
    last = get_last_proof_time(index)
    return not within_s or last is None or last <= now - timedelta(seconds=within_s)


def get_last_proof_time(index: BackupIndex) -> datetime | None:
    """Return the time of the last proof of any backup still in the store. Marks are removed with their backup."""
    return max((at for each in index.marks.values() if (at := each.restored)), default=None)


def choose_proof_backup(index: BackupIndex, request: ProveRequest, doubted: Iterable[str]) -> Manifest:
    """Return the requested backup, or the newest that counts; Refusal if its manifest has nothing to compare with."""
    out = frozenset((*doubted, *index.quarantined))
    found = find_backup(index.manifests, request.snapshot or LATEST, request.cluster, (), out)
    if not (found.content or found.hash_kv):
        raise Refusal(
            f"{found.id} cannot be proved by a restore: its manifest has neither a content digest nor a HashKV",
            next=advise("backup", request.cluster),
        )
    return found


def describe_sandbox_leftover(request: ProveRequest, why: str) -> str:
    """Say how to remove leftovers by hand."""
    what = (
        f"the files of {request.operation} on {request.node.name} could not be removed, or their removal not "
        f"verified: {why}"
    )
    return f"{what}; remove them: {request.trial.by_hand(request.node)}"


def describe_sandbox_owner(request: ProveRequest, other: str) -> str:
    """Say how to free the sandbox by hand if the operation that claims it can no longer do so."""
    by_hand = replace(request.trial, operation=other).by_hand(request.node)
    return f"if {other} was terminated or its records are lost, release the sandbox: {by_hand}"


def build_not_due_result(task: ProveStepInput) -> ProveResult:
    return ProveResult(task.request.operation, "proved", notes=(task.chosen.note,))


def build_prove_result(task: ProveStepInput, good: str) -> ProveResult:
    """Build the result; `good` is the newest backup that counts now."""
    instead = f"the newest that counts is {good}" if good else "none counts"
    found = (
        *([f"{task.chosen.snapshot} is quarantined: {task.differs}; {instead}"] if task.differs else []),
        *([task.moment_problem] if task.moment_problem else []),
        *([task.left] if task.left else []),
        *([describe_unserved(task.unserved)] if task.unserved else []),
    )
    return ProveResult(
        operation=task.request.operation,
        outcome="unsound" if task.differs else "degraded" if found else "proved",
        snapshot=task.chosen.snapshot,
        newest=good,
        restored_bytes=task.restored.size_bytes,
        duration_s=round(task.duration_s, 3),
        findings=found,
        notes=task.notes,
        facts=task.facts,
        times=task.times,
        unserved=task.unserved,
        moment=task.served_moment,
        moment_problem=task.moment_problem,
        checks=task.checks,
    )


def describe_moment_problem(moment: Moment, why: str) -> str:
    """Describe it as a finding."""
    return f"revision {moment.revision} of the change log could not be restored from {moment.backup}: {why}"


def describe_unserved(why: str) -> str:
    """Describe it as a finding."""
    return f"no API server serves what was restored: {why}"


RUNBOOK = get_runbook("prove")
PROCEDURE = Procedure(steps=PROVE_STEPS, result=ProveResult)


# Choose a revision of the change log by chance, so that proofs reach every part of it in time.


def draw_revision(ranges: Sequence[RestorableRange], seed: str) -> tuple[RestorableRange, int] | None:
    """Draw a revision after the first backup of a range. All are equally likely, and a seed always draws the same."""
    total = sum(each.last - each.first for each in ranges)
    position = int.from_bytes(sha256(seed.encode()).digest(), "big") % max(total, 1)
    for each in ranges:
        if position < each.last - each.first:
            return each, each.first + 1 + position
        position -= each.last - each.first
    return None
