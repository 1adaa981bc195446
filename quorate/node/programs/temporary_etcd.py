"""Run etcd on a copy of a stopped member's data, to replay its WAL; the original data is not touched.

This etcd listens for clients on loopback, on its own port, and demands the same certificates as the member. It has no
peer port. `--force-new-cluster` makes it a cluster of one, so that it never connects to its peers. The database alone
is not enough: if the member was killed, acknowledged writes are only in the WAL.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath

from quorate.common.advice import advise
from quorate.common.converge import RemainingActs, Wait
from quorate.common.digest_fields import Added
from quorate.common.errors import BadInput, CommandFailed, Corrupt, Refusal
from quorate.etcd.members import get_minor_version
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.data.free_space import build_copy_space_check
from quorate.node.facts.effective_flags import CONFIG_FILE_FLAG, UNREADABLE_FLAG_KEY
from quorate.node.facts.etcd_settings import add_usual_etcd, get_tls_setting
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.facts.probe import DirectoryState, NodeState, Probe, UnitState
from quorate.node.programs.etcd_release import parse_program_version
from quorate.node.programs.restore_tool import IMAGE_ETCD, find_local_image, find_restore_tool, get_etcd_image
from quorate.node.supervision.log_errors import FATAL_MESSAGES, find_last_end, format_log_line, reports_damage
from quorate.node.supervision.process_kind import build_journal_command
from quorate.node.supervision.supervised_processes import build_process_probe, get_etcd_process
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_tree_sync, get_parent

CLIENT_PORT, PEER_PORT = 12379, 12380
# etcd has to listen for peers, and before 3.6 it serves all keys there. This is a socket in its working directory,
# which is the copy and has mode 0700. etcd 3.4 accepts only a name of the form HOST:PORT, and no path.
PEER_SOCKET_URL = "unix://peer:0"
POLL_S = 0.2
CLIENT_TLS_FLAGS = (
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "client-cert-auth",
    "client-cert-file",
    "client-key-file",
    "client-crl-file",
    "client-cert-allowed-hostname",
)


@dataclass(frozen=True, slots=True)
class TemporaryEtcd:
    """Program, account and data of the temporary etcd; `process` is the member's usual one, which must not run."""

    process: str
    binary: str  # a path; or IMAGE_ETCD, which the node gets for the operation
    name: str
    user: str
    data_dir: str
    wal_dir: str = ""  # if it is not inside the data directory
    tls: tuple[str, ...] = ()
    beside: Added[str] = ""  # path beside which the copy is made, if the data directory is a mount point or a link
    member: Added[str] = ""  # directory to copy, if it is not in the data directory: then no etcd runs on it
    release: Added[str] = ""  # if the node has no etcd: the directory or archive on the daemon's machine that has one
    minor_version: Added[str] = ""  # that the etcd of `release` must have

    @property
    def source(self) -> str:
        return self.member or f"{self.data_dir}/member"

    @property
    def port(self) -> int:
        return CLIENT_PORT

    def check_version(self, printed: str) -> None:
        """Raise Refusal unless the etcd of the release has printed the minor version of the data.

        An older one misreads the log. A newer one upgrades the copy, and the members would not start on it.
        """
        version = parse_program_version(printed)
        if not version:
            raise Refusal(f"the etcd in {self.release} does not run on {self.name}: {printed.strip()}")
        if self.minor_version not in {"", get_minor_version(version)}:
            raise Refusal(
                f"the etcd in {self.release} has version {version}, but the data of {self.name} needs etcd "
                f"{self.minor_version}; set etcd.programs to a release of that version"
            )

    def copy(self, operation: str) -> str:
        return f"{self.beside or self.data_dir}.quorate-{operation}-copy"

    def unit(self, operation: str) -> str:
        return f"quorate-scratch-{operation}.service"

    def argv(self, operation: str) -> tuple[str, ...]:
        client = f"{'https' if self.tls else 'http'}://127.0.0.1:{CLIENT_PORT}"
        return (
            self.binary,
            f"--name={self.name}",
            f"--data-dir={self.copy(operation)}",
            "--force-new-cluster",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={PEER_SOCKET_URL}",
            *self.tls,
        )


