"""The remote call that every act goes through: lock, claim, preconditions, mounts, then the command.

An attempt that Temporal has given up may still run. Only on the node, under its lock, can it be kept from acting
after its successor.

A claim begins with the operation, its turn and its attempt. Any other file of that name is damaged. A claim is void
if it is damaged, or if it shows one of the last steps of an operation that has finished. The node then counts as
unclaimed, and the next claim replaces the file. At an earlier step, the node may still have a fence or a closed port.
"""

import re
import shlex

from quorate.common.advice import advise
from quorate.common.converge import ActRun
from quorate.common.errors import Busy, QuorateError, Refusal, Superseded, Unreachable
from quorate.remote.command import Command, Ticket
from quorate.remote.disk_sync import format_durable
from quorate.remote.mounts import NOT_MOUNTED_PAGE, build_mount_script, parse_missing_mounts
from quorate.remote.output import contain_bad_output

GUARD_PREFIX = "quorate-guard: "
_CLAIM = "^ *[^ ]+ +[0-9]+ +[0-9]+( |$)"  # for `re` and for `grep -E`; `held` in the guard tests the same
_LAST_STEPS = " nodes[.](unbar|release)( |$)"

# $1 directory, $2 operation, $3 turn, $4 attempt, $5 step and verb, $6 how: look, or do | send, $7 a finished
# operation whose claim is released first, $8 number of preconditions. The step is written into the claim for an
# adoption, which knows only the nodes. A `send` would hold the lock during the whole transfer, so it closes
# descriptor 9 once its target file is open. A late sender finds a newer claim, or its file is removed with the rest.
_GUARD = r"""
d=$1 op=$2 turn=$3 attempt=$4 at=$5 how=$6 finished=$7 n=$8; shift 8; umask 022
no() { printf 'quorate-guard: %s\n' "$*"; exit 79; }
held() { read -r c t a _ <"$1"; case $t,$a in *[!0-9,]* | ,* | *,) c=$op t=-1 a=0; return 1 ;; esac; }
[ -d "$d" ] || { mkdir -p -m 0700 "$d" && sync -d "$d/.." "$d/../.."; } || exit 1
exec 9>>"$d/lock"; flock -w 3 9 || no busy
if [ -n "$finished" ] && [ -f "$d/claim" ] && held "$d/claim" && [ "$c" = "$finished" ] &&
  grep -qE 'LAST_STEPS' "$d/claim"; then
  mkdir -p -m 0700 "$d/$c" && mv -T "$d/claim" "$d/$c/released" && sync -d "$d/$c" "$d" || exit 1
fi
over= c=$op t=-1 a=0
if [ -f "$d/claim" ] && held "$d/claim"; then :
elif [ -f "$d/$op/released" ]; then held "$d/$op/released"; over=1; fi
[ "$c" = "$op" ] || no claimed "$c"
if [ "$t" -gt "$turn" ] || { [ "$t" -eq "$turn" ] && [ "$a" -gt "$attempt" ]; }; then no superseded "$t" "$a"; fi
if [ "$how" = look ]; then
  if [ -z "$over" ] && [ "$t $a" != "$turn $attempt" ]; then
    printf '%s %s %s %s\n' "$op" "$turn" "$attempt" "$at" >"$d/claim.new" && sync -d "$d/claim.new" &&
      mv "$d/claim.new" "$d/claim" && sync -d "$d" || exit 1
  fi
elif [ -n "$over" ] || [ "$t" -lt 0 ]; then no fell claim; fi
while [ "$n" -gt 0 ]; do
  case $1 in
    !*) p=${1#!}; if [ -e "$p" ] || [ -L "$p" ]; then no fell "$1"; fi ;;
    *) [ -e "$1" ] || no fell "$1" ;;
  esac
  shift; n=$((n - 1))
done
""".replace("LAST_STEPS", _LAST_STEPS)
# A node may have rebooted without its disk since the plan. Even a look would then take the data for missing.
_MOUNT_GUARD = '\nm=$( {script} ); [ -z "$m" ] || {{ printf "{prefix}%s\\n" "$m" | head -n 1; exit 79; }}\n'


def parse_claim_holder(text: str) -> str:
    """Return the operation that the text of a claim names; "" if the claim is damaged."""
    return text.split(maxsplit=1)[0] if re.match(_CLAIM, text) else ""


def is_claim_at_end(text: str) -> bool:
    return bool(re.search(_LAST_STEPS, text))


def format_claim_test(path: str) -> str:
    """Format a shell command that succeeds if this claim names an operation."""
    return shlex.join(("grep", "-qsE", _CLAIM, path))


def format_void_claim_removal(path: str, text: str) -> str:
    """Format a script that removes a void claim, unless an operation has claimed the node meanwhile."""
    holder = parse_claim_holder(text)
    is_taken = f"! {shlex.join(('grep', '-qsF', holder, path))}" if holder else format_claim_test(path)
    return f"{is_taken} || {{ {format_durable(Command(('rm', '-f', path)))}; }}"


