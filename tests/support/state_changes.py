"""Change single facts of a `ClusterState`, in whichever of its groups they are."""

from dataclasses import fields, replace

from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer


def change_state(seen: ClusterState, *, store_error="", **changes) -> ClusterState:
    groups = {
        "listing": seen.backups,
        "outage": seen.outage,
        "writes": seen.writes,
        "restore": seen.restore,
        "absences": seen.absences,
    }
    for name, group in groups.items():
        if own := {each.name: changes.pop(each.name) for each in fields(group) if each.name in changes}:
            changes[name] = replace(group, **own)
    if store_error:
        changes["listing"] = NoAnswer(store_error)
    return replace(seen, **changes)


def build_state(nodes, etcd, **facts) -> ClusterState:
    return change_state(ClusterState(nodes, etcd), **facts)
