"""Find members that run but whose answers cannot be read. They may serve, so no restore may replace their data."""

from collections.abc import Iterator
from urllib.parse import urlsplit

from quorate.cluster.late_answers import explain_timed_out_reads, is_quorum_undecided
from quorate.cluster.outage_causes import find_outage_causes
from quorate.cluster.state import ClusterState
from quorate.errors import CredentialUnreadable, LoginRefused, NoAnswer, TlsRefused
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.facts.certificates import CLIENT_EXPIRED
from quorate.node.facts.probe import NodeState, UnitState

REFUSAL_KINDS = frozenset({CredentialUnreadable.kind, LoginRefused.kind, TlsRefused.kind})
LOGIN_REMEDY = "set etcd.auth in the inventory to a user with the role root, and its password"
CLOCK_OFFSET_S_MAX = 60.0  # allowed clock difference to the nodes; a survey takes some seconds


def find_unreadable_members(
    settings: Cluster, seen: ClusterState, refusals: frozenset[str] = REFUSAL_KINDS
) -> dict[str, str]:
    """Return by member why its answer cannot be read.

    A member that refuses the connection has answered. One that accepts it and stays silent may only wait for the
    others, as after a power cut. If all members do that, they may as well serve other clients.
    """
    if seen.has_quorum:
        return {}
    ill = {cause.member for cause in find_outage_causes(settings, seen)}
    silent = {
        member: each
        for member in settings.members
        if member.name not in ill and isinstance(each := seen.etcd.get(member.name), NoAnswer)
    }
    refusing = {
        m.name: each.reason
        for m, each in silent.items()
        if each.kind in refusals and not is_member_down(settings, m, seen)
    }
    mute = {
        m.name: f"it accepts connections but does not answer ({each.reason})"
        for m, each in silent.items()
        if each.kind not in REFUSAL_KINDS and is_member_hanging(settings, m, seen)
    }
    return {**refusing, **mute} if len(refusing) + len(mute) == len(settings.members) else refusing


def is_member_down(settings: Cluster, member: Member, seen: ClusterState) -> bool:
    """Tell whether the member's node reports its etcd as stopped."""
    node = seen.nodes.get(member.name)
    if not isinstance(node, NodeState) or is_member_listening(member, seen):
        return False
    return node.units.get(settings.etcd.process, UnitState(settings.etcd.process)).gone


def is_member_hanging(settings: Cluster, member: Member, seen: ClusterState) -> bool:
    """Tell whether a silent member's etcd runs and accepts connections."""
    return is_member_listening(member, seen) and not is_etcd_activating(settings, member, seen)


def is_etcd_activating(settings: Cluster, member: Member, seen: ClusterState) -> bool:
    """Tell whether etcd has not served yet: its unit stays `activating` until it reports that it is ready."""
    node = seen.nodes.get(member.name)
    unit = node.units.get(settings.etcd.process) if isinstance(node, NodeState) else None
    return unit is not None and unit.state != "active"


def is_member_listening(member: Member, seen: ClusterState) -> bool:
    node = seen.nodes.get(member.name)
    return isinstance(node, NodeState) and bool(node.listening & {urlsplit(url).port for url in member.client_urls})


def describe_unreadable_members(
    settings: Cluster, seen: ClusterState, refusals: frozenset[str] = REFUSAL_KINDS
) -> str:
    """Describe all unreadable members, grouped by reason."""
    if is_quorum_undecided(settings, seen):
        return explain_timed_out_reads(settings, seen)
    by_reason, unreadable = dict[str, list[str]](), find_unreadable_members(settings, seen, refusals)
    for name, reason in unreadable.items():
        by_reason.setdefault(reason.rpartition("): ")[2], []).append(name)
    said = [f"{', '.join(names)}: {reason}" for reason, names in by_reason.items()]
    if any(isinstance(each := seen.etcd[name], NoAnswer) and each.kind == LoginRefused.kind for name in unreadable):
        said.append(LOGIN_REMEDY)
    return "; ".join([*said, *describe_clock_offset(seen)] if said else [])


def has_own_certificate_expired(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether members refuse Quorate's certificate for etcd because it has expired, and not by a wrong clock."""
    tls = settings.etcd.tls
    refusals = (each for each in seen.etcd.values() if isinstance(each, NoAnswer) and each.kind == TlsRefused.kind)
    expired = any(CLIENT_EXPIRED in each.reason for each in refusals)
    in_file = tls is None or tls.cert.startswith("file:")
    return expired and in_file and not any(describe_clock_offset(seen))


def describe_clock_offset(seen: ClusterState) -> Iterator[str]:
    """Report a wrong local clock, which makes valid certificates seem expired."""
    off_s = seen.asked_at - seen.now if seen.asked_at and seen.now else 0.0
    if abs(off_s) > CLOCK_OFFSET_S_MAX:
        yield f"this machine's clock is {abs(off_s):.0f} s {'ahead of' if off_s > 0 else 'behind'} the nodes'"
