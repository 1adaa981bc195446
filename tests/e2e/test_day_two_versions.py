"""The runbooks between two disasters on each version of etcd, and on etcd as distributions package it."""

from collections.abc import Iterator

import pytest

from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import list_members, override, run_runbook

pytestmark = [pytest.mark.lab, pytest.mark.long]
FOLLOWING = {"3.4": "3.5", "3.5": "3.6", "3.7": "3.6"}


@pytest.fixture(scope="module", params=[("3.4", "debian"), ("3.5", "centos"), ("3.7", "hardened")], ids="-".join)
def versioned(request: pytest.FixtureRequest) -> Iterator[QuorateCli]:
    etcd, shape = request.param
    for quorate in work.run_changing_lab("v", members=1, etcd=etcd, shape=shape, spares=3, sandbox=etcd != "3.7"):
        work.name_authority(quorate)
        yield quorate


def test_preflight_measures_a_member_and_a_new_machine(versioned: QuorateCli) -> None:
    work.run_preflight(versioned)


def test_cluster_grows_and_starts_a_failed_member(versioned: QuorateCli) -> None:
    work.grow(versioned, 2)
    work.start_failed_member(versioned, list_members(versioned)[-1])


def test_member_is_migrated(versioned: QuorateCli) -> None:
    work.migrate(versioned, list_members(versioned)[:1])


def test_member_gets_another_address(versioned: QuorateCli) -> None:
    work.move(versioned, list_members(versioned)[-1])


def test_cluster_is_maintained_and_gets_new_certificates(versioned: QuorateCli) -> None:
    work.assert_whole(
        versioned, run_runbook(versioned, "maintain", *override("not-worth-it", "single-member")), "maintained"
    )
    work.assert_whole(versioned, run_runbook(versioned, "rotate-certificates"), "rotated")


def test_authority_is_replaced(versioned: QuorateCli) -> None:
    work.rotate_authority(versioned)


def test_cluster_changes_by_one_minor_version(versioned: QuorateCli) -> None:
    work.upgrade(versioned, *work.name_release(FOLLOWING[versioned.lab.spec.etcd]))
