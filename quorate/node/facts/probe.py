"""What to read from a node, and the state that was read, as one value. `probe_script.py` builds the script."""

import posixpath
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from quorate.inventory.distributions import find_unit_distribution
from quorate.node.facts import diagnostics, effective_flags, file_listing, processes, static_pods
from quorate.node.facts.diagnostics import DiagnosticsRequest, NodeDiagnostics
from quorate.node.facts.effective_flags import normalize_path
from quorate.node.facts.file_listing import TextSearch
from quorate.node.facts.needed_programs import StoredTool, parse_missing_packages
from quorate.node.facts.processes import NodePrograms, PodManifest
from quorate.node.facts.unit_command import is_program, resolve_unit_command
from quorate.remote.guard import parse_claim_holder
from quorate.remote.mounts import MissingMount, parse_missing_mounts
from quorate.remote.output import contain_bad_output

UNIT_PROPERTIES = (
    "Id,LoadState,ActiveState,SubState,MainPID,User,Group,DropInPaths,NeedDaemonReload,"
    "AssertResult,AssertTimestampMonotonic,ExecStart,Result,Job,UnitFileState"
)
KNOWN_UNIT_PROPERTIES = frozenset(UNIT_PROPERTIES.split(","))
PATH_FLAG_ENDINGS = ("-file", "-certfile", "-keyfile", "-cafile", "-dir")

# `stat` is also asked for a path that always exists. Else a `stat` that fails would make all data look lost.
STAT_MARK, CONTROL_PATH = "stat", "/."


@dataclass(frozen=True, slots=True)
class Probe:
    """What to read from a node. A survey reads more than a step."""

    paths: tuple[str, ...] = ()
    units: tuple[str, ...] = ()
    texts: tuple[str, ...] = ()  # small files to read
    spaces: tuple[str, ...] = ()  # paths whose filesystems' free space is read
    tools: tuple[str, ...] = ()  # restore tools to ask for their `version`
    tables: bool = False  # firewall tables
    pods: tuple[str, ...] = ()  # manifests of static pods
    programs: bool = False  # find the units or pods that run etcd and the control plane, by any name
    signs: DiagnosticsRequest | None = None  # diagnostics for an etcd that is down
    dials: tuple[str, ...] = ()  # `host:port` to connect to from this node
    directories: tuple[str, ...] = ()  # find their real paths and missing mounts, and whether they can be renamed
    mentions: tuple[TextSearch, ...] = ()
    crons: bool = False  # find cron jobs that touch backups
    running: bool = False  # of `programs`, only running processes and manifests
    etcd_configs: tuple[tuple[str, str], ...] = ()  # (unit, file with the flags of the etcd that it runs)
    keepalived: bool = False
    receiver: str = ""  # the data directory of an etcd that waits for the database of its leader

    def __or__(self, other: Probe) -> Probe:
        return Probe(
            paths=drop_repeats(self.paths + other.paths),
            units=drop_repeats(self.units + other.units),
            texts=drop_repeats(self.texts + other.texts),
            spaces=drop_repeats(self.spaces + other.spaces),
            tools=drop_repeats(self.tools + other.tools),
            tables=self.tables or other.tables,
            pods=drop_repeats(self.pods + other.pods),
            programs=self.programs or other.programs,
            keepalived=self.keepalived or other.keepalived,
            signs=self.signs or other.signs,
            receiver=self.receiver or other.receiver,
            dials=drop_repeats(self.dials + other.dials),
            directories=drop_repeats(self.directories + other.directories),
            mentions=tuple(dict.fromkeys(self.mentions + other.mentions)),
            crons=self.crons or other.crons,
            running=self.running or other.running,
            etcd_configs=tuple(dict.fromkeys(self.etcd_configs + other.etcd_configs)),
        )


def drop_repeats(names: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(names))


@dataclass(frozen=True, slots=True)
class PathState:
    kind: str  # "directory", "regular file", …, as printed by stat(1)
    owner: str  # user:group
    mode: str
    device: str
    size_bytes: int
    inode: str = ""
    owner_ids: str = field(default=":", compare=False)  # the owner again, in numbers

    def is_owned_by(self, owner: str) -> bool:
        """Compare with `USER` or `USER:GROUP`. A unit may give either as a name or as a number."""
        names_and_ids = zip(self.owner.split(":"), self.owner_ids.split(":"), strict=False)
        return all(wanted in spellings for wanted, spellings in zip(owner.split(":"), names_and_ids, strict=False))


