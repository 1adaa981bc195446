"""Describe where each node's data is, for the person who decides at a hold."""

from collections.abc import Iterable

from quorate.engine.operation import StepRecord
from quorate.engine.plan import Plan
from quorate.node.data.data_directory import DataDir
from quorate.node.data.directory_swap import DirectorySwap


def describe_data_locations(plan: Plan, steps: Iterable[StepRecord]) -> tuple[str, ...]:
    """Describe the data's location in one sentence for all nodes that have it in the same place."""
    states = {(step.id, step.host): step.state for step in steps}
    alike: dict[str, list[str]] = {}
    for node_plan in plan.chosen.shares:
        name, data = node_plan.node.name, node_plan.get_data_dir(plan.operation)
        started = ("start", name) in states
        place = describe_node_data(data, states.get(("swap", name)), states.get(("undo-swap", name)), started=started)
        is_waiting = plan.chosen.first_member and plan.chosen.first_member.member != node_plan.member
        if is_waiting and ("undo-swap", name) not in states and states.get(("swap", name)) == "done":
            has_joined = states.get((f"swap:{node_plan.member}", name)) == "done"
            place = place if has_joined else f"the previous data is in {data.kept}, and the member has not joined"
        alike.setdefault(place, []).append(name)
    return tuple(f"{', '.join(names)}: {place}" for place, names in alike.items())


def describe_node_data(data: DataDir, swapped: str | None, put_back: str | None, *, started: bool) -> str:
    """Describe one node's data as far as it is known. A rename that failed may have happened all the same."""
    description = f"the previous data is {describe_data_place(data.db, swapped, put_back, started=started)}"
    return (
        f"{description}; its write-ahead log is {describe_data_place(data.wal, swapped, put_back, started=started)}"
        if data.wal
        else description
    )


def describe_data_place(each: DirectorySwap, swapped: str | None, put_back: str | None, *, started: bool) -> str:
    match swapped, put_back:
        case (_, "done") if started:
            return f"in {each.live}, the restored data in {each.staged}"
        case (None, _) | (_, "done"):
            return f"in {each.live}"
        case "done", None:
            return f"in {each.kept}, the restored data in {each.live}"
    return f"in {each.kept} if that exists, else in {each.live}"
