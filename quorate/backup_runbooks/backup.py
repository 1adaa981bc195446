"""The runbook `backup`: choose the member, stream its snapshot, read it back, publish its manifest."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from datetime import UTC, datetime
from itertools import count

from quorate.backup.bundle import StoredBundle
from quorate.backup.catalogue import (
    NO_CONSENT_CHECK,
    NO_MEMBER_ID,
    NO_QUORUM_CHECK,
    UNKNOWN_CLUSTER_ID,
    BackupIndex,
    Encryption,
    LiveKeyCounts,
    Manifest,
    ManifestBundle,
    ManifestContent,
    ManifestHash,
    ManifestMember,
    PageCounts,
    Setback,
    SnapshotSource,
    Verification,
    build_snapshot_id,
    find_snapshot_directory,
    get_public_prefix,
    strip_revision,
)
from quorate.backup.encryption_consent import UNENCRYPTED_FINDING, needs_earlier_backups
from quorate.backup.programs import NodeTool
from quorate.backup.request import BackupRequest
from quorate.backup.snapshot_file import SnapshotFile
from quorate.backup_runbooks.backup_checks import BackupBaseline, list_shrink_suspicions
from quorate.common.errors import NoAnswer
from quorate.common.released_strings import format_acceptance
from quorate.common.times import format_compact_time
from quorate.engine.approved_plan import Step
from quorate.engine.procedure import Procedure
from quorate.etcd.database.bbolt import OTHER_PREFIXES, DatabaseContent
from quorate.etcd.database.page_check import PageCheckResult
from quorate.etcd.key_differences import LiveKeys
from quorate.etcd.members import EtcdTarget, HashKV, ListedMember
from quorate.etcd.routine_keys import count_heartbeats
from quorate.node.facts.effective_flags import V2_NOTE, serves_v2_api
from quorate.node.facts.probe import NodeState
from quorate.node.flags.unknown_flags import record_flags
from quorate.runbooks.table import get_runbook

BACKUP_WORKFLOW = "backup"
BACKUP_CLOCK_SKEW_S_MAX = 60.0
UNEXAMINED_FINDING = "Quorate was upgraded during this backup, so its pages and its keys were not examined"
MISSING_FLAGS_NOTE = (
    "you can restore the backup without these flags, but the restore cannot warn you if they have changed; "
    "act only if this note repeats: run `quorate doctor`"
)
NOT_DECRYPTED_NOTE = (
    "it was read back and not opened: the inventory's backup.identities is empty, so nobody tried whether it can be"
)

BACKUP_STEPS = (
    Step("choose", "Choose a member", "backup.choose", "cluster", patience_s=30, expected_s=0.1),
    Step(
        "stream",
        "Stream the snapshot into the store",
        "snapshots.stream",
        "cluster",
        patience_s=3600,
    ),
    Step(
        "read-back",
        "Read the snapshot back and compare it",
        "snapshots.read_back",
        "cluster",
        patience_s=3600,
    ),
    Step(
        "bundle",
        "Store the nodes' certificates and configuration",
        "snapshots.bundle",
        "cluster",
        patience_s=300,
        expected_s=2,
    ),
    Step("publish", "Publish the manifest", "snapshots.publish", "cluster", patience_s=60, expected_s=0.1),
    Step("copy", "Copy the backup to the other stores", "snapshots.copy", "cluster", patience_s=3600),
)


@dataclass(frozen=True, slots=True)
class BackupSource:
    """The member that sends the snapshot, and what was observed when it was chosen."""

    target: EtcdTarget
    member_id: str
    version: str
    cluster_id: str
    revision: int  # from a linearizable read: the snapshot is not older
    members: tuple[ListedMember, ...] = ()
    findings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    alone: bool = False  # no quorum confirms the cluster's current revision
    auth: bool = False
    others: tuple[str, ...] = ()  # members whose data is compared with that of the chosen one, in this order


@dataclass(frozen=True, slots=True)
class NodeInformation:
    """What was read from the nodes: etcd's flags by member, and the restore tools there."""

    flags: dict[str, dict[str, str]] = field(default_factory=dict)
    tools: tuple[NodeTool, ...] = ()
    findings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    clock_error_s: float = 0.0  # by which this machine is ahead of all nodes