@dataclass(frozen=True, slots=True)
class DirectoryState:
    """A directory on the disk. A mount point cannot be renamed."""

    real: str  # without symbolic links
    mounted: bool = False
    member_mounted: bool = False  # the `member` directory in it is a mount point


@dataclass(frozen=True, slots=True)
class UnitState:
    unit: str
    load: str = "not-found"
    state: str = "inactive"
    sub: str = "dead"
    pid: int = 0
    user: str = ""
    group: str = ""
    drop_ins: tuple[str, ...] = ()
    stale: bool = False  # files on disk are newer than what systemd has loaded, or than the kubelet's start
    assert_failed: bool = False
    argv: tuple[str, ...] = ()  # of the process if it runs, else from the unit
    result: str = "success"
    queued: bool = False  # systemd has a job for it that has not begun
    merged_flags: dict[str, str] | None = None  # flags from all sources; None if only the command line was read
    manifest: PodManifest | None = None  # of a static pod, if it was read
    file_state: str = "enabled"  # systemd may forget a unit in any other state when it does not run
    pod: str = ""  # name of a static pod's pod
    pod_uids: tuple[str, ...] = ()  # by which its processes are found
    has_restarts: bool = False  # of a static pod: the kubelet may delay its next start
    folder: str = ""  # working directory of its process; "" if unknown

    @property
    def owner(self) -> str:
        return f"{self.user or 'root'}:{self.group or self.user or 'root'}"

    @property
    def flags(self) -> dict[str, str]:
        """Flags that the process really uses, from any source."""
        return effective_flags.parse_arguments(self.argv) if self.merged_flags is None else self.merged_flags

    @property
    def written_argv(self) -> tuple[str, ...]:
        """The command line in the manifest, if one was read; else that of the process or its unit."""
        return self.manifest.argv if self.manifest else self.argv

    def on_host(self, value: str) -> str:
        """Translate a path in a pod's container to the path on the node; return any other value unchanged."""
        return self.manifest.on_host(value) if self.manifest and value.startswith("/") else value

    def directory(self, flag_value: str) -> str:
        """Return the path on the node of a directory in the flags; "" if it is unknown."""
        path = posixpath.join(self.folder, flag_value)
        return normalize_path(self.on_host(path)) if path.startswith("/") else ""

    @property
    def host_flags(self) -> dict[str, str]:
        """Flags with every path as it is on the node: relative to no directory, and outside any container."""
        return {name: self._locate(name, value) for name, value in self.flags.items()}

    def _locate(self, flag: str, value: str) -> str:
        is_path = value and flag.endswith(PATH_FLAG_ENDINGS) and "$" not in value
        return (self.directory(value) or value) if is_path else self.on_host(value)

    @property
    def data_dir(self) -> str:
        """Path of the data directory on the node; "" if it is unknown."""
        if "data-dir" not in self.flags and not self.whole:
            return ""
        return self.directory(self.flags.get("data-dir") or f"{self.flags.get('name', 'default')}.etcd")

    @property
    def whole(self) -> bool:
        """Whether all flags are known: variables without a known value may hold more."""
        words = (*(self.argv if self.merged_flags is None else ()), *self.flags.values())
        return bool(self.flags) and "unreadable" not in self.flags and not any("$" in word for word in words)

    @property
    def gone(self) -> bool:
        return self.state in {"inactive", "failed"} and self.pid == 0


