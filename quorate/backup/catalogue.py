"""The catalogue of snapshots in a store. A snapshot without a valid manifest does not count."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Annotated, Literal, Self

from pydantic import BaseModel, ConfigDict, Field, ValidationError, model_validator

from quorate.backup.marks import UNMARKED, MarkState, find_misdated_marks, is_notable_mark, read_mark_states
from quorate.common.advice import advise
from quorate.common.audit import canonical_json
from quorate.common.errors import Archived, BadInput, Corrupt, Unreachable
from quorate.common.released_strings import has_acceptance
from quorate.common.times import format_compact_time, format_utc_minute
from quorate.etcd.consistency_checks import list_outvoting_differences
from quorate.etcd.database.bbolt import get_key_prefix
from quorate.etcd.routine_keys import OWN_PREFIX, count_heartbeats
from quorate.kubernetes.kinds import REGISTRY_PREFIX
from quorate.ports import ObjectStore, StoredObject
from quorate.runbooks.table import get_operation_abilities

SNAPSHOT_FILE, ENCRYPTED_SNAPSHOT_FILE, MANIFEST_FILE = "snapshot.db.zst", "snapshot.db.zst.age", "manifest.json"
BUNDLE_FILE = re.compile(r"^bundle(-\d+)?\.tar\.zst(\.age)?$")
MANIFEST_BYTES_MAX = 1 << 20
LATEST = "latest"
FOLD_FOLDER = "folded/"  # beside the backups of a cluster
NO_MEMBER_ID = "0"  # the source of an imported file
UNKNOWN_CLUSTER_ID = "0"  # of an imported file, if nobody knows its cluster
STATED_TIME, NO_QUORUM_CHECK, NO_CONSENT_CHECK = "time:stated", "quorum", "consent"
CLOCK_ERROR = re.compile(r"clock:([+-][0-9]{1,10})")
FOLLOWS = re.compile(r"follows:([0-9]{1,12})\+([0-9]{1,12})")
BEHIND = re.compile(r"behind:([0-9a-f]{1,16})@([0-9]{1,19})")
SNAPSHOT_DIRECTORY = re.compile(r"^([^/]+/[0-9a-f]{1,16}/\d{8}T\d{6}Z-\d+)/")
RESTORE_OUTCOME_KEY = re.compile(
    r"^[^/]+/operations/restore-[^/]+/(admission|outcome(-\d+)?)\.json$"
)  # an adopted operation has several outcomes, and one that serves before its end an admission

HexId = Annotated[str, Field(pattern=r"^[0-9a-f]{1,16}$")]
Sha256Hex = Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")]
NonNegativeCount = Annotated[int, Field(ge=0)]


@dataclass(frozen=True, slots=True)
class Setback:
    """The last recorded state of the true cluster, behind which the data of a later one has gone back."""

    cluster_id: str
    revision: int  # 0 if none is recorded

    def encode(self) -> str:
        return f"behind:{self.cluster_id}@{self.revision}"

    def describe(self) -> str:
        return (f"revision {self.revision} of " if self.revision else "") + f"cluster {self.cluster_id}"


class StoredModel(BaseModel):
    """Base of stored documents. Unknown fields are refused: a newer format has another name."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    def encode(self) -> bytes:
        return canonical_json(self.model_dump(mode="json")).encode() + b"\n"


class SnapshotSource(StoredModel):
    """The member that sent the snapshot."""

    name: str
    id: HexId
    version: str


class ManifestMember(StoredModel):
    """A member of the cluster at the time of the backup."""

    name: str
    id: HexId
    peer_urls: tuple[str, ...]
    learner: bool = False


class ManifestHash(StoredModel):
    """The source's own hash of all keys at `revision`; comparable only at the same compact revision."""

    hash: NonNegativeCount
    revision: NonNegativeCount
    compact_revision: int


class Compression(StoredModel):
    name: Literal["zstd"] = "zstd"
    level: int = 3


class Encryption(StoredModel):
    """The recipients of an encrypted backup; each of them alone can open it."""

    name: Literal["age"] = "age"
    recipients: tuple[str, ...] = Field(min_length=1)


class ManifestContent(StoredModel):
    """The content digest (`quorate.etcd.database.bbolt`), and the number of records by prefix of their keys."""

    digest: Sha256Hex
    records: NonNegativeCount
    prefixes: Mapping[str, NonNegativeCount]


