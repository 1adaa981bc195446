"""A follower in a thread, with a real etcd, a real directory store and real full backups."""

import asyncio
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from activities.adapters.etcd.watch import GrpcWatchedMembers
from activities.adapters.stores.directory_store import DirectoryStore
from activities.continuous.chain_recorder import Outbox
from activities.continuous.change_log import ChangeLog
from activities.continuous.event_loop import PacedLoop
from activities.continuous.follower import Follower
from activities.continuous.spool import Spool
from activities.links import MeasuredLinks
from quorate.common.converge import Heartbeat
from quorate.common.errors import Unreachable
from quorate.common.link import Link
from quorate.continuous.changes import Transaction
from quorate.continuous.follower_state import FollowerState
from quorate.continuous.pacing import PAUSE_S_MAX, LoopPace
from quorate.etcd.members import EtcdTarget
from quorate.ports import ObjectStore, StoredObject
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.backup_steps import BackupRun
from tests.support.continuous.change_log import build_change_log
from tests.support.etcd.etcd_processes import ETCD_CLIENTS, EtcdCluster
from tests.support.waiting import wait_until

CLUSTER = "demo"


@dataclass
class UnsteadyStore:
    """A store that can be away, hang, or store an object and lose its answer."""

    store: ObjectStore
    is_away: bool = False
    answers_to_lose: int = 0
    answers: threading.Event = field(default_factory=threading.Event)

    def __post_init__(self) -> None:
        self.answers.set()

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        self.answers.wait(120)
        stored: StoredObject = self.__getattr__("put")(key, chunks, tick)
        if self.answers_to_lose:
            self.answers_to_lose -= 1
            raise Unreachable("the connection was reset")
        return stored

    def __getattr__(self, name: str) -> Any:
        if self.is_away:
            raise Unreachable("the store is away")
        return getattr(self.store, name)


@dataclass
class JumpingClock:
    offset_s: float = 0.0

    def time(self) -> float:
        return time.time() + self.offset_s

    def monotonic(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float, /) -> None:
        time.sleep(seconds)


@dataclass
class ObservedMembers:
    """Real connections, on which a test can act just before a watch begins."""

    inner: Any  # all members, or one of them
    before_watch: Callable[[int], None]

    def find_link(self, _target):
        return Link()

    @asynccontextmanager
    async def connect(self, target: EtcdTarget) -> AsyncIterator[Any]:
        async with self.inner.connect(target) as member:
            yield replace(self, inner=member)

    def watch(self, start_revision: int, *, fragments: bool = True) -> Any:
        self.before_watch(start_revision)
        return self.inner.watch(start_revision, fragments=fragments)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.inner, name)


class FollowedCluster:
    """`state` is the last one of the follower, and `backup_reasons` say why it asked for each backup."""

    def __init__(self, etcd: EtcdCluster, folder: Path) -> None:
        (folder / "store").mkdir()
        self.targets: tuple[EtcdTarget, ...] = tuple(each.target for each in etcd.members)
        self.folder, self.key, self.clock = folder, AgeKeyFile(folder), JumpingClock()
        self.store: Any = UnsteadyStore(DirectoryStore(str(folder / "store"), folder))
        self.log: ChangeLog = build_change_log(self.store, CLUSTER, self.key)
        self.links = MeasuredLinks()
        self.spool = Spool(folder / "spool", 1 << 30)
        self.tunnels: Any = None
        self.state = FollowerState(CLUSTER)
        self.backup_reasons: list[str] = []
        self.warnings: list[str] = []
        self.before_watch: Callable[[int], None] = lambda _: None  # gets the first revision of each watch

    @contextmanager
    def follow(self, *, every_s: float = 0.1) -> Iterator[None]:
        stop, pace = threading.Event(), LoopPace(PAUSE_S_MAX)  # as in a large fleet

        async def run_follower() -> None:
            outbox = Outbox(lambda: self.log, self.spool, self.warnings.append, self.links)
            members = ObservedMembers(GrpcWatchedMembers(ETCD_CLIENTS, self.tunnels), self.before_watch)
            follower = Follower(
                self.targets, members, outbox, every_s, self.take_backup, self.clock, self.state, loop_pace=pace
            )
            task = asyncio.create_task(follower.follow())
            while not stop.is_set() and not task.done():
                self.state = follower.read_state()
                await asyncio.sleep(0.02)
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task
            self.state = follower.read_state()

        def run_loop() -> None:
            with asyncio.Runner(loop_factory=lambda: PacedLoop(pace)) as runner:
                runner.run(run_follower())

        thread = threading.Thread(target=run_loop)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()

    async def take_backup(self, reason: str, accepted: str = "") -> None:
        self.backup_reasons.append(reason)
        clock: Any = self.clock
        direct = tuple(replace(each, through=None) for each in self.targets)
        run = BackupRun(ETCD_CLIENTS, self.store, direct, {}, CLUSTER, clock=clock, accepted=accepted)
        run.recipients, run.identities = (self.key.recipient,), (self.key.reference,)
        await asyncio.to_thread(run.carry_out)

    def wait_for_backup(self, gaps: int = 0) -> None:
        wait_until(lambda: self.state.has_backup and len(self.state.gaps) == gaps and not self.state.stuck_reason, 60)

    def wait_until_stored(self, revision: int) -> None:
        wait_until(lambda: self.state.stored_revision == revision, 60)

    def read_transactions(self, chain_number: int = -1) -> list[Transaction]:
        chain = self.log.read_index().chains[chain_number]
        return list(self.log.read_transactions(chain.id, after=chain.base_revision))

    def read_journal(self, chain_number: int = -1) -> dict[int, dict[bytes, bytes | None]]:
        """Read a chain in the form of a writer's journal."""
        return {
            each.revision: {change.key: None if change.is_deletion else change.value for change in each.changes}
            for each in self.read_transactions(chain_number)
        }
