"""Find segments that the follower has stored, and that the store no longer has.

Without its newest segments, an open chain looks like that of a daemon that stopped earlier. So only the follower can
notice their removal: it remembers the last stored revision, also across a restart. The record of the chain's end has
that revision, so every reader of the store sees the gap.
"""

from collections.abc import Collection
from dataclasses import dataclass, replace

from quorate.backup.catalogue import Manifest
from quorate.continuous.log_index import LogIndex
from quorate.continuous.log_records import get_chain_number


@dataclass(frozen=True, slots=True)
class LostSegments:
    """A loss that ends a chain. The moments up to `after_revision` are not affected."""

    after_revision: int
    reason: str


def find_lost_segments(
    index: LogIndex, backups: Collection[Manifest], *, chain_id: str, stored_revision: int
) -> LostSegments | None:
    """Find what the newest moment of a chain lacks. The store has taken `stored_revision` before it was listed.

    A hole before the newest backup does not count, nor does a chain that has ended or has a successor.
    """
    newest = index.chains[-1] if index.chains else None
    if newest is None or get_chain_number(newest.id) < get_chain_number(chain_id):
        reason = f"the store lacks the chain {chain_id}: it was removed, or `backup.store` has changed"
        return LostSegments(newest.last_revision if newest else 0, reason)
    if newest.id != chain_id or newest.end:
        return None
    own_backups = index.select_backups(newest, backups)
    holes = replace(newest, quarantines=()).list_gaps(own_backups[-1].revision) if own_backups else iter(())
    hole = next(holes, None)
    after, last = (hole.after_revision, hole.next_revision - 1) if hole else (newest.last_revision, stored_revision)
    if after >= last:
        return None
    return LostSegments(after, f"the segments with the revisions {after + 1} to {last} were removed or damaged")
