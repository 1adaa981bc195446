"""How long steps and single acts of an operation took, by its audit trail."""

import json
from datetime import datetime
from typing import TYPE_CHECKING, Any

from tests.tools.bench.usual import describe_stages

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

    from deploy.lab.lab import Lab


def describe_step_times(lab: Lab, operation: str) -> str:
    """Say when each step began; the time before the first record is left out."""
    return describe_stages(
        describe_moments(record for path in list_chains(lab, operation) for record in read_records(path))
    )


def read_estimate_s(lab: Lab, operation: str) -> float:
    plan = json.loads((lab.folder / "state" / "operations" / operation / "plan.json").read_text())
    guesses = [each["expected_s"] for each in plan["chosen"]["steps"]]  # all that a release before 0.5.0 has
    return float(sum(plan["estimate"]["step_s"].values() if plan.get("estimate") else guesses))


def list_chains(lab: Lab, operation: str) -> list[Path]:
    return sorted((lab.folder / "state" / "operations" / operation / "audit").glob("*.jsonl"))


def read_records(path: Path) -> Iterator[dict[str, Any]]:
    return map(json.loads, path.read_text().splitlines())


def act_spans(chain: Iterable[dict[str, Any]], *argv: str) -> Iterator[tuple[float, float]]:
    """When each act with these words began and ended, in seconds since the epoch; of one file of the trail."""
    begun: dict[int, float] = {}
    for record in chain:
        at = datetime.fromisoformat(record["time"]).timestamp()
        if record["event"] == "intent" and record["argv"] == list(argv):
            begun[record["seq"]] = at
        elif record["event"] == "outcome" and record["of"] in begun:
            yield begun[record["of"]], at


def describe_moments(chain: Iterable[dict[str, Any]]) -> str:
    """Say when each step has its first record, and when the trail was sealed."""
    lines: dict[str, float] = {}
    for record in chain:
        what = "done" if record["event"] == "seal" else record.get("step")
        if what:
            lines.setdefault(what, datetime.fromisoformat(record["time"]).timestamp())
    return "\n".join(f"{at} {what}" for what, at in lines.items())
