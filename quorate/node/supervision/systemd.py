"""A process that is a unit of systemd. A drop-in with an assertion bars it from starting.

A mask would not do: a runtime mask is lost at a reboot, and has no effect on a unit in /etc/systemd/system.
"""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from typing import ClassVar, Self

from quorate.common.advice import Advice
from quorate.common.converge import RemainingActs, Wait
from quorate.common.errors import DidNotConverge
from quorate.node.facts.file_listing import PRINT_FILES_SCRIPT
from quorate.node.facts.probe import NodeState, Probe, UnitState, merge_probes
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.node.facts.running_services import FileUser
from quorate.node.supervision.process_kind import FROZEN_STATE, ProcessGroup, ProcessKind, format_journal_query
from quorate.remote.command import Command
from quorate.remote.disk_sync import SYNC_PROGRAM

FENCE_DIRECTORY = "/var/lib/quorate/fence"
RELOAD_COMMAND = Command(("systemctl", "daemon-reload"))
START_POLL_S = 0.2  # a probe takes CPU time that etcd needs for its start
START_WAIT_S = 10  # a longer start is polled: the node stays locked as long as a command runs
RESTART_POLL_S = 0.5
INTERRUPT_POLL_S = 0.2

_RESTART = 'systemctl daemon-reload && { systemctl reset-failed "$1"; systemctl restart --no-block "$1"; }'
_KILL = '[ "$(systemctl is-active "$1")" != deactivating ] || systemctl kill OPTIONS "$1"; true'
# The unit, its drop-ins, its files of variables, and the script that it starts.
_UNIT_FILES = r"""
w=$(systemctl show -p ExecStart --value -- "$1" | sed -n 's/.*argv\[\]=\(.*\) ; ignore_errors=.*/\1/p')
set -- $(systemctl show -p FragmentPath -p DropInPaths -p EnvironmentFiles --value -- "$1" |
  sed 's/ (ignore_errors=.*//')
for f in $w; do
  case "$f" in /*) [ -f "$f" ] && [ "$(head -c 2 "$f" | tr -d '\0')" = '#!' ] && set -- "$@" "$f" ;; esac
done
"""
# The journal of a running member is not read.
_LAST_WORDS = r"""
[ "$(systemctl is-active UNIT)" = active ] || timeout 3 journalctl -u UNIT -n 100 -o cat --no-pager 2>/dev/null |
  grep -iE 'TELLING|oom|result' | tail -n 8 | cut -c1-700 | sed 's/^/word\t/'
"""


