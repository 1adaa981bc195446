"""Decides from the cluster how a restore ended: fully new, fully as before, held and truly described, or failed."""

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from deploy.lab.printed_figures import judge_loss
from tests.tools.robustness.acknowledged import gone_clusters, lost_and_found, went_back
from tests.tools.robustness.cluster_checks import list_flaws
from tests.tools.robustness.hold_checks import list_false_statements, list_misplaced_data, restored_at
from tests.tools.robustness.objects import list_unready_servers, objects_astray
from tests.tools.robustness.readings import NOTHING, RESTORED
from tests.tools.robustness.survivor_checks import list_missing_at_hold, list_survivor_flaws

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from tests.tools.robustness.readings import Evidence, NodeReading, Reading

NEW, BEFORE, HELD, FAILED = "fully new", "fully as before", "held", "FAILED"
RECOVERED = "recovered"  # after a fault of machines, with every write accounted for
SAYS = {NEW: {RESTORED, NOTHING}, BEFORE: {"undone", "refused", NOTHING, ""}}


@dataclass(frozen=True, slots=True)
class Verdict:
    """How it ended, and what is wrong where it is none of the three ends that are allowed."""

    end: str
    wrong: tuple[str, ...] = ()


def judge_ending(seen: Evidence) -> Verdict:
    """What the operation says is compared with what was found, never the other way round."""
    back = (*went_back((*seen.writes, *seen.objects)), *list_survivor_flaws(seen))
    if seen.told.outcome == "held":
        return failed_or(HELD, (*list_false_statements(seen), *list_missing_at_hold(seen), *back))
    if seen.told.outcome != RESTORED and seen.before.bare and not has_ended_unseen(seen):
        return failed_or(BEFORE, (*list_changes(seen), *back, *said_twice(seen)))
    always = (*back, *gone_clusters(seen), *list_flaws(seen), *list_unready_servers(seen), *said_twice(seen))
    new, before = tuple(not_new(seen)), tuple(not_before(seen))
    end, wrong = (NEW, new) if len(new) < len(before) else (BEFORE, before)
    if not (always or wrong) and seen.told.outcome not in SAYS[end]:
        return Verdict(FAILED, (f"the cluster is {end}, but the operation says {seen.told.outcome or 'nothing'}",))
    return failed_or(end, (*always, *wrong, *list_false_figures(seen)))


def has_ended_unseen(seen: Evidence) -> bool:
    """Tell whether the operation was over when its state was lost."""
    return seen.told.outcome == NOTHING and all(seen.kept in node.directories for node in seen.after.nodes.values())


def list_false_figures(seen: Evidence) -> Iterator[str]:
    """Judge the loss that the operation names. One that was adopted after its stop of etcd may know none."""
    if seen.told.loss:
        ids = {member.cluster_id for member in seen.before.members.values()}
        former = [each for each in seen.writes if each.cluster_id in ids]
        kept = [each.ended for each in former if each.revision <= seen.snapshot_revision]
        lost = [each.ended for each in former if each.revision > seen.snapshot_revision]
        yield from judge_loss({"loss": seen.told.loss}, kept=kept, lost=lost)


def said_twice(seen: Evidence) -> Iterator[str]:
    """An operation that is over is on record as what it was said to be."""
    if seen.operation and seen.told.outcome not in (NOTHING, seen.told.recorded):
        yield f"the command said {seen.told.outcome}, the record says {seen.told.recorded or 'nothing'}"


def failed_or(end: str, wrong: tuple[str, ...]) -> Verdict:
    return Verdict(FAILED, (f"meant to be {end}", *wrong)) if wrong else Verdict(end)


def not_new(seen: Evidence) -> Iterator[str]:
    """A cluster of its own, the backup and nothing else in it, and the old data kept on every node."""
    yield from same_ids(seen)
    live, kept = seen.before.live, seen.kept
    for name, node in seen.after.nodes.items():
        old = seen.before.nodes[name].directories.get(live)
        if old and node.directories.get(kept) != old:
            yield f"{name}: the previous data is not in {kept}: {describe_directories(seen, name)}"
        if node.directories.get(live, old) == old and name not in seen.absent:
            yield f"{name}: no new data in {live}: {describe_directories(seen, name)}"
    for name, member in seen.after.members.items():
        for flaw in lost_and_found(seen, member.keys, restored=True):
            yield f"{name}: {flaw}"
    yield from objects_wrong(seen, restored=True)


def objects_wrong(seen: Evidence, *, restored: bool) -> Iterator[str]:
    for name, objects in seen.after.objects.items():
        for flaw in objects_astray(seen, objects, restored=restored):
            yield f"the API server on {name}: {flaw}"


def describe_directories(seen: Evidence, name: str) -> str:
    """Every directory by its inode, before and after."""
    return f"{dict(seen.before.nodes[name].directories)}, then {dict(seen.after.nodes[name].directories)}"


def same_ids(seen: Evidence) -> Iterator[str]:
    """An id that is used again lets an old member in."""
    old = {member.cluster_id for member in seen.before.members.values()}
    ids = member_ids(seen.before)
    for name, member in seen.after.members.items():
        if member.cluster_id in old:
            yield f"{name} has the cluster id from before, {member.cluster_id}"
        if member.member_id in ids.values():
            yield f"{name} has a member id from before, {member.member_id}"


def list_changes(seen: Evidence) -> Iterator[str]:
    """List changes on nodes without a quorum, where no member can be asked."""
    for name, node in seen.after.nodes.items():
        was, kept_by_rollback = seen.before.nodes[name], restored_at(name, seen.told)
        there = {path: inode for path, inode in node.directories.items() if path not in kept_by_rollback}
        if normalize_node(was) != normalize_node(replace(node, directories=there)):
            yield f"{name} is not as it was: {was}, then {node}"


def normalize_node(node: NodeReading) -> NodeReading:
    """An etcd that was started without a quorum never tells systemd that it is ready."""
    unit = {"activating": "active", "failed": "inactive"}.get(node.unit, node.unit)
    return replace(node, unit=unit, unchanged=None)


def not_before(seen: Evidence) -> Iterator[str]:
    """The same cluster on the same data, with everything that was ever acknowledged."""
    old = {member.cluster_id for member in seen.before.members.values()}
    ids = member_ids(seen.before)
    for name, member in seen.after.members.items():
        if member.cluster_id not in old:
            yield f"{name} has another cluster id than before, {member.cluster_id}"
        if member.member_id != ids.get(name):
            yield f"{name} has another member id than before, {member.member_id}"
        for flaw in lost_and_found(seen, member.keys, restored=False):
            yield f"{name}: {flaw}"
    live, kept = seen.before.live, seen.kept
    for name, node in seen.after.nodes.items():
        if node.directories.get(live) != seen.before.nodes[name].directories.get(live):
            yield f"{name}: another directory than before is in {live}: {describe_directories(seen, name)}"
        if kept in node.directories:
            yield f"{name} still has {kept}"
    yield from objects_wrong(seen, restored=False)
    yield from list_misplaced_data(seen)


def member_ids(reading: Reading) -> Mapping[str, str]:
    return {name: member.member_id for name, member in reading.members.items()}