@dataclass(frozen=True, slots=True)
class StreamedSnapshot:
    """The stored snapshot, and what was measured while its bytes passed through."""

    directory: str
    key: str
    revision: int
    size_bytes: int
    sha256: str
    db_sha256: str
    stored_bytes: int
    stored_sha256: str
    level: int
    started: float
    keys: dict[str, int]
    hash_kv: HashKV | None = None
    findings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    live: dict[str, LiveKeys] = field(default_factory=dict)  # by prefix
    nodes: NodeInformation | None = None  # None: no node was asked
    before: BackupBaseline | None = None  # the backup that it is compared with
    unchecked: tuple[str, ...] = ()  # as in the manifest's `verification`
    walked: PageCheckResult | None = None  # None: streamed by a release that checked pages in the read-back
    setback: Setback | None = None  # behind which the cluster has gone back
    allows_ca_keys: bool = False  # no earlier bundle suggests that the user has declined them


@dataclass(frozen=True, slots=True)
class SnapshotMeasurements:
    """The keys and the hash at the snapshot's revision, and what the comparison of the members has shown."""

    keys: dict[str, int] = field(default_factory=dict)
    hash_kv: HashKV | None = None
    live: dict[str, LiveKeys] = field(default_factory=dict)  # by prefix
    findings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ReadBackResult:
    """What the store returned: the stored bytes and, if they could be decrypted, the database."""

    size_bytes: int
    sha256: str
    stored_sha256: str
    decrypted: bool = True
    walked: PageCheckResult | None = None  # only if an earlier release has run this step
    measured: SnapshotMeasurements | None = None  # the comparison; an earlier release has also counted the keys here


@dataclass(frozen=True, slots=True)
class BackupStepInput:
    """The input of one step, with the results of the steps before it."""

    request: BackupRequest
    step: str
    turn: int
    choice: BackupSource | None = None
    streamed: StreamedSnapshot | None = None
    duration_s: float = 0.0
    read_back: ReadBackResult | None = None
    bundled: StoredBundle | None = None
    result: BackupResult | None = None


@dataclass(frozen=True, slots=True)
class BackupProgress:
    """The current step of a backup, with its title."""

    operation: str
    step: str
    title: str
    number: int
    of: int = len(BACKUP_STEPS)


@dataclass(frozen=True, slots=True)
class BackupResult:
    """The JSON result. `findings` say why an outcome is only degraded; `notes` degrade nothing."""

    operation: str
    outcome: str
    snapshot: str
    revision: int
    size_bytes: int
    sha256: str
    stored_bytes: int
    stored_sha256: str
    key: str = ""
    member: str = ""
    duration_s: float = 0.0
    findings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


def collect_etcd_flags(
    nodes: Mapping[str, NodeState | NoAnswer],
) -> tuple[dict[str, dict[str, str]], tuple[str, ...]]:
    """Read each member's etcd flags, and list the members whose flags are unknown.

    Unknown flags are a note, not a finding: the snapshot is as good without them, and only the gate
    `config-differs` has less to compare at a restore.
    """
    known: dict[str, dict[str, str]] = {}
    notes: list[str] = []
    for name, node in nodes.items():
        unit = None if isinstance(node, NoAnswer) else next(iter(node.units.values()), None)
        if unit and unit.whole:
            known[name] = record_flags(unit)
        else:
            state = "etcd was not found among the processes of its unit" if unit and unit.pid else "it does not run"
            reason = node if isinstance(node, NoAnswer) else f"{state}, and its unit does not contain all of them"
            notes.append(f"the flags of {name} are not recorded: {reason}")
    return known, (*notes, MISSING_FLAGS_NOTE) if notes else ()


def measure_clock_error_s(nodes: Mapping[str, NodeState | NoAnswer], before: float, after: float) -> float:
    """Return how far this machine is ahead of the nodes; 0 unless all differ from it in the same direction.

    The nodes answered between `before` and `after`.
    """
    node_times = [node.now for node in nodes.values() if isinstance(node, NodeState) and node.now]
    error_s = max(before - max(node_times), 0.0) + min(after - min(node_times), 0.0) if node_times else 0.0
    return error_s if abs(error_s) > BACKUP_CLOCK_SKEW_S_MAX else 0.0


def find_backup_clock_skew(nodes: Mapping[str, NodeState | NoAnswer], before: float, after: float) -> tuple[str, ...]:
    if not (error_s := measure_clock_error_s(nodes, before, after)):
        return ()
    way = "ahead of" if error_s > 0 else "behind"
    return (
        f"the clock of this machine, which dates the backup, is {abs(error_s):.0f} s {way} the clocks of all nodes",
    )