@dataclass(frozen=True, slots=True)
class SystemdUnit(ProcessKind):
    """A unit, the ports on which it answers, and the grace period for a stop.

    `before` is the state that the survey saw: an undo restores that state and no more; a frozen unit stays frozen.
    """

    role: str
    unit: str
    ports: tuple[int, ...] = ()
    grace_s: float = 2.0
    before: str = "active"

    kill_options: ClassVar[str] = "--signal=SIGKILL"  # of `systemctl kill`: they say which processes it reaches
    bar_settings: ClassVar[str] = ""  # further text of the drop-in that bars it

    inventory_key = "unit"
    stop_words = "systemctl stop "
    restart_gap_s = 15
    is_run_by_kubelet = False
    runs_from_image = False
    may_be_from_kubeadm = False

    @classmethod
    def recognizes(cls, name: str) -> bool:
        return not name.startswith("/")

    @property
    def name(self) -> str:
        return self.unit

    @property
    def starting_unit(self) -> str:
        return self.unit

    def build_state_probe(self) -> Probe:
        return Probe(units=(self.unit,))

    def is_running(self, state: UnitState) -> bool:
        return state.pid != 0

    def includes(self, user: FileUser, _state: UnitState, /) -> bool:
        return user.unit == self.unit

    @classmethod
    def group(cls, processes: Sequence[Self]) -> tuple[ProcessGroup, ...]:
        return (SystemdUnits(tuple(processes)),)

    @property
    def bar_files(self) -> tuple[str, ...]:
        return (self.flag,)

    @property
    def drop_in(self) -> str:
        return f"/etc/systemd/system/{self.unit}.d/00-quorate-fence.conf"

    @property
    def flag(self) -> str:
        return f"{FENCE_DIRECTORY}/{self.unit}"

    @property
    def refused(self) -> str:
        """Second name of the flag file. It proves a refused start for units whose result systemd forgets at once."""
        return f"{self.flag}.refused"

    def look(self) -> Probe:
        return Probe(paths=(self.drop_in, self.flag, self.refused), units=(self.unit,))

    def laid(self, seen: NodeState) -> tuple[str, ...]:
        """List those names of the flag file that exist."""
        return tuple(path for path in (self.flag, self.refused) if path in seen.paths)

    def proved(self, seen: NodeState) -> bool:
        """Whether a start was refused since the unit was barred.

        The second name of an earlier flag file does not count.
        """
        flag, refused = seen.paths.get(self.flag), seen.paths.get(self.refused)
        same = flag and refused and (flag.device, flag.inode) == (refused.device, refused.inode)
        return self.seen(seen).assert_failed or bool(same)

    def proof(self, seen: NodeState) -> Command:
        """Build a command that proves that the unit cannot start.

        systemd keeps no result for an inactive unit that nothing refers to, as can happen to an enabled one too. For
        such a unit the error message is the proof.
        """
        unit = self.seen(seen)
        if unit.file_state == "enabled" and unit.state != "inactive":
            return Command(("sh", "-c", f"! systemctl start {self.unit}"))
        script = (
            f'said=$(LC_ALL=C systemctl start {self.unit} 2>&1) && exit 1; echo "$said" >&2; '
            f"case $said in *'Assertion failed'*) ln -fT {self.flag} {self.refused};; *) exit 1;; esac"
        )
        return Command(("sh", "-c", script))

    def bar(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Refuse every start from now on, also after a reboot; a running process continues."""
        return () if self.barred(seen) else self._bar()

    def unbar(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Remove the bar.

        The files are checked, not what systemd has loaded: a file left behind would take effect at the next boot.
        """
        lifted = (
            not any(seen.has(self.drop_in, self.flag, self.refused)) and self.drop_in not in self.seen(seen).drop_ins
        )
        stays = self.before == FROZEN_STATE and self.frozen(
            seen
        )  # not started since, so the bar belongs to the freeze
        return () if lifted or stays else self._unbar(seen)

    def barred(self, seen: NodeState) -> bool:
        """Whether systemd has loaded the bar. Files that were written before a reload do not count yet."""
        unit = self.seen(seen)
        return all(seen.has(self.drop_in, self.flag)) and self.drop_in in unit.drop_ins and not unit.stale

    def frozen(self, seen: NodeState) -> bool:
        """Whether the unit is stopped and barred.

        The drop-in without its flag file, which a start removes, bars nothing.
        """
        unit = self.seen(seen)
        return self.flag in seen.paths and self.drop_in in unit.drop_ins and unit.gone

    def free(self, seen: NodeState) -> RemainingActs[Command]:
        """Restore a unit that was not running. If systemd was trying to start it, it tries again."""
        if self.before == FROZEN_STATE:
            return ()
        if laid := self.laid(seen):
            return (Command(("rm", "-f", *laid)),)
        if self.before == "activating" and self.seen(seen).gone and not self.seen(seen).queued:
            return (
                Command(("systemctl", "reset-failed", self.unit)),  # systemd may have reached its limit of starts
                Command(("systemctl", "start", "--no-block", self.unit)),
            )
        return ()

    @classmethod
    def stop_all(
        cls, processes: Sequence[Self], _seen: NodeState, _waited_s: float, /
    ) -> list[RemainingActs[Command]]:
        return [(build_stop_command(processes),)]

    def prepare_restart(self, _seen: NodeState, _waited_s: float, /) -> RemainingActs[Command]:
        """Do nothing: the files of a unit change while it runs."""
        return ()

    def build_restart_commands(self) -> tuple[Command, ...]:
        return (Command(("sh", "-c", _RESTART, "restart", self.unit)),)

    def finish_restart(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        state = self.seen(seen)
        if state.state == "deactivating" and waited_s >= self.grace_s:
            return (Command(("sh", "-c", _KILL.replace("OPTIONS", self.kill_options), "kill", self.unit)),)
        if (state.gone and not state.queued) or (state.sub == "auto-restart" and self.role == ETCD_PROGRAM):
            raise DidNotConverge(f"{self.unit} has ended right after its start")
        return () if self.up(seen) and not state.queued else Wait(f"{self.unit} is {state.state}", RESTART_POLL_S)

    def interrupt(self, seen: NodeState, _waited_s: float, /, *, kill: bool) -> RemainingActs[Command]:
        """Stop the unit. After a kill it is stopped too, since `Restart=` would revive it."""
        if self.seen(seen).gone:
            return Wait(f"{self.unit} still answers", INTERRUPT_POLL_S) if self.answers(seen) else ()
        stop = Command(("systemctl", "stop", self.unit))
        return (Command(("systemctl", "kill", *self.kill_options.split(), self.unit)), stop) if kill else (stop,)

    def build_revival_script(self) -> str:
        return self.format_start_command()

    def may_revive(self, seen: NodeState) -> bool:
        return not self.frozen(seen)

    def build_settings_query(self) -> str:
        quoted = shlex.quote(self.unit)
        return (
            f"systemctl show -p ExecStart -p Environment --value {quoted} | tr ' ' '\\n'; "
            f"systemctl show -p EnvironmentFiles --value {quoted} | sed 's/ (ignore_errors=.*//' | "
            'while read -r f; do cat "$f"; done 2>/dev/null'
        )

    def build_settings_words(self) -> str:
        quoted = shlex.quote(self.unit)
        return (
            f"$(systemctl show -p FragmentPath -p DropInPaths -p EnvironmentFiles --value -- {quoted} "
            "| sed 's/ (ignore_errors=.*//')"
        )

    def build_settings_listing(self) -> Command:
        return Command(("sh", "-c", _UNIT_FILES + PRINT_FILES_SCRIPT, "settings", self.unit))

    def build_last_words_script(self, pattern: str) -> str:
        return _LAST_WORDS.replace("UNIT", shlex.quote(self.unit)).replace("TELLING", pattern)

    def build_log_query(self) -> str:
        return format_journal_query(self.unit)

    def describe_bar(self) -> str:
        return "kept from starting"

    def format_start_command(self, *, wait: bool = True) -> str:
        return f"systemctl start {self.unit}" if wait else f"systemctl start --no-block {self.unit}"

    def format_restart_command(self, _state: UnitState, /) -> str:
        return f"systemctl restart --no-block {self.unit}"

    def format_log_command(self) -> str:
        return f"journalctl -u {self.unit} -n 50"

    @classmethod
    def format_disable_commands(cls, processes: Sequence[Self]) -> tuple[str, ...]:
        return (f"systemctl disable --now {' '.join(each.unit for each in processes)}",)

    def advise_flag_removal(self, flag: str, _seen: NodeState | None, /) -> Advice:
        edit = f"remove {flag} from the unit, or from the file that it refers to"
        restart = f"systemctl daemon-reload && systemctl restart {self.unit}"
        return Advice(f"systemctl cat {self.unit}", comment=f"{edit}; then: {restart}")

    def advise_renewal(self, path: str) -> Advice:
        """Show subject and issuer, so that the certificate can be signed again."""
        return Advice(
            f"openssl x509 -noout -subject -issuer -enddate -ext subjectAltName -in {path}",
            comment=f"issue a new one, replace the file, then restart {self.unit}",
        )

    def _bar(self) -> tuple[Command, ...]:
        """Write both files, which survive a reboot. systemd then refuses every start with "Assertion failed"."""
        text = f"[Unit]\nAssertPathExists=!{self.flag}\n{self.bar_settings}"
        return (
            Command(("install", "-D", "-m", "0644", "/dev/stdin", self.drop_in), stdin=text),
            Command(("install", "-D", "-m", "0644", "/dev/null", self.flag)),
            RELOAD_COMMAND,
        )

    def _unbar(self, seen: NodeState) -> tuple[Command, ...]:
        return (
            Command(("rm", "-f", *dict.fromkeys((self.drop_in, self.flag, *self.laid(seen))))),
            RELOAD_COMMAND,
        )


@dataclass(frozen=True, slots=True)
class SystemdUnits:
    """Several units of one node. Each method does what is left for each unit."""

    units: tuple[SystemdUnit, ...]

    def look(self) -> Probe:
        return merge_probes(unit.look() for unit in self.units)

    def bar(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([unit.bar(seen, waited_s) for unit in self.units])

    def unbar(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([unit.unbar(seen, waited_s) for unit in self.units])

    def fence(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Bar the units from starting, stop them, check that they are gone, and prove that they cannot start.

        The proofs come after all stops: a proof is a start, which would wait for an earlier unit that still stops.
        """
        if unbarred := [unit.bar(seen, waited_s) for unit in self.units if not unit.barred(seen)]:
            return merge_acts(unbarred)
        if there := [unit for unit in self.units if not unit.seen(seen).gone]:
            return build_stop_command(there), *(unit.proof(seen) for unit in self.units)
        if answering := [unit.unit for unit in self.units if unit.answers(seen)]:
            return Wait(f"{', '.join(answering)}: the process has ended, but its port still answers", poll_s=0.05)
        return tuple(unit.proof(seen) for unit in self.units if not unit.proved(seen))

    def start(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Remove the flag files, start the units and wait until they listen.

        The drop-ins stay, because a reload takes 0.5 s.
        """
        flags = [path for unit in self.units for path in unit.laid(seen)]
        idle = [unit for unit in self.units if unit.seen(seen).gone and not unit.seen(seen).queued]
        failed = [unit.unit for unit in idle if unit.seen(seen).state == "failed"]
        acts = (
            *((Command(("rm", "-f", *flags)),) if flags else ()),
            *((Command(("systemctl", "reset-failed", *failed)),) if failed else ()),  # perhaps at its limit of starts
            *((build_start_command(idle),) if idle else ()),
        )
        waiting = [f"{unit.unit} is {unit.seen(seen).state}" for unit in self.units if not unit.up(seen)]
        return acts or (Wait(f"{', '.join(waiting)}: no answer yet", START_POLL_S) if waiting else ())

    def resume(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Restore the states of before the fence: running, trying to start, or stopped but free to start."""
        served = SystemdUnits(tuple(unit for unit in self.units if unit.before == "active"))
        freed = [unit.free(seen) for unit in self.units if unit.before != "active"]
        return merge_acts([served.start(seen, waited_s), *freed])


def build_stop_command(units: Sequence[SystemdUnit]) -> Command:
    """Build a blocking stop: it returns when the last process is gone.

    After the grace period the processes are killed. All units are of one kind.

    The second stop waits for the end of the first, because unmapping a gigabyte takes time.
    """
    grace_s, names = max(unit.grace_s for unit in units), " ".join(unit.unit for unit in units)
    kill = f"systemctl kill {units[0].kill_options} {names}; systemctl stop {names}"
    if not grace_s:
        return Command(("sh", "-c", kill))  # `timeout 0` would never end
    return Command(("sh", "-c", f"timeout {grace_s:g} systemctl stop {names} || {{ {kill}; }}"))


def build_start_command(units: list[SystemdUnit]) -> Command:
    """Build a start that returns when the units are ready, or after START_WAIT_S so that the cause can be read."""
    names = " ".join(unit.unit for unit in units)
    return Command(("sh", "-c", f"timeout {START_WAIT_S} systemctl start {names} || [ $? = 124 ]"))


def merge_acts(lefts: list[RemainingActs[Command]]) -> RemainingActs[Command]:
    """Merge what is left for several units: any acts come first, and a Wait only if there are none.

    Equal acts are done once, except a sync, which belongs to the act right before it.
    """
    acts = tuple(act for left in lefts if not isinstance(left, Wait) for act in left)
    waits = [left for left in lefts if isinstance(left, Wait)]
    if acts:
        kept = (act for n, act in enumerate(acts) if act.argv[0] == SYNC_PROGRAM or acts.index(act) == n)
        return tuple(act for act in kept if act.argv[-1] != "daemon-reload") + _build_reload(acts)
    if waits:
        return Wait("; ".join(wait.reason for wait in waits), min(wait.poll_s for wait in waits))
    return ()


def _build_reload(acts: tuple[Command, ...]) -> tuple[Command, ...]:
    """One reload for all units, after their files are written."""
    return (RELOAD_COMMAND,) if any(a.argv[-1] == "daemon-reload" for a in acts) else ()
