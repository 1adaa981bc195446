"""The fault `reboot`: restart a member's machine once, and read beforehand whether etcd would come back."""

import shlex
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from quorate.converge import RemainingActs, Wait
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.probe_script import READ_BOOT_ID
from quorate.remote.command import Command
from quorate.scenario.fault import RemovalTimer, StoppedProcess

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
