"""One whole restore with a fault or two, to its end and its verdict.

Clients write through every member, each key once, and remember every acknowledgement. A backup is taken, and every
node and member is read. The restore begins, and each fault strikes and is healed. Then everything is read again.
"""

import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

from deploy.lab.errors import LabError
from deploy.lab.lab import node_exec
from deploy.lab.process import poll_until
from deploy.lab.ready import await_ready
from deploy.lab.supervised import get_supervisor
from tests.tools.robustness.checker import BEFORE, FAILED, HELD, RECOVERED
from tests.tools.robustness.fault_injection import struck_while
from tests.tools.robustness.hold_resolution import resolve_hold
from tests.tools.robustness.machine_run import RECOVERY_S, run_machine_case
from tests.tools.robustness.readings import NOTHING, RESTORED
from tests.tools.robustness.restore import about_to_be
from tests.tools.robustness.stopped_files import forget_files
from tests.tools.robustness.writers import delete_earlier_writes, run_writers

if TYPE_CHECKING:
    from collections.abc import Collection

    from deploy.lab.lab import Lab
    from tests.tools.robustness.hold_resolution import Ends
    from tests.tools.robustness.machine_cases import MachineCase
    from tests.tools.robustness.restore import Restore, World
    from tests.tools.robustness.seeded_cases import Case
    from tests.tools.robustness.writers import Writers

SERVES_S = 60
READY_S = 60
RECOVERY_WITH_API_S = 900
LEFT_OUT = "new without a member"  # which is then replaced


@dataclass(frozen=True, slots=True)
class Ran:
    """What came of one case; it struck if every fault did, for one may come too late."""

    case: Case | MachineCase
    struck: bool
    ends: tuple[str, ...]
    wrong: tuple[str, ...]
    seconds: float
    operation: str = ""
    said: str = ""
    spent: bool = False  # the lab is of no more use
    count: str = ""  # of the writes by their fate
    details: tuple[str, ...] = ()  # all that helps to find the cause of a failure

    @property
    def is_counted(self) -> bool:
        """A run whose fault did not strike shows nothing, unless it failed all the same."""
        return self.struck or bool(self.wrong)


def run_case(world: World, case: Case) -> Ran:
    """Run one case. The cluster serves before and after it."""
    delete_earlier_writes(world.lab)
    began = time.monotonic()
    with run_writers(world.lab, f"{case.seed}-{time.time_ns()}") as writers:
        restore, struck = run_restore(world, case, writers)
        seconds = restore.ended - began
        ends, wrong = resolve_hold(restore, case.way) if restore.told.outcome == HELD else ((), ())
        serves_after(restore)
    ends, wrong = add_verdict(restore, ends, wrong)
    if ends[-1] == BEFORE and (restore.told.outcome == NOTHING or restore.survivor):
        with run_writers(world.lab, f"{case.seed}-{time.time_ns()}", restore.writers) as writers:
            restore = restore.again(writers)
            serves_after(restore)
        ends, wrong = add_verdict(restore, ends, wrong)
        if restore.survivor and restore.told.outcome != RESTORED:
            wrong += (f"after the undo, the same restore ends as {restore.told.outcome or 'nothing'}",)
    if restore.told.left_out and not wrong:
        with run_writers(world.lab, f"{case.seed}-{time.time_ns()}", restore.writers) as restore.writers:
            wrong += tuple(filter(None, (restore.replace_left_out(),)))
            serves_after(restore)
        ends, wrong = add_verdict(restore, (*ends[:-1], LEFT_OUT), wrong)
    is_lost = case.lost and ends[-1] == BEFORE
    spent = bool(wrong) or restore.told.outcome == HELD or is_lost or not tidy_world(world)
    return Ran(case, struck, ends, wrong, seconds, restore.trail.operation, restore.told.error, spent)


def run_on_machines(world: World, case: MachineCase) -> Ran:
    """Run one case with a fault of machines. A lab on which an aborted operation has left something is spent."""
    delete_earlier_writes(world.lab)
    began = time.monotonic()
    recovery_s = RECOVERY_S if case.control_plane == "none" else RECOVERY_WITH_API_S
    run = run_machine_case(world.lab, world.product, case, world.loaded, recovery_s=recovery_s)
    ends = (*((HELD,) if run.was_held else ()), FAILED if run.flaws else RECOVERED)
    has_leftovers = any(node.claim or node.bars or node.units for node in run.after.nodes.values())
    spent = bool(run.flaws) or has_leftovers or not tidy_world(world)
    seconds = time.monotonic() - began
    count = run.story + run.count
    return Ran(case, run.has_struck, ends, run.flaws, seconds, spent=spent, count=count, details=run.details)


def run_restore(world: World, case: Case, writers: Writers) -> tuple[Restore, bool]:
    """Restore, with writes before and after the backup."""
    if not is_serving(writers, 0):
        raise LabError(f"{world.lab.name} does not serve before anything was done to it")
    restore = about_to_be(world, writers, lost=case.lost, survivor=case.survivor)
    blows, text = struck_while(case, world, restore.trail, *restore.source)
    restore.struck = tuple(
        blow.place.node.name for blow in blows if restore.survivor and (blow.strike.fault.victim or case.bounded)
    )
    if any(blow.orphaned for blow in blows):
        restore.adopt()
    else:
        restore.conclude(text)
    return restore, all(blow.struck is not None for blow in blows)


def is_serving(writers: Writers, moment: float, absent: Collection[str] = ()) -> bool:
    """Tell whether every member has taken a write after that moment."""
    names = {node.name for node in writers.lab.nodes}.difference(absent)
    return poll_until(lambda: names <= writers.since(moment), SERVES_S)


def serves_after(restore: Restore) -> bool:
    """Nobody is waited for who is held back, or has no quorum as before."""
    nobody = restore.told.outcome == HELD or (restore.lost and restore.told.outcome != RESTORED)
    return nobody or is_serving(restore.writers, restore.ended, () if restore.replacement else restore.told.left_out)


def add_verdict(restore: Restore, ends: Ends, wrong: Ends) -> tuple[Ends, Ends]:
    """Add the verdict on an ended operation; a hold has had its own."""
    if restore.told.outcome == HELD:
        return ends, wrong
    verdict = restore.verdict()
    return (*ends, verdict.end), (*wrong, *verdict.wrong)


def tidy_world(world: World) -> bool:
    return world.product.wait_for_backups() and tidy_lab(world.lab)


def tidy_lab(lab: Lab) -> bool:
    """Make room for the next run; false if the cluster does not settle."""
    data_dir = get_supervisor(lab.spec).data_dir
    for node in lab.nodes:
        node_exec(lab, node, ["sh", "-c", f"rm -rf {data_dir}.before-* {data_dir}/member.before-*"])
        forget_files(lab, node)
    try:
        await_ready(lab, READY_S)
    except LabError:
        return False
    return True
