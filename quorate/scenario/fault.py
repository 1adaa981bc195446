"""Faults that a drill causes on a node, and how they are lifted, by the drill or by the node itself.

Each fault first sets a timer on the node that lifts it when its time is over. So a dead worker or a lost connection
leaves nothing broken. A reboot lifts it too, together with the timer; only renamed files stay aside until the drill
continues or a person puts them back.
"""

import shlex
from dataclasses import dataclass
from typing import Literal, TypeAlias

from quorate.converge import RemainingActs, Wait
from quorate.errors import Refusal
from quorate.node.data.data_directory import NodeClaim
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.node.supervision.supervised_processes import NodeServices, SupervisedProcess
from quorate.remote.command import Command, Node, build_rename_command, format_root_ssh, quote_script

DRILL_OPERATION = "drill"  # cluster name in a drill's claim, so that it does not conflict with claims of operations
DRILL_TABLE = "inet quorate_drill"
REPLACED_FILE_NOTE = "was another one: "  # printed if the file in place differs from the one that was put aside
TIMER_MARGIN_S = 30.0  # how much longer the timer waits than the drill


@dataclass(frozen=True, slots=True)
class RemovalTimer:
    """A timer on the node that runs a script to lift a fault, whether or not the drill still runs."""

    name: str
    after_s: float
    script: str

    @property
    def unit(self) -> str:
        return f"{self.name}.timer"

    def look(self) -> Probe:
        return Probe(units=(self.unit,))

    def set(self, seen: NodeState) -> tuple[Command, ...]:
        if self.there(seen):
            return ()
        argv = (
            "systemd-run",
            "--quiet",
            "--collect",
            f"--unit={self.name}",
            f"--on-active={self.after_s:g}s",
            "--timer-property=AccuracySec=1s",
            "--timer-property=RemainAfterElapse=no",
            "sh",
            "-c",
            self.script,
        )
        return (Command(argv),)

    def clear(self, seen: NodeState) -> tuple[Command, ...]:
        return (Command(("systemctl", "stop", self.unit)),) if self.there(seen) else ()

    def there(self, seen: NodeState) -> bool:
        return not seen.units.get(self.unit, UnitState(self.unit)).gone