@dataclass(frozen=True, slots=True)
class NodeState:
    now: float = 0.0
    machine: str = ""
    boot: str = ""
    claim: str = ""  # "operation turn attempt step verb"
    void_claim: str | None = None  # the text of a claim that is damaged, or whose operation has finished
    paths: dict[str, PathState] = field(default_factory=dict)
    units: dict[str, UnitState] = field(default_factory=dict)  # static pods by manifest; a kubelet only if it is down
    texts: dict[str, str] = field(default_factory=dict)
    spaces: dict[str, int] = field(default_factory=dict)  # bytes
    devices: dict[str, str] = field(default_factory=dict)  # device of each path in `spaces`
    tools: dict[str, str] = field(default_factory=dict)
    listening: frozenset[int] = frozenset()  # read together with units
    tables: frozenset[str] = frozenset()
    programs: NodePrograms = field(default_factory=NodePrograms)
    signs: NodeDiagnostics = field(default_factory=NodeDiagnostics)
    dials: dict[str, str] = field(default_factory=dict)  # open | refused | silent | unreachable | untried
    directories: dict[str, DirectoryState] = field(default_factory=dict)
    kept: dict[str, int] = field(default_factory=dict)  # size in bytes of copies that earlier operations keep
    has_set_aside: bool = False  # a restore has kept the node's data, or has noted that it had none
    has_received: bool = False  # the `receiver` of the probe has its leader's database, and its log names it
    mentions: frozenset[TextSearch] = frozenset()  # those found, of the texts searched for
    images: frozenset[str] = frozenset()  # in containerd; a survey reads them if there are static pods
    image_problem: str = ""  # why etcd's image yields no program; only `doctor` and plans try that
    architecture: str = ""  # as printed by `uname -m`; read together with spaces
    cpus: int = 0  # read together with spaces
    memory_bytes: int = 0
    habits: tuple[tuple[str, str], ...] = ()  # (file, command) of cron jobs that touch backups
    stored: StoredTool | None = None  # restore tool in the store or in `etcd.programs`, for a node that has none
    stored_etcd: StoredTool | None = None  # likewise etcd itself, for a node that has none that Quorate can run
    stored_problem: str = ""  # why it is unknown whether the store has one
    release_problem: str = ""  # why `etcd.programs` gives none
    keepalived_units: dict[str, str] = field(default_factory=dict)  # by pid
    noexec_tools: frozenset[str] = frozenset()  # tools that lie on a file system with that mount option
    missing_packages: frozenset[str] = frozenset()  # by Debian's names; read with spaces and with programs
    read_only: frozenset[str] = frozenset()  # the paths of `spaces` whose file system takes no writes
    has_broken_nft: bool = False  # systemd could not load a rule with it; only the survey of a plan tries that
    api_ports: tuple[int, ...] = ()  # in the configuration of k0s; only the survey of a plan reads them
    runtimes: dict[str, str] = field(default_factory=dict)  # of units that start a container; read with spaces
    unsupervised: frozenset[str] = frozenset()  # names of members whose etcd runs in no system unit and no pod
    unsupervised_processes: dict[str, UnitState] = field(default_factory=dict)  # the same, by process id
    is_sudo_logged: bool = False  # sudo records input and output, and the inventory allows no secrets in that log
    unmounted: tuple[MissingMount, ...] = ()  # at or above `directories`

    @property
    def holder(self) -> str:
        """The operation that has claimed the node, or ""."""
        return next(iter(self.claim.split()), "")

    def get_directory_state(self, path: str) -> DirectoryState:
        """Return the state of a directory; its path is taken as real if it was not read."""
        return self.directories.get(path, DirectoryState(path))

    def has_database(self, data_dir: str) -> bool:
        """Whether the data directory contains etcd's database."""
        return f"{data_dir}/member/snap/db" in self.paths

    def has(self, *paths: str) -> tuple[bool, ...]:
        return tuple(path in self.paths for path in paths)


