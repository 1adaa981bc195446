"""Count the records that the retention has removed, so that counters do not fall and reports name what they lack."""

import json
from collections import Counter
from pathlib import Path

from worker.state.state_files import write_json_file

REMOVED_FILE = "removed-records.json"  # relative to the state directory
RunCounts = Counter[tuple[str, str, str]]  # by cluster, kind and outcome


def read_removed_counts(state: Path) -> RunCounts:
    try:
        rows = json.loads((state / REMOVED_FILE).read_text())
        return Counter({(cluster, kind, outcome): int(count) for cluster, kind, outcome, count in rows})
    except FileNotFoundError, ValueError, TypeError:
        return Counter()


def add_removed_counts(state: Path, counts: RunCounts) -> None:
    total = read_removed_counts(state) + counts
    write_json_file(state / REMOVED_FILE, [[*key, count] for key, count in sorted(total.items())])
