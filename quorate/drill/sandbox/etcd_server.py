"""The etcd that is started from a backup in the sandbox and removed afterwards. Its names hold all state."""

import base64
import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum

from quorate.common.advice import advise
from quorate.common.converge import RemainingActs, Wait
from quorate.common.errors import CommandFailed, Refusal
from quorate.common.quantities import MIB
from quorate.etcd.members import HashKV, get_minor_version, parse_vendor_version
from quorate.inventory.machines import Sandbox
from quorate.inventory.models import Cluster
from quorate.node.data.data_directory import NodeClaim
from quorate.node.data.free_space import SAME_HASH_SCRIPT, IncomingFile, compute_staging_bytes
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.programs.temporary_etcd import build_unit_start
from quorate.remote.command import NO_LOGIN, Command, Node, format_root_ssh, quote_script
from quorate.remote.disk_sync import build_rename_command
from quorate.remote.output import contain_bad_output

# The limits of a sandbox on a member's node. All of its processes share one slice of systemd.

SLICE = "quorate_sandbox.slice"  # a dash would make it the child of another slice
NICE = 10
# The command keeps its input and the lock of the node. It must have no `$`, which systemd may replace.
IN_SLICE = ("systemd-run", "--quiet", "--scope", "--collect", f"--slice={SLICE}", f"--nice={NICE}")
WEIGHT = 25  # for processor and disk, when they are scarce; other slices have 100
ETCD_MEMORY_BYTES, API_SERVER_MEMORY_BYTES = 512 * MIB, 1024 * MIB
# Only these file systems tell the kernel which cgroup has written a page. `stat -f` calls ext4 `ext2/ext3`.
THROTTLED_FILESYSTEMS = frozenset({"ext2/ext3", "xfs", "btrfs", "f2fs"})


class WriteLimit(StrEnum):
    """The writes for which a node enforces the limit. systemd accepts the setting on every node."""

    ALL = "all"
    SYNCED = "synced"  # cgroup v1 limits a process that calls fsync, but not the kernel's background threads
    UPLOAD = "upload"  # Quorate itself sends the snapshot slowly


@dataclass(frozen=True, slots=True)
class MemberLimits:
    """The limits for all processes of the sandbox together. 100 percent is one core."""

    memory_bytes: int
    cpu_percent: int
    write_bytes_s: int

    @property
    def unit_properties(self) -> tuple[str, ...]:
        """The properties of each unit. All but the slice also work on a node without cgroup controllers.

        If the whole node runs out of memory, the kernel kills these processes first.
        """
        return f"Slice={SLICE}", f"LimitDATA={self.memory_bytes}", f"Nice={NICE}", "OOMScoreAdjust=1000"

    def build_command(self, directory: str) -> Command:
        """Set the limits of the slice until the next boot. The limit on writes is for the disk of `directory`."""
        properties = (
            f"MemoryMax={self.memory_bytes}",
            "MemorySwapMax=0",
            f"CPUQuota={self.cpu_percent}%",
            f"CPUWeight={WEIGHT}",
            f"IOWeight={WEIGHT}",
            f"IOWriteBandwidthMax={directory} {self.write_bytes_s}",
        )
        return Command(("systemctl", "set-property", "--runtime", SLICE, *properties), given=(directory,))


def find_write_limit(*, cgroup_version: str, filesystem: str) -> WriteLimit:
    """Find what a node enforces. `cgroup_version` is that of its controller for disks; "" if it has none."""
    if not cgroup_version or filesystem not in THROTTLED_FILESYSTEMS:
        return WriteLimit.UPLOAD
    return WriteLimit.ALL if cgroup_version == "v2" else WriteLimit.SYNCED


def compute_memory_bytes(snapshot_bytes: int, *, with_api_server: bool) -> int:
    """Compute the default limit. etcd's index and the API server's lists grow with the database."""
    return snapshot_bytes + ETCD_MEMORY_BYTES + (API_SERVER_MEMORY_BYTES if with_api_server else 0)


def build_stop_command(claim: NodeClaim) -> Command:
    """Build the command that ends every process of the sandbox at once, unless another operation has it by now."""
    stop = f"systemctl kill --signal=KILL {SLICE}; systemctl stop {SLICE}"
    script = f'read -r holder _ <"$0" && [ "$holder" = "$1" ] || exit 0; {stop}'
    return Command(("sh", "-c", script, claim.file, claim.operation))


# The files of the sandbox, and the commands that start, query and remove its etcd.

