"""Whoever approves a plan later is shown what whoever asked for it was shown."""

from pathlib import Path

import pytest

from tests.support.operations_on_fakes import OperationsOnFakes
from worker.cli.views.plan import render_plan
from worker.cli.views.terminal import ViewStyle

STOPPED_FOR_GOOD = "cannot start until `quorate thaw`"


@pytest.mark.parametrize(
    ("kind", "head"),
    [
        ("restore", "RESTORE demo"),
        ("replace-member", "REPLACE MEMBER a of demo"),
        ("lay", "LAY demo a"),
        ("tidy", "TIDY demo"),
        ("freeze", "FREEZE demo"),
        ("rotate-certificates", "ROTATE-CERTIFICATES demo"),
    ],
)
def test_plan_page_names_kind_digest_and_losses(tmp_path: Path, kind: str, head: str) -> None:
    offline = OperationsOnFakes(None, tmp_path)  # type: ignore[arg-type]
    plan = offline.planned(kind, offline.request(kind))
    page = render_plan(plan, ViewStyle(is_verbose=True))
    assert page.startswith(head), page
    assert plan.chosen.digest() in page
    assert all(lost in page for lost in plan.losses if kind in {"restore", "tidy"})
    assert (STOPPED_FOR_GOOD in page) == (kind == "freeze")


def test_refused_freeze_plan_names_override(tmp_path: Path) -> None:
    offline = OperationsOnFakes(None, tmp_path)  # type: ignore[arg-type]
    page = render_plan(offline.planned("freeze", offline.request("freeze", overrides=())), ViewStyle())
    assert "REFUSED quorum-healthy: " in page
    assert page.endswith("with your reason: --override-gate quorum-healthy --reason TEXT")
    assert "next:" not in page
