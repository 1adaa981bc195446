"""The daemon and Temporal are killed at every step of the runbooks between two disasters."""

from collections.abc import Iterator

import pytest

from tests.support.e2e import rolling_work as work
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import at_every_step, list_members, override, run_runbook

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def killed() -> Iterator[QuorateCli]:
    """Without a backup, so that the first runbook takes one."""
    for lab in run_lab("k", members=3, etcd="3.6", control_plane="none", spares=2, sandbox=True):
        for quorate in run_daemon(lab):
            work.name_authority(quorate)
            yield quorate


def test_members_are_added_and_removed_despite_kills(killed: QuorateCli) -> None:
    work.migrate(killed, list_members(killed)[:1], at_every_step)


def test_cluster_grows_to_five_and_shrinks_despite_kills(killed: QuorateCli) -> None:
    work.grow(killed, 2, at_every_step)
    work.shrink(killed, list_members(killed)[:2], at_every_step)


def test_failed_member_is_started_despite_kills(killed: QuorateCli) -> None:
    work.start_failed_member(killed, list_members(killed)[0], at_every_step)


def test_member_gets_another_address_despite_kills(killed: QuorateCli) -> None:
    work.move(killed, list_members(killed)[0], at_every_step)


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
