"""The daemon and Temporal are killed at every step of the runbooks that visit one member after another."""

from collections.abc import Iterator

import pytest

from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import at_every_step, override, run_runbook

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def killed() -> Iterator[QuorateCli]:
    yield from work.run_cluster_without_backup("kr")


def test_authority_is_replaced_despite_kills(killed: QuorateCli) -> None:
    work.rotate_authority(killed, at_every_step)


def test_cluster_is_upgraded_despite_kills(killed: QuorateCli) -> None:
    work.upgrade(killed, *work.name_release("3.7"), kill=at_every_step)


def test_certificates_are_rotated_despite_kills(killed: QuorateCli) -> None:
    work.assert_whole(killed, run_runbook(killed, "rotate-certificates", kill=at_every_step), "rotated")


def test_cluster_is_maintained_despite_kills(killed: QuorateCli) -> None:
    work.assert_whole(
        killed, run_runbook(killed, "maintain", *override("not-worth-it"), kill=at_every_step), "maintained"
    )
