"""The daemon and Temporal are killed at every step of the runbooks that migrate, start and move one member."""

import pytest

from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import at_every_step, list_members

pytestmark = [pytest.mark.lab, pytest.mark.long]


def test_members_are_added_and_removed_despite_kills(without_backup: QuorateCli) -> None:
    work.migrate(without_backup, list_members(without_backup)[:1], at_every_step)


def test_failed_member_is_started_despite_kills(without_backup: QuorateCli) -> None:
    work.start_failed_member(without_backup, list_members(without_backup)[0], at_every_step)


def test_member_gets_another_address_despite_kills(without_backup: QuorateCli) -> None:
    work.move(without_backup, list_members(without_backup)[0], at_every_step)
