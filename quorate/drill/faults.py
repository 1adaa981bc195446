"""Faults that a drill causes on a node, and how they are lifted, by the drill or by the node itself.

Each fault first sets a timer on the node that lifts it when its time is over. So a dead worker or a lost connection
leaves nothing broken. The timer survives a reboot, as renamed files do, and still ends the fault at its time.
"""

import shlex
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Literal

from quorate.common.converge import RemainingActs, Wait
from quorate.common.errors import Refusal
from quorate.node.data.data_directory import NodeClaim
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.node.probe_script import READ_BOOT_ID
from quorate.node.supervision.supervised_processes import NodeServices, SupervisedProcess
from quorate.node.supervision.systemd import FENCE_DIRECTORY, RELOAD_COMMAND
from quorate.remote.command import Command, Node, format_root_ssh, quote_script
from quorate.remote.disk_sync import build_rename_command, format_durable, get_parent
from quorate.remote.guard import format_claim_test, parse_claim_holder
from quorate.remote.mounts import build_mount_script

DRILL_OPERATION = "drill"  # cluster name in a drill's claim, so that it does not conflict with claims of operations
DRILL_TABLE = "inet quorate_drill"
REPLACED_FILE_NOTE = "was another one: "  # printed if the file in place differs from the one that was put aside
TIMER_MARGIN_S = 30.0  # how much longer the timer waits than the drill
UNIT_DIRECTORY = "/etc/systemd/system"
STAMP_DIRECTORY = "/var/lib/systemd/timers"

# A boot counts `OnActiveSec` anew, so the timer also gets the end by the node's clock. With `Persistent` and its
# stamp, it catches up on an end that has passed while the machine was off. It does not wait for a time server.
_TIMER = "[Unit]\nDefaultDependencies=no\n[Timer]\nOnActiveSec={after_s:g}\nAccuracySec=1\nPersistent=true\n"
_ADD_END = 'date -u -d "@$(($(date +%s) + $2))" "+OnCalendar=%Y-%m-%d %H:%M:%S UTC" >>"$1" && sync -d "$1"'

# $1 is the live directory, $2 its hidden name, and $3 the list of earlier swaps. `grep` exits with 2 on an error.
_HIDE = r'''printf '%s\n' "$1".before-* >"$3" && sync -d "$3" && mv -T "$1" "$2" && sync -d "${1%/*}/"'''
_UNHIDE = r"""mv -T "$2" "$1" 2>/dev/null || for k in "$1".before-*; do
  grep -qxF -- "$k" "$3"; [ $? != 1 ] || [ ! -e "$k" ] || rm -rf "$2" || exit
done; rm -f "$3"; sync -d "${1%/*}/"
"""


def format_removal(*paths: str) -> str:
    return format_durable(Command(("rm", "-f", *paths)))


def build_install_command(path: str, text: str) -> Command:
    return Command(("install", "-D", "-m", "0644", "/dev/stdin", path), stdin=text)


