"""The end of `make test`: name the lab tests that needed a second run, and fail if there are too many.

`python -m tests.support.second_runs FILE` reads what `pytest --collect-only -q --last-failed` has listed.
"""

import sys
from pathlib import Path

MOST_SECOND_RUNS = 3


def judge_second_runs(listing: str) -> tuple[str, int]:
    """Return the text for the reader, and the exit code."""
    tests = [line for line in listing.splitlines() if line.startswith("tests/") and "::" in line]
    if not tests:
        return "make: no lab test needed a second run", 0
    lines = ["make: these lab tests needed a second run:", *(f"  {test}" for test in tests)]
    if len(tests) <= MOST_SECOND_RUNS:
        return "\n".join(lines), 0
    return "\n".join([*lines, f"make: {len(tests)} are too many; at most {MOST_SECOND_RUNS} are accepted"]), 1


if __name__ == "__main__":
    text, exit_code = judge_second_runs(Path(sys.argv[1]).read_text())
    print(text)  # noqa: T201
    sys.exit(exit_code)
