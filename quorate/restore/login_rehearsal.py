"""Test the login of the snapshot's time before anything is stopped, if authentication is enabled.

A restore brings back users and passwords as they were. Without a working login the restored cluster could not be
verified. So etcd runs on a copy of the staged data (`quorate.node.programs.temporary_etcd`), and the account that
will verify logs in there first.
"""

from collections.abc import Iterator
from contextlib import suppress

from quorate.cluster.data_source import STAGED, MemberHoldings, MemberSource, RestoreOrigin
from quorate.cluster.state import ClusterState
from quorate.errors import BadInput, LoginRefused, NoAnswer
from quorate.inventory.models import Cluster
from quorate.node.programs.temporary_etcd import build_temporary_etcd


def needs_login(settings: Cluster, origin: RestoreOrigin) -> bool:
    """Tell whether the login has to be tested on staged data.

    The snapshot of a member needs a login already. A restore that takes none adds the test by itself.
    """
    return not isinstance(origin, MemberHoldings) and bool(settings.etcd.auth or origin.auth)


def choose_rehearsal_source(settings: Cluster, seen: ClusterState, origin: RestoreOrigin) -> MemberSource | None:
    """Choose the first node that has an etcd program."""
    if not needs_login(settings, origin):
        return None
    for member in settings.members:
        if member.name in seen.reachable and member.name not in seen.absences.left_out:
            with suppress(BadInput):
                return MemberSource(
                    member.name, STAGED, build_temporary_etcd(settings, member, seen.reachable[member.name])
                )
    return None


def list_login_doubts(settings: Cluster, seen: ClusterState, origin: RestoreOrigin) -> Iterator[str]:
    """Describe why the login to the restored cluster cannot be tested before the restore."""
    silent = {name: each for name, each in sorted(seen.etcd.items()) if isinstance(each, NoAnswer)}
    refused = {name: each.reason for name, each in silent.items() if each.kind == LoginRefused.kind}
    if refused:
        reasons = "; ".join(refused.values())
        yield f"{', '.join(refused)} refused the login, so it is unknown whether the cluster serves: {reasons}"
    if not needs_login(settings, origin):
        return
    if not (settings.etcd.auth or settings.etcd.tls):
        yield "clients had to log in when the snapshot was taken, but the inventory has no etcd.auth"
    elif not choose_rehearsal_source(settings, seen, origin):
        yield "no node has an etcd program to run on the staged data, so the login cannot be tested"
