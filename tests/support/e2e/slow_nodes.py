"""Nodes of a lab that get only a small part of a processor core, by a limit on their containers."""

from collections.abc import Iterator
from contextlib import contextmanager

from deploy.lab import engine
from deploy.lab.lab import Lab

PERIOD_US = 100_000
UNLIMITED = -1


@contextmanager
def limit_processor(lab: Lab, cores: float) -> Iterator[None]:
    containers = [engine.connect_engine(print).containers.get(node.container) for node in lab.nodes]
    try:
        for each in containers:
            each.update(cpu_period=PERIOD_US, cpu_quota=round(cores * PERIOD_US))
        yield
    finally:
        for each in containers:
            each.update(cpu_quota=UNLIMITED)