class PageCounts(StoredModel):
    """Pages of the database: `used` (all sound), `free`, and how many of the free ones are `torn`."""

    used: NonNegativeCount
    free: NonNegativeCount
    torn: NonNegativeCount


class LiveKeyCounts(StoredModel):
    """Number of keys at the manifest's revision; those in `leased` disappear with their lease."""

    keys: NonNegativeCount
    leased: NonNegativeCount


class ManifestBundle(StoredModel):
    """The bundle for blank nodes (`quorate.backup.bundle`): `files` lists nodes by path.

    `sha256` and `size_bytes` belong to the tar, `stored_*` to the object.
    """

    key: str
    size_bytes: NonNegativeCount
    sha256: Sha256Hex
    stored_bytes: NonNegativeCount
    stored_sha256: Sha256Hex
    files: Mapping[str, tuple[str, ...]]


class Verification(StoredModel):
    """What was proved about the stored object before the manifest was written.

    `unchecked` names guarantees that this store does not give: `create-only` means that it may overwrite objects.
    Then Quorate checked for an existing object before and after. If `decrypted` is false, the object has the bytes
    that were sent, but no identity was available to open it.

    `unchecked` also says what is known against the backup's time, because released versions refuse a new field.
    `clock:+S`: it is S seconds ahead of the clocks of all nodes. `follows:T+N`: it is the Nth backup after one that
    is dated T seconds after 1970, although its own time is not later. `time:stated`: a person has named the time of
    an imported file; without that entry, its time is a guess. `behind:ID@N`: the cluster had gone back behind
    revision N of the cluster ID. `quorum`: no quorum has confirmed its revision. `consent`: it is unencrypted only
    because a repair has waited for it.
    """

    trailer: Literal[True] = True
    read_back: Literal[True] = True
    decrypted: bool = True
    unchecked: tuple[str, ...] = ()


