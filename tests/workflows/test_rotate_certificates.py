"""The course of a rotation of certificates, on in-memory machines."""

from pathlib import Path

import pytest
from temporalio.testing import WorkflowEnvironment

from quorate.engine.plan import HoldChoice
from tests.support.operations_on_fakes import OperationsOnFakes, node_leaves
from tests.support.restore.restore_on_fakes import resolve_hold, wait_for_hold

pytestmark = pytest.mark.server


@pytest.fixture
def rotated(temporal: WorkflowEnvironment, tmp_path: Path) -> OperationsOnFakes:
    return OperationsOnFakes(temporal.client, tmp_path)


async def test_member_that_does_not_serve_undoes_all_members_and_touches_no_further_one(
    rotated: OperationsOnFakes,
) -> None:
    rotated.cluster.wrong["certificates.check b"] = "127.0.0.2:2380 shows another certificate"
    async with rotated.worker():
        result = await rotated.run("rotate-certificates")
    assert result.outcome == "undone"
    assert result.error
    assert "shows another certificate" in result.error.message
    assert list(dict.fromkeys(rotated.cluster.asked)) == [  # a failed check is tried again
        *("certificates.sign", "certificates.renew_own"),
        *("certificates.place a", "certificates.check a", "certificates.place b", "certificates.check b"),
        *("certificates.put_back b", "certificates.put_back a"),
        *("certificates.restore_own", "certificates.discard"),
    ]


async def test_after_an_expiry_a_person_decides_about_a_member_that_does_not_serve(
    rotated: OperationsOnFakes,
) -> None:
    rotated.leaves = node_leaves(ends=-1)
    rotated.cluster.wrong["certificates.check b"] = "it does not answer"
    async with rotated.worker():
        handle = await rotated.start("rotate-certificates")
        hold = await wait_for_hold(handle)
        assert set(hold.choices) == set(HoldChoice)
        await resolve_hold(handle, hold.number, HoldChoice.SKIP)
        result = await handle.result()
    assert result.outcome == "rotated"
    assert rotated.cluster.asked[-2:] == ["certificates.check c", "kubernetes.ready"]
