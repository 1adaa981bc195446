"""Interfaces to the outside world. Adapters implement them; contract tests run against adapters and fakes alike."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Protocol

from quorate.common.audit import AuditedAct
from quorate.common.converge import ActRun, ActsDone, ConvergeTarget, Heartbeat
from quorate.common.incomplete_uploads import IncompleteUpload
from quorate.common.link import Link
from quorate.common.ssh_signatures import SshSignature
from quorate.etcd.key_differences import PAGE_KEYS, KeyRecord
from quorate.etcd.key_ranges import GuardedWrite, StoredRecord
from quorate.etcd.latencies import DiskStats, MemberLatencies
from quorate.etcd.members import EtcdStatus, EtcdTarget, HashKV, KeyValue
from quorate.etcd.revision_clock import RevisionSample
from quorate.inventory.fields import LockMode
from quorate.inventory.stores import Store
from quorate.kubernetes.api_health import ApiHealth
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.programs.etcd_release import ReleaseProgram
from quorate.remote.command import Command, Node, Ticket
from quorate.remote.known_hosts import HostKey

CREATE_ONLY = "create-only"  # the guarantee of a store that a put overwrites nothing


class SecretResolver(Protocol):
    """Resolve a reference to a secret where it is used. The value never leaves the process that resolves it."""

    def resolve(self, reference: str) -> bytes: ...


class Certificates(Protocol):
    def read(self, pem: str) -> Certificate | None:
        """Parse a certificate; None if the text is not one."""

    def find_issuer(self, pem: str, authorities: Iterable[str]) -> str:
        """Return the hash of the public key of the authority that has signed a certificate; "" if none of these."""

    def signs(self, key: bytes, certificates: Iterable[bytes]) -> bool:
        """Tell whether `key` is the private key of the authority that one of these certificates belongs to."""


class UnsignedCertificate(Protocol):
    """A certificate that only lacks its signature, which any program may make of `body`."""

    @property
    def body(self) -> bytes: ...

    def complete(self, signature: bytes) -> str:
        """Return the certificate in PEM, with its chain; Corrupt if the signature is not the authority's."""


class CertificateComposer(Protocol):
    def describe_key(self, pem: str) -> str:
        """Describe the kind of a certificate's key, such as `rsa:2048`, `ec:secp256r1` or `ed25519`."""

    def compose(
        self,
        old: str,
        public_key: bytes,
        authorities: str,
        adds: Iterable[str],
        now: float,
        successor: str = "",
        *,
        kubeadm: bool = False,
    ) -> UnsignedCertificate:
        """Compose a certificate like `old` for another key; `adds` are further names and addresses.

        Its issuer is `successor`, or else the authority of `old`. Refusal if that is not among `authorities`, or if
        the issuer has expired. `kubeadm` says that kubeadm has made the old one, which decides how long it was for.
        """

    def make_authority(self, old: str, now: float) -> tuple[bytes, str]:
        """Make an authority like a present one, under a name of its own; return key and certificate in PEM."""

    def sign(self, body: bytes, key: bytes) -> bytes:
        """Sign the body of a certificate with an authority's key in PEM; Denied if the key cannot be used."""

    def make_key(self, old: str) -> tuple[bytes, bytes]:
        """Make a key like that of a certificate, in this process; return its private and its public half in PEM."""


class CertificateIssuer(Protocol):
    def make_key(self, old: str) -> tuple[bytes, bytes]:
        """Make a key like that of a certificate; return its private and its public half in PEM."""

    def issue_like(
        self,
        old: str,
        authority: str,
        key: bytes,
        *,
        names: tuple[str, ...],
        common_name: str,
        public_key: bytes,
        now: float,
    ) -> str:
        """Issue a certificate like `old` for the hosts in `names`, signed with the `key` of its `authority`.

        An empty `common_name` or `public_key` keeps that of `old`. Refusal if the authority has expired.
        """