SANDBOX_CLAIM = "sandbox"  # cluster name of its claim: one proof at a time, whatever cluster it is for
SANDBOX_LOCK_DIR = "/var/lib/quorate"
SANDBOX_CLIENT_URL, SANDBOX_PEER_URL = "http://127.0.0.1:2379", "http://127.0.0.1:2380"
POLL_S = 0.2
START_S = 600  # for etcd to open the data
QUOTA_SPARE_BYTES = 2 * 2**30  # for the writes of an API server
TRIAL_S_MAX = 6 * 3600  # after this it is stopped by systemd, even without Quorate
LEFTOVER_DAYS = 7  # claims of operations older than this are removed, since no attempt can still run

PRIVATE_NETWORK_CHECK = (
    'h=$(readlink /proc/1/ns/net) && [ -n "$h" ] && [ "$h" != "$(readlink "/proc/$1/ns/net")" ] || '
    '{ echo "systemd gives it no network of its own here: it would be reached from outside"; exit 77; }'
)
_RUN = f'set -- self "$@"; {PRIVATE_NETWORK_CHECK}; shift; exec "$@"'
# The peer port answers without a login. Versions that lack this request are asked through the client port's gateway.
_ASK = rf"""
p=$(systemctl show --property=MainPID --value "$1") && [ "$p" -gt 0 ] || {{ echo "$1 does not run"; exit 1; }}
set -- "$p" "$2"; {PRIVATE_NETWORK_CHECK}
for how in "GET 2380 /members/hashkv" "POST 2379 /v3/maintenance/hashkv" "POST 2379 /v3/maintenance/hash"; do
  said=$(nsenter --net="/proc/$1/ns/net" bash -c '
    exec 3<>"/dev/tcp/127.0.0.1/$1" || exit
    printf "%s %s HTTP/1.0\r\nContent-Length: %s\r\n\r\n%s" "$0" "$2" "${{#3}}" "$3" >&3; cat <&3' $how "$2")
  case $said in *compact_revision*) printf '%s\n' "$said" | tail -n 1; exit 0;; esac
done
printf '%s\n' "$said" | tail -n 1; exit 1
"""
# Find the process by its arguments. The brackets in the patterns keep this check from matching itself.
_GONE = r"""
for u in "$2" "$3"; do
  [ "$(systemctl show --property=LoadState --value "$u")" = not-found ] || { echo "unit $u is there"; exit 1; }
done
p=$(grep -lzx -e "--\(data\|cert\)-di[r]=$1/.*" -e "$1/arrivin[g].part/.*" /proc/[0-9]*/cmdline 2>/dev/null)
[ -z "$p" ] || { echo "runs: $p"; exit 1; }
[ ! -e "$1" ] || { echo "$1 is there"; exit 1; }
echo "no unit, no process, no directory"
"""
# An alarm is part of the database, so the backup brings it along. The argument of this bash script is etcd's port.
DISARM_SCRIPT = r"""
post() {
  { printf 'POST /v3/maintenance/alarm HTTP/1.0\r\nContent-Length: %s\r\n\r\n%s' "${#1}" "$1" >&3; cat <&3; } \
    3<>"/dev/tcp/127.0.0.1/$0"
}
post '{}' | grep -o '{[^{}]*"alarm":[^{}]*}' | while read -r alarm; do
  post "{\"action\":\"DEACTIVATE\",${alarm#?}" | tail -n 1
done
"""
_RANGE = r"""
exec 3<>"/dev/tcp/127.0.0.1/$0" || exit
printf 'POST /v3/kv/range HTTP/1.0\r\nContent-Length: %s\r\n\r\n%s' "${#1}" "$1" >&3; tail -n 1 <&3
"""
_IN_NETWORK = rf"""
p=$(systemctl show --property=MainPID --value "$1") && [ "$p" -gt 0 ] || {{ echo "$1 does not run"; exit 1; }}
set -- "$p" "$2" "$3"; {PRIVATE_NETWORK_CHECK}
nsenter --net="/proc/$1/ns/net" bash -c "$2" 2379 "$3"
"""
# The default is the command line. A line break in it would damage the unit when systemd reloads.
UNIT_DESCRIPTION = "--description=Quorate sandbox"
SANDBOX_UNIT_PROPERTIES = (
    "Type=notify",
    "NotifyAccess=all",
    "PrivateNetwork=yes",
    "NoNewPrivileges=yes",
    "ProtectSystem=strict",
    "ProtectHome=yes",
    "PrivateTmp=yes",
    "LimitCORE=0",
    "TimeoutStopSec=10",
    f"RuntimeMaxSec={TRIAL_S_MAX}",
)


