"""What commands of work on one member after another advise when gates refuse."""

from types import SimpleNamespace

import pytest

from worker.service.operations.plans import advise_after_rolling_refusal


@pytest.mark.parametrize(
    ("gates", "command"),
    [
        (["member-down", "node-unreachable"], "quorate inspect demo  # mend the cluster first"),
        (["node-unreachable"], "quorate doctor demo  # shows why a node does not answer"),
        (["even-size", "reach"], "quorate page even-size  # says what to do"),
    ],
)
def test_refusal_leads_to_diagnosis_or_to_page_of_its_gates(gates: list[str], command: str) -> None:
    plan = SimpleNamespace(
        refusals=[SimpleNamespace(id=gate) for gate in gates], chosen=SimpleNamespace(cluster="demo")
    )
    assert str(advise_after_rolling_refusal(plan).advice) == command
