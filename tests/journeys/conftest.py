"""A journey is a module, and its tests are the stages. They run in order on one lab, and each also runs alone."""

from collections.abc import Generator

import pytest

from tests.support.e2e.journey import Journey

FAILED_STAGE = pytest.StashKey[str]()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        item.parent.stash.setdefault(FAILED_STAGE, item.name)
    return report


def pytest_runtest_setup(item: pytest.Item) -> None:
    """After a failed stage the state of the lab is unknown. The later stages fail at once, and name that stage."""
    if stage := item.parent.stash.get(FAILED_STAGE, ""):
        pytest.fail(f"not run, because the stage {stage} has failed", pytrace=False)


@pytest.fixture
def protected(journey: Journey) -> Journey:
    """The journey after `init` and `up`."""
    journey.protect()
    return journey
