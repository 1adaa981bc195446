"""Read from the change log which keys with a lease have changed since the source of a restore."""

import time
from collections.abc import Callable, Iterator
from contextlib import suppress

from activities.continuous.change_log import ChangeLog
from quorate.cluster.state import ClusterState
from quorate.continuous.leased_keys import LeasedKeyTally, describe_unknown_leases, list_leased_prefixes
from quorate.errors import QuorateError
from quorate.inventory.models import Cluster
from quorate.kubernetes.storage_names import REGISTRY_PREFIX

READ_S = 5.0  # a plan does not wait for a long log; it calls the rest unknown


def warn_of_leased_keys(
    settings: Cluster, seen: ClusterState, revision: int, open_log: Callable[[], ChangeLog]
) -> Iterator[str]:
    """Name the keys, or say that they are unknown. `revision` is that of the source, or 0 if that is unknown."""
    own = [each for each in seen.manifests if each.cluster_id in seen.related() or not seen.related()]
    backup = max((each for each in own if each.revision <= revision), key=lambda each: each.revision, default=None)
    counted = backup or next(reversed(own), None)
    prefixes = list_leased_prefixes(counted)
    has_objects = bool(counted and any(each.startswith(REGISTRY_PREFIX) for each in counted.live))
    if (has_objects or settings.kubernetes or settings.control_plane) and not prefixes:
        return
    read_revision, changes = revision, ""
    if backup and settings.backup.continuous and not seen.store_error:
        tally = LeasedKeyTally(backup, revision)
        read_revision = max(revision, read_log(open_log, tally))
        changes = tally.describe_changes()
    # Without a quorum, writes may have followed the last one that anybody has seen.
    is_whole = read_revision >= seen.high_water() and revision and seen.has_quorum
    if changes:
        yield changes + ("" if is_whole else f"; changes after revision {read_revision} are unknown")
    elif not is_whole:
        yield describe_unknown_leases(read_revision)


def read_log(open_log: Callable[[], ChangeLog], tally: LeasedKeyTally) -> int:
    """Read up to the first gap, and return the last revision that was read."""
    reached, until = tally.backup.revision, time.monotonic() + READ_S
    with suppress(QuorateError):
        log = open_log()
        index = log.read_index()
        if all(chain.last_revision <= tally.source_revision for chain in index.chains):
            return reached
        for chain in index.chains:
            if last := next((last for after, last in chain.runs if after <= reached < last), 0):
                for transaction in log.read_transactions(chain.id, after=reached, until=last, index=index):
                    tally.add_transaction(transaction)
                    reached = transaction.revision
                    if time.monotonic() > until:
                        return reached
    return reached
