"""Count the records that the retention has removed, so that counters do not fall and reports name what they lack."""

import json
from collections import Counter
from pathlib import Path

REMOVED_FILE = "removed-records.json"  # relative to the state directory
RunCounts = Counter[tuple[str, str, str]]  # by cluster, kind and outcome


def read_removed_counts(state: Path) -> RunCounts:
    try:
        rows = json.loads((state / REMOVED_FILE).read_text())
        return Counter({(cluster, kind, outcome): int(count) for cluster, kind, outcome, count in rows})
    except (FileNotFoundError, ValueError, TypeError):
        return Counter()


def add_removed_counts(state: Path, counts: RunCounts) -> None:
    total = read_removed_counts(state) + counts
    temporary = (state / REMOVED_FILE).with_suffix(".part")
    temporary.write_text(json.dumps([[*key, count] for key, count in sorted(total.items())]))
    temporary.rename(state / REMOVED_FILE)
