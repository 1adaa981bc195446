"""Take the programs and keys for a sandbox from the processes that run on a member's node.

They are read through `/proc`, so a unit and a pod of any container runtime are alike, and no key leaves the node.
"""

import posixpath
import re
from collections.abc import Mapping

from quorate.etcd.members import parse_vendor_version
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.probe import NodeState
from quorate.node.facts.processes import NodeProcess
from quorate.node.programs.restore_tool import IMAGE_PROGRAMS_DIRECTORY
from quorate.remote.command import Command
from quorate.sandbox.api_server import ENCRYPTION_FLAG, KEY_FLAGS, ApiServerKeys, select_carried_flags
from quorate.sandbox.member_limits import IN_SLICE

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
