"""Busy nodes of a lab that get only a small part of a processor core, by a limit on their containers."""

from collections.abc import Iterator
from contextlib import contextmanager

from deploy.lab import engine
from deploy.lab.lab import Lab
from tests.support.e2e.quorate_cli import run_on_node

PERIOD_US = 100_000
UNLIMITED = -1
BUSY_UNIT = "busy-loops"
BUSY_S_MAX = 900


@contextmanager
def slow_down_nodes(lab: Lab, *, cores: float, busy_loops: int) -> Iterator[None]:
    """Limit every node, and let loops compete for its share: an idle node answers in time even with the limit."""
    containers = [engine.connect_engine(print).containers.get(node.container) for node in lab.nodes]
    loops = "while :; do :; done & " * busy_loops + "wait"
    start = f"systemd-run --collect --unit {BUSY_UNIT} -p RuntimeMaxSec={BUSY_S_MAX} sh -c '{loops}'"
    try:
        for number, container in enumerate(containers):
            run_on_node(lab, start, number)
            container.update(cpu_period=PERIOD_US, cpu_quota=round(cores * PERIOD_US))
        yield
    finally:
        for number, container in enumerate(containers):
            container.update(cpu_quota=UNLIMITED)
            run_on_node(lab, f"systemctl stop {BUSY_UNIT} || true", number)