def get_snapshot_measurements(task: BackupStepInput) -> SnapshotMeasurements:
    """Join what the stream and the read-back have measured."""
    assert task.streamed is not None, "published before it was streamed"
    put, late = task.streamed, (task.read_back and task.read_back.measured) or SnapshotMeasurements()
    return SnapshotMeasurements(
        put.keys or late.keys,
        put.hash_kv or late.hash_kv,
        put.live or late.live,
        (*put.findings, *late.findings),
        (*put.notes, *late.notes),
    )


def get_node_information(task: BackupStepInput) -> NodeInformation:
    """Return what the nodes reported while the snapshot was streamed."""
    found = task.streamed.nodes if task.streamed else None
    return found or NodeInformation()


def build_manifest(task: BackupStepInput) -> Manifest:
    """Build the manifest from the task alone, so that a second attempt writes the same bytes."""
    request, choice, streamed = task.request, task.choice, task.streamed
    assert choice is not None, "published before it was chosen"
    assert streamed is not None, "published before it was streamed"
    assert task.read_back is not None, "published before it was read back"
    members, nodes, bundled = (
        get_snapshot_measurements(task),
        get_node_information(task),
        task.bundled or StoredBundle(),
    )
    heartbeats = count_heartbeats({name: each.keys for name, each in members.live.items()}) if members.live else None
    why = tuple(
        list_shrink_suspicions(
            streamed.before, streamed.revision, members.keys.get(""), request.shrink_percent, heartbeats
        )
    )
    setbacks = (streamed.setback,) if streamed.setback else ()
    why += tuple(f"the data of the cluster has gone back behind {each.describe()}" for each in setbacks)
    unchecked = (*streamed.unchecked, *(each.encode() for each in setbacks))
    if choice.alone and request.when_sick == "degraded":
        unchecked += (NO_QUORUM_CHECK,)
    if request.is_encryption_undecided and not needs_earlier_backups(request):
        unchecked += (NO_CONSENT_CHECK,)
    walked = streamed.walked or task.read_back.walked
    found = (
        *choice.findings,
        *nodes.findings,
        *members.findings,
        *bundled.findings,
        *((UNENCRYPTED_FINDING,) if request.is_encryption_undecided else ()),
        *(() if task.read_back.decrypted else (NOT_DECRYPTED_NOTE,)),
        *(() if walked or members.keys else (UNEXAMINED_FINDING,)),
        *why,
    )
    if why and request.accepted:
        found = (*found, format_acceptance(name=request.actor, reason=request.accepted))
    hashed = ManifestHash.model_validate(asdict(members.hash_kv)) if members.hash_kv else None
    return Manifest(
        id=build_snapshot_id(streamed.directory, streamed.revision),
        key=streamed.key,
        cluster=request.cluster,
        cluster_id=choice.cluster_id,
        created_at=datetime.fromtimestamp(int(streamed.started), UTC),
        duration_s=round(task.duration_s, 3),
        revision=streamed.revision,
        size_bytes=streamed.size_bytes,
        sha256=streamed.sha256,
        db_sha256=streamed.db_sha256,
        stored_bytes=streamed.stored_bytes,
        stored_sha256=streamed.stored_sha256,
        encryption=Encryption(recipients=request.recipients) if request.recipients else None,
        verification=Verification(decrypted=task.read_back.decrypted, unchecked=unchecked),
        source=SnapshotSource(name=choice.target.name, id=choice.member_id, version=choice.version),
        members=tuple(
            ManifestMember(name=m.name, id=m.id, peer_urls=m.peer_urls, learner=m.learner) for m in choice.members
        ),
        keys=members.keys,
        hash_kv=hashed,
        operation=request.operation,
        actor=request.actor,
        outcome="suspect" if why and not request.accepted else "degraded" if found else "verified",
        findings=found,
        flags=nodes.flags,
        auth=choice.auth,
        content=build_content_entry(walked.content, is_encrypted=bool(request.recipients)) if walked else None,
        pages=PageCounts(used=walked.used, free=walked.free, torn=walked.torn) if walked else None,
        live=build_live_entry(members.live, is_encrypted=bool(request.recipients)),
        bundle=build_bundle_entry(bundled),
    )


def build_content_entry(content: DatabaseContent, *, is_encrypted: bool) -> ManifestContent:
    """Count the prefixes that the store may not see with the unlisted ones."""
    prefixes = Counter[str]()
    for prefix, records in content.prefixes.items():
        prefixes[OTHER_PREFIXES if is_encrypted and get_public_prefix(prefix) != prefix else prefix] += records
    return ManifestContent(digest=content.digest, records=content.records, prefixes=dict(prefixes))