class Manifest(StoredModel):
    """The manifest of one snapshot.

    `size_bytes` and `sha256` describe the bytes that etcd sent, trailer included; `db_sha256` is the trailer;
    `stored_*` describe the object. `revision` is what a restored member serves. The one in the folder's name is the
    linearizable revision when the stream began. `keys` counts by prefix, "" being all. `flags` are those of each
    member's etcd; a missing member's flags are unknown. With `auth` clients had to log in, and will have to again
    after a restore. Without `encryption` everybody who can read the store can read the backup. `content` and `pages`
    describe the bytes that the store returned; `live` counts keys by prefix as `content` counts their records.
    `signature` is an SSH signature over all other fields.
    """

    format: Literal["quorate/manifest/v1"] = "quorate/manifest/v1"
    id: str
    key: str
    cluster: str
    cluster_id: HexId
    created_at: datetime
    duration_s: float
    revision: NonNegativeCount
    size_bytes: NonNegativeCount
    sha256: Sha256Hex
    db_sha256: Sha256Hex
    stored_bytes: NonNegativeCount
    stored_sha256: Sha256Hex
    compression: Compression = Compression()
    encryption: Encryption | None = None
    source: SnapshotSource
    members: tuple[ManifestMember, ...]
    keys: Mapping[str, int]
    hash_kv: ManifestHash | None
    operation: str
    actor: str
    verification: Verification = Verification()
    outcome: Literal["verified", "degraded", "suspect"]
    findings: tuple[str, ...] = ()
    flags: Mapping[str, Mapping[str, str]] = {}
    auth: bool = False
    content: ManifestContent | None = None
    pages: PageCounts | None = None
    live: Mapping[str, LiveKeyCounts] = {}
    bundle: ManifestBundle | None = None
    signature: str = ""

    @model_validator(mode="after")
    def check_names(self) -> Self:
        if self.created_at.utcoffset() != timedelta(0):
            raise ValueError("created_at is not in UTC")
        where = self.directory
        named = where.startswith(f"{self.cluster}/{self.cluster_id}/") and where.count("/") == 2
        own_key = self.key == join_key(where, ENCRYPTED_SNAPSHOT_FILE if self.encryption else SNAPSHOT_FILE)
        if not (named and own_key) or self.id not in {
            get_snapshot_id(where),
            build_snapshot_id(where, self.revision),
        }:
            raise ValueError("id, key, cluster and cluster_id do not belong together")
        if self.bundle and not BUNDLE_FILE.match(self.bundle.key.removeprefix(f"{self.directory}/")):
            raise ValueError("the bundle is not in the directory of the snapshot")
        if (self.outcome == "verified") != (not self.findings):
            raise ValueError("a verified backup has no findings, and every other outcome has some")
        return self

    @property
    def recipients(self) -> tuple[str, ...]:
        """Recipients of the snapshot and its bundle; empty if they are not encrypted."""
        return self.encryption.recipients if self.encryption else ()

    @property
    def counts(self) -> bool:
        """Whether it counts as a backup for `latest` and for retention."""
        return self.outcome != "suspect"

    @property
    def outvoting_differences(self) -> tuple[str, ...]:
        """The findings which show that no majority had the data of the source."""
        voter_count = sum(not each.learner for each in self.members)
        return list_outvoting_differences(self.source.name, self.findings, voter_count)

    @property
    def heartbeats(self) -> int | None:
        """The number of Kubernetes' leases and events among its keys; None if they were not counted."""
        return count_heartbeats({prefix: each.keys for prefix, each in self.live.items()}) if self.live else None

    @property
    def is_imported(self) -> bool:
        """Whether it was made from a file, so that its time and its cluster id are only a person's word."""
        return self.source.id == NO_MEMBER_ID

    @property
    def is_time_guessed(self) -> bool:
        """Whether its time is only the modification time of a file, which any copy changes."""
        return self.is_imported and STATED_TIME not in self.verification.unchecked

    @property
    def complete_at(self) -> float:
        """The time up to which it has every write; 0 if that is unknown."""
        return 0.0 if self.is_time_guessed else self.created_at.timestamp()

    @property
    def clock_error_s(self) -> int:
        """How far its time is ahead of the clocks of all nodes; 0 if they agreed, or did not answer."""
        return next((int(each[1]) for each in map(CLOCK_ERROR.fullmatch, self.verification.unchecked) if each), 0)

    def date_by_nodes(self) -> Self:
        error = timedelta(seconds=self.clock_error_s)
        with suppress(OverflowError):
            return self.model_copy(update={"created_at": self.created_at - error}) if error else self
        return self

    @property
    def accepted(self) -> bool:
        """Whether a person has accepted it although the cluster had shrunk or fallen back."""
        return has_acceptance(self.findings)

    @property
    def setback(self) -> Setback | None:
        """The recorded state behind which its cluster had gone back; None if it had not."""
        found = next(filter(None, map(BEHIND.fullmatch, self.verification.unchecked)), None)
        return Setback(found[1], int(found[2])) if found else None

    @property
    def is_taken_alone(self) -> bool:
        """Whether one member has sent it without a quorum, as in a restore. Its data may then be of any age."""
        return (
            get_operation_abilities(self.operation).restores_cluster or NO_QUORUM_CHECK in self.verification.unchecked
        )

    @property
    def directory(self) -> str:
        """Directory of all its objects. Its name is chosen before the snapshot's own revision is known."""
        return self.key.rpartition("/")[0]

    @property
    def keys_stored(self) -> tuple[str, ...]:
        """Keys of all its objects, the manifest last."""
        return (self.key, *((self.bundle.key,) if self.bundle else ()), self.manifest_key)

    @property
    def held_bytes(self) -> int:
        """Size in the store, bundle included."""
        return self.stored_bytes + (self.bundle.stored_bytes if self.bundle else 0)

    @property
    def version(self) -> str:
        """Version of the etcd that sent it."""
        return self.source.version

    @property
    def manifest_key(self) -> str:
        return join_key(self.directory, MANIFEST_FILE)

    def encode(self) -> bytes:
        """Encode it so that a manifest always gives the same bytes, even one written before a field was added."""
        data = self.model_dump(mode="json")
        if not self.encryption:
            del data["encryption"]
        if not self.signature:
            del data["signature"]
        if self.verification.decrypted:
            del data["verification"]["decrypted"]
        if not self.verification.unchecked:
            del data["verification"]["unchecked"]
        for later in ("content", "pages", "live", "bundle"):
            if not data[later]:
                del data[later]
        return canonical_json(data).encode() + b"\n"


