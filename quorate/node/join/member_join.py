"""Run a new member's etcd once on an empty directory beside the live data, until it has joined the cluster.

An etcd without a WAL reads the members of the cluster from its flags; one with a WAL does not. So the flags for this
one start go to a transient unit, and the operator's unit or manifest is never edited. This etcd listens for peers at
the member's usual address and for clients on loopback only, so that no client reads half a database.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace

from quorate.common.converge import RemainingActs, Wait
from quorate.common.errors import BadInput, CommandFailed, Refusal
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.data.data_directory import DataDir
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.data.free_space import build_space_check, compute_staging_bytes
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.programs.temporary_etcd import (
    CLIENT_PORT,
    OUTPUT_TO_FILE,
    PEER_PORT,
    build_unit_start,
    choose_etcd_program,
    describe_missing_etcd,
    find_etcd_program,
    get_etcd_user,
    is_login_unknown,
    list_client_tls_flags,
)
from quorate.node.supervision.process_kind import build_journal_command
from quorate.node.supervision.supervised_processes import build_process_probe
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_write_command, get_parent

POLL_S = 0.2
COPIED_FLAGS = (
    "listen-peer-urls",
    "advertise-client-urls",
    "quota-backend-bytes",
    "heartbeat-interval",
    "election-timeout",
    "cipher-suites",
    "tls-min-version",
    "tls-max-version",
)
PEER_TLS_FLAGS = (
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "client-cert-auth",
    "auto-tls",
    "crl-file",
    "allowed-cn",
    "allowed-hostname",
    "client-cert-file",
    "client-key-file",
)
PEER_TLS_SECTION = "peer-transport-security"  # the section with the same settings in a configuration file
PEER_FLAG_NAMES = {"allowed-cn": "peer-cert-allowed-cn", "allowed-hostname": "peer-cert-allowed-hostname"}


@dataclass(frozen=True, slots=True)
class JoiningEtcd:
    """Program, account and flags of the joining etcd; `process` is the member's usual one, which must not run."""

    process: str
    binary: str  # a path; or IMAGE_ETCD, which the node gets for the operation
    user: str
    flags: tuple[str, ...]

    def keep_members(self, names: Collection[str]) -> JoiningEtcd:
        """Name only these members. etcd does not join unless its list is that of the cluster."""

        def narrow(word: str) -> str:
            flag, _, entries = word.partition("=")
            kept = (each for each in entries.split(",") if each.partition("=")[0] in names)
            return f"{flag}={','.join(kept)}" if flag == "--initial-cluster" else word

        return replace(self, flags=tuple(map(narrow, self.flags)))


