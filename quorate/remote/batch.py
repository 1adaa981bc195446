"""Run several commands and a probe in one remote call, which saves round trips."""

import shlex

from quorate.converge import ActRun
from quorate.remote.command import Command
from quorate.remote.disk_sync import format_durable
from quorate.remote.node_output import contain_bad_output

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