@dataclass(frozen=True, slots=True)
class BackupIndex:
    """The backups of one cluster in a store, oldest first. `damaged`: by key, why a manifest or mark is invalid.

    `archived` are manifests that a rule of the bucket has moved to an archive: they are valid but cannot be read.
    `marks` has the state of each snapshot by its directory. `strays` has the sizes of objects, by key, that lie in a
    snapshot's directory without a manifest. `unsigned` says by key why a mark is not trusted.
    """

    manifests: tuple[Manifest, ...]
    damaged: dict[str, str]
    marks: Mapping[str, MarkState] = field(default_factory=dict)
    strays: Mapping[str, int] = field(default_factory=dict)
    archived: Mapping[str, str] = field(default_factory=dict)
    unsigned: Mapping[str, str] = field(default_factory=dict)

    def standing(self, manifest: Manifest) -> MarkState:
        return self.marks.get(manifest.directory, UNMARKED)

    @property
    def quarantined(self) -> Mapping[str, str]:
        """By id, why a quarantined backup does not count."""
        return {
            each.id: describe_quarantine(at) for each in self.manifests if (at := self.standing(each).quarantined)
        }

    @property
    def damaged_bundles(self) -> frozenset[str]:
        """The ids of the backups whose bundle is missing or damaged. Their snapshots still count."""
        return frozenset(each.id for each in self.manifests if self.standing(each).bundle_damaged)

    def sound(self, doubted: Collection[str] = ()) -> tuple[Manifest, ...]:
        """Return the backups that are neither doubted nor quarantined, oldest first; suspect ones are included."""
        out = {*doubted, *self.quarantined}
        return tuple(each for each in self.manifests if each.id not in out)


def format_snapshot_directory(cluster: str, cluster_id: str, at: datetime, revision: int) -> str:
    return f"{cluster}/{cluster_id}/{format_compact_time(at)}-{revision}"


def format_cluster_id(cluster_id: str) -> str:
    return "unknown" if cluster_id == UNKNOWN_CLUSTER_ID else cluster_id


def join_key(directory: str, name: str) -> str:
    return f"{directory}/{name}"


def get_snapshot_id(directory: str) -> str:
    """Return the id that people use: `prod/20261121T104500Z-8812345`."""
    cluster, _, name = directory.split("/")
    return f"{cluster}/{name}"


def build_snapshot_id(directory: str, revision: int) -> str:
    """Build the id with the snapshot's own revision; the directory is named before that is known."""
    return f"{strip_revision(get_snapshot_id(directory))}-{revision}"


def strip_revision(id_: str) -> str:
    """Return the id without its revision, such as `prod/20261121T104500Z`, which is also unique."""
    return id_.rpartition("-")[0]


def parse_manifest(text: bytes, key: str) -> Manifest:
    """Parse a manifest; raise Corrupt unless it is exactly what Quorate would have written at that key."""
    try:
        manifest = Manifest.model_validate_json(text)
    except ValidationError as error:
        first = error.errors(include_url=False)[0]
        where = ".".join(map(str, first["loc"])) or "the whole document"
        raise Corrupt(f"{key} is not a manifest: {where}: {first['msg']}") from error
    if manifest.manifest_key != key:
        raise Corrupt(f"{key} is a misplaced copy of the manifest {manifest.manifest_key}")
    if manifest.encode() != text:
        raise Corrupt(f"{key} was changed after it was written: its JSON is not canonical")
    return manifest


def load_backup_index(store: ObjectStore, cluster: str) -> BackupIndex:
    """Load all valid and invalid manifests of a cluster and the marks of its snapshots."""
    listing = store.ls(f"{cluster}/")
    return build_backup_index(
        listing, {each.key: try_read_manifest(store, each.key) for each in select_manifests(listing)}
    )


def try_read_manifest(store: ObjectStore, key: str) -> Manifest | Corrupt | Archived:
    try:
        return parse_manifest(read_small_object(store, key), key)
    except (Corrupt, Archived) as error:
        return error


def select_manifests(listing: Collection[StoredObject]) -> tuple[StoredObject, ...]:
    """Select the manifests in a listing. One with the mark `pruned` counts too: the store has refused its removal."""
    return tuple(each for each in listing if each.key.endswith(f"/{MANIFEST_FILE}"))


