"""The daemon and Temporal are killed at every step of `rotate-authority`."""

import pytest

from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import at_every_step

pytestmark = [pytest.mark.lab, pytest.mark.long]


def test_authority_is_replaced_despite_kills(without_backup: QuorateCli) -> None:
    work.rotate_authority(without_backup, at_every_step)