@dataclass(frozen=True, slots=True)
class MemberJoin:
    """One join by one operation. The data that it creates gets the name of staged data."""

    joiner: JoiningEtcd
    operation: str
    data: DataDir
    db: DirectoryOwnership
    wal: DirectoryOwnership | None
    size_bytes: int  # of the database that the other members send

    @property
    def unit(self) -> str:
        return f"quorate-join-{self.operation}.service"

    @property
    def trial(self) -> MemberJoinTrial:
        joiner, directory = self.joiner, f"{self.data.staged}.trial.part"
        return MemberJoinTrial(joiner.binary, joiner.user, joiner.flags, self.operation, directory, self.db)

    def look(self) -> Probe:
        return (
            self.data.look()
            | Probe(units=(self.unit,), receiver=self.data.part)
            | build_process_probe(self.joiner.process)
        )

    def join(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Run etcd until it has the data of the cluster, stop it, and give its data the staged name.

        It is not waited for once it has the leader's database. It would index all keys, which its usual start does
        again, and wait 7 s for an entry of its own that this database already contains.
        """
        data, unit = self.data, seen.units.get(self.unit, UnitState(self.unit))
        if data.has_new_data(seen):
            return self.forget(seen)  # etcd may have died after it had received the data
        if not seen.units.get(self.joiner.process, UnitState(self.joiner.process)).gone:
            raise Refusal(f"{self.joiner.process} runs, and would write to the directory of the new member")
        if data.wal and data.wal.staged in seen.paths:
            return data.finished(self.db, self.wal, seen)
        if unit.state == "failed":
            raise CommandFailed(f"{self.joiner.binary} could not join the cluster with an empty directory")
        if unit.gone:
            return (*self._rooms(), *self._empty(seen), self._run())
        if unit.state != "active" and not seen.has_received:
            return Wait("etcd joins the cluster and receives its data", POLL_S)
        return Command(("systemctl", "stop", self.unit)), *data.finished(self.db, self.wal, seen)

    def undo(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Stop the joining etcd, and remove its copy of the data."""
        return self.stop(seen) or self.data.discard(seen, waited_s)

    def stop(self, seen: NodeState) -> tuple[Command, ...]:
        if not seen.units.get(self.unit, UnitState(self.unit)).gone:
            return (Command(("systemctl", "stop", self.unit)),)
        return self.forget(seen)

    def checks(self) -> tuple[Command, ...]:
        """Check, before anything is stopped, that there is room for database and WAL and that the program runs."""
        return (*self._rooms(), Command((self.joiner.binary, "--version")))

    def forget(self, seen: NodeState) -> tuple[Command, ...]:
        """Reset the unit if it has failed. Otherwise systemd keeps it, and no other attempt can start."""
        failed = seen.units.get(self.unit, UnitState(self.unit)).state == "failed"
        return (Command(("systemctl", "reset-failed", self.unit)),) if failed else ()

    def journal(self) -> Command:
        return build_journal_command(self.unit)

    def _rooms(self) -> Iterator[Command]:
        needed = compute_staging_bytes(self.size_bytes, arrived=True)
        yield from (
            build_space_check(needed, get_parent(each.live), given=(f"!{each.staged}",)) for each in self.data.swapped
        )

    def _empty(self, seen: NodeState) -> Iterator[Command]:
        """Create the directories. One that an earlier attempt has used is continued: its WAL knows the cluster."""
        for each, looks in zip(self.data.swapped, (self.wal, self.db) if self.wal else (self.db,), strict=True):
            if each.part not in seen.paths and looks:
                user, _, group = looks.owner.partition(":")
                make = ("install", "-d", "-m", "0700", "-o", user, "-g", group, each.part)
                yield Command(make, given=(f"!{each.staged}",))

    def _run(self) -> Command:
        """Start etcd without waiting and without systemd's start timeout: a large database takes long to transfer."""
        log = self.data.wal_part()
        where = (f"--data-dir={self.data.part}", *((f"--wal-dir={log}",) if log else ()))
        properties = ("--property=Type=notify", "--property=TimeoutStartSec=infinity")
        run = build_unit_start("--no-block", f"--unit={self.unit}", *properties, user=self.joiner.user)
        return Command((*run, self.joiner.binary, *where, *self.joiner.flags), given=(self.data.part,))


def build_joining_etcd(
    settings: Cluster, member: Member, node: NodeState, others: Mapping[str, tuple[str, ...]]
) -> JoiningEtcd:
    """Build it from unit or manifest; raise BadInput if the node has no etcd program and can get none.

    `others` are the peer URLs of the present members, by name.
    """
    unit = node.units.get(settings.etcd.process, UnitState(settings.etcd.process))
    binary = find_etcd_program(settings, node) if settings.distribution else choose_etcd_program(settings, node)
    if not binary:
        raise BadInput(describe_missing_etcd(settings, member.name, node))
    if is_login_unknown(settings, member, unit):
        raise BadInput(
            f"the certificates of etcd on {member.name} are unknown, so it would serve the data without a login "
            f"while it joins; write them into the flags of {settings.etcd.process}"
        )
    flags = tuple(list_join_flags(member, unit.host_flags, others))
    return JoiningEtcd(settings.etcd.process, binary, get_etcd_user(settings, node), flags)


def list_join_flags(member: Member, flags: Mapping[str, str], others: Mapping[str, tuple[str, ...]]) -> Iterator[str]:
    """List the member's usual flags, with those of a first start added and with clients restricted to loopback."""
    tls = list_client_tls_flags(flags)
    clients = f"{'https' if tls else 'http'}://127.0.0.1:{CLIENT_PORT}"
    own = {"listen-peer-urls": member.peer_urls, "advertise-client-urls": member.client_urls}
    known = {name: flags.get(name) or ",".join(own.get(name, ())) for name in COPIED_FLAGS}
    everybody = {**others, member.name: member.peer_urls}
    yield f"--name={member.name}"
    yield f"--initial-cluster={','.join(f'{name}={url}' for name, urls in everybody.items() for url in urls)}"
    yield "--initial-cluster-state=existing"
    yield f"--initial-advertise-peer-urls={','.join(member.peer_urls)}"
    yield f"--listen-client-urls={clients}"
    yield from (f"--{name}={value}" for name, value in known.items() if value)
    yield from tls
    yield from list_peer_tls_flags(flags)


def list_peer_tls_flags(flags: Mapping[str, str]) -> Iterator[str]:
    """List the flags with the member's peer certificate, from its command line or its configuration file."""
    for name in PEER_TLS_FLAGS:
        flag = PEER_FLAG_NAMES.get(name, f"peer-{name}")
        if value := flags.get(flag) or flags.get(f"{PEER_TLS_SECTION}.{name}", ""):
            yield f"--{flag}={value}"


# Try a new member's program, account, flags and files on its node before the old member is removed.

TRIAL_S = 50
MEMBERSHIP_FLAGS = ("initial-cluster", "initial-cluster-state", "initial-advertise-peer-urls", "listen-peer-urls")
# Its errors must reach us: etcd 3.4 logs straight to the journal by default, and any version may log to a file.
LOG_FLAGS = ("log-output", "log-outputs", "enable-log-rotation")
# An etcd that is missing from the other members' list ends with this error; any other error comes before it.
_ASK = '"$@"; grep -qs "error validating peerURLs" "$0" || { tail -n 40 "$0"; exit 1; }'


@dataclass(frozen=True, slots=True)
class MemberJoinTrial:
    """Two runs of etcd on an empty directory. The other members store nothing about it."""

    binary: str
    user: str
    flags: tuple[str, ...]  # flags of the new member
    operation: str
    directory: str
    looks: DirectoryOwnership

    @property
    def unit(self) -> str:
        return f"quorate-trial-{self.operation}.service"

    @property
    def peer(self) -> str:
        """Peer URL on loopback, which only the node itself can reach."""
        secure = any(word.startswith("--initial-advertise-peer-urls=https:") for word in self.flags)
        return f"{'https' if secure else 'http'}://127.0.0.1:{PEER_PORT}"

    def look(self) -> Probe:
        return Probe(paths=(self.directory,), units=(self.unit,))

    def serve(self) -> tuple[Command, ...]:
        """Run etcd as a cluster of its own, so that it reads all its files for clients.

        It reads them only after it has reported that it is ready, hence the pause. RuntimeMaxSec ends it if a broken
        connection keeps Quorate from stopping it.
        """
        limits = (f"--property=TimeoutStartSec={TRIAL_S}", f"--property=RuntimeMaxSec={TRIAL_S}")
        run = build_unit_start(f"--unit={self.unit}", "--property=Type=notify", *limits, user=self.user)
        return (
            self._empty(),
            Command((*run, *self._argv(f"--initial-cluster={self._name}={self.peer}"))),
            Command(("sleep", "1")),
            Command(("systemctl", "is-active", self.unit)),
        )

    def ask(self) -> tuple[Command, ...]:
        """Let etcd ask the other members for their list, as it will when it joins.

        It is not in the list, so it ends.
        """
        theirs = next((word for word in self.flags if word.startswith("--initial-cluster=")), "--initial-cluster=")
        others = (each for each in theirs.partition("=")[2].split(",") if not each.startswith(f"{self._name}="))
        cluster = f"--initial-cluster={','.join((*others, f'{self._name}={self.peer}'))}"
        run = build_unit_start("--wait", "--collect", f"--property=RuntimeMaxSec={TRIAL_S}", user=self.user)
        output = f"{self.directory}/output"
        argv = (*run, *OUTPUT_TO_FILE, output, *self._argv(cluster, "--initial-cluster-state=existing"))
        return self._empty(), Command(("sh", "-c", _ASK, output, *argv))

    def end(self, seen: NodeState) -> tuple[Command, ...]:
        """Remove everything that the trial has left."""
        unit = seen.units.get(self.unit, UnitState(self.unit))
        stop = () if unit.gone else (Command(("systemctl", "stop", self.unit)),)
        reset = (Command(("systemctl", "reset-failed", self.unit)),) if unit.state == "failed" else ()
        remove = (Command(("rm", "-rf", self.directory)),) if self.directory in seen.paths else ()
        return (*stop, *reset, *remove)

    def journal(self) -> Command:
        return build_journal_command(self.unit)

    def _empty(self) -> Command:
        user, _, group = self.looks.owner.partition(":")
        return Command(("install", "-d", "-m", "0700", "-o", user, "-g", group, self.directory))

    @property
    def _name(self) -> str:
        return next((word for word in self.flags if word.startswith("--name=")), "--name=default").partition("=")[2]

    def _argv(self, *membership: str) -> Iterator[str]:
        """Build the command line with `membership` in place of the member's own membership flags."""
        yield from (self.binary, f"--data-dir={self.directory}", "--log-outputs=stderr")
        replaced = (*MEMBERSHIP_FLAGS, *LOG_FLAGS)
        yield from (word for word in self.flags if word.removeprefix("--").partition("=")[0] not in replaced)
        yield from (*membership, f"--initial-advertise-peer-urls={self.peer}", f"--listen-peer-urls={self.peer}")


# Prepare a server of a distribution, so that it joins its cluster by itself on an empty directory.
#
# A server without data and without an address to join founds a cluster of its own. So a file with that address is
# written before anything else changes, and it is removed only when the server has data.
#
# Every server gets the file, because its own `server` may name a load balancer or a server that is down. The file
# does not stay: it may name the token's file, which would overrule the configuration after a rotation of the token.


@dataclass(frozen=True, slots=True)
class JoinFile:
    """The file of settings that makes a server join through `url`. Its text holds no secret."""

    path: str
    text: str
    url: str


@dataclass(frozen=True, slots=True)
class MemberRejoin:
    """One rejoin by one operation. The empty directory gets the name of staged data, so a swap puts it in place."""

    file: JoinFile
    data: DataDir
    ownership: DirectoryOwnership

    @property
    def log_directory(self) -> str:
        """The directory by which a server decides that it is a member already."""
        return f"{self.data.live}/wal" if self.data.mounted else f"{self.data.live}/member/wal"

    @property
    def tombstone(self) -> str:
        """The file with which a removed server does not start, if a swap leaves it in place; else ""."""
        return f"{get_parent(self.data.live)}/tombstone" if self.data.mounted else ""

    def look(self) -> Probe:
        return self.data.look() | Probe(
            paths=tuple(filter(None, (self.log_directory, self.tombstone))), texts=(self.file.path,)
        )

    def prepare(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Write the file, then create the empty directory."""
        path, data = self.file.path, self.data
        if self.tombstone in seen.paths:
            raise Refusal(f"the server would not start with {self.tombstone}: stop its unit, and remove that file")
        if seen.texts.get(path, "").split() != self.file.text.split():
            return Command(("mkdir", "-p", get_parent(path))), build_write_command(path, self.file.text)
        if any(seen.has(data.staged, data.kept)):
            return ()
        user, _, group = self.ownership.owner.partition(":")
        make = ("install", "-d", "-m", "0700", "-o", user, "-g", group, data.staged)
        return (Command(make, given=(f"!{data.kept}",)),)

    def undo(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return self.data.discard(seen, waited_s) or self.remove_file(seen, waited_s)

    def remove_file(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Remove the file, unless the server has no data and would then found a new cluster."""
        has_data = all(seen.has(self.file.path, self.log_directory))
        return (Command(("rm", "-f", self.file.path)),) if has_data else ()