class CredentialFiles(Protocol):
    """Quorate's own credentials in files of this machine."""

    def read(self, path: str) -> bytes: ...

    def replace(self, files: Mapping[str, bytes], operation: str) -> None:
        """Replace files that belong together. Owner and mode stay; the old files are kept until the next call."""

    def put_back(self, paths: Iterable[str], operation: str) -> None:
        """Restore the files that this operation has replaced."""

    def write(self, path: str, data: bytes, *, like: str) -> None:
        """Write a further file, with owner and mode of another one."""

    def create(self, files: Mapping[str, bytes]) -> None:
        """Create files that belong together, for this user alone. Denied if one exists, and then none is made."""

    def remove(self, path: str) -> None:
        """Remove a file that `write` has made, if it exists."""

    def is_replaced(self, path: str, operation: str) -> bool:
        """Tell whether this operation has replaced the file."""


class ReleaseFiles(Protocol):
    """Releases of etcd on this machine."""

    def list_programs(self, source: str) -> tuple[ReleaseProgram, ...]:
        """List the programs in an archive or a directory; BadInput if it is unreadable or has no etcd."""

    def find_program(self, source: str, name: str) -> ReleaseProgram:
        """Describe one program of an archive or a directory; BadInput if it is unreadable or lacks the program."""

    def describe_program(self, source: str, name: str, version: str, architecture: str) -> StoredTool:
        """Describe a program; BadInput if it is missing, or is built for another minor version or machine."""

    def hash_archive(self, source: str) -> str:
        """Return the SHA-256 of an archive, as etcd publishes it; "" for a directory."""

    def read_program(self, source: str, program: ReleaseProgram) -> Iterator[bytes]:
        """Read one; BadInput if it has changed since it was listed."""


class RemoteNode(ConvergeTarget[NodeState, Command], Protocol):
    """One node under one ticket. Looking raises the claim's ticket; the node refuses acts under an older one."""

    @property
    def link(self) -> Link:
        """The link to the node, as far as it is measured."""

    def look(self) -> NodeState: ...

    def do(self, acts: tuple[Command, ...], tick: Heartbeat) -> ActsDone[NodeState]: ...

    def send(self, command: Command, chunks: Iterable[bytes], tick: Heartbeat) -> ActRun:
        """Run a command that reads `chunks` from its standard input. The command itself releases the node's lock."""


class RemoteNodes(Protocol):
    """Access to nodes. Looking without a ticket changes nothing on the node."""

    def survey(self, node: Node, look: Probe) -> NodeState: ...

    def at(self, node: Node, look: Probe, ticket: Ticket) -> RemoteNode: ...

    def read(self, node: Node, command: Command) -> Iterator[bytes]:
        """Stream the output of a command that changes nothing; raise CommandFailed at its end if it fails."""

    def tried(self, node: Node, words: tuple[str, ...], program: Iterable[bytes]) -> str:
        """Send a program along, run it and return its output. It leaves no file; CommandFailed if it does not run."""


class HostKeyReader(Protocol):
    """Read a machine's host keys before anyone logs in to it."""

    def scan_host_keys(self, node: Node) -> tuple[HostKey, ...]:
        """Return every host key of the machine, one a type, over the node's own route. None is stored."""

    def authority(self, node: Node) -> HostKey | None:
        """Return the pinned authority that signed the host key; None if the host's own key is pinned.

        Raise an error if neither is pinned.
        """


class KnownHosts(Protocol):
    """The files of pinned host keys; a missing file counts as empty."""

    def read(self, path: str) -> str: ...

    def rewrite(self, path: str, change: Callable[[str], str], keep: str) -> str:
        """Replace the file atomically. Return the path of the kept old file, or "" if there was none."""


