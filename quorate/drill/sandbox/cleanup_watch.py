"""A watch in the sandbox that removes the backup if the operation that has sent it is cut off.

The sandbox itself checks for a sign of life, and removes everything if there is none. So a killed command, a lost
daemon or a lost connection leaves no Secret behind.

A command that reads a backup sends such signs, and so does every operation on a member's node. A proof on a machine
of its own sends none, because it has to survive a restart of the daemon. It has as long as its etcd may run.
"""

from dataclasses import dataclass

from quorate.common.converge import RemainingActs, Wait
from quorate.drill.sandbox.etcd_server import POLL_S, SLICE, TRIAL_S_MAX, UNIT_DESCRIPTION, SandboxTrial
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.remote.command import Command

SILENT_MINUTES = 3
ALIVE_SIGN_S = 20.0  # between two signs of life

# The watch ends within a second once the directory is gone: then everything was removed in order.
# It removes the limits itself: `systemctl revert` would also reload the unit of the member.
_WATCH = r"""
home=$1 unit=$2 claim=$3 released=$4 operation=$5 minutes=$6 rules=$7 slice=$8
while [ -e "$home/alive" ]; do
  sleep 1
  [ -z "$(find "$home/alive" -mmin "+$minutes" 2>/dev/null)" ] || break
done
if [ -n "$slice" ]; then
  systemctl stop "$slice"; systemctl reset-failed "quorate-sandbox-$operation*"
  rm -rf "/run/systemd/system.control/$slice.d"
fi
[ -e "$home/alive" ] || { rm -f "$rules"; exit 0; }
systemctl stop "$unit"; rm -rf "$home" "$rules"
read -r holder _ <"$claim" && [ "$holder" = "$operation" ] && mv -T "$claim" "$released" &&
  sync -d "${released%/*}" "${claim%/*}"
"""
# A boot ends the watch. systemd then removes what this file names. If /etc is read-only, the sandbox runs without it.
BOOT_RULES = "/etc/tmpfiles.d/quorate-sandbox.conf"
_WRITE_BOOT_RULES = 'rm -f "$0"; install -D -m 0644 /dev/stdin "$0" && sync -d "$0" "${0%/*}" || true'


@dataclass(frozen=True, slots=True)
class CleanupWatch:
    """The transient systemd unit that watches one trial."""

    trial: SandboxTrial
    gets_signs: bool = True

    @property
    def unit(self) -> str:
        return f"quorate-sandbox-{self.trial.operation}-watch.service"

    @property
    def alive(self) -> str:
        return f"{self.trial.home}/alive"

    def look(self) -> Probe:
        return Probe(units=(self.unit,))

    def begin(self) -> tuple[Command, ...]:
        """Return the commands that start the watch; they run before any byte of the backup arrives."""
        trial, claim = self.trial, self.trial.claim
        minutes = SILENT_MINUTES if self.gets_signs else TRIAL_S_MAX // 60
        words = (trial.home, trial.unit, claim.file, claim.released, trial.operation, str(minutes), BOOT_RULES)
        run = (
            "systemd-run",
            "--quiet",
            "--collect",
            f"--unit={self.unit}",
            UNIT_DESCRIPTION,
            "sh",
            "-c",
            _WATCH,
            "watch",
            *words,
        )
        on_member = (SLICE,) if trial.limits else ()
        return (
            *trial.prepare(),
            Command(("install", "-m", "0600", "/dev/null", self.alive)),
            Command((*run, *on_member), given=(self.alive,)),
            self._write_boot_rules(),
        )

    def _write_boot_rules(self) -> Command:
        rules = "".join(f'R! "{path}"\n' for path in (self.trial.home, self.trial.claim.file, BOOT_RULES))
        return Command(("sh", "-c", _WRITE_BOOT_RULES, BOOT_RULES), stdin=rules)

    def sign(self) -> Command:
        return Command(("touch", "-c", self.alive))

    def over(self, seen: NodeState) -> bool:
        return seen.units.get(self.unit, UnitState(self.unit)).gone

    def wait_for_end(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        return () if self.over(seen) else Wait(f"{self.unit} still runs", POLL_S)
