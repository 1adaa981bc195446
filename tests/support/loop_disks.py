"""Loop disks for tests. Where the machine cannot have them, a test is skipped with the reason."""

from functools import cache

import pytest

from deploy.lab.disks import find_disk_problem


@cache
def find_problem(file_system: str) -> str:
    return find_disk_problem(file_system, print)


def require_loop_disks(file_system: str) -> None:
    if problem := find_problem(file_system):
        pytest.skip(problem)