@contain_bad_output
def parse_probe_output(output: str) -> NodeState:
    """Parse the output of the script; unknown lines are ignored."""
    lines = output.splitlines()
    rows = [line.split("\t") for line in lines]
    only = {row[0]: row[1] for row in rows if len(row) == 2}
    paths = {r[1]: _parse_path(*r[2:]) for r in rows if r[0] == "path" and len(r) == 9}
    if not paths.pop(CONTROL_PATH, None) and STAT_MARK in lines:
        raise ValueError("`stat --printf` does not work")
    running = ProcessFlags.of(rows)
    unsupervised, claim = running.find_unsupervised(), only.get("claim", "")
    is_claim_whole = bool(parse_claim_holder(claim))
    return NodeState(
        now=float(only.get("now", 0)),
        machine=only.get("machine", ""),
        boot=only.get("boot", ""),
        architecture=only.get("architecture", ""),
        claim=claim if is_claim_whole else "",
        void_claim=None if is_claim_whole else only.get("claim"),
        is_sudo_logged=bool(only.get("sudo-log")),
        has_set_aside="set-aside" in only,
        has_received="received" in only,
        cpus=int(only.get("cpus", "0") or 0),
        memory_bytes=1024 * int(only.get("memory", "0") or 0),
        habits=diagnostics.parse_cron_backups(rows),
        paths=paths,
        units=_apply_etcd_configs({**_parse_units(lines, running), **_parse_pods(rows)}, rows),
        texts={r[1]: r[2].strip() for r in rows if r[0] == "text" and len(r) == 3},
        spaces={r[1]: int(r[3]) for r in rows if r[0] == "space" and len(r) == 4 and r[3].isdigit()},
        devices={r[1]: r[2] for r in rows if r[0] == "space" and len(r) == 4},
        tools={r[1]: r[2].split(":")[-1].strip() for r in rows if r[0] == "tool" and len(r) == 3},
        listening=frozenset(_parse_ports(lines)),
        tables=frozenset(line.removeprefix("table ") for line in lines if line.startswith("table ")),
        programs=processes.parse_programs(rows),
        signs=diagnostics.parse_diagnostics(lines, rows),
        dials=diagnostics.parse_dial_results(rows),
        kept={r[1]: int(r[2]) for r in rows if r[0] == "kept" and len(r) == 3 and r[2].isdigit()},
        directories={r[1]: _parse_directory(*r[2:]) for r in rows if r[0] == "directory" and len(r) == 4},
        mentions=file_listing.parse_search_results(rows),
        images=frozenset(r[1] for r in rows if r[0] == "image" and len(r) == 2),
        keepalived_units={r[1]: processes.parse_service_name(r[2]) for r in rows if r[0] == "keepalived"},
        noexec_tools=frozenset(r[1] for r in rows if r[0] == "noexec" and len(r) == 2),
        missing_packages=parse_missing_packages(rows),
        read_only=frozenset(r[1] for r in rows if r[0] == "read-only" and len(r) == 2),
        runtimes=processes.parse_runtimes(rows),
        unsupervised=frozenset(each.flags.get("name", "default") for each in unsupervised.values()),
        unsupervised_processes=unsupervised,
        unmounted=parse_missing_mounts(rows),
    )


def _apply_etcd_configs(units: dict[str, UnitState], rows: list[list[str]]) -> dict[str, UnitState]:
    """Give units the flags of their etcd. Their own arguments are dropped, because a token may be among them."""
    configs = {r[1]: r[2] for r in rows if r[0] == "etcd-config" and len(r) == 3 and r[1] in units}
    return units | {
        name: replace(units[name], argv=units[name].argv[:1], merged_flags=_parse_etcd_config(text))
        for name, text in configs.items()
    }


def _parse_etcd_config(text: str) -> dict[str, str]:
    """Parse the flags, without the name: the distribution chooses it, and the inventory has another one."""
    return {flag: value for flag, value in (effective_flags.parse_config_file(text) or {}).items() if flag != "name"}


def _parse_path(kind: str, names: str, mode: str, device: str, size_bytes: str, ids: str, inode: str) -> PathState:
    """Parse a path's state; an owner without a name is shown by number."""
    owner = ":".join(
        number if name == "UNKNOWN" else name for name, number in zip(names.split(":"), ids.split(":"), strict=True)
    )
    return PathState(kind, owner, mode, device, int(size_bytes), inode, ids)


def _parse_directory(real: str, mounts: str) -> DirectoryState:
    return DirectoryState(real, "." in mounts.split(), "member" in mounts.split())


def _parse_ports(lines: list[str]) -> Iterator[int]:
    """Parse listening ports from lines of ss(8) such as `LISTEN 0 4096 *:2379 *:*`, or from the kernel's tables."""
    for line in lines:
        if line.startswith("LISTEN "):
            yield int(line.split()[3].rpartition(":")[2])
        elif line.startswith("listen\t"):
            yield int(line.removeprefix("listen\t"), 16)