def select_newest_manifests(listing: Collection[StoredObject], last: int) -> tuple[StoredObject, ...]:
    """Select the newest manifests by name; `last` 0 selects all."""
    found = sorted(select_manifests(listing), key=lambda each: find_snapshot_directory(each.key).rpartition("/")[2])
    return tuple(found[-last:])


def select_newest_objects(listing: Collection[StoredObject], last: int) -> tuple[tuple[StoredObject, ...], int]:
    """Select the objects of the newest manifests, and return the number of older manifests.

    Of older snapshots, marks other than `verified` are included, because each backup has that one. Outcomes of
    restores are included too; there are never many.
    """
    found = select_newest_manifests(listing, 0)
    there = {find_snapshot_directory(each.key) for each in found[-last:]}
    rows = (
        each
        for each in listing
        if find_snapshot_directory(each.key) in there or is_notable_mark(each.key) or is_restore_outcome(each.key)
    )
    return tuple(rows), max(0, len(found) - last)


def build_backup_index(
    listing: Collection[StoredObject], read: Mapping[str, Manifest | Corrupt | Archived]
) -> BackupIndex:
    """Build the index from a listing and its manifests, or the reasons why these are invalid."""
    sizes = {stored.key: stored.size_bytes for stored in listing}
    marks = dict(read_mark_states(sizes))
    for stored in listing:
        if stored.is_archived and "/marks/" not in stored.key and (home := find_snapshot_directory(stored.key)):
            marks[home] = replace(marks.get(home, UNMARKED), archived=True)
    manifests, damaged, archived = [], {}, {}
    for key, found in read.items():
        try:
            if isinstance(found, Corrupt | Archived):
                raise found
            manifests.append(check_stored_size(found, sizes))
        except Corrupt as error:
            damaged[key] = str(error)
        except Archived as error:
            archived[key] = str(error)
    for each in manifests:
        if each.bundle and sizes.get(each.bundle.key) != each.bundle.stored_bytes:
            marks[each.directory] = replace(marks.get(each.directory, UNMARKED), bundle_damaged=True)
    kept = {
        find_snapshot_directory(each) for each in (*damaged, *archived, *(each.manifest_key for each in manifests))
    }
    strays = {key: size for key, size in sizes.items() if (home := find_snapshot_directory(key)) and home not in kept}
    return BackupIndex(
        tuple(sorted(manifests, key=age)), damaged | find_misdated_marks(sizes), marks, strays, archived
    )


def find_snapshot_directory(key: str) -> str:
    """Return the snapshot's directory in a key; "" if the key belongs to no snapshot."""
    found = SNAPSHOT_DIRECTORY.match(key)
    return found[1] if found else ""


def is_restore_outcome(key: str) -> bool:
    """Whether a key is the recorded outcome of a restore."""
    return RESTORE_OUTCOME_KEY.match(key) is not None


def describe_quarantine(at: datetime) -> str:
    return f"it has been quarantined since {format_utc_minute(at)}, because its content was damaged"


def load_manifests(store: ObjectStore, cluster: str) -> tuple[Manifest, ...]:
    return load_backup_index(store, cluster).manifests


def read_small_object(store: ObjectStore, key: str) -> bytes:
    """Read a whole object, up to the size limit of a manifest."""
    text = bytearray()
    for chunk in store.get(key):
        text += chunk
        if len(text) > MANIFEST_BYTES_MAX:
            raise Corrupt(f"{key} is too large for a manifest")
    return bytes(text)


def check_stored_size(manifest: Manifest, sizes: Mapping[str, int]) -> Manifest:
    """Check that the manifest's object exists and has the right size."""
    if (found := sizes.get(manifest.key)) != manifest.stored_bytes:
        raise Corrupt(f"{manifest.key} should have {manifest.stored_bytes} bytes, found {found or 'nothing'}")
    return manifest


def age(manifest: Manifest) -> tuple[float, int, int]:
    """Return the key that sorts backups in the order in which they were taken, also if a clock was wrong."""
    if place := next(filter(None, map(FOLLOWS.fullmatch, manifest.verification.unchecked)), None):
        return int(place[1]), int(place[2]), manifest.revision
    return manifest.created_at.timestamp(), 0, manifest.revision


