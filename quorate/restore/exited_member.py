"""Decide which members the undo of a restore starts: one that has exited by itself, but none without data."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from quorate.engine.operation import StepRecord
from quorate.engine.plan import Plan
from quorate.engine.step_input import NodeStepInput
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.supervision.supervised_processes import NodeServices

START_WAIT_S = 15.0  # a longer start goes on after the undo


def list_data_paths(task: NodeStepInput) -> tuple[str, str]:
    """Return the database and the directory of the log. Without a log, etcd takes itself for a new member."""
    return task.share.database, task.share.log_directory


def build_exit_probe(task: NodeStepInput) -> Probe:
    return task.share.etcd.look() | Probe(paths=(task.claim.file, *list_data_paths(task)))


def needs_start(task: NodeStepInput, seen: NodeState, *, has_own_bar: bool) -> bool:
    """Tell whether etcd ran at the survey, does not run now, and may be started.

    Without its data it might found an empty cluster. A bar that is not the restore's own belongs to a freeze.
    """
    etcd = task.share.etcd
    is_ours = task.claim.file in seen.paths and (has_own_bar or not etcd.frozen(seen))
    return is_ours and bool(NodeServices((etcd,)).down(seen)) and all(seen.has(*list_data_paths(task)))


def keep_empty_member_stopped(task: NodeStepInput, seen: NodeState) -> NodeStepInput:
    """Return the input without the start of etcd, if the member had a database and has none now."""
    etcd = task.share.etcd
    had_data = etcd.before == "active" or (etcd.before == "activating" and task.share.data_inode)
    if not task.undoes_restore or not had_data or seen.has_database(task.share.data_dir):
        return task
    return replace(task, share=replace(task.share, etcd=replace(etcd, before="inactive")))


def describe_silenced_members(plan: Plan, steps: Iterable[StepRecord]) -> Iterator[str]:
    """Say what an undo cannot bring back: an etcd that starts answers no client until it has seen a quorum."""
    stopped = {each.host for each in steps if each.id in {"fence", "stop-source"} and each.state == "done"}
    if not plan.had_quorum and (names := [name for name in plan.answering if name in stopped]):
        yield (
            f"etcd was started again on {', '.join(names)} with its data, but it answers no client until it has a "
            "quorum. A new restore stops it and reads its disk"
        )