class EtcdClient(Protocol):
    """Client of one member. Every call has a deadline and raises Unreachable after it.

    `snapshot` yields exactly what etcd sent: the database, then the 32 bytes of its sha256.
    """

    def look(self) -> EtcdStatus: ...

    def linearizable_revision(self) -> int: ...

    def snapshot(self) -> Iterator[bytes]: ...

    def hash_kv(self, revision: int) -> HashKV:
        """Make the member hash all of its data. It serves no client meanwhile."""

    def recall_hash(self, revision: int) -> HashKV | None:
        """Return the hash that the member noted when it compacted to this revision. It never reads its data.

        None if it has forgotten that compaction, or has not begun a later one.
        """

    def count(self, prefix: str, revision: int = 0) -> int: ...

    def key_pages(self, revision: int = 0, page_keys: int = PAGE_KEYS) -> Iterator[tuple[KeyRecord, ...]]:
        """Yield every key in pages, all as of one revision. With an explicit revision no quorum is needed.

        A member also reads the values, a whole page at once.
        """

    def put(self, key: str, value: bytes) -> int:
        """Write a key and return the revision of the write, which a majority has stored."""

    def advance(self, key: str, past: int, tick: Heartbeat) -> int:
        """Write the key repeatedly, many writes at once, until a revision exceeds `past`; return the last one."""

    def get(self, key: str) -> bytes | None: ...

    def read(self, key: str) -> KeyValue | None: ...

    def list_keys(self, prefix: bytes, revision: int = 0) -> Iterator[bytes]:
        """Yield the keys under a prefix, all as of one revision; Failed if that revision is compacted."""

    def read_records(self, keys: Iterable[bytes], revision: int = 0) -> dict[bytes, StoredRecord]:
        """Read those of the keys that exist, all as of one revision; Failed if that revision is compacted."""

    def commit_write(self, write: GuardedWrite) -> int:
        """Carry out one transaction and return its revision; 0 if a guard does not hold, and nothing is written."""

    def grant_lease(self, ttl_s: int) -> int:
        """Return the id of a new lease. etcd deletes its keys after this time, counted anew by each new leader."""

    def delete(self, key: str) -> int: ...

    def delete_prefix(self, prefix: str) -> int:
        """Delete every key under the prefix at one revision and return their number; BadInput for an empty prefix."""

    def disarm(self, of: tuple[str, ...] = (), kind: str = "") -> tuple[str, ...]:
        """Disarm every alarm, or only those of the given members and kind; return the alarms that were armed."""

    def add_learner(self, peer_urls: tuple[str, ...]) -> str:
        """Add a learner and return its member id; Failed if the cluster already has its URLs or another learner."""

    def remove(self, member_id: str) -> None:
        """Remove a member; Missing if there is none with this id. It can never come back under this id."""

    def promote(self, member_id: str) -> None:
        """Promote a learner to voter; Failed if it has not caught up or has a vote already."""

    def update_peer_urls(self, member_id: str, peer_urls: tuple[str, ...]) -> None:
        """Give a member other peer URLs. The others dial them at once; etcd does not check that they answer."""

    def enable_downgrade(self, minor_version: str) -> None:
        """Lower the cluster's version, so that members of the minor version before may run. From 3.6 on."""

    def cancel_downgrade(self) -> None:
        """End a downgrade. It is no error if none is enabled."""

    def has_cluster_version(self, minor_version: str) -> bool:
        """Tell whether this is the version that all members have agreed on. It needs a quorum."""

    def compact(self, revision: int) -> None: ...

    def defragment(self) -> None:
        """Rewrite this member's database without its free pages; the member answers no requests meanwhile.

        A call that is cut off goes on at the member.
        """

    def move_leader(self, member_id: str) -> None:
        """Move the leadership from this member to another voter; Failed if this member does not lead."""

    def auth_enabled(self) -> bool:
        """Tell whether clients have to log in. etcd 3.4 reveals it only to a login attempt."""


class EtcdClients(Protocol):
    def at(self, target: EtcdTarget) -> AbstractContextManager[EtcdClient]: ...


class DiskStatsReader(Protocol):
    """Disk metrics of members."""

    def read(self, target: EtcdTarget) -> DiskStats:
        """Read them within a few seconds; Unreachable or Denied if the member does not serve them."""

    def connect(self, target: EtcdTarget) -> AbstractContextManager[Callable[[], DiskStats]]:
        """Yield a function that reads them like `read`, but always on the same connection."""


class LatencyReader(Protocol):
    """Latency metrics of members, as the members count them."""

    def latencies(self, target: EtcdTarget) -> MemberLatencies:
        """Read them within a few seconds; Unreachable or Denied if the member does not serve them."""

    def has_v2_keys(self, target: EtcdTarget) -> bool:
        """Ask the same port for keys of the v2 API; Unreachable or Denied if that stays unknown."""


