"""The gates of a maintenance: reasons not to defragment, checked before anything is changed."""

from collections.abc import Iterator
from dataclasses import replace

from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids
from quorate.engine.plan import Gate
from quorate.etcd.defragmentation import estimate_defragmentation_s, is_defragmentation_worthwhile, list_members_above
from quorate.etcd.members import get_minor_version, parse_vendor_version
from quorate.etcd.readiness import LAG_MAX
from quorate.node.data.free_space import format_mib
from quorate.restore.environment_gates import QUOTA_PART_MAX, get_quota_bytes
from quorate.rolling.rolling_gates import ROLLING_GATES, RollingContext
from quorate.text.quantities import format_size

COPY_FACTOR = 1.1  # of the data: etcd writes it into a second file, and goes on writing meanwhile
COPY_FACTOR_NOSPACE = 0.1  # old revisions fill most of the file then, and are removed before the copy is made
# A crash while these defragment leaves members at different revisions: etcd's CHANGELOG-3.5.md.
UNSOUND_VERSIONS = ((3, 5, 0), (3, 5, 5))
# Before these, a defragmentation while a member receives a snapshot may damage its data.
SNAPSHOT_FIXED_VERSIONS = {"3.4": (3, 4, 38), "3.5": (3, 5, 23), "3.6": (3, 6, 5)}


def check_room(case: RollingContext) -> str:
    """Refuse if the copy cannot fit. Each member is checked again right before it is defragmented."""
    factor, found = COPY_FACTOR_NOSPACE if case.nospace else COPY_FACTOR, []
    for name, etcd in case.up.items():
        node, data_dir = case.seen.reachable.get(name), case.settings.etcd.data_dir
        free, needed = node.spaces.get(data_dir) if node else None, int(factor * etcd.db_in_use_bytes)
        if free is not None and free < needed:
            found.append(f"{format_mib(free)} are free at {data_dir} on {name}, {format_mib(needed)} are needed")
    return "; ".join(found)


def check_versions(case: RollingContext) -> str:
    """Refuse versions whose defragmentation can damage data."""
    first, last = UNSOUND_VERSIONS
    versions = {name: parse_vendor_version(each.version) for name, each in case.up.items()}
    if bad := sorted(name for name, version in versions.items() if first <= version <= last):
        return (
            f"etcd 3.5.0 to 3.5.5 on {', '.join(bad)}: a crash during a defragmentation can leave members at "
            "different revisions"
        )
    furthest = max((each.raft_applied for each in case.up.values()), default=0)
    behind = sorted(name for name, each in case.up.items() if furthest - each.raft_applied > LAG_MAX)
    old = sorted(
        name
        for name, each in case.up.items()
        if versions[name] < SNAPSHOT_FIXED_VERSIONS.get(get_minor_version(each.version), (0, 0, 0))
    )
    if behind and old:
        return (
            f"{', '.join(behind)} is far behind, and etcd on {', '.join(old)} can damage the data that it sends to it"
        )
    return ""


def check_liveness_probes(case: RollingContext) -> str:
    """Refuse if the kubelet would kill a member: its probe gets no answer during a defragmentation."""
    found = []
    for name, etcd in case.up.items():
        node = case.seen.reachable.get(name)
        unit = node.units.get(case.settings.etcd.process) if node else None
        patience_s = unit.manifest.probe_s if unit and unit.manifest else 0.0
        takes_s = estimate_defragmentation_s(etcd)
        if patience_s and takes_s > patience_s:
            found.append(f"{name}: up to {takes_s:.0f} s, and its liveness probe gives up after {patience_s:.0f} s")
    return "; ".join(found)


def check_benefit(case: RollingContext) -> str:
    """Refuse if little is free, unless the quota is near: etcd counts old revisions as in use."""
    if case.nospace or is_near_quota(case) or any(is_defragmentation_worthwhile(each) for each in case.up.values()):
        return ""
    sizes = ", ".join(
        f"{name} uses {format_size(each.db_in_use_bytes)} of {format_size(each.db_bytes)}"
        for name, each in case.up.items()
    )
    if not sizes:
        return "no member answers, so the space that could be freed is unknown"
    return f"there is little to free: {sizes}; what old revisions take of that is unknown"


def is_near_quota(case: RollingContext) -> bool:
    """Tell whether a database is so full that `quorate inspect` advises a maintenance."""
    quotas = {name: get_quota_bytes(case.settings, case.seen, name, case.get_node(name)) for name in case.up}
    return bool(list_members_above(case.up, quotas, QUOTA_PART_MAX))


def check_other_members(case: RollingContext) -> str:
    if case.nospace or len(case.members) > 1:
        return ""
    return "with a single member, reads and writes wait during the defragmentation"


MAINTAIN_GATES: GateTable[RollingContext] = (
    *ROLLING_GATES,
    GateRule("no-room", check_room, Override.NEVER),
    GateRule("defrag-unsound", check_versions, Override.ALLOWED),
    GateRule("probe-kills", check_liveness_probes, Override.ALLOWED),
    GateRule("not-worth-it", check_benefit, Override.ALLOWED),
    GateRule("single-member", check_other_members, Override.ALLOWED),
)
MAINTAIN_GATE_IDS = list_gate_ids(MAINTAIN_GATES)


def list_maintain_gates(case: RollingContext) -> Iterator[Gate]:
    """List every gate that refuses, in the order of MAINTAIN_GATES.

    Space comes before a lost member: the replacement of one ends with a write, which NOSPACE would refuse.
    """
    for rule in MAINTAIN_GATES:
        override = Override.ALLOWED if rule.id == "member-down" and case.nospace else rule.override
        yield from replace(rule, override=override).judge_case(case)
