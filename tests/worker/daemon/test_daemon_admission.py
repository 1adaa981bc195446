"""The daemon builds a scheduled run from its own inventory, and starts no second operation under one id."""

from dataclasses import replace
from pathlib import Path

import pytest

from activities.cluster.claim_scan import ClaimScan
from quorate.backup_runbooks.prune import build_prune_request
from quorate.common.errors import Refusal
from quorate.engine.temporal_names import get_run_workflow_id
from tests.fakes.machine import FakeHosts
from tests.support.daemon.edited_inventory import OTHER_RECIPIENT, format_inventory
from worker.daemon.inventory_reload import InventoryInForce
from worker.daemon.temporal.admission import AdmissionActivity, find_due_run
from worker.inventory_file import Settings, load_settings
from worker.service.schedules.wanted_schedules import list_wanted_schedules


def write_settings(root: Path, **backup: object) -> Settings:
    (root / "quorate.yaml").write_text(format_inventory({"state_dir": str(root)}, backup=backup))
    return load_settings(root / "quorate.yaml")


def test_scheduled_run_takes_its_settings_from_the_daemon(tmp_path: Path) -> None:
    (foreign,) = list_wanted_schedules(write_settings(tmp_path, schedule="on", recipients=[OTHER_RECIPIENT])).values()
    settings = write_settings(tmp_path, schedule="on")
    (own,) = list_wanted_schedules(settings).values()
    workflow_id = f"{get_run_workflow_id(own.id)}-2026-11-21T10:45:00Z"
    assert find_due_run(settings, foreign.due, workflow_id) == own.due != foreign.due


def test_scheduled_run_without_a_schedule_in_the_inventory_is_refused(tmp_path: Path) -> None:
    settings = write_settings(tmp_path, schedule="on")
    (wanted,) = list_wanted_schedules(settings).values()
    with pytest.raises(Refusal, match="has no schedule for made-up"):
        find_due_run(settings, wanted.due, "made-up")
    with pytest.raises(Refusal, match="has no schedule"):
        find_due_run(write_settings(tmp_path, schedule="off"), wanted.due, get_run_workflow_id(wanted.id))


def test_id_of_an_earlier_operation_is_refused(tmp_path: Path) -> None:
    settings = write_settings(tmp_path)
    admission = AdmissionActivity(InventoryInForce(settings), ClaimScan(FakeHosts({})).found)
    request = build_prune_request(settings.inventory, "demo", "prune-1", "ann")
    (settings.operations / "prune-1").mkdir(parents=True)
    with pytest.raises(Refusal, match="an earlier operation has the id prune-1"):
        admission.admit_operation("prune", request)
    assert admission.admit_operation("prune", replace(request, operation="prune-2")).operation == "prune-2"
