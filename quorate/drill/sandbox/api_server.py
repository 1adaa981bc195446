"""The API server on the sandbox's etcd. It runs in the network namespace of that etcd, which has only loopback.

It writes as any API server does (leases, default roles), so it starts after the data of etcd has been compared. No
controller and no scheduler runs beside it. It makes its own certificates, which are removed with it. The keys that
decrypt the cluster's Secrets come from the backup's bundle, or from the API server of the member's node, and lie
beside the database.
"""

import json
import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from quorate.backup.catalogue import LiveKeyCounts
from quorate.common.converge import RemainingActs, Wait
from quorate.common.errors import CommandFailed
from quorate.drill.sandbox.etcd_server import (
    IN_SLICE,
    POLL_S,
    PRIVATE_NETWORK_CHECK,
    SANDBOX_CLIENT_URL,
    SandboxTrial,
    opens_version,
)
from quorate.etcd.database.bbolt import OTHER_PREFIXES
from quorate.etcd.members import get_minor_version, parse_vendor_version
from quorate.kubernetes.encryption import ENCRYPTION_FLAG
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import NodeProcess
from quorate.node.programs.restore_tool import IMAGE_PROGRAMS_DIRECTORY
from quorate.node.tar_archive import PackedFile
from quorate.remote.command import Command
from quorate.remote.output import contain_bad_output

API_SERVER_PORT = 6443
READY_S = 120.0
READYZ_PATH = "/readyz"
METADATA_CONTENT_TYPE = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"  # metadata, no values
PAGE_OBJECTS = 500
ANSWER_BYTES_MAX = 1 << 30  # a page of the largest Secrets has 700 MiB
COUNTED_KINDS = ("namespaces", "secrets")
PREFIX_FLAG, DEFAULT_PREFIX = "etcd-prefix", "/registry"
SIGNING_KEY_FLAG, PUBLIC_KEY_FLAG = "service-account-signing-key-file", "service-account-key-file"
KEY_FLAGS = (ENCRYPTION_FLAG, PUBLIC_KEY_FLAG, SIGNING_KEY_FLAG)
DEFAULT_API_FLAGS = {"service-account-issuer": "https://kubernetes.default.svc"}
# These say which kinds and fields exist. Another version of the program may not know their values.
VERSIONED_FLAGS = ("runtime-config", "feature-gates", "emulated-version")
CARRIED_FLAGS = (
    *DEFAULT_API_FLAGS,
    "service-cluster-ip-range",
    "service-node-port-range",
    PREFIX_FLAG,
    *VERSIONED_FLAGS,
)
DECRYPTION_CHECKS = ("informer-sync", "kms-provider")  # of `/readyz`; they fail while Secrets cannot be decrypted

