"""A member's files during an operation: claimed, staged, swapped, put back. The file names are the whole state."""

import shlex
from collections.abc import Mapping
from dataclasses import dataclass

from quorate.common.converge import RemainingActs
from quorate.common.errors import Refusal
from quorate.etcd.consistency_checks import is_checksum
from quorate.node.data.directory_swap import SELINUX_FILE, DirectoryOwnership, DirectorySwap
from quorate.node.data.free_space import (
    RESERVE_BYTES,
    WAL_BYTES,
    IncomingFile,
    build_space_check,
    compute_staging_bytes,
    require_free_space,
)
from quorate.node.facts.probe import NodeState, Probe
from quorate.remote.command import Command
from quorate.remote.disk_sync import (
    add_early_sync,
    build_rename_command,
    build_tree_sync,
    build_write_command,
    get_parent,
)

CACHE_WARM_UP_S = 10


@dataclass(frozen=True, slots=True)
class NodeClaim:
    """The claim of a node by one operation at a time. A probe that carries a ticket makes the claim."""

    lock_dir: str
    cluster: str
    operation: str

    @property
    def file(self) -> str:
        return f"{self.lock_dir}/{self.cluster}/claim"

    @property
    def home(self) -> str:
        """Directory on the node for the operation's files; they must outlive the daemon."""
        return f"{self.lock_dir}/{self.cluster}/{self.operation}"

    @property
    def released(self) -> str:
        return f"{self.home}/released"

    def look(self) -> Probe:
        return Probe(paths=(self.file, self.home, self.released))

    def hold(self, seen: NodeState, _waited_s: float) -> tuple[Command, ...]:
        """Create the operation's directory. The probe has written the claim."""
        return () if self.home in seen.paths else (Command(("install", "-d", "-m", "0700", self.home)),)

    def release(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Rename the claim. The renamed file refuses every attempt that is older than this one."""
        claimed, released = seen.has(self.file, self.released)
        if not claimed or released:
            return ()
        return (*self.hold(seen, waited_s), build_rename_command(self.file, self.released))


@dataclass(frozen=True, slots=True)
class OperationFiles:
    """Small files that an operation writes to its home on a node, by name. Each is written atomically."""

    home: str
    texts: tuple[tuple[str, str], ...] = ()

    def look(self) -> Probe:
        return Probe(paths=tuple(f"{self.home}/{name}" for name, _ in self.texts))

    def write(self, seen: NodeState) -> tuple[Command, ...]:
        missing = [(path, text) for name, text in self.texts if (path := f"{self.home}/{name}") not in seen.paths]
        return tuple(build_write_command(path, text, (f"!{path}",)) for path, text in missing)


@dataclass(frozen=True, slots=True)
class RestoreCommand:
    """The command that restores a member; the same on every node except for name and URLs."""

    tool: str
    name: str
    peer_urls: tuple[str, ...]
    initial_cluster: str
    token: str
    bump: int
    size_bytes: int  # of the snapshot, including its trailer
    db_sha256: str  # the checksum in the trailer
    db: DirectoryOwnership
    wal: DirectoryOwnership | None = None  # if the WAL has its own directory
    additions: tuple[Command, ...] = ()  # they add a distribution's own files to the built data directory
    is_examined: bool = False  # Quorate has checked every page and record of the snapshot

    def argv(self, snapshot: str, target: str, wal: str) -> tuple[str, ...]:
        bump = ("--bump-revision", str(self.bump), "--mark-compacted") if self.bump else ()
        return (
            self.tool,
            "snapshot",
            "restore",
            snapshot,
            f"--name={self.name}",
            f"--initial-cluster={self.initial_cluster}",
            f"--initial-cluster-token={self.token}",
            f"--initial-advertise-peer-urls={','.join(self.peer_urls)}",
            f"--data-dir={target}",
            *((f"--wal-dir={wal}",) if wal else ()),
            *bump,
        )

    @property
    def looks(self) -> tuple[DirectoryOwnership, ...]:
        """Ownership of each directory that is swapped, in the order of the swaps."""
        return (self.wal, self.db) if self.wal else (self.db,)


@dataclass(frozen=True, slots=True)
class DataDir:
    """The names of one generation of a member's data.

    A mount point cannot be renamed: there, `live` is the `member` directory in it, and the other names are inside the
    mount point too. A WAL in its own directory is swapped before the database; each stays on its own filesystem.
    """

    live: str
    operation: str
    home: str
    generation: int = 1
    mounted: bool = False
    wal_dir: str = ""

    @property
    def db(self) -> DirectorySwap:
        return DirectorySwap(self.live, self.operation, self.generation, "member" if self.mounted else "")

    @property
    def wal(self) -> DirectorySwap | None:
        """The swap of the WAL directory; None if it lies inside the data that is swapped anyway."""
        apart = self.wal_dir and not is_inside(self.wal_dir, self.live)
        return DirectorySwap(self.wal_dir, self.operation, self.generation) if apart else None

    @property
    def swapped(self) -> tuple[DirectorySwap, ...]:
        return (self.wal, self.db) if self.wal else (self.db,)

    @property
    def folders(self) -> tuple[str, ...]:
        """Directories that contain the names; a rename is durable once they are synced."""
        return tuple(dict.fromkeys(get_parent(each.live) for each in self.swapped))

    @property
    def staged(self) -> str:
        return self.db.staged

    @property
    def member(self) -> str:
        """The staged directory that etcd calls `member`."""
        return self.staged if self.mounted else f"{self.staged}/member"

    @property
    def log(self) -> str:
        """Path of the staged WAL, if it is not in the default place."""
        return self.wal.staged if self.wal else self.wal_dir.replace(self.live, self.staged, 1)

    @property
    def part(self) -> str:
        return self.db.part

    @property
    def built_database(self) -> str:
        """The database file that the restore tool writes."""
        return f"{self.part}/member/snap/db"

    @property
    def live_database(self) -> str:
        return f"{self.live}/snap/db" if self.mounted else f"{self.live}/member/snap/db"

    @property
    def kept(self) -> str:
        return self.db.kept

    @property
    def arrivals(self) -> str:
        """Directory for incoming snapshots, so that one removal cleans up after all attempts."""
        return f"{self.staged}.arriving.part"

    @property
    def snapshot(self) -> str:
        return f"{self.arrivals}/snapshot"

    @property
    def digest(self) -> str:
        """File with the checksum of the staged database, or with the restore tool's status of it."""
        return f"{self.home}/staged-g{self.generation}.json"

    @property
    def pair(self) -> str:
        """File with the inodes of WAL and database that belong together.

        Renames keep inodes, and Quorate must not put files of its own into etcd's directories.
        """
        return f"{self.home}/pair-g{self.generation}"

    def look(self) -> Probe:
        paths = tuple(path for each in self.swapped for path in each.names)
        return self.look_for_pair() | Probe(
            paths=(*paths, self.live_database, self.arrivals, self.snapshot, self.digest, SELINUX_FILE),
            texts=(self.digest,),
        )

    def look_for_pair(self) -> Probe:
        """Look for the pair before a start; nothing to look for if there is only one directory."""
        paths = tuple(path for each in self.swapped for path in (each.live, each.kept))
        return Probe(paths=paths, texts=(self.pair,)) if self.wal else Probe()

    def look_for_room(self) -> Probe:
        """Look at the free space that staging needs."""
        return Probe(spaces=tuple(get_parent(each.live) for each in self.swapped))

    def get_incoming(self, size_bytes: int) -> IncomingFile:
        needed_bytes = compute_staging_bytes(size_bytes)
        return IncomingFile(self.arrivals, get_parent(self.live), size_bytes, needed_bytes, (f"!{self.staged}",))

    def needs_snapshot(self, seen: NodeState, size_bytes: int) -> bool:
        """Tell whether the snapshot must be sent: it is neither staged nor complete.

        An unfinished transfer has no final name.
        """
        staged, live_again = seen.has(self.staged, self.kept)
        there = seen.paths.get(self.snapshot)
        done = staged or live_again or self.restored(seen)
        if done or (there and there.size_bytes == size_bytes):
            return False
        incoming = self.get_incoming(size_bytes)
        self._room(seen, incoming.needed_bytes - incoming.count_received_bytes(seen))
        return True

    def restored(self, seen: NodeState) -> bool:
        """Tell whether the snapshot was restored: the same command removes the arrivals, and only after success."""
        part, arrivals = seen.has(self.part, self.arrivals)
        return part and not arrivals

    def arrived(self, arriving: str) -> Command:
        return Command(("mv", "-T", arriving, self.snapshot), given=(arriving, f"!{self.staged}"))

    def name_snapshot(self, seen: NodeState, size_bytes: int) -> tuple[Command, ...]:
        """Give the snapshot its final name after a complete transfer. `seen` may be from before the transfer."""
        return (self.arrived(self.get_incoming(size_bytes).path),) if self.needs_snapshot(seen, size_bytes) else ()

    def stage(self, restored: RestoreCommand, seen: NodeState) -> RemainingActs[Command]:
        """Check the snapshot, restore it beside the live data, sync it, and give it its final name last."""
        if all(seen.has(self.digest, *(each.staged for each in self.swapped))):
            dressed = zip(self.swapped, restored.looks, strict=True)
            return tuple(act for each, looks in dressed for act in each.unlike(looks, seen))
        if self.kept in seen.paths:
            raise Refusal(f"cannot stage {self.live}: {self.kept} exists, so the data was already swapped")
        finish = self._finish(restored, seen)
        if self.restored(seen):
            return finish
        self._room(seen, compute_staging_bytes(restored.size_bytes, arrived=True))
        return *self._restore(restored), *finish

    def _restore(self, restored: RestoreCommand) -> tuple[Command, ...]:
        given = (self.snapshot, f"!{self.staged}")
        argv = add_early_sync(restored.argv(self.snapshot, self.part, self.wal_part()), self.built_database)
        parts = shlex.join(each.part for each in self.swapped)
        script = f'"$@" && exec rm -rf "$0"; c=$?; rm -rf {parts}; exit $c'
        needed = {get_parent(each.live): WAL_BYTES + RESERVE_BYTES for each in self.swapped}
        needed[get_parent(self.live)] = compute_staging_bytes(restored.size_bytes, arrived=True)
        return (
            build_trailer_check(self.snapshot, restored.db_sha256, given),
            Command(("rm", "-rf", *(each.part for each in self.swapped)), given=given),
            *(build_space_check(size_bytes, directory, given) for directory, size_bytes in needed.items()),
            Command(("sh", "-c", script, self.arrivals, *argv), given=given),
        )

    def _room(self, seen: NodeState, needed_bytes: int) -> None:
        """Raise NoSpace before anything is written."""
        for each in self.swapped:
            needed = needed_bytes if each == self.db else WAL_BYTES + RESERVE_BYTES
            require_free_space(seen.spaces.get(get_parent(each.live)), needed, each.live)

    def wal_part(self) -> str:
        """Path for building the staged WAL, if the tool that writes it needs to be told; else ""."""
        if not self.wal_dir or self.wal:
            return self.wal.part if self.wal else ""
        return self.wal_dir.replace(self.live, self.db.built, 1)

    def _finish(self, restored: RestoreCommand, seen: NodeState) -> tuple[Command, ...]:
        digest = build_digest_command(
            restored.tool, self.built_database, self.digest, is_examined=restored.is_examined
        )
        finish = self.finished(restored.db, restored.wal, seen, (digest,))
        return *restored.additions, *finish

    def finished(
        self,
        db: DirectoryOwnership,
        wal: DirectoryOwnership | None,
        seen: NodeState,
        extra_commands: tuple[Command, ...] = (),
    ) -> tuple[Command, ...]:
        """Sync the built data and rename it. The database comes last: its name means that everything is staged."""
        return (
            *(self._finish_wal(self.wal, wal, seen) if self.wal and wal else ()),
            *self.db.dressed(db, seen),
            *extra_commands,
            build_tree_sync(self.part, self.home),
            *self.db.named(),
        )

    def _finish_wal(self, wal: DirectorySwap, looks: DirectoryOwnership, seen: NodeState) -> tuple[Command, ...]:
        if wal.staged in seen.paths:
            return ()
        script = 'stat -c %i -- "$2" "$3" > "$1"'
        together = Command(("sh", "-c", script, "pair", self.pair, wal.part, self.db.built), given=(wal.part,))
        return (*wal.dressed(looks, seen), together, build_tree_sync(wal.part, self.home), *wal.named())

    def warm(self) -> Command:
        """Read the staged database once more, because a full memory may have evicted it from the page cache."""
        return build_cache_warm_up(f"{self.member}/snap/db")

    def discard(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Remove what this operation built and no etcd has run on; only this operation's own names are removed."""
        for each in self.swapped:
            if each.kept in seen.paths:
                raise Refusal(f"will not remove {each.staged}: the previous data is still at {each.kept}")
        ours = (*(path for each in reversed(self.swapped) for path in (each.staged, each.part)), self.arrivals)
        leftovers = tuple(path for path in (*ours, self.digest, self.pair) if path in seen.paths)
        return (Command(("rm", "-rf", *leftovers)),) if leftovers else ()

    def swap(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Swap the WAL before the database, each by its own renames."""
        return tuple(act for each in self.swapped for act in each.swap(seen))

    def set_aside(self, seen: NodeState) -> tuple[Command, ...]:
        """Give the live data the kept name, and leave its place empty until a join has new data."""
        return tuple(act for each in self.swapped for act in each.set_aside(seen))

    def has_new_data(self, seen: NodeState) -> bool:
        """Tell whether new data is staged or in its place. A directory that somebody has created again is none."""
        is_named = all(each.staged in seen.paths or all(seen.has(each.kept, each.live)) for each in self.swapped)
        return is_named and any(seen.has(self.staged, self.live_database))

    def withdraw(self, seen: NodeState) -> tuple[Command, ...]:
        """Take the data of a removed learner out of its place, and remove what its join has not finished."""
        parts = tuple(each.part for each in self.swapped if each.part in seen.paths)
        renames = (act for each in reversed(self.swapped) for act in each.withdraw(seen))
        return *renames, *((Command(("rm", "-rf", *parts)),) if parts else ())

    def put_back(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Undo a swap from wherever it stopped, in reverse order."""
        return tuple(act for each in reversed(self.swapped) for act in each.put_back(seen))

    def require_surveyed_data(self, seen: NodeState, inode: str) -> None:
        """Raise Refusal if the data that the plan has seen is gone. `inode` is "" if the plan has seen none."""
        there = seen.paths.get(self.kept) or seen.paths.get(self.live)
        if inode and (there is None or there.inode != inode):
            raise Refusal(f"{self.live} is no longer the directory that the plan has seen: is its disk mounted?")

    def require_swapped(self, seen: NodeState, *, has_database: bool = False) -> None:
        """Raise Refusal unless the live data is this operation's. On other data, etcd may start a second cluster."""
        is_empty = has_database and self.live_database not in seen.paths
        for each in self.swapped:
            if is_empty or seen.has(each.live, each.staged, each.kept) != (True, False, True):
                raise Refusal(
                    f"will not start etcd: nothing shows that {each.live} has the new data. If its disk is not "
                    "mounted, mount it"
                )

    def require_own_names(self, seen: NodeState, *, has_started: bool) -> None:
        """Raise Refusal if data was staged here and is not visible, so that it may still be live on its disk.

        Once etcd was free to start, it may have created the live directory beneath a missing mount.
        """
        for each in self.swapped:
            live, staged, kept = seen.has(each.live, each.staged, each.kept)
            if self.digest in seen.paths and not (staged or kept) and (has_started or not live):
                raise Refusal(
                    f"neither {each.kept} nor {each.staged} exists. If their disk is not mounted, mount it. If it "
                    f"is lost, remove {self.digest}"
                )

    def check_pair(self, seen: NodeState, *, restored: bool) -> None:
        """Raise Refusal unless WAL and database are both restored, or both are not.

        With another member's WAL etcd replays entries that were never in the snapshot, and reports no error.
        """
        staged = seen.texts.get(self.pair, "").split()
        if not self.wal or not (staged or restored):
            return
        lives = [seen.paths.get(each.live) for each in self.swapped]
        inodes = [there.inode if there else "" for there in lives]
        half_way = any(each.kept in seen.paths for each in self.swapped)
        if inodes == staged if restored else not (half_way or set(inodes) & set(staged)):
            return
        description = ", ".join(
            f"{each.live} is {'missing' if not inode else 'restored' if inode in staged else 'the previous one'}"
            for each, inode in zip(self.swapped, inodes, strict=True)
        )
        raise Refusal(
            f"will not start etcd: its write-ahead log and its database do not belong together: {description}"
        )


def build_cache_warm_up(database: str) -> Command:
    """Read a database into the page cache. The time is limited, because a slow disk is no reason to fail."""
    argv = ("sh", "-c", f'timeout {CACHE_WARM_UP_S} cat "$0" >/dev/null; true', database)
    return Command(argv, given=(database,), silence_s=CACHE_WARM_UP_S)


def build_trailer_check(snapshot: str, db_sha256: str, given: tuple[str, ...] = ()) -> Command:
    """Check the checksum at the end of a snapshot. The restore tool checks the content against it."""
    same = f'test "$(tail -c 32 "$1" | od -An -v -tx1 | tr -d " \\n")" = {db_sha256}'
    return Command(("sh", "-c", same, "trailer", snapshot), given=given)


def is_inside(path: str, directory: str) -> bool:
    return path.startswith(f"{directory}/")


# The digest of a staged database, by which the nodes are compared: a checksum of its bytes, or its status.
# `snapshot status` decodes every record, which takes eight times as long as a checksum. Quorate has done that already
# for an examined snapshot, and the restore tool proves by the sha256 that it has got the same bytes.

# `snapshot status` copies every value, in one thread. With Go's defaults, collecting the copies costs the most.
STATUS_SETTINGS = "GOMAXPROCS=1 GOGC=200"
_STATUS = f'{STATUS_SETTINGS} "$1" snapshot status "$2" --write-out=json'
# `dd` skips the two meta pages: they count the commits of the restore tool, which also commits by a timer.
# Before coreutils 9, `cksum` is slower than the status. It then has no `-a` either.
_CHECKSUM = '{ dd bs=8192 skip=1 count=0 && cksum -a crc; } < "$2" 2>/dev/null'


def build_digest_command(tool: str, database: str, digest: str, *, is_examined: bool) -> Command:
    """Write the digest of a database to a file. A failed command leaves an earlier digest as it is."""
    measure = f"{_CHECKSUM} || {_STATUS}" if is_examined else _STATUS
    script = f'd=$({measure}) && echo "$d" > "$3"'
    return Command(("sh", "-c", script, "status", tool, database, digest))


def list_undecided_nodes(digests: Mapping[str, str]) -> tuple[str, ...]:
    """List the nodes whose status is needed too. Equal bytes prove equal content, but other bytes prove nothing."""
    if len(set(digests.values())) == 1:
        return ()
    return tuple(name for name, digest in digests.items() if is_checksum(digest))
