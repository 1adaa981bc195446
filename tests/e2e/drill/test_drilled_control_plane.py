"""Drills where a control plane runs: what its API servers could not do is measured too, and people are missed."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.e2e.drills import (
    assert_drill_passes,
    list_failed_checks,
    run_operator_absent_drill,
    temporary_second_store,
    write_short_scenario,
)
from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.quorate_cli import QuorateCli

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def guarded() -> Iterator[QuorateCli]:
    """Three members with a control plane on each node, and a machine that is nobody's."""
    for made in run_lab("g", members=3, etcd="3.6", control_plane="systemd", sandbox=True):
        for quorate in run_daemon(made):
            quorate.backup()
            yield quorate


@pytest.mark.parametrize(
    "scenario",
    [
        "restore-sandbox",
        "member-loss",
        "quorum-loss",
        "leader-failover",
        "network-partition",
        "data-loss",
        "bad-backup",
    ],
)
def test_drill_scenario_passes_with_control_plane(guarded: QuorateCli, scenario: str) -> None:
    assert_drill_passes(guarded, scenario)


@pytest.mark.parametrize("forward", [False, True])
def test_leader_loss_is_measured_through_api_server(guarded: QuorateCli, tmp_path: Path, forward: bool) -> None:
    """Also where etcd and the API servers are reached through their own nodes only."""
    scenario = write_short_scenario(tmp_path, "kill")
    Path(scenario).write_text(Path(scenario).read_text().replace("same-data]", "same-data, every-apiserver]"))
    with temporary_cluster_fields(guarded, ssh={"forward": forward}):
        result = guarded.json("drill", "start", scenario, guarded.cluster)
    assert (result["outcome"], list_failed_checks(result)) == ("passed", [])
    tried = {(each["surface"], each["verb"]): each["made"] for each in result["probed"]["tries"]}
    assert set(tried) == {(surface, verb) for surface in ("etcd", "apiserver") for verb in ("read", "write")}
    assert min(tried.values()) > 5
    assert "after stage 1: every-apiserver" in [each["id"] for each in result["checks"]]


def test_operator_absent_drill_waits_for_api_servers(guarded: QuorateCli) -> None:
    """The API servers are back before it is handed back."""
    result = run_operator_absent_drill(guarded)
    assert result["clock"]["readyz"] >= result["clock"]["declared"]


def test_store_loss_drill_passes_with_control_plane(guarded: QuorateCli, tmp_path: Path) -> None:
    guarded.backup()
    with temporary_second_store(guarded, tmp_path):
        assert_drill_passes(guarded, "store-away")
