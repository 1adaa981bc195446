"""Free space in a cluster's databases: compact, defragment one member after another, disarm the alarm NOSPACE."""

from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from activities.engine.audited import AuditWriter
from quorate.common.errors import DidNotConverge, QuorateError
from quorate.etcd.defragmentation import (
    NOSPACE_ALARM,
    DefragmentedMember,
    SpaceResult,
    check_defragmentation,
    list_nospace_members,
    list_tight_members,
)
from quorate.etcd.members import EtcdStatus, EtcdTarget
from quorate.etcd.membership import LAG_MAX, choose_successor, order_leader_last
from quorate.ports import EtcdClients

BACK_S = 60.0  # for a member to answer again and to catch up
POLL_S = 0.2


@dataclass(frozen=True)
class DatabaseSpace:
    """The databases of one cluster. `pen` records every action in the audit trail."""

    targets: Mapping[str, EtcdTarget]
    etcds: EtcdClients
    pen: Callable[[str], AuditWriter]
    monotonic: Callable[[], float]
    sleep: Callable[[float], None]
    # It takes a revision and whether etcd is full, and returns the revision to compact to, and a warning or "".
    wait_for_log: Callable[[int, bool], tuple[int, str]]

    def look(self) -> dict[str, EtcdStatus]:
        """Return the status of every member that answers. Refusal if a change would be dangerous."""
        with ThreadPoolExecutor(len(self.targets)) as pool:
            found = dict(zip(self.targets, pool.map(self._read_status, self.targets), strict=True))
        seen = {name: each for name, each in found.items() if isinstance(each, EtcdStatus)}
        check_defragmentation(
            seen, {name: str(each) for name, each in found.items() if isinstance(each, QuorateError)}
        )
        return seen

    def make(self, say: Callable[[str], None]) -> SpaceResult:
        """Free space. A member that does not answer is left out and named in the result."""
        seen = self.look()
        first = next(iter(seen))
        with self.etcds.at(self.targets[first]) as etcd:
            revision, warning = self.wait_for_log(etcd.linearizable_revision(), bool(list_nospace_members(seen)))
            if warning:
                say(warning)
            if revision:
                say(f"compact to revision {revision}")
                self.pen(first).record_call(("etcd", "compact", str(revision)), lambda: etcd.compact(revision))
        freed = tuple(self._defragment(name, say) for name in order_leader_last(seen))
        after = self.look()
        disarmed = self._disarm(after, say)
        left = tuple(
            f"{name} does not answer: its database was not changed" for name in self.targets if name not in seen
        )
        return SpaceResult(revision, freed, disarmed, (*left, *list_tight_members(after)))

    def _read_status(self, name: str) -> EtcdStatus | QuorateError:
        try:
            with self.etcds.at(self.targets[name]) as etcd:
                return etcd.look()
        except QuorateError as error:
            return error

    def _defragment(self, name: str, say: Callable[[str], None]) -> DefragmentedMember:
        before = self._back(name)
        if before.leads:
            self._hand_over(name)
        say(f"defragment {name}")
        with self.etcds.at(self.targets[name]) as member:
            self.pen(name).record_call(("etcd", "defrag"), member.defragment)
        return DefragmentedMember(name, before.db_bytes, self._back(name).db_bytes)

    def _hand_over(self, name: str) -> None:
        seen = self.look()
        if other := choose_successor(seen, name):
            id_ = seen[other].member_id
            with self.etcds.at(self.targets[name]) as member:
                self.pen(name).record_call(("etcd", "move-leader", id_), lambda: member.move_leader(id_))

    def _back(self, name: str) -> EtcdStatus:
        """Wait until the member has nearly caught up, before the next one is defragmented."""
        deadline = self.monotonic() + BACK_S
        while True:
            seen = self.look()
            furthest = max(each.raft_applied for each in seen.values())
            if (mine := seen.get(name)) and mine.leader and furthest - mine.raft_applied <= LAG_MAX:
                return mine
            if self.monotonic() > deadline:
                raise DidNotConverge(
                    f"{name} has not caught up within {BACK_S:.0f} s: no other member was defragmented"
                )
            self.sleep(POLL_S)

    def _disarm(self, seen: Mapping[str, EtcdStatus], say: Callable[[str], None]) -> tuple[str, ...]:
        raised = list_nospace_members(seen)
        if not raised:
            return ()
        say("disarm the alarm NOSPACE")
        first = next(iter(seen))
        with self.etcds.at(self.targets[first]) as etcd:
            self.pen(first).record_call(
                ("etcd", "alarm", "disarm", *raised), lambda: str(etcd.disarm(raised, NOSPACE_ALARM))
            )
        names = {each.member_id: name for name, each in seen.items()}
        return tuple(names.get(each, each) for each in raised)
