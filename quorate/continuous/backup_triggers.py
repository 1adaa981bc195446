"""When the follower starts a full backup, beside those of the schedule."""

from collections.abc import Collection
from dataclasses import dataclass

from quorate.backup.catalogue import Manifest
from quorate.continuous.log_index import BACKUP_TIME_ERROR_S, Chain, LogIndex
from quorate.continuous.watch import ClusterSetup

LOG_BYTES_MIN = 256 << 20
OUTGROWN_EVERY_S = 15 * 60.0
FUTILE_EVERY_S = 24 * 3600.0  # while backups succeed and do not count
NO_BACKUP = "the chain has no full backup"


@dataclass(frozen=True, slots=True)
class ChainBase:
    """The backup from which a chain's newest moment is folded, and the stored size of the log after it."""

    backup: Manifest | None = None
    log_bytes: int = 0


def find_chain_base(index: LogIndex, chain: Chain, backups: Collection[Manifest]) -> ChainBase:
    """Find the base. A backup before a hole or a quarantine is none."""
    for each in index.list_ranges(backups):
        if each.chain == chain.id and each.last == chain.last_revision:
            backup = each.backups[-1]
            return ChainBase(backup, sum(name.size_bytes for name in chain.cover if name.last > backup.revision))
    return ChainBase()


def find_suspect_backup(chain: Chain, backups: Collection[Manifest]) -> Manifest | None:
    """Return the newest backup if it is suspect and was taken during the chain. Another one would be suspect too."""
    newest = max(backups, key=lambda each: (each.created_at, each.revision), default=None)
    if not newest or newest.counts or newest.cluster_id != chain.cluster_id or newest.revision < chain.base_revision:
        return None
    return newest if newest.created_at.timestamp() + BACKUP_TIME_ERROR_S >= chain.beginning.at else None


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