def is_after_moment(backup: Manifest, at: float, base: Manifest) -> bool:
    """Tell whether a backup is later than a moment. That shares the clock of `base`, from which it is folded."""
    is_set_back = age(base) < age(backup) and backup.created_at < base.created_at
    return is_set_back or backup.date_by_nodes().created_at.timestamp() > at - base.clock_error_s


def list_time_corrections(earlier: Iterable[Manifest], started: float, clock_error_s: float) -> Iterator[str]:
    """Yield the entries of `unchecked` for a new backup; none if its time is right, and later than the others."""
    at, count, _ = max(map(age, earlier), default=(0, 0, 0))
    if (at, count) > (started, 0):
        yield f"follows:{at:.0f}+{count + 1}"
    if clock_error_s:
        yield f"clock:{clock_error_s:+.0f}"


def prefer_own_backups(manifests: Collection[Manifest]) -> tuple[Manifest, ...]:
    """Leave out the imported files, unless there is nothing else."""
    return tuple(each for each in manifests if not each.is_imported) or tuple(manifests)


def find_newest_backup(manifests: Iterable[Manifest], lineage: Collection[str]) -> Manifest | None:
    """Return the newest backup of the lineage.

    With an empty lineage (no member answers, no restore is on record) all backups are considered. A degraded one
    counts: it is proved too, and loses less than an older one. A suspect one does not. Within one cluster id the
    highest revision is the newest, because the clock that dated the backups may be wrong; only a backup that a person
    has accepted may have a lower revision.
    """
    related = prefer_own_backups(
        [each for each in manifests if each.counts and (not lineage or each.cluster_id in lineage)]
    )
    if not related:
        return None
    last = max(related, key=age)
    own = [each for each in related if each.cluster_id == last.cluster_id]
    since = max(map(age, (each for each in own if each.accepted)), default=min(map(age, own)))
    return max((each for each in own if age(each) >= since), key=lambda each: (each.revision, age(each)))


def find_backup(
    manifests: Iterable[Manifest],
    wanted: str,
    cluster: str,
    lineage: Collection[str],
    discounted: Collection[str] = (),
    unread: str = "",
) -> Manifest:
    """Find a backup by id, or the `latest` of the lineage that is not discounted; BadInput lists existing ones.

    `unread` is the reason why the store could not be read. Then a missing backup raises Unreachable.
    """
    known = tuple(each for each in manifests if each.cluster == cluster)
    named = (each for each in known if each.id == wanted)
    found = (
        find_newest_backup((each for each in known if each.id not in discounted), lineage)
        if wanted == LATEST
        else next(named, None)
    )
    if found is None and unread:
        raise Unreachable(
            f"the store cannot be read, so it is unknown whether {cluster} has a snapshot {wanted}: {unread}",
            next=advise("doctor", cluster),
        )
    usable = (each for each in known if each.id not in discounted)
    if found is None and wanted == LATEST and (other := find_newest_backup(usable, ())):
        raise BadInput(
            f"all backups of {cluster} are from another cluster id, so `latest` chooses none. The newest is "
            f"{other.id} with the id {other.cluster_id}, and the cluster has {', '.join(sorted(lineage))}. A restore "
            "by hand changes the id. If that backup is the right one, name it",
            next=advise("snapshots ls", cluster),
        )
    if found is None:
        there = ", ".join(each.id for each in sorted(known, key=age)[-3:]) or "none"
        if wanted == LATEST and any(each.id in discounted for each in known):
            there += f". Some backups do not count, and `quorate snapshots ls {cluster}` says why"
        of = f" with the cluster ids {', '.join(sorted(lineage))}" if wanted == LATEST and lineage else ""
        raise BadInput(
            f"{cluster} has no snapshot {wanted}{of}; the newest are: {there}",
            next=advise("snapshots ls", cluster),
        )
    return found


# The names of keys that a manifest may show. Everybody who can read the store can read it.

PUBLIC_ROOTS = (REGISTRY_PREFIX, "/kubernetes.io/", OWN_PREFIX)


def get_public_prefix(prefix: str) -> str:
    """Return what the manifest of an encrypted backup may show of a prefix.

    Kubernetes has the kind in the second directory. Another client may have a name or a token there.
    """
    return prefix if prefix.startswith(PUBLIC_ROOTS) else get_key_prefix(prefix) or prefix
