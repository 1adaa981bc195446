"""Bar, stop and start the processes of a node."""

from dataclasses import dataclass
from typing import TypeAlias

from quorate.converge import RemainingActs, Wait
from quorate.node.probe import NodeState, Probe, UnitState
from quorate.node.static_pod import FROZEN_STATE, StaticPod
from quorate.node.static_pod_state import get_container_name, list_containers
from quorate.remote.command import Command
from quorate.remote.disk_sync import SYNC_PROGRAM, build_file_sync, build_synced_removal

FENCE_DIRECTORY = "/var/lib/quorate/fence"
START_POLL_S = 0.2  # a probe takes CPU time that etcd needs for its start
START_WAIT_S = 10  # a longer start is polled: the node stays locked as long as a command runs


@dataclass(frozen=True, slots=True)
class SystemdUnit:
    """A unit, the ports on which it answers, and the grace period for a stop.

    `before` is the state that the survey saw: an undo restores that state and no more; a frozen unit stays frozen.
    """

    role: str
    unit: str
    ports: tuple[int, ...] = ()
    grace_s: float = 2.0
    before: str = "active"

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

    def seen(self, seen: NodeState) -> UnitState:
        return seen.units.get(self.unit, UnitState(self.unit))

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

    def up(self, seen: NodeState) -> bool:
        return self.seen(seen).state == "active" and self.answers(seen)

    def answers(self, seen: NodeState) -> bool:
        return any(port in seen.listening for port in self.ports)

    def _bar(self) -> tuple[Command, ...]:
        """Write both files, which survive a reboot. systemd then refuses every start with "Assertion failed"."""
        text = f"[Unit]\nAssertPathExists=!{self.flag}\n"
        return (
            Command(("install", "-D", "-m", "0644", "/dev/stdin", self.drop_in), stdin=text),
            Command(("install", "-D", "-m", "0644", "/dev/null", self.flag)),
            build_file_sync(self.drop_in, self.flag),
            Command(("systemctl", "daemon-reload")),
        )

    def _unbar(self, seen: NodeState) -> tuple[Command, ...]:
        return (
            *build_synced_removal(self.drop_in, self.flag, *(path for path in self.laid(seen) if path != self.flag)),
            Command(("systemctl", "daemon-reload")),
        )


@dataclass(frozen=True, slots=True)
class SystemdUnits:
    """Several units of one node. Each method does what is left for each unit."""

    units: tuple[SystemdUnit, ...]

    def look(self) -> Probe:
        look = Probe()
        for unit in self.units:
            look |= unit.look()
        return look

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


RUNNING_STATES = ("active", "activating", "reloading")
SupervisedProcess: TypeAlias = SystemdUnit | StaticPod


@dataclass(frozen=True, slots=True)
class NodeServices:
    """All supervised processes of one node. Its units are handled together, its static pods one by one."""

    units: tuple[SupervisedProcess, ...]

    @property
    def parts(self) -> "tuple[SystemdUnits | StaticPod, ...]":
        systemd = tuple(unit for unit in self.units if isinstance(unit, SystemdUnit))
        pods = tuple(unit for unit in self.units if isinstance(unit, StaticPod))
        return (*((SystemdUnits(systemd),) if systemd else ()), *pods)

    @property
    def folders(self) -> tuple[str, ...]:
        """Directories between which manifests are moved.

        For units no sync is needed here: it comes before systemd's reload.
        """
        return tuple(folder for unit in self.units if isinstance(unit, StaticPod) for folder in unit.folders)

    def look(self) -> Probe:
        look = Probe()
        for part in self.parts:
            look |= part.look()
        return look

    def bar(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([part.bar(seen, waited_s) for part in self.parts])

    def unbar(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([part.unbar(seen, waited_s) for part in self.parts])

    def fence(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([part.fence(seen, waited_s) for part in self.parts])

    def start(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([part.start(seen, waited_s) for part in self.parts])

    def resume(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([part.resume(seen, waited_s) for part in self.parts])

    def down(self, seen: NodeState) -> tuple[str, ...]:
        """List processes that ran at the survey and do not run now.

        One that waits for a restart counts as not running.
        """
        states = {unit.unit: unit.seen(seen) for unit in self.units if unit.before in RUNNING_STATES}
        return tuple(
            f"{name} is {now.state}"
            for name, now in states.items()
            if now.state not in RUNNING_STATES or now.sub == "auto-restart"
        )

    def journal(self) -> Command:
        """Print the last log lines of each process, to quote them in a failure."""
        names = [word for unit in self.units if isinstance(unit, SystemdUnit) for word in ("-u", unit.unit)]
        if names:
            return Command(("journalctl", "--no-pager", "-o", "cat", "-n", "6", *names))
        newest = (
            f"{list_containers(*(get_container_name(unit.unit) for unit in self.units), all_states=True)} | head -n 1"
        )
        return Command(("sh", "-c", f"{newest} | xargs -r crictl logs --tail 6"))


def build_stop_command(units: list[SystemdUnit]) -> Command:
    """Build a blocking stop: it returns when the last process is gone.

    After the grace period the processes are killed.

    The second stop waits for the end of the first, because unmapping a gigabyte takes time.
    """
    grace_s, names = max(unit.grace_s for unit in units), " ".join(unit.unit for unit in units)
    kill = f"systemctl kill --signal=SIGKILL {names}; systemctl stop {names}"
    if not grace_s:
        return Command(("sh", "-c", kill))  # `timeout 0` would never end
    return Command(("sh", "-c", f"timeout {grace_s:g} systemctl stop {names} || {{ {kill}; }}"))


def is_stop_command(act: str) -> bool:
    """Whether a command in a receipt stops processes."""
    return "systemctl stop " in act or "crictl stop " in act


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
    return (Command(("systemctl", "daemon-reload")),) if any(a.argv[-1] == "daemon-reload" for a in acts) else ()
