"""The gate for k0s: the restored data must not ask a member to leave.

k0s removes a member from etcd if its object EtcdMember says `leave: true`. Source in k0s:
pkg/component/controller/etcd_member_reconciler.go.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from quorate.engine.gates import GateRule, Override
from quorate.engine.plan import Gate
from quorate.inventory.machines import Member

MEMBER_OBJECT_PREFIX = b"/registry/etcd.k0sproject.io/etcdmembers/"


@dataclass(frozen=True, slots=True)
class LeaveCase:
    """The EtcdMember objects in the data by their keys, and the members that are restored."""

    objects: Mapping[bytes, bytes]
    members: Sequence[Member]


def check_members_stay(case: LeaveCase) -> str:
    """Refuse if an object names a member that is restored. k0s keeps the objects of members that are long gone."""
    problems = []
    for key, value in sorted(case.objects.items()):
        name = key.removeprefix(MEMBER_OBJECT_PREFIX).decode(errors="replace")
        try:
            stored = json.loads(value)
            leaves, address = stored.get("spec", {}).get("leave"), stored.get("status", {}).get("peerAddress")
        except ValueError, AttributeError:
            address, state = None, "cannot be read, so it is unknown whether it says `leave: true`"
        else:
            state = "says `leave: true`" if leaves else ""
        if state and any(name == each.name.lower() or address in each.hosts for each in case.members):
            problems.append(f"the EtcdMember {name} in the restored data {state}")
    return f"{'; '.join(problems)}. k0s may remove such a member after the restore" if problems else ""


LEAVE_RULE = GateRule("member-leaves", check_members_stay, Override.ALLOWED)


def list_leave_gates(objects: Mapping[bytes, bytes], members: Sequence[Member]) -> Iterator[Gate]:
    return LEAVE_RULE.judge_case(LeaveCase(objects, members))