def build_live_entry(live: Mapping[str, LiveKeys], *, is_encrypted: bool) -> dict[str, LiveKeyCounts]:
    keys, leased = Counter[str](), Counter[str]()
    for prefix, each in live.items():
        shown = get_public_prefix(prefix) if is_encrypted else prefix
        keys[shown] += each.keys
        leased[shown] += each.leased
    return {prefix: LiveKeyCounts(keys=keys[prefix], leased=leased[prefix]) for prefix in keys}


def build_bundle_entry(bundled: StoredBundle) -> ManifestBundle | None:
    """Convert the bundle to its manifest entry; None without a bundle."""
    fields = asdict(bundled)
    del fields["findings"]
    return ManifestBundle.model_validate(fields) if bundled.key else None


def list_backup_notes(task: BackupStepInput) -> tuple[str, ...]:
    """List notes, which do not degrade the backup."""
    assert task.choice is not None, "published before it was chosen"
    why_not = (task.request.bundle.why_not,) if task.request.bundle and task.request.bundle.why_not else ()
    nodes = get_node_information(task)
    serves_v2 = any(serves_v2_api(flags, task.choice.version) for flags in nodes.flags.values())
    v2_note = (V2_NOTE,) if serves_v2 else ()
    return (*nodes.notes, *v2_note, *task.choice.notes, *get_snapshot_measurements(task).notes, *why_not)


def build_backup_result(
    manifest: Manifest, notes: tuple[str, ...] = (), unlocked: tuple[str, ...] = ()
) -> BackupResult:
    """Build the result. `unlocked` says why the store holds no lock on it, which the manifest cannot know."""
    return BackupResult(
        operation=manifest.operation,
        outcome="degraded" if unlocked and manifest.outcome == "verified" else manifest.outcome,
        snapshot=manifest.id,
        revision=manifest.revision,
        size_bytes=manifest.size_bytes,
        sha256=manifest.sha256,
        stored_bytes=manifest.stored_bytes,
        stored_sha256=manifest.stored_sha256,
        key=manifest.key,
        member=manifest.source.name,
        duration_s=manifest.duration_s,
        findings=(*manifest.findings, *unlocked),
        notes=notes,
    )


@dataclass(frozen=True, slots=True)
class ImportedSnapshot:
    """A file, and what is known of its origin. An etcd database records neither its cluster id nor its time."""

    file: SnapshotFile
    cluster_id: str
    version: str  # "" if it is unknown
    stated_time: float | None = None  # as a person has named it

    @property
    def is_time_stated(self) -> bool:
        return self.stated_time is not None

    @property
    def taken_at(self) -> float:
        return max(0.0, self.file.modified_at) if self.stated_time is None else self.stated_time

    def describe(self) -> str:
        facts = {
            "its time": self.is_time_stated,
            "its cluster id": self.cluster_id != UNKNOWN_CLUSTER_ID,
            "its version of etcd": bool(self.version),
        }
        unknown = ", ".join(name for name, is_known in facts.items() if not is_known)
        return f"the file was {self.file.location}; " + (
            f"unknown: {unknown}" if unknown else "its time is unverified"
        )


def find_free_second(index: BackupIndex, wanted: int) -> int:
    """Return the first second from `wanted` on that names no snapshot of the cluster, not even an unfinished one."""
    keys = (*(each.key for each in index.manifests), *index.strays, *index.damaged, *index.archived)
    used = {strip_revision(find_snapshot_directory(key)).rpartition("/")[2] for key in keys}
    return next(each for each in count(wanted) if format_compact_time(each) not in used)


def build_import_input(request: BackupRequest, origin: ImportedSnapshot) -> BackupStepInput:
    """Build the input of a backup without a member. A finding names the person who vouches for its origin."""
    choice = BackupSource(
        target=EtcdTarget("imported", ""),
        member_id=NO_MEMBER_ID,
        version=origin.version,
        cluster_id=origin.cluster_id,
        revision=0,
        members=origin.file.members,
        findings=(f"imported by {request.actor}: {origin.describe()}",),
        auth=origin.file.auth,
    )
    return BackupStepInput(
        request=replace(request, lock=None, copies={}, bundle=None), step="import", turn=1, choice=choice
    )


RUNBOOK = get_runbook("backup")
PROCEDURE = Procedure(steps=BACKUP_STEPS, result=BackupResult)
