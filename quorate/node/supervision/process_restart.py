"""Restart a process with other files and undo that, and restart the kubelets of restored nodes."""

import base64
import hashlib
from dataclasses import dataclass, replace

from quorate.common.converge import RemainingActs, Wait
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import ETCD_PROGRAM, KUBELET_UNIT
from quorate.node.supervision.supervised_processes import SupervisedProcess
from quorate.remote.command import Command
from quorate.remote.disk_sync import format_replacement

# Restart one process gracefully with other files, and undo that. Names in one directory tell how far it has come.

ETCD_GRACE_S = 30.0  # etcd waits up to 7 s for open streams

_WRITE = format_replacement('cp -a "$2" "$p"; base64 -d >"$p"; [ "$(sha256sum <"$p" | cut -c1-64)" = "$3" ]')
_INSTALL = format_replacement('install -m 0755 "$2" "$p"') + '; restorecon "$f" 2>/dev/null || true'
_KEEP = r"""set -e; k="$1/kept$2"; a="$1/added$2"
if [ -e "$k" ] || [ -L "$k" ] || [ -e "$a" ]; then exit 0; fi
mkdir -p "${k%/*}" "${a%/*}"
if [ -e "$2" ]; then rm -f "$1/part"; cp -a "$2" "$1/part"; [ -L "$2" ] || sync -d "$1/part"; mv -T "$1/part" "$k"
else : >"$a"; fi
sync -d "${k%/*}" "${a%/*}" """
_PUT_BACK = rf"""set -e; d=$1; [ -d "$d/kept" ] || exit 0
find "$d/added" -type f -printf '/%P\n' | while read -r f; do
  [ ! -d "${{f%/*}}/" ] || {{ rm -f "$f"; sync -d "${{f%/*}}/"; }}
done
find "$d/kept" ! -type d -printf '/%P\n' | while read -r f; do
  set -- "$f"; {format_replacement('cp -a "$d/kept$f" "$p"')}
done"""


@dataclass(frozen=True, slots=True)
class ProcessRestart:
    """One restart. `folder` exists once it has begun; `kept` in it has the former files under their own paths.

    systemd restarts a unit, and with it those that require it. A static pod is stopped before its files change.
    """

    process: SupervisedProcess
    folder: str
    undoes: bool = False

    @property
    def mark(self) -> str:
        """A file that says that the process cannot go on with the former files."""
        return f"{self.folder}/{'undone' if self.undoes else 'done'}"

    @property
    def grace_s(self) -> float:
        return max(self.process.grace_s, ETCD_GRACE_S if self.process.role == ETCD_PROGRAM else 0.0)

    def look(self) -> Probe:
        return self.process.look() | Probe(paths=(self.folder, self.mark))

    def locate(self, path: str) -> str:
        """Return where a file is while it may be changed."""
        return self.process.locate_while_fenced(path)

    def prepare(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        if self.folder not in seen.paths:
            return (Command(("install", "-d", "-m", "0700", self.folder)),)
        return self._graceful_process.prepare_restart(seen, waited_s)

    def write(self, path: str, text: str) -> tuple[Command, ...]:
        """Replace the text of a file; owner, mode and label stay."""
        return self._keep(path), build_file_write(path, text.encode("latin-1"), like=path)

    def create(self, path: str, text: str) -> tuple[Command, ...]:
        """Write a new file that only root can read. An undo removes it."""
        empty = Command(("install", "-D", "-m", "0600", "/dev/null", path))
        return self._keep(path), empty, build_file_write(path, text.encode("latin-1"), like=path)

    def install(self, path: str, program: str) -> tuple[Command, ...]:
        """Put a copy of a program in place. A link there is replaced, and what it leads to stays."""
        return self._keep(path), Command(("sh", "-c", _INSTALL, "install", path, program))

    def put_back(self) -> tuple[Command, ...]:
        return (Command(("sh", "-c", _PUT_BACK, "put-back", self.folder)),)

    def finish(self) -> tuple[Command, ...]:
        """Return the commands that follow those which change the files."""
        return *self.process.build_restart_commands(), Command(("touch", self.mark))

    def start(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Wait until the process listens again. DidNotConverge as soon as systemd says that it has failed."""
        return self._graceful_process.finish_restart(seen, waited_s)

    @property
    def _graceful_process(self) -> SupervisedProcess:
        return replace(self.process, grace_s=self.grace_s)

    def _keep(self, path: str) -> Command:
        return Command(("sh", "-c", _KEEP, "keep", self.folder, path))


def build_file_write(path: str, data: bytes, *, like: str) -> Command:
    """Write a file from standard input, with owner and mode of another one. Half of it never gets its name."""
    argv = ("sh", "-c", _WRITE, "write", path, like, hashlib.sha256(data).hexdigest())
    return Command(argv, stdin=base64.b64encode(data).decode())


# Restart the kubelets of restored nodes; else pods that the restored data does not contain keep running.
# kubernetes#131115 (1.29 to 1.32): pods created after the snapshot stay as phantoms.


@dataclass(frozen=True, slots=True)
class KubeletRestart:
    """One restart of a running kubelet by one operation; `home` holds the mark that it is done."""

    home: str

    @property
    def mark(self) -> str:
        return f"{self.home}/kubelet-restarted"

    def look(self) -> Probe:
        return Probe(paths=(self.mark,), units=(KUBELET_UNIT,))

    def restart(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Restart the kubelet; containers keep running.

        If the connection breaks before the mark, a second restart is harmless.
        """
        unit = seen.units.get(KUBELET_UNIT, UnitState(KUBELET_UNIT))
        if self.mark in seen.paths:
            starting = unit.state == "activating"
            return Wait(f"{KUBELET_UNIT} is {unit.state}", poll_s=0.5) if starting else ()
        if unit.load != "loaded" or unit.state != "active":
            return ()
        return (
            Command(("systemctl", "try-restart", KUBELET_UNIT)),
            Command(("install", "-m", "0600", "/dev/null", self.mark)),
        )
