"""The daemon and Temporal are killed at every step of the runbooks that add, move and remove members."""

from collections.abc import Iterator

import pytest

from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import at_every_step, list_members

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def killed() -> Iterator[QuorateCli]:
    yield from work.run_cluster_without_backup("k", spares=2)


def test_members_are_added_and_removed_despite_kills(killed: QuorateCli) -> None:
    work.migrate(killed, list_members(killed)[:1], at_every_step)


def test_cluster_grows_to_five_and_shrinks_despite_kills(killed: QuorateCli) -> None:
    work.grow(killed, 2, at_every_step)
    work.shrink(killed, list_members(killed)[:2], at_every_step)


def test_failed_member_is_started_despite_kills(killed: QuorateCli) -> None:
    work.start_failed_member(killed, list_members(killed)[0], at_every_step)


def test_member_gets_another_address_despite_kills(killed: QuorateCli) -> None:
    work.move(killed, list_members(killed)[0], at_every_step)