@dataclass(frozen=True, slots=True)
class ProcessFlags:
    """Flags of etcd and the control plane by pid, and the settings of units that have no process."""

    argv: dict[str, tuple[str, ...]]
    cgroups: dict[str, str]
    folders: dict[str, str]
    environment: dict[str, dict[str, str]]
    files: dict[str, dict[str, str] | None]
    units: dict[str, effective_flags.UnitFiles]
    accounts: dict[str, str]  # `UID:GID` of each etcd

    @classmethod
    def of(cls, rows: list[list[str]]) -> ProcessFlags:
        lines = {r[1]: r[2] for r in rows if r[0] == "argv" and len(r) == 3 and r[2]}  # empty if it has just ended
        keepers = [r for r in rows if r[0] == "keeper" and len(r) == 5 and r[1] in lines]
        paths = {pid: program.removesuffix(" (deleted)") for _, pid, program, _, _ in keepers}
        return cls(
            argv={
                pid: _with_path(tuple(line.rstrip("\x1f").split("\x1f")), paths.get(pid, ""))
                for pid, line in lines.items()
            },
            cgroups={pid: cgroup for _, pid, _, _, cgroup in keepers},
            folders={pid: folder for _, pid, _, folder, _ in keepers},
            environment=effective_flags.parse_environments(rows),
            files=effective_flags.parse_config_files(rows),
            units=effective_flags.parse_unit_files(rows),
            accounts={r[1]: r[2] for r in rows if r[0] == "account" and len(r) == 3},
        )

    def flags(self, pid: str) -> dict[str, str]:
        read = pid in self.files
        return effective_flags.merge_flags(
            self.argv[pid], self.environment.get(pid, {}), self.files.get(pid), read=read
        )

    def of_unit(self, unit: str, pid: str) -> str:
        """Return the pid of a unit's etcd: its main process, or one that a wrapper has started."""
        inside = (each for each, cgroup in self.cgroups.items() if processes.parse_service_name(cgroup) == unit)
        return pid if pid in self.argv else next(inside, "")

    def find_unsupervised(self) -> dict[str, UnitState]:
        """Describe the etcd processes that belong to no system unit and no pod."""

        def describe_process(pid: str) -> UnitState:
            user, _, group = self.accounts.get(pid, "").partition(":")
            return UnitState(
                "",
                user=user,
                group=group,
                argv=self.argv[pid],
                merged_flags=self.flags(pid),
                folder=self.folders[pid],
            )

        return {
            pid: describe_process(pid)
            for pid, cgroup in self.cgroups.items()
            if pid in self.argv and is_program(self.argv[pid][0], (processes.ETCD_PROGRAM,))
            if not processes.parse_service_name(cgroup) and "kubepods" not in cgroup
        }

    def is_in_pod(self, pid: str, pod: static_pods.PodState) -> bool:
        return any(uid in self.cgroups.get(pid, "") for uid in pod.uids)

    def of_pod(self, pod: static_pods.PodState) -> str:
        """Return the pid of the etcd in a static pod, which a wrapper may have started; "" if it has none."""
        etcds = (pid for pid, argv in self.argv.items() if is_program(argv[0], (processes.ETCD_PROGRAM,)))
        return next((pid for pid in etcds if self.is_in_pod(pid, pod)), "")


def _with_path(argv: tuple[str, ...], program: str) -> tuple[str, ...]:
    """Replace the program's name by its path, if the command line has only the name."""
    return argv if "/" in argv[0] or not program else (program, *argv[1:])


def _parse_pods(rows: list[list[str]]) -> dict[str, UnitState]:
    """Parse static pods into unit states that are named by their manifests."""
    process_flags, written = (
        ProcessFlags.of(rows),
        {each.path: each for each in processes.parse_programs(rows).manifests},
    )
    return {
        manifest: _parse_pod(manifest, pod, process_flags, written)
        for manifest, pod in static_pods.parse_pods(rows).items()
    }


