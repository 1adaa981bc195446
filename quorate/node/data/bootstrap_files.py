"""The files that K3s and RKE2 write from the data in etcd, and how a restore sets those aside that differ from it.

A server ends at its start if such a file differs from the data and is newer. It writes a missing one anew. Sources in
K3s: `ReconcileBootstrapData` in pkg/cluster/bootstrap.go, and pkg/daemons/control/deps/deps.go.
"""

import json
import posixpath
import re
from dataclasses import dataclass

from quorate.common.converge import RemainingActs
from quorate.common.operation_ids import ULID_LETTERS
from quorate.node.facts.probe import NodeState, Probe
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_rename_command, build_write_command
from quorate.remote.output import contain_bad_output

# By their names in the data. The paths are below the directory `server`.
BOOTSTRAP_FILES = {
    "ServerCA": "tls/server-ca.crt",
    "ServerCAKey": "tls/server-ca.key",
    "ClientCA": "tls/client-ca.crt",
    "ClientCAKey": "tls/client-ca.key",
    "RequestHeaderCA": "tls/request-header-ca.crt",
    "RequestHeaderCAKey": "tls/request-header-ca.key",
    "ETCDServerCA": "tls/etcd/server-ca.crt",
    "ETCDServerCAKey": "tls/etcd/server-ca.key",
    "ETCDPeerCA": "tls/etcd/peer-ca.crt",
    "ETCDPeerCAKey": "tls/etcd/peer-ca.key",
    "ServiceKey": "tls/service.key",
    "PasswdFile": "cred/passwd",
    "IPSECKey": "cred/ipsec.psk",
    "EncryptionConfig": "cred/encryption-config.json",
    "EncryptionHash": "cred/encryption-state.json",
}
KEPT_FILES = (*BOOTSTRAP_FILES.values(), "token")
_FILE_NAMES = "|".join(re.escape(posixpath.basename(path)) for path in KEPT_FILES)
KEPT_BOOTSTRAP_NAME = re.compile(rf"/.+/(?:{_FILE_NAMES})\.before-(restore-[0-7][{ULID_LETTERS}]{{25}})")
LIST_FILE = "set-aside.json"  # in the operation's directory on the node


@dataclass(frozen=True, slots=True)
class DifferingFiles:
    """The files of one server that differ from the restored data.

    Older ones are set aside too: the server would overwrite them, and after a rollback find them too new.
    """

    server_dir: str = ""
    names: tuple[str, ...] = ()  # below `server_dir`

    def build_list_commands(self, home: str) -> tuple[Command, ...]:
        """Write the list onto the node, where the later step and its undo find it, also after a takeover."""
        return (build_write_command(f"{home}/{LIST_FILE}", json.dumps([self.server_dir, *self.names])),)


@contain_bad_output
def parse_differing_files(text: str) -> DifferingFiles:
    server_dir, *names = json.loads(text)
    return DifferingFiles(server_dir, tuple(names))


@dataclass(frozen=True, slots=True)
class FilesAside:
    """The renames of one operation. A file that has its kept name is set aside, whatever the server wrote since."""

    files: DifferingFiles
    operation: str

    @property
    def kept_paths(self) -> dict[str, str]:
        paths = (f"{self.files.server_dir}/{name}" for name in self.files.names)
        return {path: f"{path}.before-{self.operation}" for path in paths}

    @property
    def folders(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(map(posixpath.dirname, self.kept_paths)))

    def build_probe(self) -> Probe:
        return Probe(paths=(*self.kept_paths, *self.kept_paths.values()))

    def set_aside(self, seen: NodeState) -> RemainingActs[Command]:
        pairs = self.kept_paths.items()
        return tuple(build_rename_command(*pair) for pair in pairs if seen.has(*pair) == (True, False))

    def put_back(self, seen: NodeState) -> RemainingActs[Command]:
        """Rename the files back. That replaces what the server wrote, which the restored data still holds."""
        pairs = self.kept_paths.items()
        return tuple(Command(("mv", "-T", kept, path), given=(kept,)) for path, kept in pairs if kept in seen.paths)


def list_bootstrap_paths(etcd_dir: str) -> tuple[str, ...]:
    """List the files of the server whose etcd has its data in `SERVER/db/etcd`."""
    server_dir = posixpath.dirname(posixpath.dirname(etcd_dir))
    return tuple(f"{server_dir}/{name}" for name in KEPT_FILES)
