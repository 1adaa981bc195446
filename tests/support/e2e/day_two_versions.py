"""The runbooks between two disasters on another version of etcd, as a distribution packages it.

Each version has a file of tests, because all of them together do not fit into one turn of the long tests.
"""

from collections.abc import Iterator
from typing import ClassVar

import pytest

from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import list_members, override, run_runbook


class DayTwoTests:
    etcd: ClassVar[str]
    shape: ClassVar[str]
    next_etcd: ClassVar[str]  # one minor version above or below
    has_sandbox = True

    @pytest.fixture(scope="class")
    @classmethod
    def quorate(cls) -> Iterator[QuorateCli]:
        shape = {"etcd": cls.etcd, "shape": cls.shape, "sandbox": cls.has_sandbox}
        for quorate in work.run_changing_lab("v", members=1, spares=3, **shape):
            work.name_authority(quorate)
            yield quorate

    def test_preflight_measures_a_member_and_a_new_machine(self, quorate: QuorateCli) -> None:
        work.run_preflight(quorate)

    def test_cluster_grows_and_starts_a_failed_member(self, quorate: QuorateCli) -> None:
        work.grow(quorate, 2)
        work.start_failed_member(quorate, list_members(quorate)[-1])

    def test_member_is_migrated(self, quorate: QuorateCli) -> None:
        work.migrate(quorate, list_members(quorate)[:1])

    def test_member_gets_another_address(self, quorate: QuorateCli) -> None:
        work.move(quorate, list_members(quorate)[-1])

    def test_cluster_is_maintained_and_gets_new_certificates(self, quorate: QuorateCli) -> None:
        maintained = run_runbook(quorate, "maintain", *override("not-worth-it", "single-member"))
        work.assert_whole(quorate, maintained, "maintained")
        work.assert_whole(quorate, run_runbook(quorate, "rotate-certificates"), "rotated")

    def test_authority_is_replaced(self, quorate: QuorateCli) -> None:
        work.rotate_authority(quorate)

    def test_cluster_changes_by_one_minor_version(self, quorate: QuorateCli) -> None:
        work.upgrade(quorate, *work.name_release(self.next_etcd))
