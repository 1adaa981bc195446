"""Small files in which the daemon notes its state, for commands and for its own next start."""

import json
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pydantic import TypeAdapter

from activities.durable_files import remove_file, replace_file
from quorate.continuous.follower_state import FollowerState
from worker.state.state_files import read_state_file, write_json_file

# The file in which the active daemon publishes the state of its followers.

FOLLOWERS_FILE = "followers.json"
STATES_FORMAT = TypeAdapter(tuple[FollowerState, ...])


def read_follower_states(state: Path) -> dict[str, FollowerState]:
    """Read the last published states, by cluster. A file that is missing or damaged has none."""
    return {each.cluster: each for each in read_state_file(state / FOLLOWERS_FILE, STATES_FORMAT) or ()}


def write_follower_states(state: Path, states: Iterable[FollowerState]) -> None:
    """Replace the file at once. It is not synced, because the next one follows within seconds."""
    partial = state / f"{FOLLOWERS_FILE}.part"
    partial.write_bytes(STATES_FORMAT.dump_json(tuple(states)))
    partial.replace(state / FOLLOWERS_FILE)


def forget_follower_states(state: Path) -> None:
    (state / FOLLOWERS_FILE).unlink(missing_ok=True)


# Count the records that the retention has removed, so that counters do not fall and reports name what they lack.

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


# Small files in which this machine notes one fact for each cluster, such as since when it takes no writes.


@dataclass(frozen=True, slots=True)
class ClusterNotes[T]:
    """A note only adds to what the stores and the members show. So no error of the disk is reported."""

    state: Path
    name: str
    adapter: TypeAdapter[T]

    def read(self, cluster: str) -> T | None:
        return read_state_file(self._get_path(cluster), self.adapter)

    def write(self, cluster: str, note: T | None) -> None:
        """Replace the file, or remove it if `note` is None."""
        path = self._get_path(cluster)
        with suppress(OSError):
            if note is None:
                remove_file(path)
            else:
                replace_file(path, self.adapter.dump_json(note))

    def _get_path(self, cluster: str) -> Path:
        return self.state / f"{self.name}-{cluster}.json"
