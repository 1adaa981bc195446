"""When the follower starts a full backup, beside those of the schedule."""

from collections.abc import Collection
from dataclasses import dataclass

from quorate.backup.catalogue import Manifest, age
from quorate.continuous.changes import Change
from quorate.continuous.log_index import BACKUP_TIME_ERROR_S, Chain, LogIndex, find_restored_backup
from quorate.continuous.watch import ClusterSetup
from quorate.kubernetes.encryption import is_encrypted, parse_envelope

LOG_BYTES_MIN = 256 << 20
OUTGROWN_EVERY_S = 15 * 60.0
FUTILE_EVERY_S = 24 * 3600.0  # while backups succeed and do not count
ENVELOPE_HEAD_BYTES = 512
NEW_KEY = "the cluster uses a new encryption key or token"
UNKNOWN_KEY = "the chain has its first encryption key or token, and the last backup may lack it"
NO_BACKUP = "the chain has no full backup"


@dataclass(frozen=True, slots=True)
class ChainBase:
    """The backup from which a chain's newest moment is folded, and the stored size of the log after it."""

    backup: Manifest | None = None
    log_bytes: int = 0
    is_restored: bool = False  # it has no backup of its own yet, and its moments are folded from the restored one

    @property
    def has_moments(self) -> bool:
        return bool(self.backup) or self.is_restored


def find_chain_base(index: LogIndex, chain: Chain, backups: Collection[Manifest]) -> ChainBase:
    """Find the base. A backup before a hole or a quarantine is none."""
    ranges = index.list_ranges(backups)
    for each in ranges:
        if (
            each.chain == chain.id
            and each.last == chain.last_revision
            and each.backups[-1].revision >= chain.base_revision
        ):
            backup = each.backups[-1]
            return ChainBase(backup, sum(name.size_bytes for name in chain.cover if name.last > backup.revision))
    is_whole = chain.runs == ((chain.base_revision, chain.last_revision),)
    return ChainBase(is_restored=is_whole and find_restored_backup(chain, ranges, backups) is not None)


def find_suspect_backup(chain: Chain, backups: Collection[Manifest]) -> Manifest | None:
    """Return the newest backup if it is suspect and was taken during the chain. Another one would be suspect too."""
    newest = max(backups, key=age, default=None)
    if not newest or newest.counts or newest.cluster_id != chain.cluster_id or newest.revision < chain.base_revision:
        return None
    return newest if newest.created_at.timestamp() + BACKUP_TIME_ERROR_S >= chain.beginning.at else None


def name_secret_key(change: Change) -> str:
    """Name the key that opens a written value, or return "". Such a key is on the nodes, and so only in a bundle.

    K3s and RKE2 name their record after the token. The keys of a KMS are not on the nodes, so only its name counts.
    """
    if change.version == 1 and change.key.startswith(b"/bootstrap/"):
        return f"the token of revision {change.create_revision}"
    if not is_encrypted(change.value):
        return ""
    envelope = parse_envelope(change.value[:ENVELOPE_HEAD_BYTES])
    return f"the key {envelope.name} of {envelope.provider}"


def find_backup_reason(
    backup: Manifest | None, setup: ClusterSetup | None, *, backup_auth: str, log_bytes: int, now: float
) -> str:
    """Say why a full backup is needed now, or return "". `backup` is the newest of the chain."""
    if backup is None:
        return NO_BACKUP
    if setup is None:
        return ""
    before, present = (
        {(each.id, frozenset(each.peer_urls), each.learner) for each in members}
        for members in (backup.members, setup.members)
    )
    if before != present:
        return "the list of members has changed"
    if backup_auth and setup.auth and backup_auth != setup.auth:
        return "users or roles have changed"
    age_s = abs(now - backup.created_at.timestamp())  # a backup from the future means that the clock has jumped
    if log_bytes > max(setup.db_in_use_bytes, LOG_BYTES_MIN) and age_s >= OUTGROWN_EVERY_S:
        return "the log has outgrown the database"
    return ""
