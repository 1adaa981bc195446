"""Whether what a held operation says of every node is so on that node."""

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from tests.tools.robustness.readings import Evidence, NodeReading, Told

SENTENCE = re.compile(
    r"(?P<names>.+?): the previous data is in (?P<before>\S+?)"
    r"(?:, the restored data in (?P<restored>\S+)| if that exists, else in (?P<other>\S+)"
    r"|(?P<waiting>, and the member has not joined))?"
)
CLIENTS = "inet quorate"


def list_false_statements(seen: Evidence) -> Iterator[str]:
    """Every statement about a node that the node does not bear out, and every node that none is made about."""
    said: list[str] = []
    for sentence in seen.told.where:
        said += parts["names"].split(", ") if (parts := SENTENCE.fullmatch(sentence)) else ()
    yield from list_misplaced_data(seen)
    if sorted(said) != sorted(seen.after.nodes):
        yield f"where the data lies is said of {', '.join(said) or 'no node'}, not of each node once"
    for name, node in seen.after.nodes.items():
        yield from check_step_effects(name, node, seen)


def list_misplaced_data(seen: Evidence) -> Iterator[str]:
    """Data that does not lie where it is said to, after a rollback too."""
    for sentence in seen.told.where:
        if parts := SENTENCE.fullmatch(sentence):
            yield from check_inodes(seen, parts)
        else:
            yield f"nobody can tell what is meant by: {sentence}"


def restored_at(name: str, told: Told) -> set[str]:
    """Where it says that the restored data of a node lies."""
    said = (parts for sentence in told.where if (parts := SENTENCE.fullmatch(sentence)))
    return {parts["restored"] for parts in said if parts["restored"] and name in parts["names"].split(", ")}


def check_inodes(seen: Evidence, parts: re.Match[str]) -> Iterator[str]:
    """An inode tells whose data it is."""
    for name in parts["names"].split(", "):
        there, old = seen.after.nodes[name].directories, seen.before.nodes[name].directories.get(seen.before.live)
        before = parts["other"] if parts["other"] and parts["before"] not in there else parts["before"]
        if there.get(before) != old and (old or before == seen.before.live):  # a wiped node keeps a marker
            yield f"{name}: the previous data is not in {before}"
        if parts["restored"] and there.get(parts["restored"], old) == old:
            yield f"{name}: no restored data in {parts['restored']}"
        if parts["waiting"] and name in list_voters(seen):
            yield f"{name} is said not to have joined, but it votes"


def list_voters(seen: Evidence) -> set[str]:
    return {each.name for member in seen.after.members.values() for each in member.members if not each.is_learner}


def check_step_effects(name: str, node: NodeReading, seen: Evidence) -> Iterator[str]:
    """What steps that are done, and not undone or overtaken since, have left on the node."""
    states = {step.step.replace(f":{name}", ":own"): step.state for step in seen.told.steps if step.host == name}
    if states.get("promote:own") == "done" and seen.after.members and name not in list_voters(seen):
        yield f"{name}: promote is said to be done, but it does not vote"
    for step, until, what, holds in LASTING:
        over = any(later in states for later in (f"undo-{step}", "leave-out:own", *until))
        over = over or (holds is is_running and name in seen.struck)
        if states.get(step) == "done" and not over and not holds(node, seen.operation):
            yield f"{name}: {step} is said to be done, but {what}"


def is_barred(node: NodeReading, _operation: str) -> bool:
    return bool(node.bars)


def is_running(node: NodeReading, _operation: str) -> bool:
    return (node.unit, node.processes) == ("active", 1)


LASTING: tuple[tuple[str, tuple[str, ...], str, Callable[[NodeReading, str], bool]], ...] = (
    ("claim", ("release",), "its claim is not there", lambda node, operation: node.claim.startswith(f"{operation} ")),
    ("bar", ("unbar", "unbar:own"), "nothing bars etcd", is_barred),
    ("fence", ("start", "check:own"), "etcd runs", lambda node, _: node.processes == 0),
    ("start", (), "etcd does not run", is_running),
    ("start:own", (), "etcd does not run", is_running),
    ("start", ("admit",), "clients are let in", lambda node, _: CLIENTS in node.tables),
    ("admit", (), "clients are kept out", lambda node, _: CLIENTS not in node.tables),
)