@dataclass(frozen=True, slots=True)
class SandboxTrial:
    """The files and units that one operation creates in the sandbox."""

    data_dir: str
    operation: str
    etcd: str
    flags: tuple[str, ...] = ()  # beside those that give it its name, directory and URLs
    limits: MemberLimits | None = None  # only on the node of a member

    @property
    def in_limits(self) -> tuple[str, ...]:
        """The prefix of a command that has to keep the limits."""
        return IN_SLICE if self.limits else ()

    @property
    def claim(self) -> NodeClaim:
        return NodeClaim(SANDBOX_LOCK_DIR, SANDBOX_CLAIM, self.operation)

    @property
    def home(self) -> str:
        return f"{self.data_dir}/{self.operation}"

    @property
    def programs(self) -> str:
        """The directory of programs that are sent because the machine lacks them."""
        return f"{self.home}/programs"

    @property
    def sent_etcd(self) -> str:
        return self.get_program_path("etcd")

    def get_program_path(self, program: str) -> str:
        """Return the path of a program that was sent or copied.

        On a member's node it gets another name, because surveys find the member's processes by their names.
        """
        return f"{self.programs}/{'sandbox-' if self.limits else ''}{program}"

    @property
    def arrivals(self) -> str:
        return f"{self.home}/arriving.part"

    @property
    def snapshot(self) -> str:
        return f"{self.home}/snapshot"

    @property
    def data(self) -> str:
        return f"{self.home}/etcd"

    @property
    def part(self) -> str:
        return f"{self.data}.part"

    @property
    def db(self) -> str:
        return f"{self.data}/member/snap/db"

    @property
    def unit(self) -> str:
        return f"quorate-sandbox-{self.operation}.service"

    @property
    def api_unit(self) -> str:
        """The unit of the API server, if one is requested."""
        return f"quorate-sandbox-{self.operation}-api.service"

    def look(self) -> Probe:
        paths = (self.home, self.snapshot, self.data, self.db, self.sent_etcd)
        return self.claim.look() | self.get_incoming(0).look() | Probe(paths=paths, units=(self.unit, self.api_unit))

    def prepare(self) -> tuple[Command, ...]:
        """Create the directory. `data_dir` keeps its mode, because other programs of a member's node may use it."""
        return (Command(("install", "-d", "-m", "0700", self.home)),)

    def get_incoming(self, size_bytes: int) -> IncomingFile:
        """Describe the snapshot, which needs room for itself, for the restored data and for a reserve."""
        needed_bytes, given = compute_staging_bytes(size_bytes), (self.home, f"!{self.data}")
        return IncomingFile(self.arrivals, self.home, size_bytes, needed_bytes, given, self.in_limits)

    def arrived(self, arriving: str) -> Command:
        return Command(("mv", "-T", arriving, self.snapshot), given=(arriving, f"!{self.data}"))

    def needs_snapshot(self, seen: NodeState, size_bytes: int) -> bool:
        there = seen.paths.get(self.snapshot)
        return self.data not in seen.paths and not (there and there.size_bytes == size_bytes)

    def restore(self, tool: str, sha256: str, seen: NodeState) -> RemainingActs[Command]:
        """Verify the received snapshot and restore it.

        The revision is not raised, so that the content stays comparable.
        """
        if self.data in seen.paths:
            return ()
        given = (self.snapshot, f"!{self.data}")
        argv = (
            *self.in_limits,
            tool,
            "snapshot",
            "restore",
            self.snapshot,
            "--name=sandbox",
            f"--initial-cluster=sandbox={SANDBOX_PEER_URL}",
            f"--initial-cluster-token={self.operation}",
            f"--initial-advertise-peer-urls={SANDBOX_PEER_URL}",
            f"--data-dir={self.part}",
        )
        return (
            Command(("sh", "-c", SAME_HASH_SCRIPT, "same", self.snapshot, sha256), given=given),
            Command(("rm", "-rf", self.part), given=given),
            Command(argv, given=given),
            Command(("rm", "-rf", self.arrivals, self.snapshot), given=(self.part,)),
            build_rename_command(self.part, self.data),
        )

    def start(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Start etcd without blocking; a slow start is polled."""
        unit = seen.units.get(self.unit, UnitState(self.unit))
        program = self.sent_etcd if self.sent_etcd in seen.paths else self.etcd
        if unit.state == "failed":
            raise CommandFailed(f"{program} does not run with the data restored from the backup")
        if unit.gone:
            return (self._run(program),)
        return () if unit.state == "active" else Wait(f"etcd starts from the backup: {unit.state}", POLL_S)

    def transient(self, unit: str, *more: str) -> tuple[str, ...]:
        """Build the prefix of a command that runs it as a transient unit."""
        limited = self.limits.unit_properties if self.limits else ()
        properties = (*SANDBOX_UNIT_PROPERTIES, *limited, f"ReadWritePaths={self.home}", *more)
        options = (f"--property={each}" for each in properties)
        return build_unit_start("--no-block", f"--unit={unit}", UNIT_DESCRIPTION, *options)

    def ask(self, revision: int) -> Command:
        """Build the request for the hash of all keys at a revision, sent from within the network namespace."""
        return Command(("sh", "-c", _ASK, "ask", self.unit, f'{{"revision":{revision}}}'))

    def disarm_alarms(self) -> Command:
        """Build the command that disarms all alarms. With an alarm, etcd refuses the writes of an API server."""
        return Command(("sh", "-c", _IN_NETWORK, "disarm", self.unit, DISARM_SCRIPT))

    def build_range_query(self, prefix: bytes) -> Command:
        """Build the request for all keys with a prefix, for `parse_range_answer`."""
        bounds = {"key": prefix, "range_end": prefix + b"\xff"}
        return self.build_range_request(
            json.dumps({name: base64.b64encode(each).decode() for name, each in bounds.items()})
        )

    def build_range_request(self, body: str) -> Command:
        """Build a request to read keys, from its JSON for etcd's gateway."""
        return Command(("sh", "-c", _IN_NETWORK, "range", self.unit, _RANGE, body))

    def remove(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Stop the units and remove the directory. Only names of this operation are touched."""
        units = tuple(seen.units.get(each, UnitState(each)) for each in (self.api_unit, self.unit))
        stop = (Command(("systemctl", "stop", each.unit)) for each in units if not each.gone)
        reset = (Command(("systemctl", "reset-failed", each.unit)) for each in units if each.state == "failed")
        remove = (Command(("rm", "-rf", self.home)),) if self.home in seen.paths else ()
        return (*stop, *reset, *remove)

    def gone(self) -> Command:
        """Build the check that no unit, process or directory is left."""
        return Command(("sh", "-c", _GONE, "gone", self.home, self.unit, self.api_unit))

    def forget(self) -> tuple[Command, ...]:
        """Remove old traces of released claims."""
        folder = f"{SANDBOX_LOCK_DIR}/{SANDBOX_CLAIM}"
        old = ("-name", "released", "-mtime", f"+{LEFTOVER_DAYS}", "-delete")
        empty = ("-name", "*-*", "-type", "d", "-empty", "-mtime", f"+{LEFTOVER_DAYS}", "-delete")
        return (
            Command(("find", folder, "-mindepth", "2", "-maxdepth", "2", *old)),
            Command(("find", folder, "-mindepth", "1", "-maxdepth", "1", *empty)),
        )

    def by_hand(self, node: Node) -> str:
        """Format the command with which a person removes everything.

        The API server is bound to etcd and stops with it.
        """
        remove = f"systemctl stop {self.unit}; rm -rf {self.home}; rm -f {self.claim.file}"
        return f"{format_root_ssh(node)} {quote_script(remove)}"

    def _run(self, program: str) -> Command:
        etcd = (
            program,
            "--name=sandbox",
            f"--data-dir={self.data}",
            f"--listen-client-urls={SANDBOX_CLIENT_URL}",
            f"--advertise-client-urls={SANDBOX_CLIENT_URL}",
            f"--listen-peer-urls={SANDBOX_PEER_URL}",
            f"--initial-advertise-peer-urls={SANDBOX_PEER_URL}",
            f"--initial-cluster=sandbox={SANDBOX_PEER_URL}",
            f"--initial-cluster-token={self.operation}",
        )
        argv = (
            *self.transient(self.unit, f"TimeoutStartSec={START_S}"),
            "sh",
            "-c",
            _RUN,
            "alone",
            *etcd,
            *self.flags,
        )
        return Command(argv, given=(self.data,))


def build_sandbox_node(settings: Cluster, sandbox: Sandbox) -> Node:
    """Build the sandbox's machine as the node of a cluster of its own. It has no host until a member is chosen."""
    return Node(
        sandbox.name, sandbox.host or "", sandbox.ssh or settings.ssh or NO_LOGIN, SANDBOX_LOCK_DIR, SANDBOX_CLAIM
    )


def format_quota_flag(size_bytes: int) -> str:
    """Give etcd a quota above the size of the database. Its default is 2 GiB."""
    return f"--quota-backend-bytes={2 * size_bytes + QUOTA_SPARE_BYTES}"


def build_version_command(path: str) -> Command:
    return Command((path, "--version"))


def check_etcd_version(said: str, wanted: str, path: str, node: str) -> str:
    """Return the version of the sandbox's etcd; Refusal if it is missing or older than the backup's minor version."""
    found = re.search(r"etcd Version: (\S+)", said)
    if found is None or not opens_version(found[1], wanted):
        has = f"is {found[1]}" if found else "does not run"
        raise Refusal(
            f"{name_sandbox(node)} has no etcd {get_minor_version(wanted)}, the version of the backup: {path} {has}",
            next=advise(
                "doctor", comment=f"after you installed it there; set `sandbox.etcd` if the path is not {path}"
            ),
        )
    return found[1]


def opens_version(program: str, data: str) -> bool:
    """Tell whether a program opens the data of a version: its own minor version is the same or a later one."""
    return bool(program) and parse_vendor_version(program)[:2] >= parse_vendor_version(data)[:2]


@contain_bad_output
def parse_hash_answer(said: str, revision: int) -> HashKV:
    """Parse the hash from either kind of answer; CommandFailed if it has none.

    Versions before 3.6 do not repeat the revision.
    """
    try:
        answer = json.loads(said)
        return HashKV(
            int(answer["hash"]), int(answer.get("hash_revision", revision)), int(answer["compact_revision"])
        )
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise CommandFailed(f"the etcd in the sandbox does not report its hash: {said[-300:]}") from error


@contain_bad_output
def parse_range_answer(answer: bytes) -> dict[bytes, bytes]:
    """Parse the keys and values; CommandFailed if the answer is none of etcd."""
    try:
        rows = json.loads(answer).get("kvs", ())
        return {base64.b64decode(row["key"]): base64.b64decode(row.get("value", "")) for row in rows}
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise CommandFailed("the etcd in the sandbox does not list its keys") from error


def compare_hash(found: HashKV, wanted: int) -> str:
    """Compare the hash with the manifest's. Both were taken at the same compaction."""
    if found.hash == wanted:
        return ""
    return (
        f"the etcd started from it has HashKV {found.hash} at revision {found.revision}, but the cluster had {wanted}"
    )


# Words for people about the sandbox, and about what a proof has measured there.

DEFAULT_NAME = "sandbox"
OWN_KEYS = "its own"  # the value of the fact `keys` if the backup's bundle had none
NODE_KEYS = "its node's"  # the value if they are those of the member's node
KEY_SOURCES = {OWN_KEYS: "new keys", NODE_KEYS: "the keys of the member's node"}
DESCRIBED_FACTS = frozenset(
    ("revision", "hash", "content", "api_server", "readyz_s", "namespaces", "secrets", "keys", "way_out", "moment")
) | {"moment_namespaces", "moment_secrets"}


def name_sandbox(name: str) -> str:
    """Return `the sandbox`, with its name if the inventory gives it one."""
    return "the sandbox" if name == DEFAULT_NAME else f"the sandbox {name}"


def describe_proof_facts(facts: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for the facts of a proof. A proof that ended early has only some of them."""
    if "revision" in facts:
        hashed = f", hash {facts['hash']}" if "hash" in facts else ""
        yield "etcd", f"started with the data at revision {facts['revision']}{hashed}"
    if "content" in facts:
        yield "content", f"digest {facts['content']}"
    if "api_server" in facts:
        ready = f"was ready after {float(facts['readyz_s']):.1f} s" if "readyz_s" in facts else "did not become ready"
        yield "API server", f"{facts['api_server']} {ready}".strip()
    if counts := describe_counts(facts):
        yield "objects", f"the API server read {counts}{' in the backup' if 'moment' in facts else ''}"
    if "keys" in facts:
        source = KEY_SOURCES.get(facts["keys"], f"the keys of {facts['keys']} from the backup")
        yield "key files", f"the API server used {source}"
    if "moment" in facts:
        read = f", where the API server read {counts}" if (counts := describe_counts(facts, "moment_")) else ""
        yield "moment", f"etcd also started at revision {facts['moment']} of the change log{read}"
    if "way_out" in facts:  # recorded only after a connection to the outside has failed
        yield "isolated", "yes, the restored copy cannot reach the network"
    yield from sorted((name, value) for name, value in facts.items() if name not in DESCRIBED_FACTS)


def describe_counts(facts: Mapping[str, str], prefix: str = "") -> str:
    kinds = (kind for kind in ("namespaces", "secrets") if prefix + kind in facts)
    return " and ".join(count_objects(facts[prefix + kind], kind) for kind in kinds)


def count_objects(count: str, plural: str) -> str:
    return f"{count} {plural.removesuffix('s') if count == '1' else plural}"
