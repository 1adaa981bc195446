"""Whether what stands there is one cluster that serves everybody, whichever data it serves."""

from typing import TYPE_CHECKING

from tests.tools.robustness.hold_checks import restored_at
from tests.tools.robustness.readings import NOTHING

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.tools.robustness.readings import Evidence, MemberReading, NodeReading, Reading


def list_flaws(seen: Evidence) -> Iterator[str]:
    """List what is wrong with the cluster, after a restore or after its undo."""
    for name, reason in seen.after.silent.items():
        if name not in seen.absent:
            yield f"{name} serves no client: {reason}"
    yield from list_disagreements(seen.after)
    yield from list_membership_errors(seen)
    for name, node in seen.after.nodes.items():
        if name in seen.absent:
            yield from list_signs_of_member(name, node, seen)
            continue
        yield from list_leftovers(name, node, seen)
        if not any(write.through == name and write.cluster_id and write.began > seen.ended for write in seen.writes):
            yield f"no write through {name} was acknowledged after the end"


def list_signs_of_member(name: str, node: NodeReading, seen: Evidence) -> Iterator[str]:
    """A node that was left out has no etcd, no live data and no claim."""
    if node.processes or node.claim or seen.before.live in node.directories:
        yield f"{name} is said to be left out, and has more than its fence: {node}"


def list_disagreements(after: Reading) -> Iterator[str]:
    """Members that do not agree: mixed tokens, mixed snapshots."""
    for what, of in (
        ("cluster id", lambda member: member.cluster_id),
        ("member list", lambda member: sorted(member.members, key=lambda listed: listed.member_id)),
        ("HashKV", lambda member: member.hash_kv),
        ("keys", lambda member: member.keys),
    ):
        values = {name: of(member) for name, member in after.members.items()}
        if any(value != next(iter(values.values())) for value in values.values()):
            yield f"the members differ in {what}: {describe_members(what, after)}"


def describe_members(what: str, after: Reading) -> str:
    """Describe one field of every member in a line."""
    if what == "keys":
        return ", ".join(f"{name} {len(member.keys)}" for name, member in after.members.items())
    short = {"cluster id": "cluster_id", "HashKV": "hash_kv", "member list": "members"}[what]
    return ", ".join(f"{name} {str(getattr(member, short))[:60]}" for name, member in after.members.items())


def list_membership_errors(seen: Evidence) -> Iterator[str]:
    """Wrong names or addresses, a member that is somebody else, alarms."""
    wanted = {listed.place for member in seen.before.members.values() for listed in member.members}
    wanted = {place for place in wanted if place[0] not in seen.absent}
    for name, member in seen.after.members.items():
        if (places := {listed.place for listed in member.members}) != wanted:
            yield f"{name} lists other members than before: {sorted(places ^ wanted)}"
        if get_own_name(member) != name:
            yield f"the member on {name} calls itself {get_own_name(member)}"
        if learners := [listed.name for listed in member.members if listed.is_learner]:
            yield f"{name} lists members that do not vote: {', '.join(learners)}"
        if member.alarms:
            yield f"{name} has alarms: {', '.join(member.alarms)}"


def get_own_name(member: MemberReading) -> str:
    """Return the name that belongs to the id in the member's answers."""
    return next((listed.name for listed in member.members if listed.member_id == member.member_id), "nobody's name")


def list_leftovers(name: str, node: NodeReading, seen: Evidence) -> Iterator[str]:
    """List what the operation has left, except the data that it keeps."""
    if node.claim and not is_orphaned(node.claim, seen):
        yield f"{name} is still claimed: {node.claim}"
    if not seen.absent:  # the rules that block a node stay until its member is back
        yield from list_rules_and_units(name, node, seen)
    expected = {seen.before.live, seen.kept, *restored_at(name, seen.told)}
    if name in seen.told.left_out:  # the data of a learner may have been kept
        expected |= {
            f"{seen.before.live}.{each}" for each in (f"before-{seen.replacement}", f"quorate-{seen.operation}-g1")
        }
    for path in sorted(set(node.directories) - set(seen.before.nodes[name].directories) - expected):
        yield f"{name} still has {path}"
    if (node.unit, node.processes) != ("active", 1):
        yield f"{name}: etcd.service is {node.unit}, {node.processes} processes of etcd"
    yield from list_ended_pods(name, seen.before.nodes[name], node)


def list_rules_and_units(name: str, node: NodeReading, seen: Evidence) -> Iterator[str]:
    for bar in node.bars:
        yield f"{name} still has {bar}"
    for table in sorted(set(node.tables) - set(seen.before.nodes[name].tables)):
        yield f"{name} still has the firewall table {table}"
    for unit in sorted(set(node.units) - set(seen.before.nodes[name].units)):
        yield f"{name} still has the unit {unit}"


def list_ended_pods(name: str, before: NodeReading, after: NodeReading) -> Iterator[str]:
    if ended := sorted(set(before.pods) - set(after.pods)):
        yield f"{name}: processes of running pods have ended: {', '.join(ended)}"


def is_orphaned(claim: str, seen: Evidence) -> bool:
    """Tell whether the claim's operation left too little to be adopted; the next restore takes the node over."""
    return seen.told.outcome == NOTHING and claim.startswith(f"{seen.operation} ")