class RevisionSamples(Protocol):
    """Revisions of each cluster over time, as the revision clock sampled them."""

    def add(self, cluster: str, ticks: tuple[RevisionSample, ...]) -> None: ...

    def since(self, cluster: str, at: float) -> tuple[RevisionSample, ...]: ...

    def last(self, cluster: str) -> RevisionSample | None:
        """Return the latest sample; if two cluster ids were sampled at once, the one with the higher revision."""

    def read_highest_revisions(self, cluster: str, since: float = 0.0) -> dict[str, int]:
        """Return the highest revision that each cluster id is known to have served."""

    def thin(self, cluster: str, now: float) -> None:
        """Delete samples that are superfluous for their age."""


@dataclass(frozen=True, slots=True)
class StoredObject:
    """An object in a store. Another `etag` means that the object was replaced; "" if the store gives none.

    `unchecked` lists checks that the store should have made and did not, so that the client made them.
    `is_archived` means that a listing shows the object in an archive, from which it cannot be read now.
    """

    key: str
    size_bytes: int
    etag: str = field(default="", compare=False)
    unchecked: tuple[str, ...] = field(default=(), compare=False)
    is_archived: bool = False


class ObjectStore(Protocol):
    """A create-only store: no put overwrites an object. Keys are relative to the store's own prefix."""

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        """Store all of `chunks` or nothing: AlreadyThere if the key exists, aborted if `chunks` raises."""

    def get(self, key: str) -> Iterator[bytes]:
        """Stream an object; Missing if there is none."""

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        """List every object under the prefix, sorted; empty if there is none.

        `skip` is a folder directly below the prefix, with its final slash. It is left out, and costs no time.
        """

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        """List every unfinished upload under the prefix: running ones, and those whose process was killed."""

    def abandon(self, upload: IncompleteUpload) -> None:
        """Abort an upload and delete its parts. One that no longer exists is no error."""

    def remove(self, key: str) -> None:
        """Delete every version of the object and its delete markers; Missing if there is none, Denied if locked."""

    def remove_many(self, keys: Collection[str]) -> None:
        """Remove objects as `remove` does, with few requests. A missing one is no error; Denied may leave some."""

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        """Lock the object until then.

        Under governance, users with the bypass permission can still delete it. A later end or a stricter mode stays.
        """

    def describe_lock(self, key: str) -> str:
        """Describe until when the object is locked; "" if it is not. Missing if there is none."""

    def list_hidden_keys(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        """List keys that were deleted by name but whose versions the store still holds, sorted. See `ls`."""

    def check(self) -> None:
        """Raise Denied or Unreachable if nothing could be stored here."""


class ObjectStores(Protocol):
    def at(self, settings: Store) -> ObjectStore: ...


class UploadRegistry(Protocol):
    """Uploads that this machine began, to tell its own leftovers from uploads of other machines."""

    @property
    def active_since(self) -> float:
        """When this daemon took over from another one, whose uploads may remain in the store; 0 if it did not."""

    def storing(self, place: str, key: str) -> AbstractContextManager[None]:
        """Keep the upload on record while it runs, and afterwards too if it failed."""

    def live(self, place: str) -> frozenset[str]:
        """Return the keys that this process is storing."""

    def left(self, place: str) -> frozenset[str]:
        """Return the keys on record that this process is not storing."""

    def forget(self, place: str, key: str) -> None:
        """Drop a key from the record: its upload was aborted or never began."""


@dataclass(frozen=True, slots=True)
class RememberedManifest:
    """A manifest as it was read. `doubt` is the result of checking it with the keys whose digest is `trust`."""

    stored: StoredObject
    text: bytes
    trust: str = ""
    doubt: str = ""


@dataclass(frozen=True, slots=True)
class CachedStore:
    """One cluster's remembered objects in one store.

    `compared` is when they were last compared with the store; 0 if this machine has written to it since.
    """

    listing: tuple[StoredObject, ...] = ()
    noted: Mapping[str, RememberedManifest] = field(default_factory=dict)
    compared: float = 0.0
    said: str = ""  # why the remembered contents were discarded, if they were
    objects: int = 0  # number of objects listed in the store
    older: int = 0  # number of older manifests that a limited recall left out


class StoreCache(Protocol):
    """Cache of store listings on this machine, by store and cluster. Losing it only costs time."""

    def recall(self, place: str, cluster: str, last: int = 0) -> CachedStore:
        """Return the whole listing; if `last` is not 0, only the objects of that many newest manifests."""

    def writes(self, place: str, cluster: str) -> int:
        """Return how often this machine has written to this cluster's part of the store."""

    def keep(
        self,
        place: str,
        cluster: str,
        listing: tuple[StoredObject, ...],
        noted: Iterable[RememberedManifest],
        at: float,
        writes: int,
    ) -> None:
        """Store a listing made at `at` and its new manifests.

        It counts as fresh only if `writes` is still current.
        """

    def judge(self, place: str, cluster: str, trust: str, doubts: Mapping[str, str]) -> None:
        """Store the results of checking manifests with the keys of `trust`, by the key of each manifest."""

    def wrote(self, place: str, cluster: str) -> None:
        """Record a write, after which the cached listing no longer counts as fresh."""

    def forget(self, place: str, cluster: str) -> None: ...


@dataclass(frozen=True, slots=True)
class KeyPair:
    """A new age key: a public recipient and a secret identity."""

    recipient: str
    identity: str


class Cipher(Protocol):
    """Encryption compatible with the program `age`. A stream ends complete or raises."""

    def encrypted(self, chunks: Iterable[bytes], recipients: tuple[str, ...]) -> Iterator[bytes]:
        """Encrypt for every recipient; BadInput names an unusable one before the first byte."""

    def decrypted(self, chunks: Iterable[bytes], identities: tuple[str, ...], what: str) -> Iterator[bytes]:
        """Decrypt with the identity that fits; Denied if none does, Corrupt if the bytes were changed or cut off."""

    def pair(self) -> KeyPair:
        """Generate a new key pair."""


class AuditJournal(Protocol):
    """The audit trail of one operation. No act runs before its intent is on record."""

    def intent(self, act: AuditedAct) -> int: ...

    def outcome(self, seq: int, ran: ActRun | BaseException) -> None: ...

    def record_intents(self, acts: Sequence[AuditedAct]) -> Sequence[int]:
        """Record the acts of one remote call. A journal on a disk syncs once for all of them."""
        return [self.intent(act) for act in acts]

    def record_outcomes(self, outcomes: Mapping[int, ActRun | BaseException]) -> None:
        """Record several outcomes, by the numbers of their intents."""
        for seq, ran in outcomes.items():
            self.outcome(seq, ran)


CRI_SOCKET_ANNOTATION = "kubeadm.alpha.kubernetes.io/cri-socket"


@dataclass(frozen=True, slots=True)
class KubeNode:
    """A node as registered in Kubernetes."""

    name: str
    addresses: tuple[str, ...]
    zone: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    taints: tuple[str, ...] = ()  # as `kubectl taint` takes them: KEY[=VALUE]:EFFECT
    cri_socket: str = ""  # in an annotation, without which kubeadm before 1.34 upgrades no node


@dataclass(frozen=True, slots=True)
class ControllerLease:
    """The holder of a controller's Lease, and the etcd revision of that Lease."""

    holder: str
    revision: int


class ApiHealthReader(Protocol):
    def read_health(self, kubeconfig: str, url: str, dial: str = "") -> ApiHealth:
        """Read the leaders' Leases, and try writes as dry runs.

        Denied or Forbidden if the server refuses the kubeconfig; CredentialUnreadable if that cannot be used.
        """


class ApiServerClient(Protocol):
    """Client of one kube-apiserver; Unreachable if it does not answer or is not ready."""

    def ready(self) -> None:
        """Return once `/readyz` says ok."""

    def version(self) -> str:
        """Return the server's version, such as `1.34.1`."""

    def write_lease(self, name: str, holder: str) -> None:
        """Create or renew a Lease in kube-system. Every webhook and etcd must let this write through."""

    def nodes(self, *, cached: bool = False) -> tuple[KubeNode, ...]:
        """Return every registered node. The server's cache spares etcd, but it may lack the newest changes."""

    def mark_node(self, name: str, labels: Mapping[str, str], taints: tuple[str, ...], cri_socket: str = "") -> None:
        """Set these labels on a Node, and add those of the taints that it lacks."""

    def delete_node(self, name: str) -> None:
        """Delete a Node, if it exists."""

    def lease(self, name: str) -> ControllerLease | None:
        """Return a Lease in kube-system, or None."""

    def free(self, name: str, lease: ControllerLease) -> bool:
        """Clear the holder as the holder itself would; False if the Lease was written since it was read."""

    def read_kubeadm_config(self) -> str:
        """Return kubeadm's ClusterConfiguration; "" if kubeadm has not made this cluster."""

    def write_kubeadm_config(self, text: str) -> None:
        """Replace kubeadm's ClusterConfiguration."""

    def missing_rights(self) -> tuple[str, ...]:
        """List the permissions that this client needs and its user lacks, such as `create leases in kube-system`."""

    def missing_kubeadm_rights(self) -> tuple[str, ...]:
        """List the permissions for kubeadm's ClusterConfiguration that its user lacks."""

    def read_secret(self) -> None:
        """Let the server decrypt one Secret, if the cluster has any; Unreachable if it cannot.

        etcd counts the keys of all Secrets for this. The server's cache cannot serve it, because that is decrypted.
        """

    def unreadable_secrets(self) -> str:
        """Return the server's reason why some Secret cannot be decrypted; "" if all can."""


class ApiServerClients(Protocol):
    def at(self, kubeconfig: str, url: str, dial: str = "") -> ApiServerClient:
        """Connect to `dial` (host:port) instead of the URL's host. The URL still names the certificate."""


class KubeObjectClient(Protocol):
    """Client of one kube-apiserver for objects of any kind.

    Refusal if the server rejects a write, and Unreachable if it does not answer. No error quotes a Secret.
    """

    def read_object(self, path: str) -> dict[str, Any] | None:
        """Return the object; None if there is none. Forbidden if this user may not read it."""

    def create_object(
        self, collection: str, manifest: Mapping[str, Any], manager: str, *, dry_run: bool = False
    ) -> dict[str, Any]:
        """Create the object in the name of a field manager, and return it. AlreadyThere if its name is taken."""

    def patch_object(self, path: str, patch: Mapping[str, Any], *, dry_run: bool = False) -> dict[str, Any]:
        """Apply a merge patch. A uid or a resource version in it must be that of the object."""

    def replace_object(self, path: str, manifest: Mapping[str, Any], *, dry_run: bool = False) -> dict[str, Any]:
        """Replace the object if it has the resource version of the manifest, and return the result."""

    def delete_object(self, path: str, uid: str) -> None:
        """Delete the object; Refusal if it has another uid, or does not exist."""

    def list_object_metadata(self, collection: str) -> Iterator[dict[str, Any]]:
        """List a collection page by page. The server decrypts and decodes each object, also for its metadata."""

    def is_allowed(self, attributes: Mapping[str, str]) -> bool:
        """Tell whether this user may do what the resource attributes of an access review say."""

    def list_webhook_owners(self, webhook: str, message: str) -> Iterator[str]:
        """List the configurations with the webhook of a rejection, as KIND/NAME; none if they cannot be listed."""


class KubeObjectClients(Protocol):
    def open_objects(self, kubeconfig: str, url: str, dial: str = "") -> KubeObjectClient:
        """Connect as `ApiServerClients.at` does."""


class WebhookSender(Protocol):
    def call(self, what: str, url: str, body: bytes = b"") -> None:
        """Post the body as JSON, or send a GET without one. The URL is a secret; `what` names the call in errors.

        Denied if the same request would fail again, Unreachable if a retry may help.
        """


class KeySigner(Protocol):
    """Sign with Quorate's own key. Anyone can verify with the public half and `ssh-keygen -Y verify`."""

    @property
    def public_key(self) -> str: ...

    def sign(self, namespace: str, message: bytes) -> str: ...


class SignatureVerifier(Protocol):
    def prove(self, signature: SshSignature, message: bytes) -> None:
        """Return if the key named in the signature has signed this message; raise NotApproved if not."""
