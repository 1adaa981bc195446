"""The short form of `make year`, and its checker on nodes that were harmed on purpose."""

import os
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

import pytest

from deploy.lab import cfssl
from deploy.lab.lab import up
from deploy.lab.wreck import run_checked, sign_leaves
from tests.support.waiting import wait_until
from tests.tools.robustness.product import remove_lab
from tests.tools.year.checker import judge_cluster
from tests.tools.year.client_data import PREFIX, write_keys
from tests.tools.year.lab_spec import build_spec
from tests.tools.year.observer import observe_cluster
from tests.tools.year.run import Run, begin_run
from tests.tools.year.sequence import parse_sequence

pytestmark = [pytest.mark.lab, pytest.mark.long]
# The restore is of a backup that is older than the certificates and than one of the members.
STEPS = parse_sequence("cfssl", "certificates,migrate:1,edit:recipient,restore:0")


@pytest.fixture(scope="module")
def run() -> Iterator[Run]:
    name = f"y{os.getpid()}"
    try:
        yield begin_run(up(build_spec(name, "cfssl", STEPS), print))
    finally:
        remove_lab(name)


def test_four_operations_in_a_row_leave_nothing_worse(run: Run) -> None:
    results = [(each.name, each.flaws) for each in run.run_sequence(STEPS)]
    assert results == [(name, ()) for name in ("the new lab", *map(str, STEPS))]


def test_checker_notices_harm_on_real_nodes(run: Run) -> None:
    lab, before = run.site.lab, observe_cluster(run.site.lab)
    first, second, third = lab.nodes
    write_keys(lab, first, {"latest": None})
    run_checked(lab, first, "systemctl", "disable", "etcd")
    run_checked(lab, second, "nft", "add", "table", "inet", "quorate-forgotten")
    sign_leaves(lab, third, ends := datetime.now(UTC) + timedelta(days=30))
    planted = (
        f"{second.name}: keys are missing: {PREFIX}latest",
        f"{first.name} has no enabled unit etcd.service",
        f"{second.name} still has the firewall table inet quorate-forgotten",
        f"{third.name}: {cfssl.resolve_path(cfssl.CERT)} ends on {ends:%F}",
    )

    def list_unnoticed() -> list[str]:
        flaws = "\n".join(judge_cluster(run.site.expected, before, observe_cluster(lab)))
        return [each for each in planted if each not in flaws]

    wait_until(lambda: list_unnoticed() == [], poll_s=1)