_LOOPBACK_ALONE = (
    '[ "$(sed 1,2d "/proc/$1/net/dev" | cut -d: -f1 | tr -d " ")" = lo ] || '
    '{ echo "there is more than loopback in its network"; exit 77; }'
)
_RUN = f'set -- self "$@"; {PRIVATE_NETWORK_CHECK}; {_LOOPBACK_ALONE}; shift; exec "$@"'
# Test a connection from within to the address over which Quorate reached this machine. A refusal means that it was
# reached.
_OUTWARD = rf"""
p=$(systemctl show --property=MainPID --value "$1") && [ "$p" -gt 0 ] || {{ echo "$1 does not run"; exit 1; }}
set -- "$p" "$2" "$3"; {PRIVATE_NETWORK_CHECK}; {_LOOPBACK_ALONE}
said=$(LC_ALL=C nsenter --net="/proc/$1/ns/net" timeout 5 bash -c 'exec 3<>"/dev/tcp/$0/$1"' "$2" "$3" 2>&1) &&
  {{ echo "$2 port $3 is reached from within"; exit 1; }}
case $said in
  ''|*[Rr]efused*) echo "$2 port $3 may be reached from within: ${{said:-no answer in 5 s}}"; exit 1;;
esac
printf '%s\n' "${{said##*: }}"
"""
# Create the token once: a running API server has read it already.
_PREPARE = r"""
umask 077; mkdir -p "$1"; [ ! -s "$1/token" ] || exit 0
t=$(head -c 24 /dev/urandom | base64 | tr -d /+=) || exit
printf '%s,quorate,quorate,system:masters\n' "$t" >"$1/token.part" && mv -T "$1/token.part" "$1/token"
"""
# Pass the token through a pipe, so that it appears in no process list.
_GET = rf"""
p=$(systemctl show --property=MainPID --value "$1") && [ "$p" -gt 0 ] || {{ echo "$1 does not run"; exit 0; }}
command -v openssl >/dev/null || {{ echo "there is no openssl to ask it with"; exit 0; }}
since=$(systemctl show --property=InactiveExitTimestampMonotonic --value "$1")
set -- "$p" "$2" "$3" "$4"; {PRIVATE_NETWORK_CHECK}
nsenter --net="/proc/$1/ns/net" sh -c '
  IFS=, read -r t _ <"$0/token"
  printf "GET %s HTTP/1.0\r\nAuthorization: Bearer %s\r\nAccept: %s\r\n\r\n" "$1" "$t" "$2" |
    timeout 60 openssl s_client -quiet -verify_return_error -verify_ip 127.0.0.1 -CAfile "$0/certs/apiserver.crt" \
      -connect 127.0.0.1:{API_SERVER_PORT} 2>/dev/null' "$2" "$3" "$4"
read -r now _ </proc/uptime; printf '\nup %s %s\n' "$since" "$now"
"""
_ANSWER = re.compile(rb"\AHTTP/1\.[01] (\d{3})(.*?)\r\n\r\n(.*)\nup (\d+) ([\d.]+)\n\Z", re.DOTALL)
_CONTENT_TYPE = re.compile(rb"^content-type: *([^\r\n]+)", re.IGNORECASE | re.MULTILINE)
_UNREADY = re.compile(r"^\[-\](\S+)", re.MULTILINE)  # lines of failed checks in the answer of `/readyz`


@dataclass(frozen=True, slots=True)
class ApiServerKeys:
    """Settings of the cluster's own API server: key files and values by flag. A note says what is missing."""

    node: str = ""
    files: dict[str, bytes] = field(default_factory=dict)
    words: dict[str, str] = field(default_factory=dict)
    note: str = ""
    node_files: dict[str, str] = field(default_factory=dict)  # by flag, paths of key files on a member's node
    sockets: dict[str, str] = field(default_factory=dict)  # of KMS plugins, from the configured path to the node's

    @property
    def key_flags(self) -> frozenset[str]:
        return frozenset((*self.files, *self.node_files))


@dataclass(frozen=True, slots=True)
class ApiAnswer:
    """One answer. `up_s` is how long the API server had been running. Status 0 means no answer; `body` says why."""

    status: int = 0
    body: bytes = b""
    up_s: float = 0.0
    content_type: str = ""


@dataclass(frozen=True, slots=True)
class ObjectPage:
    """The revisions of one page of objects, and the token of the next page."""

    revisions: tuple[int, ...] = ()
    more: str = ""


