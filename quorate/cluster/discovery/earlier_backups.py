"""Judge the backups that a store has before `init`: their signers, and whether the cluster has their data."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from quorate.backup.catalogue import MANIFEST_FILE, Manifest, find_snapshot_directory
from quorate.backup.programs import find_tool_key
from quorate.backup.signatures import find_signature_problem
from quorate.cluster.discovery.etcd_settings import get_etcd_version
from quorate.cluster.discovery.node_survey import (
    VisitedNode,
)
from quorate.common.errors import NotApproved
from quorate.common.ssh_signatures import format_fingerprint, parse_signature
from quorate.common.times import format_utc_minute
from quorate.etcd.members import EtcdStatus
from quorate.ports import SignatureVerifier

UNSIGNED = "unsigned"


@dataclass(frozen=True, slots=True)
class Signer:
    """A public key and the backups that it has signed, the oldest first. Unsigned backups have the key ""."""

    key: str
    backups: tuple[Manifest, ...]

    @property
    def name(self) -> str:
        """The word by which `--trust` names it."""
        return format_fingerprint(self.key) if self.key else UNSIGNED

    def __str__(self) -> str:
        count, first, last = len(self.backups), self.backups[0].created_at, self.backups[-1].created_at
        if count == 1:
            return f"{self.name}  1 backup of {format_utc_minute(last)}"
        return f"{self.name}  {count} backups from {format_utc_minute(first)} to {format_utc_minute(last)}"


def list_cluster_names(keys: Iterable[str]) -> tuple[str, ...]:
    """List the names under which a store has backups."""
    manifests = (key for key in keys if key == f"{find_snapshot_directory(key)}/{MANIFEST_FILE}")
    return tuple(sorted({key.partition("/")[0] for key in manifests if find_snapshot_directory(key)}))


def list_signers(manifests: Iterable[Manifest], verifier: SignatureVerifier) -> tuple[Signer, ...]:
    """Group backups by their signer. A backup with a false signature belongs to nobody, and is left out."""
    groups: dict[str, list[Manifest]] = {}
    for each in manifests:
        try:
            key = parse_signature(each.signature).key if each.signature else ""
        except NotApproved:
            continue
        if not key or not find_signature_problem(each, (key,), verifier):
            groups.setdefault(key, []).append(each)
    return tuple(Signer(key, tuple(backups)) for key, backups in groups.items())


def explain_lost_data(newest: Manifest, met: Sequence[VisitedNode], restored_ids: Collection[str]) -> str:
    """Say why the running cluster does not continue the newest backup; "" if it does, or if no member answers.

    `restored_ids` are the cluster ids that restores have made.
    """
    answers = [each.etcd for each in met if isinstance(each.etcd, EtcdStatus)]
    if not answers or any(
        each.cluster_id in restored_ids and each.cluster_id != newest.cluster_id for each in answers
    ):
        return ""
    same = [each.revision for each in answers if each.cluster_id == newest.cluster_id]
    if not same:
        return f"The cluster has the id {answers[0].cluster_id}, but {newest.id} is from the id {newest.cluster_id}"
    if max(same) < newest.revision:
        return f"The cluster is at revision {max(same)}, but {newest.id} has revision {newest.revision}"
    return ""


def has_stored_tool(keys: Collection[str], newest: Manifest, met: Sequence[VisitedNode]) -> bool:
    """Tell whether these keys of a store include a restore tool for each node. A gate checks its signature."""
    version = get_etcd_version(tuple(met)) or newest.source.version
    return all(find_tool_key(keys, version, each.there.architecture) for each in met if each.there)


def is_broken(met: Sequence[VisitedNode]) -> bool:
    """Tell whether a member is silent or has no leader."""
    return not all(isinstance(each.etcd, EtcdStatus) and each.etcd.leader for each in met)
