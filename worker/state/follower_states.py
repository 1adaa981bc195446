"""The file in which the active daemon publishes the state of its followers."""

from collections.abc import Iterable
from pathlib import Path

from pydantic import TypeAdapter

from quorate.continuous.follower_state import FollowerState
from worker.state.state_files import read_state_file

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
