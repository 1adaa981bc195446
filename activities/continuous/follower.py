"""The follower of one cluster: it continues the chain in the store, and begins a new one where that ends."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from activities.continuous.backup_keeper import BackupKeeper
from activities.continuous.chain_recorder import ChainRecorder, Outbox
from activities.continuous.event_loop import run_until_first_ends
from activities.continuous.member_rotation import MajorityCheck, MemberRotation
from activities.continuous.member_watch import LONG_BACKLOG, SHORT_BACKLOG, Backlog, MemberWatch, open_backlog
from activities.engine.services import DEFAULT_FOLD_DIRECTORY
from quorate.common.converge import Clock
from quorate.common.errors import Denied, NearQuota, NoSpace, QuorateError, Unreachable
from quorate.continuous.changes import RestoredState
from quorate.continuous.follower_rules import Contradiction, LostSegments, choose_new_history, find_lost_segments
from quorate.continuous.follower_state import ChainEnd, FollowerState
from quorate.continuous.log_records import get_chain_cluster_id
from quorate.continuous.pacing import CONNECTING_AWAKE_S, LoopPace
from quorate.continuous.segment import LogPosition
from quorate.continuous.watch import ClusterHead, HeadReading, WatchedMember, WatchedMembers
from quorate.etcd.members import EtcdTarget

NEXT_MEMBER_S = 0.05
ROUND_S_MIN, ROUND_S_MAX = 0.25, 5.0  # the pause after all members have failed
RETRY_S = 5.0
SHUTDOWN_S = 5.0  # for the store; what it has not taken by then goes to the spool
SNAPSHOT_EVERY_S = 15.0  # at most, from one member
GAPS_KEPT = 10


@dataclass(frozen=True, slots=True)
class NewHistory:
    """The member on which the next chain begins, and why the last one has ended, if there was one."""

    target: EtcdTarget
    contradiction: Contradiction | None


@dataclass(slots=True)
class Follower:
    """The follower of one cluster. `state` begins as the last published one, which has the earlier gaps."""

    targets: tuple[EtcdTarget, ...]
    members: WatchedMembers
    outbox: Outbox
    every_s: float
    take_backup: Callable[[str], Awaitable[None]]
    clock: Clock
    state: FollowerState
    read_restore: Callable[[], RestoredState | None] = lambda: None  # the last one of this daemon
    backlog_directory: Path = DEFAULT_FOLD_DIRECTORY
    loop_pace: LoopPace = field(default_factory=LoopPace)
    keeper: BackupKeeper | None = None  # of the present chain
    watched_member: str = ""
    problem: str = ""
    followed_restore: str = ""  # the last restore at whose base a chain was begun
    chain_without_base: str = ""  # that chain, until the store has its base
    has_spared_leader: bool = False
    snapshot_at: dict[str, float] = field(default_factory=dict)  # by member
    rotation: MemberRotation = field(init=False)

    def __post_init__(self) -> None:
        self.rotation = MemberRotation(self.members, self.targets, self.loop_pace)
        self.followed_restore = self.state.followed_restore

    async def follow(self) -> None:
        """Follow until cancelled, then store or spool all that was received."""
        await asyncio.to_thread(self.outbox.load_spool)
        storing = asyncio.create_task(self.outbox.store_forever())
        try:
            await run_until_first_ends(self._follow_chains(), wait_for_task(storing))
        finally:
            try:
                if self.keeper:
                    with suppress(QuorateError, OSError):  # the next follower reads these revisions again
                        await self.keeper.recorder.seal()
                with suppress(TimeoutError):
                    await asyncio.wait_for(self.outbox.wait_until_stored(), SHUTDOWN_S)
                await self.outbox.spool_segments()
            finally:
                storing.cancel()

    def read_state(self) -> FollowerState:
        now, state, keeper, stored = self.clock.time(), self.state, self.keeper, self.outbox.stored
        if keeper:
            recorder = keeper.recorder
            has_backup = keeper.base.has_moments if keeper.has_looked else state.has_backup
            state = replace(
                state,
                chain=recorder.sealed.chain,
                has_backup=has_backup and not keeper.has_lost_segment,
                cluster_revision=max(recorder.revision, recorder.readings.newest_revision),
                received_revision=recorder.revision,
                complete_at=recorder.find_complete_time() or state.complete_at,
                auth=keeper.auth,
                secret_keys=tuple(sorted(keeper.secret_keys)),
                new_secret_keys=tuple(sorted(keeper.new_secret_keys)),
            )
        if keeper and keeper.base.has_moments and state.gaps and not state.gaps[-1].closed_at:
            state = replace(state, gaps=tuple(replace(gap, closed_at=gap.closed_at or now) for gap in state.gaps))
        self.state = replace(
            state,
            published_at=now,
            stored_revision=stored.revision if stored else state.stored_revision,
            stored_at=stored.not_after if stored else state.stored_at,
            stored_key=self.outbox.stored_key or state.stored_key,
            followed_restore=self.followed_restore,
            unserved_since=self.rotation.unserved_since,
            member=self.watched_member,
            spooled_bytes=self.outbox.spooled_bytes,
            stuck_reason=self.outbox.problem
            or self.problem
            or (keeper.problem if keeper and not state.has_backup else ""),
        )
        return self.state

    async def _follow_chains(self) -> None:
        while True:
            try:
                keeper = self.keeper or await self._resume_chain()
                history = await self._record_chain(keeper) if keeper else await self._watch_members(None)
                if history:
                    await self._begin_chain(history)
                else:
                    await self._leave_chain()
            except (QuorateError, OSError) as error:
                self.problem = str(error)
                await asyncio.sleep(RETRY_S)

    async def _resume_chain(self) -> BackupKeeper | None:
        """Continue after the spool, or else after the newest chain of the store; None if that has ended."""
        if self.outbox.waiting:
            return self._enter_chain(self.outbox.waiting[-1].position, known_at=self.state.complete_at)
        position, known_at, loss = await asyncio.to_thread(self._read_store_end, self.read_state())
        if loss:
            await self._end_damaged_chain(loss)
            return None
        self.outbox.stored = position
        keeper = self._enter_chain(position, known_at=known_at) if position else None
        if keeper:
            self.state = replace(self.state, complete_at=max(self.state.complete_at, known_at))
        return keeper

    def _read_store_end(self, state: FollowerState) -> tuple[LogPosition | None, float, LostSegments | None]:
        """Return the end of the log, a time before which no later revision was written, and what `state` misses."""
        log = self.outbox.open_log()
        index, position = log.read_index(), log.find_position()
        if log.is_unlisted(state.stored_key, index):
            raise Unreachable(f"the store has {state.stored_key}, but does not list it yet")
        if (
            position and index.chains
        ):  # the segments after the position are damaged, or another daemon has just added them
            later = {each.key: "" for each in index.chains[-1].segments if each.last > position.revision}
            index = index.drop_segments(later) if later else index
        loss = None
        if state.chain:
            loss = find_lost_segments(index, (), chain_id=state.chain, stored_revision=state.stored_revision)
        if not position or not position.last_digest:
            return position, position.not_after if position else 0.0, loss
        return position, index.newest.not_before if index.newest else 0.0, loss

    def _enter_chain(self, position: LogPosition, *, known_at: float) -> BackupKeeper:
        if position.chain != self.state.chain:
            self.state = FollowerState(self.state.cluster, chain=position.chain, gaps=self.state.gaps)
        recorder = ChainRecorder(self.outbox, position, known_at, self.every_s, self.clock)
        self.keeper = BackupKeeper(
            recorder,
            self.take_backup,
            self.state.auth,
            frozenset(self.state.secret_keys),
            set(self.state.new_secret_keys),
        )
        return self.keeper

    async def _record_chain(self, keeper: BackupKeeper) -> NewHistory | None:
        """Record until the chain ends. None if the follower has to look for the end of the log again."""
        work: tuple[Coroutine[Any, Any, NewHistory | None], ...] = (
            self._watch_members(keeper),
            keeper.recorder.seal_forever(),
            keeper.keep_restorable(),
            self._record_base(keeper),
        )
        return await run_until_first_ends(*work)

    async def _record_base(self, keeper: BackupKeeper) -> None:
        """Store the base of the chain as soon as the restore admits clients. This never returns."""
        while (chain := keeper.recorder.sealed.chain) == self.chain_without_base:
            restored = self.read_restore()
            if restored and restored.is_admitted and restored.operation == self.followed_restore:
                with suppress(QuorateError):  # the outbox reports a store that takes nothing
                    log = await asyncio.to_thread(self.outbox.open_log)
                    await asyncio.to_thread(log.record_base, chain, restored, now=self.clock.time())
                    await keeper.read_base()
                    self.chain_without_base = ""
                await asyncio.sleep(RETRY_S)
            await asyncio.sleep(NEXT_MEMBER_S)
        await asyncio.sleep(math.inf)

    def _find_new_restore(self) -> RestoredState | None:
        restored = self.read_restore()
        return restored if restored and restored.operation != self.followed_restore else None

    async def _pause_after_round(self, rounds: int) -> None:
        """Pause longer with each round, unless a restore is about to admit clients."""
        for _ in range(min(rounds, int(ROUND_S_MAX / ROUND_S_MIN))):
            await asyncio.sleep(ROUND_S_MIN)
            if (restored := self._find_new_restore()) and restored.is_awaited(self.clock.time()):
                return

    async def _leave_chain(self) -> None:
        if self.keeper:
            await self.keeper.recorder.flush()
            if loss := self.keeper.survey.loss:
                await self._end_damaged_chain(loss)
        self.keeper = None

    async def _end_damaged_chain(self, loss: LostSegments) -> None:
        """Record in the store how far the chain had come, so that every reader sees the gap."""
        state = self.state = replace(self.read_state(), has_backup=False)
        now, log = self.clock.time(), await asyncio.to_thread(self.outbox.open_log)
        if (await asyncio.to_thread(log.read_index)).find_chain(state.chain):
            end = LogPosition(state.chain, get_chain_cluster_id(state.chain), state.stored_revision, chain_hash="")
            await asyncio.to_thread(log.end_chain, end, now=now, reason=loss.reason)
        gap = ChainEnd(state.chain, loss.after_revision, "lost-segment", loss.reason, now)
        self.state = FollowerState(state.cluster, gaps=(*state.gaps, gap)[-GAPS_KEPT:])
        self.keeper = self.outbox.stored = None

    async def _watch_members(self, keeper: BackupKeeper | None) -> NewHistory:
        """Watch one member after another, until the members agree on a history that the chain does not have."""
        dissent: dict[str, tuple[ClusterHead, NewHistory]] = {}
        dissent_since, failures = 0.0, 0
        while self.targets:
            target, began = self.rotation.take_next_target(), self.clock.monotonic()
            self.loop_pace.keep_awake(began + CONNECTING_AWAKE_S)  # each call of a new connection waits for the last
            try:
                head, history = await self._watch_member(target, keeper)
            except QuorateError as error:
                self.problem, head, history = str(error), None, None
                self.rotation.note_question(target, self.clock.time())
            finally:
                was_watched, self.watched_member = bool(self.watched_member), ""
            now = self.clock.monotonic()
            if keeper:
                keeper.recorder.hasten()  # these may be the last writes of the cluster
            if was_watched:
                dissent, failures = {}, 0 if now - began > ROUND_S_MAX else failures
            if not head or not history:
                dissent.pop(target.name, None)
            else:
                if history.contradiction and history.contradiction.cause == "missing-revision":
                    return history
                dissent_since = dissent_since if dissent else now
                dissent[target.name] = head, history
                self.problem = history.contradiction.reason if history.contradiction else self.problem
            heads = {name: each for name, (each, _) in dissent.items()}
            if chosen := choose_new_history(heads, members=len(self.targets), waited_s=now - dissent_since):
                return dissent[chosen][1]
            failures += 1
            rounds, remainder = divmod(failures, len(self.targets))
            await (asyncio.sleep(NEXT_MEMBER_S) if remainder else self._pause_after_round(rounds))
        raise Unreachable("the inventory lists no member")

    async def _watch_member(self, target: EtcdTarget, keeper: BackupKeeper | None) -> tuple[ClusterHead, NewHistory]:
        """Record the member's writes. Return only if it does not continue the chain."""
        self.rotation.note_question(target, self.clock.time())
        async with self.members.connect(target) as member:
            majority = MajorityCheck(self.members, self.targets, target, member)
            await majority.refuse_outvoted_member()
            head = await member.read_head()
            self.rotation.note_answer()
            if keeper is None:
                return head, NewHistory(target, None)
            watch = MemberWatch(
                member, keeper.recorder, keeper, self.rotation, target, partial(self._open_backlog, member, target)
            )
            async with watch.backlog_files:
                await self._prepare_catching_up(watch, head)
                if contradiction := await watch.find_contradiction(head):
                    return head, NewHistory(target, contradiction)
                self.watched_member, self.problem, self.has_spared_leader = target.name, "", False
                contradiction = await run_until_first_ends(watch.record_writes(), majority.wait_until_outvoted())
            return head, NewHistory(target, contradiction)

    async def _prepare_catching_up(self, watch: MemberWatch, head: ClusterHead) -> None:
        """With a backlog, pass the leader over once. Fetch a long one as a snapshot."""
        member, last = watch.member, watch.recorder.revision
        behind = head.revision - last if head.cluster_id == watch.recorder.sealed.cluster_id else 0
        if behind <= SHORT_BACKLOG or not await member.has_revision(last):
            return
        if len(self.targets) > 1 and not self.has_spared_leader and await member.is_leader():
            self.has_spared_leader = True
            raise Unreachable(f"{watch.target.name} leads, so another member is asked for the missing revisions")
        if behind > LONG_BACKLOG:
            try:
                await watch.fetch_backlog(last)
            except (Denied, NearQuota, NoSpace) as error:
                self.outbox.warn(f"a watch reads {behind} revisions, which slows {watch.target.name} down: {error}")

    async def _open_backlog(self, member: WatchedMember, target: EtcdTarget) -> AbstractAsyncContextManager[Backlog]:
        """Wait until the member may be asked for a further snapshot."""
        due_at = self.snapshot_at.get(target.name, -math.inf) + SNAPSHOT_EVERY_S
        await asyncio.sleep(max(0.0, due_at - self.clock.monotonic()))
        self.snapshot_at[target.name] = self.clock.monotonic()
        return open_backlog(member, self.backlog_directory)

    async def _begin_chain(self, history: NewHistory) -> None:
        """End the present chain and begin the next, unless another daemon has gone on meanwhile."""
        reason = history.contradiction.reason if history.contradiction else ""
        log = await asyncio.to_thread(self.outbox.open_log)
        if self.keeper and history.contradiction:
            await self.keeper.recorder.flush()
            own, stored = self.keeper.recorder.sealed, await asyncio.to_thread(log.find_position)
            if stored and (stored.chain != own.chain or stored.revision > own.revision):
                self.keeper = None
                return
            if stored:
                await asyncio.to_thread(log.end_chain, own, now=self.clock.time(), reason=reason)
            gap = ChainEnd(own.chain, own.revision, history.contradiction.cause, reason, self.clock.time())
            if gap.cause == "compacted":
                gap = replace(gap, complete_at=self.read_state().find_recovery_point(gap.found_at))
            self.state, self.keeper = replace(self.read_state(), gaps=(*self.state.gaps, gap)[-GAPS_KEPT:]), None
        async with self.members.connect(history.target) as member:
            asked, now = self.clock.monotonic(), self.clock.time()
            head = await member.read_head()
            reading = HeadReading(asked, self.clock.monotonic(), head.revision)
            restored = self._find_new_restore()
            restored = restored if restored and await begins_at(member, restored.base_revision) else None
        revision, now = (restored.base_revision, min(now, restored.started_at)) if restored else (head.revision, now)
        position = await asyncio.to_thread(
            log.begin_chain, cluster_id=head.cluster_id, revision=revision, now=now, reason=reason
        )
        if restored:
            self.followed_restore, self.chain_without_base = (
                restored.operation,
                position.chain if restored.backup else "",
            )
        self.outbox.stored = position
        self._enter_chain(position, known_at=now).recorder.readings.add_reading(reading)


async def begins_at(member: WatchedMember, revision: int) -> bool:
    """Tell whether the history of a member begins with this revision, as it does after a restore with a bump."""
    return await member.has_revision(revision) and not await member.has_revision(revision - 1)


async def wait_for_task(task: asyncio.Task[None]) -> None:
    """Wait for a task, which goes on if the wait is cancelled."""
    await asyncio.shield(task)
