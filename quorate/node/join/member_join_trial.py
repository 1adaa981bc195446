"""Try a new member's program, account, flags and files on its node before the old member is removed."""

from collections.abc import Iterator
from dataclasses import dataclass

from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.programs.temporary_etcd import PEER_PORT
from quorate.node.programs.transient_unit import OUTPUT_TO_FILE, build_unit_start
from quorate.node.supervision.log_tail import build_journal_command
from quorate.remote.command import Command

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