@dataclass(frozen=True, slots=True)
class StoppedProcess:
    """A process that is kept stopped until it is started again.

    `claim` is the file that exists while an operation claims the node.
    """

    process: SupervisedProcess
    timer: str
    after_s: float
    claim: str
    how: Literal["stop", "kill"] = "stop"

    @property
    def what(self) -> str:
        return f"{self.process.unit} is {'stopped' if self.how == 'stop' else 'killed'}"

    @property
    def script(self) -> str:
        """The script that starts the process again, unless an operation claims the node: then its fence decides."""
        return f"[ -e {shlex.quote(self.claim)} ] || {{ {self.process.build_revival_script()}; }}"

    @property
    def back(self) -> RemovalTimer:
        return RemovalTimer(self.timer, self.after_s, self.script)

    def look(self) -> Probe:
        return self.process.look() | self.back.look() | Probe(paths=(self.claim,))

    def lay(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        if timer := self.back.set(seen):
            return timer
        return self.process.interrupt(seen, waited_s, kill=self.how == "kill")

    def lift(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Start the process, then remove the timer that would have started it."""
        may_start = self.claim not in seen.paths and self.process.may_revive(seen)
        left = NodeServices((self.process,)).start(seen, waited_s) if may_start else ()
        if left and not isinstance(left, Wait):
            return left
        return self.back.clear(seen) or left


@dataclass(frozen=True, slots=True)
class WipedMember:
    """A killed member whose data is hidden under another name, so that it can be put back.

    If other data exists under the live name, a restore has replaced it, and the hidden data is removed.
    """

    stopped: StoppedProcess
    live: str
    operation: str

    @property
    def aside(self) -> str:
        return f"{self.live}.{self.operation}"

    @property
    def what(self) -> str:
        return f"{self.stopped.process.unit} is killed, {self.live} is wiped"

    @property
    def script(self) -> str:
        """The script that puts the data back and starts the member, unless a restore has replaced the data."""
        claim, live, aside = map(shlex.quote, (self.stopped.claim, self.live, self.aside))
        return f"[ -e {claim} ] || [ -e {live} ] || mv -T {aside} {live}; {self.stopped.script}"

    @property
    def back(self) -> RemovalTimer:
        return RemovalTimer(self.stopped.timer, self.stopped.after_s, self.script)

    def look(self) -> Probe:
        return self.stopped.look() | Probe(paths=(self.live, self.aside))

    def lay(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Kill the member and rename its data. If the renamed data exists already, it was wiped before."""
        if timer := self.back.set(seen):
            return timer
        if left := self.stopped.lay(seen, waited_s):
            return left
        return () if self.aside in seen.paths else (build_rename_command(self.live, self.aside),)

    def lift(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Put the hidden data back, or remove it if a restore has replaced it. Live data is never touched.

        Refusal while an operation claims the node, since it may still need the data.
        """
        if self.stopped.claim in seen.paths:
            raise Refusal(f"an operation has claimed the node, so {self.aside} stays until it has ended")
        live, aside = seen.has(self.live, self.aside)
        if aside:
            return (
                (Command(("rm", "-rf", self.aside), given=(self.live,)),)
                if live
                else (build_rename_command(self.aside, self.live),)
            )
        return self.stopped.lift(seen, waited_s)


@dataclass(frozen=True, slots=True)
class HiddenFiles:
    """A stopped process whose files are hidden, each under another name in its own directory.

    If an identical file was laid in place of a hidden one, it stays; otherwise the hidden file is put back.
    """

    stopped: StoppedProcess
    files: tuple[str, ...]
    operation: str

    @property
    def asides(self) -> tuple[str, ...]:
        return tuple(map(self.aside, self.files))

    def aside(self, path: str) -> str:
        return f"{path}.quorate-{self.operation}"

    @property
    def what(self) -> str:
        return f"{self.stopped.what}, {len(self.files)} of its files are hidden"

    @property
    def put_back(self) -> str:
        """The script that puts the files back and prints those that were replaced by different ones.

        It renames, so that there is a file at every moment. A symbolic link is put back as a link.
        """
        return (
            'same() { cmp -s "$a" "$f" && [ "$(stat -Lc %U:%G:%a "$a")" = "$(stat -Lc %U:%G:%a "$f")" ]; }; '
            f"for f in {shlex.join(self.files)}; do a=$f.quorate-{self.operation}; "
            '[ -e "$a" ] || [ -L "$a" ] || continue; '
            f'same || [ ! -e "$f" ] || echo "{REPLACED_FILE_NOTE}$f"; '
            'if same && [ ! -L "$a" ]; then rm -f "$a"; else mv -fT "$a" "$f"; fi; done'
        )

    @property
    def compare(self) -> Command:
        return Command(("sh", "-c", self.put_back))

    @property
    def script(self) -> str:
        """The script that puts the files back and starts the process, unless an operation has claimed the node.

        An operation may not have laid all its files yet.
        """
        return f"[ -e {shlex.quote(self.stopped.claim)} ] || {{ {self.put_back}; }}; {self.stopped.script}"

    @property
    def back(self) -> RemovalTimer:
        return RemovalTimer(self.stopped.timer, self.stopped.after_s, self.script)

    def look(self) -> Probe:
        return self.stopped.look() | Probe(paths=(*self.files, *self.asides))

    def lay(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Stop the process and rename its files. Files that were renamed before are skipped."""
        if timer := self.back.set(seen):
            return timer
        if left := self.stopped.lay(seen, waited_s):
            return left
        return tuple(
            build_rename_command(each, self.aside(each)) for each in self.files if self.aside(each) not in seen.paths
        )

    def lift(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Put the files back, then start the process.

        Refusal while an operation claims the node, since it may be about to lay the files.
        """
        if self.stopped.claim in seen.paths:
            raise Refusal(
                f"an operation has claimed the node, so its files stay at {self.aside('*')} until it has ended"
            )
        if any(seen.has(*self.asides)):
            return (self.compare,)
        return self.stopped.lift(seen, waited_s)


@dataclass(frozen=True, slots=True)
class NetworkCut:
    """A blocked network: no packet passes between this node and the peer ports of any other, in either direction."""

    ports: tuple[int, ...]
    timer: str
    after_s: float

    what = "disconnected from its peers"

    @property
    def script(self) -> str:
        return f"{NFT_PATH} delete table {DRILL_TABLE}"

    @property
    def back(self) -> RemovalTimer:
        return RemovalTimer(self.timer, self.after_s, self.script)

    def look(self) -> Probe:
        return self.back.look() | Probe(tables=True, paths=(NFT_PATH,))

    def lay(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        if timer := self.back.set(seen):
            return timer
        return () if DRILL_TABLE in seen.tables else (Command((NFT_PATH, "-f", "-"), stdin=self.rules),)

    def lift(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        there = (Command((NFT_PATH, "delete", "table", *DRILL_TABLE.split())),) if DRILL_TABLE in seen.tables else ()
        return (*there, *self.back.clear(seen))

    @property
    def rules(self) -> str:
        """The firewall rules. They match ports at both ends, since a member has several names and addresses."""
        ports = ", ".join(map(str, self.ports))
        chains = "".join(
            f"  chain {hook} {{\n    type filter hook {hook} priority -5; policy accept;\n"
            f'    {device} != "lo" tcp dport {{ {ports} }} drop\n'
            f'    {device} != "lo" tcp sport {{ {ports} }} drop\n  }}\n'
            for hook, device in (("input", "iifname"), ("output", "oifname"))
        )
        return f"table {DRILL_TABLE} {{\n{chains}}}\n"


AppliedFault: TypeAlias = StoppedProcess | WipedMember | HiddenFiles | NetworkCut


def format_manual_removal(node: Node, laid: AppliedFault) -> str:
    """Format the command with which a person lifts the fault."""
    claim = NodeClaim(node.lock_dir, DRILL_OPERATION, "").file
    return f"{format_root_ssh(node)} {quote_script(f'{laid.script}; systemctl stop {laid.back.unit}; rm -f {claim}')}"