@dataclass(frozen=True, slots=True)
class DataReplay:
    """One temporary etcd of one operation.

    With `tool` it runs on a restore of the database alone, without the WAL.
    """

    scratch: TemporaryEtcd
    operation: str
    tool: str = ""

    @property
    def copy(self) -> str:
        return self.scratch.copy(self.operation)

    @property
    def part(self) -> str:
        return f"{self.copy}.part"

    @property
    def unit(self) -> str:
        return self.scratch.unit(self.operation)

    @property
    def uploads(self) -> tuple[str, ...]:
        """The program and its unfinished transfers, if it is sent to the node only for this replay."""
        return (self.scratch.binary, f"{self.scratch.binary}.part") if self.scratch.release else ()

    def look(self) -> Probe:
        paths = (self.scratch.data_dir, self.scratch.source, self.copy, self.part, *self.uploads)
        return Probe(paths=paths, units=(self.unit,)) | build_process_probe(self.scratch.process)

    def start(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Copy the data, then run etcd. An unfinished copy has another name and is made again."""
        running = not seen.units.get(self.scratch.process, UnitState(self.scratch.process)).gone
        if running and not self.scratch.member:
            raise Refusal(f"{self.scratch.process} runs by now, so its data cannot be copied; make a new plan")
        unit = seen.units.get(self.unit, UnitState(self.unit))
        if self.copy not in seen.paths:
            return self._restore() if self.tool else self._copy()
        if unit.state == "failed":
            raise CommandFailed(f"{self.scratch.binary} does not run on a copy of {self.scratch.source}")
        if unit.gone:
            return (self._run(),)
        up = unit.state == "active" and self.scratch.port in seen.listening
        return () if up else Wait(f"etcd replays the copy of {self.scratch.source}", POLL_S)

    def forget(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Stop etcd and remove the copy; only this operation's own names are removed."""
        unit = seen.units.get(self.unit, UnitState(self.unit))
        left = tuple(path for path in (self.copy, self.part, *self.uploads) if path in seen.paths)
        stop = () if unit.gone else (self.build_stop(),)
        reset = (Command(("systemctl", "reset-failed", self.unit)),) if unit.state == "failed" else ()
        remove = (Command(("rm", "-rf", *left)),) if left else ()
        return (*stop, *reset, *remove)

    def build_stop(self) -> Command:
        """Stop etcd cleanly, so that its database has every entry that it has applied."""
        return Command(("systemctl", "stop", self.unit))

    def journal(self) -> Command:
        return build_journal_command(self.unit)

    def build_fatal_query(self) -> Command:
        """Print why etcd has given up. The stacks of a panic push that line far from the end of the journal."""
        script = 'journalctl --no-pager -o cat -n 5000 -u "$0" | grep -E "$1" | tail -n 3 | cut -c1-600'
        return Command(("sh", "-c", script, self.unit, FATAL_MESSAGES.pattern))

    def explain_failure(self, node: str, fatal_lines: str) -> Corrupt | None:
        """Return the error for data on which etcd has given up because it is damaged; None for any other cause."""
        last_end = find_last_end(fatal_lines.splitlines())
        if not reports_damage(last_end):
            return None
        return Corrupt(
            f"{node}: the data in {self.scratch.source} is damaged; etcd says: {format_log_line(last_end)}"
        )

    def _copy(self) -> tuple[Command, ...]:
        """Copy without symbolic links: through a link to the WAL etcd would write into the original."""
        source, log = self.scratch.source, self.scratch.wal_dir
        member = f"{self.part}/member"
        logs = (Command(("cp", "-aL", "--reflink=auto", log, f"{member}/wal")),) if log else ()
        return (
            Command(("rm", "-rf", self.part)),
            build_copy_space_check(get_parent(self.part), source, *((log,) if log else ())),
            Command(("mkdir", "-m", "0700", self.part), given=(f"!{self.copy}",)),
            Command(("chown", f"--reference={source}", self.part)),
            Command(("cp", "-aL", "--reflink=auto", source, member), given=(source,)),
            *logs,
            Command(("mv", "-T", self.part, self.copy), given=(self.part, f"!{self.copy}")),
        )

    def _restore(self) -> tuple[Command, ...]:
        """Restore the database into the copy, since etcd does not serve a database without a WAL.

        The hash is not checked: only snapshots have one.
        """
        data, peer = self.scratch.data_dir, f"http://127.0.0.1:{PEER_PORT}"
        db = f"{data}/member/snap/db"
        as_new = (
            f"--name={self.scratch.name}",
            f"--initial-cluster={self.scratch.name}={peer}",
            f"--initial-advertise-peer-urls={peer}",
        )
        restore = (self.tool, "snapshot", "restore", db, "--skip-hash-check", *as_new, f"--data-dir={self.part}")
        return (
            Command(("rm", "-rf", self.part)),
            build_copy_space_check(get_parent(self.part), db),
            Command(restore, given=(db, f"!{self.copy}")),
            Command(("chown", "-R", f"--reference={data}", self.part)),
            build_tree_sync(self.part),
            Command(("mv", "-T", self.part, self.copy), given=(self.part, f"!{self.copy}")),
        )

    def _run(self) -> Command:
        """Start etcd without waiting and without systemd's start timeout.

        A large WAL on a slow disk takes long to replay.
        """
        properties = ("--property=Type=notify", "--property=TimeoutStartSec=infinity")
        in_copy = f"--property=WorkingDirectory={self.copy}"
        run = build_unit_start("--no-block", f"--unit={self.unit}", *properties, in_copy, user=self.scratch.user)
        return Command((*run, *self.scratch.argv(self.operation)), given=(self.copy,))


def build_temporary_etcd(settings: Cluster, member: Member, node: NodeState) -> TemporaryEtcd:
    """Build it from unit or manifest; raise BadInput if the node has no etcd program and can get none."""
    node = add_usual_etcd(settings, node)
    unit = node.units.get(settings.etcd.process, UnitState(settings.etcd.process))
    binary = choose_etcd_program(settings, node)
    release = (settings.etcd.programs or "") if settings.distribution and not binary else ""
    if not (binary or release):
        stream = "; or start etcd there, then its data can be streamed even without a quorum"
        remedy = "" if settings.etcd.auth or settings.distribution else stream
        raise BadInput(
            f"{describe_missing_etcd(settings, member.name, node)}{remedy}",
            next=advise("page", "no-program", comment="says what to do"),
        )
    flags = unit.host_flags
    if (settings.distribution and not list_client_tls_flags(flags)) or is_login_unknown(settings, member, unit):
        raise BadInput(
            f"the certificates of etcd on {member.name} are unknown, so a copy of its data would be served without "
            f"TLS; start {settings.etcd.process} there, or restore a backup"
        )
    tool_version = find_restore_tool(settings.etcd, node).version  # a gate compares it with that of the cluster
    return TemporaryEtcd(
        process=unit.unit,
        binary=binary or IMAGE_ETCD,
        name=member.name,
        user=get_etcd_user(settings, node),
        data_dir=settings.etcd.data_dir,
        wal_dir=flags.get("wal-dir", ""),
        tls=list_client_tls_flags(flags),
        beside=get_copy_location(settings.etcd.data_dir, node.directories.get(settings.etcd.data_dir)),
        release=release,
        minor_version=get_minor_version(tool_version) if release and tool_version else "",
    )


def find_etcd_program(settings: Cluster, node: NodeState) -> str:
    """Find the member's etcd: a path, or ETCD if it is in an image.

    Return "" for a wrapper, which does not take etcd's flags.
    """
    unit = node.units.get(settings.etcd.process, UnitState(settings.etcd.process))
    if find_local_image(settings.etcd, node):
        return IMAGE_ETCD
    program = PurePosixPath(unit.argv[0] if unit.argv and not get_etcd_process(settings).runs_from_image else "")
    wrapped = UNREADABLE_FLAG_KEY in unit.flags and CONFIG_FILE_FLAG not in unit.flags
    return str(program) if program.is_absolute() and program.name.startswith(IMAGE_ETCD) and not wrapped else ""


def can_use_sent_etcd(settings: Cluster, node: NodeState) -> bool:
    """Tell whether the node needs an etcd from Quorate, and whether the flags are known that it would get."""
    unit = node.units.get(settings.etcd.process, UnitState(settings.etcd.process))
    has_own = find_etcd_program(settings, add_usual_etcd(settings, node))
    return not has_own and bool(settings.distribution or unit.whole)


def find_sent_etcd(settings: Cluster, node: NodeState) -> StoredTool | None:
    """Find the etcd of `etcd.programs` or of the store that the node gets; None if it gets none."""
    return node.stored_etcd if can_use_sent_etcd(settings, node) else None


def choose_etcd_program(settings: Cluster, node: NodeState) -> str:
    """Choose the etcd that reads a copy or joins: a path, or IMAGE_ETCD if the node gets it for the operation."""
    return IMAGE_ETCD if find_sent_etcd(settings, node) else find_etcd_program(settings, node)


def get_etcd_user(settings: Cluster, node: NodeState) -> str:
    """Return the account of a temporary etcd. Only root can run a program in the operation's directory."""
    unit = node.units.get(settings.etcd.process, UnitState(settings.etcd.process))
    return "" if find_sent_etcd(settings, node) else unit.user


def describe_missing_etcd(settings: Cluster, name: str, node: NodeState) -> str:
    """Describe why the node has no etcd that Quorate can run, and what provides one."""
    process = settings.etcd.process
    if not can_use_sent_etcd(settings, node):
        return f"{name} has no etcd program with known flags: make {process} start etcd there"
    if node.image_problem:
        reason = f"its image yields none ({node.image_problem})"
    elif image := get_etcd_image(settings.etcd, node):
        reason = f"`ctr` does not list {image}"
    else:
        reason = f"{process} has it built in" if settings.distribution else f"{process} does not start it directly"
    return (
        f"{name} has no etcd program, since {reason}, and Quorate could read none of its version from "
        "etcd.programs or the store: `quorate fetch-etcd` stores one"
    )


def is_login_unknown(settings: Cluster, member: Member, unit: UnitState) -> bool:
    """Tell whether the member may demand a certificate of its clients, by flags that Quorate cannot read."""
    uses_tls = any(url.startswith("https:") for url in member.client_urls)
    has_login = settings.etcd.auth or get_tls_setting(unit.flags, "trusted-ca-file")
    return uses_tls and not (has_login or unit.whole)


def get_copy_location(data_dir: str, where: DirectoryState | None) -> str:
    """Return the path beside which to make the copy; "" if that is the data directory as in the inventory."""
    if where is None or (where.real == data_dir and not where.mounted):
        return ""
    return f"{where.real}/member" if where.mounted else where.real


def list_client_tls_flags(flags: Mapping[str, str]) -> tuple[str, ...]:
    """List the flags with the member's certificate for clients, from its command line or its configuration file."""
    known = {name: get_tls_setting(flags, name) for name in CLIENT_TLS_FLAGS}
    return tuple(f"--{name}={value}" for name, value in known.items() if value) if known["cert-file"] else ()


# Run a program on a node as a transient unit of systemd, in a way that SELinux allows.
#
# Red Hat's policy lets systemd start only files that are labelled as programs, and a copy below /var/lib is none.
# `env` is one, and what it starts is not confined. The policy also refuses the pipe that `systemd-run --pipe` would
# send over D-Bus. So a unit gets no descriptor of the shell, and writes to the journal or to a file.

ENV_PROGRAM = "/usr/bin/env"

# Starts a command that is followed by a file for the output of a program, and by that program.
OUTPUT_TO_FILE = ("sh", "-c", 'exec "$@" >"$0" 2>&1')


def build_unit_start(*options: str, user: str = "") -> tuple[str, ...]:
    """Build the beginning of a command line, which the program and its arguments have to follow."""
    return ("systemd-run", "--quiet", *options, *((f"--uid={user}",) if user else ()), ENV_PROGRAM)
