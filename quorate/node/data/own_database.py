"""Restore the database file of a stopped member beside its data. No command here writes to the member's own files."""

import json
import shlex
from dataclasses import dataclass

from quorate.common.converge import ActRun, RemainingActs, Wait
from quorate.common.errors import Corrupt
from quorate.node.data.data_directory import STATUS_SETTINGS, DataDir, RestoreCommand
from quorate.node.data.free_space import build_space_check, compute_staging_bytes
from quorate.node.facts.probe import NodeState
from quorate.node.supervision.log_errors import RESOURCE_MESSAGES
from quorate.node.supervision.process_kind import ProcessKind
from quorate.remote.command import Command
from quorate.remote.disk_sync import add_early_sync, get_parent
from quorate.remote.output import contain_bad_output

DAMAGE_EXIT = 65
# The file has no checksum, so `snapshot status` checks its pages, beside the restore. It ends with 1 after a failed
# check, and with 2 after a panic. Any other code is that of a signal or of the shell.
_CHECK_AND_RESTORE = f"""d=$1 t=$2; shift 2; "$@" & p=$!
s=$({STATUS_SETTINGS} "$t" snapshot status "$0" --write-out=json 2>&1); c=$?
wait $p; r=$?
[ $c = 0 ] || {{ echo; printf '%s\\n' "$s" | grep . | head -n 3; [ $c -gt 2 ] || c={DAMAGE_EXIT}; exit $c; }}
[ $r = 0 ] && printf '%s\\n' "$s" | tail -n 1 >"$d" """
# etcd locks the file that it has open. `flock` would create a file that it is given by name.
_PROVE_OPEN = '[ -f "$0" ] && ! flock -n -s 8 8<"$0" || { echo "$1"; exit 1; }'


@dataclass(frozen=True, slots=True)
class OwnDatabase:
    """`path` is the member's database, or that of a copy on which etcd has replayed the log."""

    path: str
    size_bytes: int
    data: DataDir

    def is_staged(self, seen: NodeState) -> bool:
        return all(seen.has(self.data.digest, *(each.staged for each in self.data.swapped)))

    def build_restore(self, restored: RestoreCommand, seen: NodeState) -> tuple[Command, ...]:
        """Build the commands that check the file, restore it, sync the result and give it the staged name."""
        data, given = self.data, (self.path, f"!{self.data.staged}")
        restore = (*restored.argv(self.path, data.part, data.wal_part()), "--skip-hash-check")
        argv = ("sh", "-c", _CHECK_AND_RESTORE, self.path, data.digest, restored.tool)
        return (
            build_space_check(compute_staging_bytes(self.size_bytes, arrived=True), get_parent(data.live), given),
            Command((*argv, *add_early_sync(restore, data.built_database)), given=given),
            *data.finished(restored.db, restored.wal, seen),
        )


def find_damage(ran: ActRun, node: str, source: str) -> Corrupt | None:
    """Return the error if the check of the pages has failed, and not for a lack of memory or rights."""
    report = " ".join(ran.tail.rpartition("\n\n")[2].split())
    if ran.exit != DAMAGE_EXIT or RESOURCE_MESSAGES.search(report) or "out of memory" in report:
        return None
    return Corrupt(f"{node}: the data in {source} is damaged; the check of its pages says: {report[:300]}")


@contain_bad_output
def parse_status_revision(status: str) -> int:
    """Return the revision that `snapshot status` has printed, which is the one that the restore tool raises."""
    return int(json.loads(status)["revision"])


def prove_open_database(
    etcd: ProcessKind, database: str, seen: NodeState, acts: RemainingActs[Command]
) -> RemainingActs[Command]:
    """Let the commands run only if a running etcd has this file open. Deleted files would end with its process."""
    if isinstance(acts, Wait) or not (acts and etcd.answers(seen)) or etcd.seen(seen).state == "deactivating":
        return acts
    message = f"the running etcd does not have {shlex.quote(database)} open, so it is not stopped; plan again"
    return Command(("sh", "-c", _PROVE_OPEN, database, message)), *acts