def _parse_pod(
    manifest: str, pod: static_pods.PodState, process_flags: ProcessFlags, written: dict[str, PodManifest]
) -> UnitState:
    """Build the state of a static pod. If no process is known to belong to it, the flags come from its manifest."""
    pid = process_flags.of_pod(pod) if static_pods.get_container_name(manifest) == processes.ETCD_PROGRAM else ""
    would = written.get(manifest)
    argv = process_flags.argv[pid] if pid else would.argv if would else ()
    alike = [other for other, words in process_flags.argv.items() if words[1:] == argv[1:]]
    if argv[1:] and alike and not pod.running:
        # It has lived only between the lists of pods, or it runs in no pod that is known.
        pod = replace(pod, running=True if all(process_flags.is_in_pod(each, pod) for each in alike) else None)
    return UnitState(
        unit=manifest,
        load="loaded" if pod.there or pod.parked else "not-found",
        state=pod.state,
        sub=pod.sub,
        stale=pod.moved,
        assert_failed=pod.parked and not pod.there,
        argv=argv,
        merged_flags=process_flags.flags(pid)
        if pid
        else effective_flags.get_manifest_flags(would)
        if would
        else None,
        manifest=would,
        pod=pod.name,
        pod_uids=pod.uids,
        has_restarts=pod.has_restarts,
        folder=process_flags.folders.get(pid, "/"),
    )


def _parse_units(lines: list[str], process_flags: ProcessFlags) -> dict[str, UnitState]:
    """Parse the output of `systemctl show`: one block per unit, with an empty line between blocks."""
    blocks: list[dict[str, str]] = [{}]
    for line in lines:
        key, equals, value = line.partition("=")
        if equals and key in KNOWN_UNIT_PROPERTIES:
            blocks[-1][key] = value
        elif not line:
            blocks.append({})
    return {block["Id"]: _parse_unit(block, process_flags) for block in blocks if "Id" in block}


def _parse_unit(block: dict[str, str], process_flags: ProcessFlags) -> UnitState:
    pid = int(block.get("MainPID", "0") or 0)
    argv, flags, folder = _get_unit_command(block, process_flags)
    if find_unit_distribution(block["Id"]) and argv and not is_program(argv[0], (processes.ETCD_PROGRAM,)):
        flags = {}  # they are the distribution's, and not those of etcd
    return UnitState(
        unit=block["Id"],
        load=block.get("LoadState", ""),
        state=block.get("ActiveState", ""),
        sub=block.get("SubState", ""),
        pid=pid,
        user=block.get("User", ""),
        group=block.get("Group", ""),
        drop_ins=tuple(block.get("DropInPaths", "").split()),
        stale=block.get("NeedDaemonReload") == "yes",
        assert_failed=block.get("AssertResult") == "no" and block.get("AssertTimestampMonotonic", "0") != "0",
        argv=argv,
        merged_flags=flags,
        folder=folder,
        result=block.get("Result", ""),
        queued=block.get("Job", "0") not in {"", "0"},
        file_state=block.get("UnitFileState", "enabled"),
    )


def _get_unit_command(
    block: dict[str, str], process_flags: ProcessFlags
) -> tuple[tuple[str, ...], dict[str, str], str]:
    """Return command line, flags and directory of the running process, else of what the unit would start."""
    words = _parse_exec_start(block.get("ExecStart", ""))
    if pid := process_flags.of_unit(block["Id"], block.get("MainPID", "0")):
        return process_flags.argv[pid], process_flags.flags(pid), process_flags.folders.get(pid, "")
    if there := process_flags.units.get(block["Id"]):
        found = there.started(words, processes.CLUSTER_PROGRAMS)
        return found.argv, there.flags(found), there.folder
    found = resolve_unit_command(words, processes.CLUSTER_PROGRAMS)
    return found.argv, effective_flags.merge_flags(found.argv, {}, None, read=False), ""


def _parse_exec_start(value: str) -> tuple[str, ...]:
    """Parse `{ path=/usr/bin/etcd ; argv[]=/usr/bin/etcd --name x ; ignore_errors=no … }`, as systemctl prints it."""
    _, _, rest = value.partition("argv[]=")
    whole, known, _ = rest.partition(" ; ignore_errors=")
    return tuple((whole if known else re.split(r" ; (?=\w+=)", rest)[0]).split())


def merge_probes(probes: Iterable[Probe]) -> Probe:
    """Build one probe that asks all that these probes ask."""
    merged = Probe()
    for probe in probes:
        merged |= probe
    return merged
