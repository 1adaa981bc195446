"""The gate for k0s: the restored data must not ask a member to leave.

k0s removes a member from etcd if its object EtcdMember says `leave: true`. Source in k0s:
pkg/component/controller/etcd_member_reconciler.go.
"""

import json
from collections.abc import Iterator, Mapping, Sequence

from quorate.engine.plan import Gate
from quorate.inventory.machines import Member

LEAVE_GATE = "member-leaves"
MEMBER_OBJECT_PREFIX = b"/registry/etcd.k0sproject.io/etcdmembers/"


def list_leave_gates(objects: Mapping[bytes, bytes], members: Sequence[Member]) -> Iterator[Gate]:
    """Refuse if an object names a member that is restored. k0s keeps the objects of members that are long gone."""
    problems = []
    for key, value in sorted(objects.items()):
        name = key.removeprefix(MEMBER_OBJECT_PREFIX).decode(errors="replace")
        try:
            stored = json.loads(value)
            leaves, address = stored.get("spec", {}).get("leave"), stored.get("status", {}).get("peerAddress")
        except (ValueError, AttributeError):
            address, state = None, "cannot be read, so it is unknown whether it says `leave: true`"
        else:
            state = "says `leave: true`" if leaves else ""
        if state and any(name == each.name.lower() or address in each.hosts for each in members):
            problems.append(f"the EtcdMember {name} in the restored data {state}")
    if problems:
        yield Gate(LEAVE_GATE, f"{'; '.join(problems)}. k0s may remove such a member after the restore")
