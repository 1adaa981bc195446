"""A fault of machines waits for its step in the audit trails, strikes once, and lasts until it is mended."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from tests.tools.robustness.machine_cases import APPROVAL, END, HOLD, OPERATIONS, RESTORE
from tests.tools.robustness.machine_faults import MISSING_MOUNT, QUORATE_POWER_CUT
from tests.tools.robustness.moments import Trail, number_steps
from tests.tools.robustness.obstacles import OBSTACLES
from tests.tools.robustness.power_moments import find_cut

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from tests.tools.robustness.machine_cases import MachineCase
    from tests.tools.robustness.machine_faults import Machines
    from tests.tools.robustness.product import Product
    from tests.tools.robustness.transcript import Transcript

POLL_S = 0.02


@dataclass(slots=True)
class Injection:
    """The fault of one run."""

    case: MachineCase
    machines: Machines
    transcript: Transcript
    struck_at: float | None = None
    is_mended: bool = False
    over_at: float = 0.0  # the machines have booted again
    operation: str = ""  # the one that was typed
    cut_step: str = ""  # at which the power was really cut
    has_obstacle: bool = False
    lock: threading.Lock = field(default_factory=threading.Lock)  # nobody mends while the fault strikes

    @property
    def is_disk_missing(self) -> bool:
        return self.case.fault == MISSING_MOUNT and self.struck_at is not None and not self.is_mended

    @contextmanager
    def arm_fault(self, product: Product) -> Iterator[None]:
        """Strike when an operation that begins in the block reaches the step."""
        folder, stop = product.state / "operations", threading.Event()
        kinds = dict.fromkeys((self.case.kind, *OPERATIONS))
        trails = [Trail(folder, frozenset(product.operations(kind)), kind) for kind in kinds]
        with ThreadPoolExecutor(1) as pool:
            striking = pool.submit(self._cut_in_time if self.case.disks else self._strike_in_time, trails, stop)
            try:
                yield
            finally:
                stop.set()
        striking.result()
        self.remove_obstacle()

    def _strike_in_time(self, trails: Sequence[Trail], stop: threading.Event) -> None:
        is_reached = wait_until(lambda: has_reached(self.case.steps, trails), stop)
        if is_reached and not stop.wait(self.case.later_s) and not trails[0].has_ended():
            self._strike()

    def _cut_in_time(self, trails: Sequence[Trail], stop: threading.Event) -> None:
        """Cut the power at the step, or else right after the end."""
        case = self.case
        if not wait_until(lambda: find_cut(("claim", "lay", END), trails), stop):
            return
        self.operation = trails[0].operation
        if obstacle := OBSTACLES.get(case.operation):
            obstacle.lay(self.machines.lab, self.machines.lab.nodes[case.wiped_node])
            self.has_obstacle = True
        if case.steps[0] != HOLD and (cut := wait_until(lambda: find_cut(case.steps, trails), stop)):
            step, place = cut
            if case.is_at_place:
                self.machines.nodes = [n for n in self.machines.lab.nodes if n.name == place] or self.machines.nodes
            stop.wait(case.later_s)
            self._strike(END if trails[0].has_ended() else step)

    def meet_hold(self) -> None:
        """Remove the cause of a hold. The power may be cut before the operator answers it."""
        self.remove_obstacle()
        self.mend_fault()
        if self.case.steps[0] == HOLD and self.struck_at is None:
            self._strike(HOLD)

    def remove_obstacle(self) -> None:
        with self.lock:
            if self.has_obstacle:
                OBSTACLES[self.case.operation].remove(
                    self.machines.lab, self.machines.lab.nodes[self.case.wiped_node]
                )
                self.has_obstacle = False

    def has_interrupted(self, began_at: float) -> bool:
        """Tell whether Quorate's machine has lost its power since a command began. Wait until it has booted."""
        if self.case.fault != QUORATE_POWER_CUT:
            return False
        with self.lock:
            return self.over_at > began_at

    def _strike(self, cut_step: str = "") -> None:
        with self.lock:
            self.struck_at, self.cut_step = time.monotonic(), cut_step
            names = "" if self.case.fault == QUORATE_POWER_CUT else " ".join(n.name for n in self.machines.nodes)
            self.transcript.add_line(f"FAULT: {self.case.fault.name} begins: {cut_step} {names}")
            try:
                self.case.fault.strike(self.machines)
            finally:
                self.over_at = time.monotonic()
            self.transcript.add_line(f"FAULT: {self.case.fault.name} has struck")

    def mend_fault(self, older_than_s: float = 0.0) -> bool:
        """Mend a fault that lasts. Tell whether there was one."""
        with self.lock:
            mend, struck_at = self.case.fault.mend, self.struck_at
            if not mend or self.is_mended or struck_at is None or time.monotonic() - struck_at < older_than_s:
                return False
            mend(self.machines)
            self.is_mended = True
            self.transcript.add_line(f"FAULT: {self.case.fault.name} is mended")
            return True


def wait_until[T](look: Callable[[], T], stop: threading.Event) -> T:
    """Return the first answer that is true. After the stop, return the answer of one last look."""
    while not (answer := look()):
        if stop.wait(POLL_S):
            return look()
    return answer


def has_reached(steps: Sequence[str], trails: Sequence[Trail]) -> bool:
    """Tell whether one of the steps has begun. A restore that has recorded its plan waits for its approval."""
    for trail in trails:
        trail.follow()
        keys = [step["key"] for step in trail.read_plan().get("steps", ())] if trail.kind == RESTORE else []
        names = dict(zip(keys, number_steps(keys), strict=True))
        if any(names.get(step := each.get("step", ""), step) in steps for each in trail.records):
            return True
        if APPROVAL in steps and trail.kind == RESTORE and trail.has_plan():
            return True
    return False
