"""Record a drill with a check of the user's, and an open restore of one member first.

Run `unshare --uts python -m tests.support.released.record_first_member DIRECTORY`.

The lab `first` has three members without a control plane. Its last member survives and serves again. The restore is
held, because the second member cannot join.
"""

import sys
from pathlib import Path

from deploy.lab.lab import LabSpec, down, up, wreck
from deploy.lab.write_journal import WriteJournal
from tests.support.e2e.lost_quorum import LostQuorum
from tests.support.released.record_release import (
    LabRecorder,
    copy_lab_access,
    empty,
    prepare_recording,
    write_inventory,
)
from tests.support.released.sample_files import HOMES, OWN_CHECK

CLUSTER = "first"
DRILLS = {
    "allowed": True,
    "checks": {OWN_CHECK: {"command": ["echo", "3 open orders"], "report_output": True}},
    "scenarios": {"leader-failover": {"checks": [{"check": OWN_CHECK, "at_most": "30s"}]}},
}


def record_drill(recorder: LabRecorder, out: Path) -> None:
    drill = recorder.ask("drill", "start", "leader-failover", CLUSTER, *recorder.confirm)
    assert drill["outcome"] == "passed", drill
    recorder.write_history(out, "drill", "own-check")
    recorder.report(drill["operation"])


def record_held_join(recorder: LabRecorder, out: Path) -> None:
    cluster = LostQuorum(recorder.cli, WriteJournal(recorder.lab))
    cluster.journal.write_keys()
    for node in recorder.lab.nodes[:2]:
        wreck(recorder.lab, "wipe", node.name)
    with cluster.fail_joins(recorder.lab.nodes[1]):
        held = recorder.ask("restore", CLUSTER, *cluster.source, *recorder.confirm)
        assert held["outcome"] == "held", held
        recorder.keep_nodes(out / "nodes-joining.tar.gz")
        recorder.keep_open_operation(out, "restore", "first-member-open", name="joining")
    assert recorder.continue_operation(held["operation"])["outcome"] == "restored"
    cluster.assert_whole_cluster()


def record_first_member(out: Path) -> None:
    home, lab = empty(Path(HOMES[CLUSTER])), up(LabSpec(CLUSTER, control_plane="none"), print)
    recorder = LabRecorder(CLUSTER, lab=lab)
    try:
        write_inventory(home, CLUSTER, copy_lab_access(lab, home) | {"drills": DRILLS})
        recorder.ask("up", "--detach")
        record_drill(recorder, out)
        record_held_join(recorder, out)
        recorder.write_answers(out)
    finally:
        recorder.cli.down()
        down(CLUSTER, print)


if __name__ == "__main__":
    record_first_member(prepare_recording(sys.argv[1]))
