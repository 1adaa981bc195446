"""Read from the change log which writes a restore has taken back, up to the stop of etcd."""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import islice

from activities.continuous.change_log import ChangeLog
from quorate.continuous.changes import has_only_heartbeats
from quorate.continuous.log_index import BACKUP_TIME_ERROR_S, Chain, LogIndex
from quorate.continuous.moment_survey import LATER_REVISIONS_MAX
from quorate.engine.step_input import ClusterStepInput
from quorate.etcd.data_loss import LossAccount


@dataclass(frozen=True, slots=True)
class LostWrites:
    account: LossAccount = field(default_factory=lambda: LossAccount(0.0))
    late_keys: dict[str, int] = field(default_factory=dict)  # the last revision of each; 0 after a deletion
    last_revision: int = 0  # up to which `late_keys` complete the former keys


def read_lost_writes(log: ChangeLog, task: ClusterStepInput, listed_revision: int) -> Iterator[LostWrites]:
    """Bound the loss, and then add the keys that were written after `listed_revision`.

    The bounds come first, so that a caller has them even if the keys take too long.
    """
    index = log.read_index()
    chain = find_source_chain(index, task)
    if chain is None:
        return
    account = account_chain_loss(log, index, chain, task.snapshot.revision)
    yield LostWrites(account)
    later_chains = index.chains[index.chains.index(chain) + 1 :]
    was_replaced = any(each.base_revision < task.lowest_revision for each in later_chains)
    if was_replaced or not chain.base_revision <= listed_revision < chain.last_revision:
        return
    late_keys = {
        change.key.decode(errors="backslashreplace"): 0 if change.is_deletion else each.revision
        for each in log.read_transactions(chain.id, after=listed_revision, index=index)
        for change in each.changes
    }
    yield LostWrites(account, late_keys, chain.last_revision)


def find_source_chain(index: LogIndex, task: ClusterStepInput) -> Chain | None:
    """Find the chain of the restored data. A later one with the same revisions is that of a wiped cluster."""
    if task.moment and task.moment.moment.chain:
        return index.find_chain(task.moment.moment.chain)
    snapshot = task.snapshot
    if not index.chains or (task.source and task.source.operation):  # kept data is older than its snapshot
        return None
    taken_at = datetime.fromisoformat(snapshot.created_at).timestamp() + BACKUP_TIME_ERROR_S
    own = (
        each
        for each in reversed(index.chains)
        if each.cluster_id == snapshot.cluster_id
        and (each.beginning.at <= taken_at or snapshot.id in each.named_backups)
    )
    return next((each for each in own if each.base_revision <= snapshot.revision <= each.last_revision), None)


def account_chain_loss(log: ChangeLog, index: LogIndex, chain: Chain, revision: int) -> LossAccount:
    if not chain.cover:
        return LossAccount(0.0)
    (last,) = log.read_transactions(chain.id, after=chain.last_revision - 1, index=index)
    account = LossAccount(last.not_before, ended_after=last.not_before, revisions=last.revision - revision)
    for each in islice(log.read_transactions(chain.id, after=revision, index=index), LATER_REVISIONS_MAX):
        account = replace(account, began_after=each.not_before)
        if not has_only_heartbeats(each.changes):
            return replace(account, began_before=each.not_after)
    return account
