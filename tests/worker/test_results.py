"""How a restore is told to people: what it has taken away and brought back."""

import pytest

from quorate.engine.operation import RestoreResult
from quorate.engine.runbook import Outcome
from quorate.etcd.key_differences import KeyDifference
from quorate.runbooks.verify import VerifyResult
from worker.cli.results import format_differences, render_verify_result

PODS = KeyDifference("pods", 2, 0, 1, ("-/registry/pods/a/x", "</registry/pods/a/y"))


@pytest.mark.parametrize(
    ("message", "lines"),
    [
        ({}, []),
        ({"differences": ()}, ["  differences  none"]),
        ({"undiffered": "nobody answered"}, ["  differences  unknown: nobody answered"]),
        (
            {"differences": (PODS,)},
            ["  differences  from before:", "    pods: 2 gone, 1 older  -a/x <a/y"],
        ),
    ],
)
def test_restore_result_lists_key_differences_by_kind(message: dict[str, object], lines: list[str]) -> None:
    result = RestoreResult("restore-1", Outcome.RESTORED, "demo/x-41", 41, **message)  # type: ignore[arg-type]
    assert list(format_differences(result)) == lines


def test_verification_without_work_prints_no_zero_counts() -> None:
    said = render_verify_result(VerifyResult("verify-1", "sound", newest="demo/x-41"))
    assert "none was due; `--all` verifies them all again" in said
    assert "0 sound" not in said
