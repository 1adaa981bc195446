"""A fault of machines waits for its step in the audit trails, strikes once, and lasts until it is mended."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from tests.tools.robustness.machine_cases import APPROVAL, OPERATIONS, RESTORE
from tests.tools.robustness.machine_faults import MISSING_MOUNT
from tests.tools.robustness.moments import Trail, number_steps

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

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
    lock: threading.Lock = field(default_factory=threading.Lock)  # nobody mends while the fault strikes

    @property
    def is_disk_missing(self) -> bool:
        return self.case.fault == MISSING_MOUNT and self.struck_at is not None and not self.is_mended

    @contextmanager
    def arm_fault(self, product: Product) -> Iterator[None]:
        """Strike when an operation that begins in the block reaches the step."""
        folder, stop = product.state / "operations", threading.Event()
        trails = {kind: Trail(folder, frozenset(product.operations(kind)), kind) for kind in OPERATIONS}

        def strike_in_time() -> None:
            while not has_reached(self.case.steps, list(trails.values())):
                if stop.wait(POLL_S):
                    return
            if not stop.wait(self.case.later_s) and not trails[self.case.operation].has_ended():
                self._strike()

        with ThreadPoolExecutor(1) as pool:
            striking = pool.submit(strike_in_time)
            try:
                yield
            finally:
                stop.set()
        striking.result()

    def _strike(self) -> None:
        with self.lock:
            self.struck_at = time.monotonic()
            self.transcript.add_line(f"FAULT: {self.case.fault.name} begins")
            self.case.fault.strike(self.machines)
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
