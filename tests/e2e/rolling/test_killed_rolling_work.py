"""The daemon and Temporal are killed at every step of the runbooks that visit one member after another."""

import pytest

from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import at_every_step, override, run_runbook

pytestmark = [pytest.mark.lab, pytest.mark.long]


def test_cluster_is_upgraded_despite_kills(without_backup: QuorateCli) -> None:
    work.upgrade(without_backup, *work.name_release("3.7"), kill=at_every_step)


def test_certificates_are_rotated_despite_kills(without_backup: QuorateCli) -> None:
    work.assert_whole(
        without_backup, run_runbook(without_backup, "rotate-certificates", kill=at_every_step), "rotated"
    )


def test_cluster_is_maintained_despite_kills(without_backup: QuorateCli) -> None:
    work.assert_whole(
        without_backup,
        run_runbook(without_backup, "maintain", *override("not-worth-it"), kill=at_every_step),
        "maintained",
    )