@dataclass(frozen=True, slots=True)
class RemovalTimer:
    """A timer on the node that runs a script to lift a fault, whether or not the drill still runs."""

    name: str
    after_s: float
    script: str

    @property
    def unit(self) -> str:
        return f"{self.name}.timer"

    @property
    def files(self) -> tuple[str, ...]:
        """The script, its service, the timer, the link that starts the timer at boot, and systemd's stamp."""
        units = (f"{self.name}.service", self.unit, f"timers.target.wants/{self.unit}")
        stamp = f"{STAMP_DIRECTORY}/stamp-{self.unit}"
        return f"{FENCE_DIRECTORY}/{self.name}.sh", *(f"{UNIT_DIRECTORY}/{each}" for each in units), stamp

    @property
    def removal(self) -> str:
        return f"systemctl stop {self.unit}; {format_removal(*self.files)}; systemctl daemon-reload"

    def look(self) -> Probe:
        return Probe(units=(self.unit,), paths=self.files)

    def set(self, seen: NodeState) -> tuple[Command, ...]:
        if self.there(seen):
            return ()
        script, service, timer, link, stamp = self.files
        texts = {
            script: f"{self.script}\n{self.removal}\n",
            service: f"[Service]\nType=oneshot\nExecStart=/bin/sh {script}\n",
            timer: _TIMER.format(after_s=self.after_s),
            stamp: "\n",
        }
        return (
            *(build_install_command(path, text) for path, text in texts.items()),
            Command(("sh", "-c", _ADD_END, "end", timer, f"{self.after_s:.0f}")),
            Command(("mkdir", "-p", get_parent(link))),
            Command(("ln", "-sf", timer, link)),
            Command(("systemctl", "start", self.unit)),
        )

    def clear(self, seen: NodeState) -> tuple[Command, ...]:
        return (Command(("sh", "-c", self.removal)),) if self.there(seen) or any(seen.has(*self.files)) else ()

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
        return f"{format_claim_test(self.claim)} || {{ {self.process.build_revival_script()}; }}"

    @property
    def back(self) -> RemovalTimer:
        return RemovalTimer(self.timer, self.after_s, self.script)

    def look(self) -> Probe:
        return self.process.look() | self.back.look() | Probe(texts=(self.claim,))

    def is_claimed(self, seen: NodeState) -> bool:
        return bool(parse_claim_holder(seen.texts.get(self.claim, "")))

    def lay(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        if timer := self.back.set(seen):
            return timer
        return self.process.interrupt(seen, waited_s, kill=self.how == "kill")

    def lift(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Start the process, then remove the timer that would have started it."""
        may_start = not self.is_claimed(seen) and self.process.may_revive(seen)
        left = NodeServices((self.process,)).start(seen, waited_s) if may_start else ()
        if left and not isinstance(left, Wait):
            return left
        return self.back.clear(seen) or left


@dataclass(frozen=True, slots=True)
class WipedMember:
    """A killed member whose data is hidden under another name, so that it can be put back.

    Without its data etcd would start empty, and might found a new cluster. So a drop-in refuses such a start, also
    after a reboot. A static pod needs none, because its manifest is parked.

    The hidden data is removed only if an operation has replaced it. The proof is a name `LIVE.before-OPERATION` that
    did not exist at the wipe: only a swap makes such a name, and its undo removes it.
    """

    stopped: StoppedProcess
    live: str
    operation: str

    @property
    def aside(self) -> str:
        return f"{self.live}.{self.operation}"

    @property
    def earlier_swaps(self) -> str:
        """The file that lists the names of kept data at the time of the wipe."""
        return f"{self.aside}.swaps"

    @property
    def drop_ins(self) -> tuple[str, ...]:
        process = self.stopped.process
        return () if process.is_run_by_kubelet else (f"{UNIT_DIRECTORY}/{process.unit}.d/03-quorate-wiped.conf",)

    @property
    def what(self) -> str:
        return f"{self.stopped.process.unit} is killed, {self.live} is wiped"

    @property
    def script(self) -> str:
        """The script that puts the data back and starts the member. `mv -T` replaces only an empty directory."""
        live, aside = map(shlex.quote, (self.live, self.aside))
        rename = format_durable(build_rename_command(self.aside, self.live))
        removal = format_removal(self.earlier_swaps, *self.drop_ins)
        return (
            f"{format_claim_test(self.stopped.claim)} || [ ! -e {aside} ] || {{ {rename}; }}; "
            f'[ -e {aside} ] || [ -z "$(ls -A {live})" ] || '
            f"{{ {removal}; systemctl daemon-reload; {self.stopped.script}; }}"
        )

    @property
    def back(self) -> RemovalTimer:
        """The timer. While the disk is not mounted, it does nothing, and stays for the next boot."""
        guard = f'unmounted=$( {build_mount_script((self.live,))} ); [ -z "$unmounted" ] || exit 1'
        return RemovalTimer(self.stopped.timer, self.stopped.after_s, f"{guard}\n{self.script}")

    def look(self) -> Probe:
        return self.stopped.look() | Probe(paths=(self.live, self.aside, self.earlier_swaps, *self.drop_ins))

    def lay(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Kill the member and rename its data. If the renamed data exists already, it was wiped before."""
        if timer := self.back.set(seen):
            return timer
        if left := self.stopped.lay(seen, waited_s):
            return left
        return () if self.aside in seen.paths else (*self._bar_empty_start(), self._run(_HIDE, self.live))

    def lift(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Put the hidden data back, or remove it if an operation has replaced it. Live data is never touched.

        Refusal while an operation claims the node, since it may still need the data, and if the origin of the live
        data is unknown.
        """
        if self.stopped.is_claimed(seen):
            raise Refusal(f"an operation has claimed the node, so {self.aside} stays until it has ended")
        match seen.has(self.live, self.aside, self.earlier_swaps):
            case (False, True, _):
                return (build_rename_command(self.aside, self.live),)
            case (True, True, True):
                return (self._run(f"! {format_claim_test(self.stopped.claim)} || exit 0\n{_UNHIDE}", self.aside),)
            case (True, True, False):
                raise Refusal(
                    f"nothing shows that an operation has made {self.live}, so the member's data stays in "
                    f"{self.aside}. To use that data again, stop etcd and move {self.live} away"
                )
            case (False, False, _):
                raise Refusal(f"neither {self.live} nor {self.aside} exists: is their disk mounted?")
        files = tuple(path for path in (self.earlier_swaps, *self.drop_ins) if path in seen.paths)
        removal = (Command(("rm", "-f", *files)), RELOAD_COMMAND) if files else ()
        return self.stopped.lift(seen, waited_s) or removal

    def _bar_empty_start(self) -> Iterator[Command]:
        """Let etcd start only with data. A server of a distribution that joins again gets an empty directory."""
        test = "PathExists" if self.stopped.process.distribution else "DirectoryNotEmpty"
        for path in self.drop_ins:
            text = f"[Unit]\nAssert{test}={self.live.replace('%', '%%')}\n"
            yield from (build_install_command(path, text), RELOAD_COMMAND)

    def _run(self, script: str, *given: str) -> Command:
        return Command(("sh", "-c", script, "wipe", self.live, self.aside, self.earlier_swaps), given=given)


@dataclass(frozen=True, slots=True)
class HiddenFiles:
    """A stopped process whose files are hidden, each under another name in its own directory.

    If an identical file was laid in place of a hidden one, it stays; otherwise the hidden file is put back, and
    the other one is kept beside it.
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
            f'same || [ ! -e "$f" ] || {{ ln -f "$f" "${{a}}_other" || continue; '
            f'echo "{REPLACED_FILE_NOTE}$f"; }}; '
            'if same && [ ! -L "$a" ]; then rm -f "$a"; else mv -fT "$a" "$f"; fi; sync -d "${f%/*}/"; done'
        )

    @property
    def compare(self) -> Command:
        return Command(("sh", "-c", self.put_back))

    @property
    def script(self) -> str:
        """The script that puts the files back and starts the process, unless an operation has claimed the node.

        An operation may not have laid all its files yet.
        """
        return f"{format_claim_test(self.stopped.claim)} || {{ {self.put_back}; }}; {self.stopped.script}"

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
        if self.stopped.is_claimed(seen):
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


def format_manual_removal(node: Node, script: str, timer: RemovalTimer) -> str:
    """Format the command with which a person lifts a fault."""
    claim = NodeClaim(node.lock_dir, DRILL_OPERATION, "").file
    return f"{format_root_ssh(node)} {quote_script(f'{script}; {timer.removal}; {format_removal(claim)}')}"


# The fault `reboot`: restart a member's machine once, and read beforehand whether etcd would come back.

POLL_S = 1.0
RUNTIME_UNITS = ("containerd.service", "crio.service")

# The node compares the boot itself, so a command that arrives late cannot restart it again. The delay lets the
# answer reach Quorate. $3 lies in /run, so it is gone after the reboot.
_REBOOT = rf"""{READ_BOOT_ID}
[ "$x:$y" = "$1" ] || exit 0
systemctl -q is-active "$2.timer" ||
  systemd-run -q --unit="$2" --on-active=1 --timer-property=AccuracySec=100ms systemctl reboot || exit
mkdir -p "$3"
"""
# $1 is the unit that starts etcd, and the others are etcd's directories. Each line is a reason against a reboot.
# The files are read, because systemd knows /etc/fstab only as of its last reload.
_BOOT_PROBLEMS = rf"""
state() {{ systemctl is-enabled "$1" 2>&1; }}
[ "$(state "$1")" = enabled ] || echo "$1 is not enabled"
[ "$1" != kubelet.service ] || for u in {shlex.join(RUNTIME_UNITS)}; do
  ! systemctl -q is-active "$u" || [ "$(state "$u")" = enabled ] || echo "$u is not enabled"
done
examine() {{
  case $(findmnt -n -o FSTYPE -M "$1") in *tmpfs*|*ramfs*) echo "$1 is in memory" ;; esac
  options=$(findmnt -s -n -o OPTIONS -M "$1") || {{
    [ "$(state "$(systemd-escape -p --suffix=mount "$1")")" = enabled ] ||
      echo "$1 is mounted, but neither /etc/fstab nor an enabled unit mounts it"
    return
  }}
  case ,$options, in *,x-systemd.automount,*) ;; *,noauto,*) echo "$1 has noauto in /etc/fstab" ;; esac
  written=$(findmnt -s -e -n -o SOURCE -M "$1") mounted=$(findmnt -v -n -o SOURCE -M "$1" | tail -n 1)
  if [ -d "$written" ] && [ "$written" -ef "$1" ]; then [ "$2" -ge 4 ] || walk "$written" $(($2 + 1))
  elif [ ! -f "$written" ] && [ "$written" != "$mounted" ] && [ ! "$written" -ef "$mounted" ]; then
    echo "/etc/fstab names another disk for $1 than the one that is mounted"
  fi
}}
walk() (
  d=$(readlink -m -- "$1")
  while [ -n "$d" ]; do
    ! findmnt -M "$d" >/dev/null || examine "$d" "$2"
    d=${{d%/*}}
  done
)
command -v findmnt >/dev/null || echo "its mounts cannot be read without findmnt"
shift
for d; do walk "$d/member/wal" 0; walk "$d/member/snap" 0; done
"""
CONTAINER_MARKS = ("/run/systemd/container", "/.dockerenv")  # one of them exists if the node is a container


@dataclass(frozen=True, slots=True)
class RebootedMachine:
    """A machine that is restarted once. `boot` is the id of its boot before that."""

    stopped: StoppedProcess  # etcd; the drill starts it only if it has not come back by itself
    boot: str

    what = "the machine is rebooted"

    @property
    def request_mark(self) -> str:
        return f"/run/{self.stopped.timer}"

    @property
    def script(self) -> str:
        return self.stopped.script

    @property
    def back(self) -> RemovalTimer:
        """The timer of the other faults. It is never set, because a reboot ends by itself."""
        return self.stopped.back

    def look(self) -> Probe:
        return self.stopped.look() | Probe(paths=(self.request_mark,))

    def is_requested(self, seen: NodeState) -> bool:
        return seen.boot != self.boot or self.request_mark in seen.paths

    def lay(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        words = ("sh", "-c", _REBOOT, "reboot", self.boot, self.stopped.timer, self.request_mark)
        return () if self.is_requested(seen) else (Command(words),)

    def find_absence(self, seen: NodeState) -> str:
        """Say why the member has not come back; "" if it has."""
        if seen.boot == self.boot:
            return "the machine still has the same boot id"
        process = self.stopped.process
        return "" if process.seen(seen).state == "active" else f"the machine has booted, and {process.unit} is down"

    def lift(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        if seen.boot == self.boot and self.request_mark in seen.paths:
            return Wait("the machine has not rebooted yet", POLL_S)
        return self.stopped.lift(seen, waited_s)


def build_boot_query(starting_unit: str, directories: Iterable[str]) -> Command:
    """Build the command that prints a line for each reason why etcd would not start after a reboot."""
    return Command(("sh", "-c", _BOOT_PROBLEMS, "boot", starting_unit, *directories))


def list_boot_problems(seen: NodeState, own_boot: str, answer: str) -> Iterator[str]:
    """List the reasons against a reboot of one node.

    A daemon in a container shares only the kernel's boot with its machine. A node that is a container restarts alone.
    """
    compared = 2 if any(seen.has(*CONTAINER_MARKS)) else 1
    if not seen.boot.partition(":")[0]:
        yield "its boot id cannot be read"
    elif seen.boot.split(":")[:compared] == own_boot.split(":")[:compared]:
        yield "Quorate itself runs on that machine"
    yield from (f"etcd would not come back, because {each}" for each in dict.fromkeys(answer.splitlines()))
