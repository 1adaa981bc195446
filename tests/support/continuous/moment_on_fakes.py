"""The restore of a moment, on in-memory machines."""

from dataclasses import replace

from quorate.continuous.changes import Moment
from quorate.engine.approved_plan import NO_SNAPSHOT, MomentSource
from quorate.engine.step_results import TakenSnapshot
from quorate.restore.moments import DISCARD_FOLD_STEP, FOLD_STEP
from quorate.restore.runbook import insert_after
from tests.support.cluster.demo_cluster import COMPRESSED_SNAPSHOT
from tests.support.demo_plans import snapshot_ref
from tests.support.restore.restore_on_fakes import RestoreOnFakes

MOMENT = Moment(snapshot_ref().id, "000001-20261121T104500Z-c1", 50, "a" * 64, 1795257959.0, 1795257960.0)
FOLDED_SNAPSHOT = replace(snapshot_ref(), key="demo/folded/restore-1/2-1-snapshot.db.zst", revision=MOMENT.revision)


def plan_moment(fakes: RestoreOnFakes, moment: Moment = MOMENT) -> None:
    """Make the plan restore a moment. The store then has only its folded snapshot, and no backup."""
    fakes.moved = {}
    steps = insert_after("claim", FOLD_STEP, insert_after("compare", DISCARD_FOLD_STEP, fakes.plan.chosen.steps))
    fakes.moved = {
        "steps": steps,
        "snapshot": replace(NO_SNAPSHOT, id=moment.backup, revision=moment.revision, cluster_id="c1"),
        "moment": MomentSource(moment, "demo/manifest.json", "b" * 64),
    }
    fakes.cluster.facts[FOLD_STEP.verb] = TakenSnapshot(FOLDED_SNAPSHOT).encode()
    fakes.store.objects = {FOLDED_SNAPSHOT.key: COMPRESSED_SNAPSHOT}