def build_guarded_command(directory: str, ticket: Ticket, how: str, command: Command, finished: str = "") -> str:
    """Build the whole remote command line, with every word quoted."""
    script = build_mount_script(ticket.directories)
    mounts = _MOUNT_GUARD.format(script=script, prefix=GUARD_PREFIX) if ticket.directories else ""
    words = (
        "sh", "-c", f'{_GUARD}{mounts}exec "$@"\n', "quorate", directory,
        ticket.holder or ticket.operation, str(ticket.turn), str(ticket.attempt),
        f"{ticket.step} {ticket.verb}".strip(), how, finished,
        str(len(command.given)), *command.given, *command.argv,
    )  # fmt: skip
    return shlex.join(words)


@contain_bad_output
def parse_guard_refusal(output: str, node: str) -> QuorateError | None:
    """Convert the guard's message into an error; None if only a precondition no longer held."""
    line = output.strip().splitlines()[-1].removeprefix(GUARD_PREFIX)
    if mounts := parse_missing_mounts([line.split("\t")]):
        message = f"{node}: {mounts[0].describe()}, so nothing is written or started there; mount the disk"
        return Refusal(message, next=NOT_MOUNTED_PAGE)
    what, _, rest = line.partition(" ")
    match what:
        case "claimed":
            return Busy(f"{node} belongs to operation {rest}", next=advise("operations show", rest))
        case "superseded":
            return Superseded(f"{node}: a later attempt ({rest}) has taken over")
        case "busy":
            return Unreachable(f"{node}: an earlier command of this operation is still running there")
    return None


def find_other_holder(output: str, exit_code: int) -> str:
    """Return the operation because of whose claim the guard has refused, or ""."""
    line = output.strip().splitlines()[-1] if is_guard_refusal(output, exit_code) else ""
    what, _, holder = line.removeprefix(GUARD_PREFIX).partition(" ")
    return holder if what == "claimed" else ""


def is_guard_refusal(output: str, exit_code: int) -> bool:
    """Whether the guard refused, not the command."""
    lines = output.strip().splitlines()
    return exit_code == 79 and bool(lines) and lines[-1].startswith(GUARD_PREFIX)


# Run several commands and a probe in one remote call, which saves round trips.

SECTION_END = "\x1e"  # ends the output of each command; no program on a node prints it alone on a line
PROBE_MARK = "quorate-seen"

_BEGIN = r"""
u() { read -r u _ </proc/uptime; }
u; printf 'began\t%s\n\036\n' "$u"
while :; do
"""
_REPORT_ACT = r"""c=$?; u; printf 'ran\t%s\t%s\t%s\n%s\n\036\n' "$c" "$s" "$u" "$o"; [ "$c" = 0 ] || break"""


def build_batch_script(acts: tuple[Command, ...], look: str) -> str:
    """Build a POSIX shell script that runs the commands, then the probe.

    It skips the remaining commands when a precondition does not hold or a command fails.
    """
    lines = "\n".join(
        f"{format_preconditions(act)}\nu; s=$u; o=$({format_act(act)} 2>&1); {_REPORT_ACT}" for act in acts
    )
    return f"{_BEGIN}{lines}\nbreak; done\nprintf '{PROBE_MARK}\\n'\n{look}"


def format_act(act: Command) -> str:
    """Give each command its own part of the standard input, so that the content of a file is never in an argv."""
    line = f"{{ {format_durable(act)}; }}"
    return f"head -c {len(act.stdin.encode())} | {line}" if act.stdin else f"{line} </dev/null"


def format_preconditions(act: Command) -> str:
    """End the batch when a precondition no longer holds; nothing is printed for a command that did not run."""
    return "\n".join(f"{_missing(path)} && break" for path in act.given)


def _missing(path: str) -> str:
    quoted = shlex.quote(path.removeprefix("!"))
    if path.startswith("!"):
        return f"{{ [ -e {quoted} ] || [ -L {quoted} ]; }}"
    return f"[ ! -e {quoted} ]"


@contain_bad_output
def parse_batch_output(acts: tuple[Command, ...], output: str, started: float) -> tuple[tuple[ActRun, ...], str]:
    """Return what ran and the probe's output.

    The first command that did not run has no exit code.
    """
    said, seen, looked = output.rpartition(f"{PROBE_MARK}\n")
    if not seen:
        raise ValueError("the output ends before the state of the node")
    (began, *act_blocks) = [block.partition("\n") for block in said.split(f"\n{SECTION_END}\n")[:-1]]
    zero = float(began[0].split("\t")[1])
    ran = [
        _parse_act_run(act, head, tail, started - zero)
        for act, (head, _, tail) in zip(acts, act_blocks, strict=False)
    ]
    if len(ran) < len(acts) and not (ran and ran[-1].exit):
        ran.append(ActRun(str(acts[len(ran)]), None))
    return tuple(ran), looked


def _parse_act_run(act: Command, head: str, tail: str, offset: float) -> ActRun:
    _, code, since, until = head.split("\t")
    return ActRun(str(act), int(code), tail.strip()[-4096:], offset + float(since), float(until) - float(since))
