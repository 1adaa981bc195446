"""An unknown field gets a similar name, or the place where it belongs."""

import pytest

from quorate.common.errors import BadInput
from quorate.drill.scenario import parse_scenario
from quorate.inventory.parser import parse_inventory
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.repository import ROOT

GOOD = INVENTORY.format(state="/state", store="/store")


@pytest.mark.parametrize(
    ("old", "new", "advice"),
    [
        ("{store: here}", "{store: here, retention: {dayly: 14}}", "dayly: unknown field; did you mean `daily`?"),
        ("state_dir:", "state-dir:", "did you mean `state_dir`?"),
        ("apiVersion:", "apiversion:", "did you mean `apiVersion`?"),
        ("{name: b, host:", "{name: b, hots:", "members.1.hots: unknown field; did you mean `host`?"),
        ("{directory:", "{directroy:", "did you mean `directory`?"),
        ("{store: here}", "{store: here, daily: 14}", "`daily` belongs under `clusters.*.backup.retention`"),
        ("    backup:", "    retention: {last: 3}\n    backup:", "`retention` belongs under `clusters.*.backup`"),
        ("    backup:", "    state_dir: /x\n    backup:", "`state_dir` belongs at the top of the file"),
        ("    backup:", "    retention:\n    backup:", "`retention` belongs under `clusters.*.backup`"),
        ("{store: here}", "{store: here, retention: {colour: red}}", "unknown field; the fields here are last, "),
    ],
)
def test_unknown_inventory_field_gets_advice(old: str, new: str, advice: str) -> None:
    with pytest.raises(BadInput) as raised:
        parse_inventory(GOOD.replace(old, new), "q.yaml")
    assert advice in str(raised.value)


@pytest.mark.parametrize(
    ("old", "new", "advice"),
    [
        ("{kind: wipe", "{knd: wipe", "stages.0.fault.knd: unknown field; did you mean `kind`?"),
        ("limits:\n  recover: 3m", "recover: 3m\nlimits:", "`recover` belongs under `limits`"),
    ],
)
def test_unknown_scenario_field_gets_advice(old: str, new: str, advice: str) -> None:
    with pytest.raises(BadInput) as raised:
        parse_scenario((ROOT / "runbooks/drills/quorum-loss.yaml").read_text().replace(old, new), "s.yaml")
    assert advice in str(raised.value)


def test_advice_does_not_repeat_a_key_that_may_be_a_secret() -> None:
    with pytest.raises(BadInput) as raised:
        parse_inventory(GOOD.replace("{store: here}", "{store: here, hunter2}"), "q.yaml")
    assert "hunter2" not in str(raised.value)
