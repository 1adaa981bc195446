"""The daemon and Temporal are killed at every step of `scale`."""

import pytest

from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import at_every_step, list_members

pytestmark = [pytest.mark.lab, pytest.mark.long]


def test_cluster_grows_to_five_and_shrinks_despite_kills(without_backup: QuorateCli) -> None:
    work.grow(without_backup, 2, at_every_step)
    work.shrink(without_backup, list_members(without_backup)[:2], at_every_step)
