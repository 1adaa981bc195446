"""Rehearse a restore on a node, in directories that are removed again: its writes, and its tool."""

import base64
import gzip
import shlex

from quorate.etcd.consistency_checks import BUMP_MIN, can_bump_revision
from quorate.etcd.database.tree_writer import build_sample_snapshot
from quorate.node.data.data_directory import NodeClaim, RestoreCommand
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.facts.probe import NodeState
from quorate.node.programs.restore_tool import IMAGE_PROGRAMS_DIRECTORY, NOEXEC_REASON, RestoreTool, build_image_argv
from quorate.node.programs.temporary_etcd import OUTPUT_TO_FILE, build_unit_start
from quorate.remote.command import Command, Ticket
from quorate.remote.disk_sync import build_rename_command, build_tree_sync, build_write_command
from quorate.remote.guard import build_guarded_command, format_act

PEER_URL = "http://127.0.0.1:2380"
SILENCE_S = 120.0  # the tool syncs several times
SAMPLE_RESTORE_BYTES = 288 << 20  # two files of the log, a copy of the tool, and the reserve for the running etcd
INSTALLED, COPIED = "installed", "copied"

# Makes the directory $w in $0, or in the nearest directory above it that exists.
_SCRATCH = r"""p=$0; while [ ! -d "$p" ]; do p=$(dirname "$p"); done
w=$(mktemp -d "$p/quorate-try.XXXXXXXX") || exit; trap 'rm -rf "$w"' EXIT; trap 'exit 1' HUP PIPE TERM"""
_WRITE = f'''{_SCRATCH}
cd "$w" && printf sample | sh -c "$1"'''
_IN_UNIT = shlex.join((*build_unit_start("--wait", "--collect"), *OUTPUT_TO_FILE))
# $0 parent directory, $1 how, $2 snapshot, $3 tool, then its arguments. A restore runs a copy from this file system.
# It runs the tool from its shell, and an etcd from the same place as a unit, so the sample does both.
_RESTORE = rf"""{_SCRATCH}
cd "$w" && printf %s "$2" | base64 -d | gzip -d >snapshot || exit; tool=$3
if [ "$1" = {COPIED} ]; then
  cat -- "$3" >tool && chmod 0700 tool || exit; tool=$w/tool
  [ -x tool ] || {{ echo {shlex.quote(NOEXEC_REASON)} >&2; exit 1; }}
fi
shift 3
"$tool" "$@" >log 2>&1 && "$tool" snapshot status data/member/snap/db >>log 2>&1 && sync -d data/member/snap/db ||
  {{ tail -n 3 log >&2; exit 1; }}
[ -d /run/systemd/system ] || {{ "$tool" version; exit; }}
{_IN_UNIT} "$w/log" "$tool" version && cat log ||
  {{ echo "systemd does not start it: $(tail -n 1 log)" >&2; exit 1; }}"""


def build_sample_restore(tool: RestoreTool, parent: str) -> Command:
    """Build the command, which prints the tool's version. A stored tool has to come on its standard input."""
    snapshot = base64.b64encode(gzip.compress(build_sample_snapshot(), mtime=0)).decode()
    restore = RestoreCommand(
        tool="",
        name="sample",
        peer_urls=(PEER_URL,),
        initial_cluster=f"sample={PEER_URL}",
        token="sample",  # noqa: S106 - no secret
        bump=BUMP_MIN if can_bump_revision(tool.version) else 0,
        size_bytes=0,
        db_sha256="",
        db=DirectoryOwnership("", ""),
    )
    script = ("sh", "-c", _RESTORE, parent, COPIED if tool.image or tool.stored else INSTALLED, snapshot)
    arguments = restore.argv("snapshot", "data", "")[1:]
    if tool.image:
        action = f'"$@" "$d{IMAGE_PROGRAMS_DIRECTORY}/{tool.program}" {shlex.join(arguments)}'
        return Command(build_image_argv(tool.image, action, *script), silence_s=SILENCE_S)
    return Command((*script, "-" if tool.stored else tool.path, *arguments), silence_s=SILENCE_S)


def build_sample_writes(directory: str) -> Command:
    """Claim, write, sync and rename in this directory, with the commands of a restore."""
    claim, ticket = NodeClaim(".", "sample", "rehearsal"), Ticket("rehearsal", 1, 1, "claim", "doctor")
    acts = (
        *claim.hold(NodeState(), 0.0),
        build_write_command(f"{claim.home}/file", "sample"),
        build_tree_sync(claim.home),
        build_rename_command(claim.file, claim.released),
    )
    script = Command(("sh", "-ec", "\n".join(map(format_act, acts))))
    guarded = build_guarded_command(claim.cluster, ticket, "look", script)
    return Command(("sh", "-c", _WRITE, directory, guarded), silence_s=SILENCE_S)