@dataclass(frozen=True, slots=True)
class SandboxApiServer:
    """An API server that runs on the etcd of a trial and in its directory."""

    trial: SandboxTrial
    program: str
    flags: Mapping[str, str] = field(default_factory=dict)  # further ones, which may replace its two addresses

    @property
    def home(self) -> str:
        return f"{self.trial.home}/api"

    @property
    def certificates(self) -> str:
        return f"{self.home}/certs"

    def file(self, flag: str) -> str:
        return f"{self.home}/{flag}"

    def version(self) -> Command:
        return Command((self.program, "--version"))

    def outward(self, host: str, port: int) -> Command:
        """Build a check that fails if etcd's network has more than loopback or reaches that address."""
        return Command(("sh", "-c", _OUTWARD, "outward", self.trial.unit, host, str(port)))

    def lay(self, keys: ApiServerKeys) -> tuple[Command, ...]:
        """Create the token, which never leaves the machine, and the key files. Only root can read them."""
        given = (self.trial.data,)
        files = (
            Command(("install", "-m", "0600", "/dev/stdin", self.file(flag)), given, data.decode())
            for flag, data in keys.files.items()
        )
        copies = (
            Command(("install", "-m", "0600", path, self.file(flag)), given) for flag, path in keys.node_files.items()
        )
        moves = (
            Command(("sed", "-i", f"s|unix://{inside}|unix://{outside}|", self.file(ENCRYPTION_FLAG)), given)
            for inside, outside in keys.sockets.items()
            if inside != outside
        )
        return (Command(("sh", "-c", _PREPARE, "prepare", self.home), given), *files, *copies, *moves)

    def stop(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Stop the API server, so that it can be started with other settings."""
        unit = seen.units.get(self.trial.api_unit, UnitState(self.trial.api_unit))
        verb = "reset-failed" if unit.state == "failed" else "stop"
        return () if unit.gone else (Command(("systemctl", verb, unit.unit)),)

    def start(self, keys: ApiServerKeys, seen: NodeState) -> RemainingActs[Command]:
        unit = seen.units.get(self.trial.api_unit, UnitState(self.trial.api_unit))
        if unit.state == "failed":
            raise CommandFailed(f"{self.program} does not run with the data restored from the backup")
        if unit.gone:
            return (Command(self._argv(keys), given=(self.trial.data, self.home)),)
        return () if unit.state == "active" else Wait(f"the API server starts: {unit.state}", POLL_S)

    def get(self, path: str, accept: str = "application/json") -> Command:
        """Build a request that is sent from within the network namespace."""
        return Command(
            ("sh", "-c", _GET, "get", self.trial.api_unit, self.home, path, accept), limit_bytes=ANSWER_BYTES_MAX
        )

    def page(self, kind: str, more: str = "") -> Command:
        following = f"&continue={more}" if more else ""
        return self.get(f"/api/v1/{kind}?limit={PAGE_OBJECTS}{following}", METADATA_CONTENT_TYPE)

    def _argv(self, keys: ApiServerKeys) -> tuple[str, ...]:
        etcd = self.trial.unit
        above = (f"JoinsNamespaceOf={etcd}", f"BindsTo={etcd}", f"After={etcd}")
        # A kill is safe here, and an orderly stop with open watches would take a minute.
        killed = ("KillSignal=SIGKILL", "SuccessExitStatus=SIGKILL", f"TimeoutStartSec={READY_S:.0f}")
        sockets = (f"BindReadOnlyPaths=-{path}" for path in keys.sockets.values())  # its own /tmp would hide one
        run = self.trial.transient(self.trial.api_unit, *above, *killed, *sockets)
        return (*run, "sh", "-c", _RUN, "alone", self.program, *self._flags(keys))

    def _flags(self, keys: ApiServerKeys) -> Iterator[str]:
        own = f"{self.certificates}/apiserver.key"  # created by the API server before it reads it
        signing = self.file(SIGNING_KEY_FLAG) if SIGNING_KEY_FLAG in keys.key_flags else own
        verifying = self.file(PUBLIC_KEY_FLAG) if PUBLIC_KEY_FLAG in keys.key_flags else signing
        addresses = {"etcd-servers": SANDBOX_CLIENT_URL, "bind-address": "127.0.0.1"}
        yield from (f"--{name}={value}" for name, value in {**addresses, **self.flags}.items())
        yield from (
            "--advertise-address=127.0.0.1",
            f"--secure-port={API_SERVER_PORT}",
            f"--cert-dir={self.certificates}",
            f"--token-auth-file={self.home}/token",
            "--anonymous-auth=false",
            "--authorization-mode=RBAC",
            # Webhooks need a network. Compaction and endpoints have no use in an etcd that is thrown away.
            "--disable-admission-plugins=MutatingAdmissionWebhook,ValidatingAdmissionWebhook",
            "--endpoint-reconciler-type=none",
            "--etcd-compaction-interval=0",
            "--watch-cache=false",
            f"--{SIGNING_KEY_FLAG}={signing}",
            f"--{PUBLIC_KEY_FLAG}={verifying}",
        )
        if ENCRYPTION_FLAG in keys.key_flags:
            yield f"--{ENCRYPTION_FLAG}={self.file(ENCRYPTION_FLAG)}"
        yield from (f"--{name}={value}" for name, value in (DEFAULT_API_FLAGS | keys.words).items())


def select_carried_flags(flags: Mapping[str, str]) -> dict[str, str]:
    """Select the flags of the cluster's API server that say where objects are, and which ones exist."""
    return {name: flags[name] for name in CARRIED_FLAGS if flags.get(name)}


def drop_versioned_flags(keys: ApiServerKeys) -> ApiServerKeys:
    """Return the settings for a program that refuses the feature gates or API versions of the cluster."""
    dropped = ", ".join(f"--{name}" for name in VERSIONED_FLAGS if name in keys.words)
    if not dropped:
        return keys
    note = f"the API server does not accept the cluster's {dropped}, so kinds that need them are not served"
    words = {name: value for name, value in keys.words.items() if name not in VERSIONED_FLAGS}
    return replace(keys, words=words, note="; ".join(filter(None, (keys.note, note))))


def fails_only_to_decrypt(readiness: ApiAnswer) -> bool:
    """Tell whether an API server is not ready only because of its keys. It then serves all that is not encrypted."""
    failed = _UNREADY.findall(readiness.body.decode(errors="replace"))
    return bool(failed) and all(name.startswith(DECRYPTION_CHECKS) for name in failed)


def list_kubelet_versions(nodes: ApiAnswer) -> tuple[str, ...]:
    """List the versions in a page of Nodes. The API server that wrote them was not older than a kubelet."""
    return tuple(each.decode() for each in re.findall(rb'"kubeletVersion": *"(v\d+\.\d+)', nodes.body))


def compare_kubernetes_version(program: str, written_by: Iterable[str]) -> str:
    """Say why a program is too old for the data; "" if it is not, or if a version is unknown."""
    newer = [each for each in written_by if program and not opens_version(program, each)]
    if not newer:
        return ""
    wanted = get_minor_version(newer[0]).removeprefix("v")
    return (
        f"the API server is {program}, but the cluster ran Kubernetes {wanted} or later. An older one drops the "
        f"fields that it does not know: install kube-apiserver {wanted} in the sandbox"
    )


def find_api_server_keys(packed: Iterable[PackedFile]) -> ApiServerKeys:
    """Read the settings from a bundle, of the first node with an API server."""
    by_path = {each.path: each.data for each in packed if each.data is not None}
    for path in sorted(by_path):
        node, _, name = path.strip("/").partition("/")
        flags = json.loads(by_path[path] or b"{}")["flags"].get("kube-apiserver") if name == "node.json" else None
        if flags:
            return _read_api_server_keys(node, flags, by_path)
    return ApiServerKeys(note="the bundle contains no node with an API server")


def _read_api_server_keys(node: str, flags: Mapping[str, str], by_path: Mapping[str, bytes | None]) -> ApiServerKeys:
    named = {flag: by_path.get(f"/{node}/rootfs{flags[flag]}") for flag in KEY_FLAGS if flag in flags}
    files = {flag: data for flag, data in named.items() if data}
    lacking = ", ".join(f"{flags[flag]} (--{flag})" for flag in named if flag not in files)
    note = f"the bundle of {node} has no {lacking}" if lacking else ""
    return ApiServerKeys(node, files, select_carried_flags(flags), note)


@contain_bad_output
def parse_api_answer(said: bytes) -> ApiAnswer:
    found = _ANSWER.match(said)
    if found is None:
        return ApiAnswer(body=said)
    status, head, body, since_us, now_s = found.groups()
    content_type = header[1].decode() if (header := _CONTENT_TYPE.search(head)) else ""
    return ApiAnswer(int(status), body, round(float(now_s) - int(since_us) / 1e6, 2), content_type)


def parse_object_page(answer: ApiAnswer) -> ObjectPage:
    """Parse a page of objects; CommandFailed quotes the server if the answer is not one."""
    if answer.status != 200:
        raise CommandFailed(describe_api_answer(answer))
    body: dict[str, Any] = json.loads(answer.body)
    revisions = (int(each["metadata"]["resourceVersion"]) for each in body.get("items") or ())
    return ObjectPage(tuple(revisions), body.get("metadata", {}).get("continue", ""))


def describe_api_answer(answer: ApiAnswer) -> str:
    """Describe an answer for a person."""
    if not answer.status:
        return ": ".join(filter(None, ("it does not answer", answer.body.decode(errors="replace").strip()[-300:])))
    try:
        said = str(json.loads(answer.body)["message"])
    except ValueError, KeyError, TypeError:
        said = answer.body.decode(errors="replace")
        said = ", ".join(_UNREADY.findall(said)) or said
    return f"it answers {answer.status}: {said.strip()[-300:]}"


def get_manifest_count(live: Mapping[str, LiveKeyCounts], kind: str, prefix: str = DEFAULT_PREFIX) -> int | None:
    """Return the manifest's number of objects; None if it did not count them separately."""
    if found := live.get(f"/{prefix.strip('/')}/{kind}"):
        return found.keys
    return None if OTHER_PREFIXES in live or not live or prefix != DEFAULT_PREFIX else 0


def compare_object_count(kind: str, found: int, manifest: int | None) -> str:
    if manifest is None or found == manifest:
        return ""
    return f"it lists {found} {kind}, but the manifest counted {manifest}"


@contain_bad_output
def parse_kubernetes_version(said: str) -> str:
    """Read a version such as `v1.34.2`; "" if there is none."""
    found = re.search(r"Kubernetes (v[\d.]+\S*)", said)
    return found[1] if found else ""


# Take the programs and keys for a sandbox from the processes that run on a member's node.
# They are read through `/proc`, so a unit and a pod of any container runtime are alike, and no key leaves the node.

_KMS_ENDPOINT = r"unix:///[A-Za-z0-9_./-]\+"
# The cgroup of a login session, or of a pod with a UUID. The uid of a static pod is a hash without separators.
_FOREIGN_CGROUP = re.compile(r"/user\.slice/|pod[0-9a-f]{8}[-_][0-9a-f]{4}[-_]")


def find_node_process(seen: NodeState, program: str) -> NodeProcess | None:
    """Return the process of a program that a unit or a static pod runs; of several, that with the lowest id.

    Its program is run as root. So a workload or a user on the node must not supply it by using the same name.
    """
    named = (each for each in seen.programs.processes if each.program == program)
    running = (each for each in named if not _FOREIGN_CGROUP.search(each.cgroup))
    return min(running, key=lambda each: each.pid, default=None)


def get_process_program(process: NodeProcess) -> str:
    return f"/proc/{process.pid}/exe"


def get_process_file(process: NodeProcess, path: str) -> str:
    """Return the path on the node of a file that a process names."""
    return posixpath.join(f"/proc/{process.pid}", "root" if path.startswith("/") else "cwd", path.lstrip("/"))


def get_image_tool(etcd: NodeProcess, version: str) -> str:
    """Return the path of the restore tool in the image of a running etcd. Up to 3.5, etcdctl can restore."""
    tool = "etcdctl" if parse_vendor_version(version) < (3, 6, 0) else "etcdutl"
    return get_process_file(etcd, f"{IMAGE_PROGRAMS_DIRECTORY}/{tool}")


def build_program_copy(source: str, target: str) -> tuple[Command, ...]:
    """Copy a program within the limits of the sandbox."""
    part = f"{target}.part"
    return (
        Command(("install", "-d", "-m", "0700", posixpath.dirname(target))),
        Command((*IN_SLICE, "install", "-m", "0700", source, part)),
        Command(("mv", "-T", part, target), given=(part,)),
    )


def build_socket_query(api_server: NodeProcess) -> Command | None:
    """Build the command that prints only the KMS endpoints of its encryption configuration; None without one."""
    path = parse_arguments(api_server.argv).get(ENCRYPTION_FLAG)
    if not path:
        return None
    return Command(("sh", "-c", 'grep -o "$1" "$2"; true', "kms", _KMS_ENDPOINT, get_process_file(api_server, path)))


def read_node_keys(node: str, api_server: NodeProcess, seen: NodeState, endpoints: str) -> ApiServerKeys:
    """Describe the settings of the node's own API server. `endpoints` is the answer to `build_socket_query`."""
    flags: Mapping[str, str] = parse_arguments(api_server.argv)
    pod = next((each for each in seen.programs.manifests if each.program == api_server.program), None)
    sockets = re.findall(r"^unix://(/\S+)$", endpoints, re.MULTILINE)
    return ApiServerKeys(
        node,
        words=select_carried_flags(flags),
        node_files={flag: get_process_file(api_server, flags[flag]) for flag in KEY_FLAGS if flags.get(flag)},
        sockets={each: pod.on_host(each) if pod and api_server.in_pod else each for each in sockets},
    )
