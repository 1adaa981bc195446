"""The gates of a maintenance: reasons not to defragment, checked before anything is changed."""

from collections.abc import Iterator
from dataclasses import replace

from quorate.cluster.agreement import is_alarm_left_over
from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids
from quorate.engine.plan import Gate
from quorate.etcd.defragmentation import (
    describe_unsound_versions,
    estimate_defragmentation_s,
    is_defragmentation_worthwhile,
    list_members_above,
)
from quorate.node.data.free_space import format_mib
from quorate.restore.environment_gates import QUOTA_PART_MAX, get_quota_bytes
from quorate.rolling.rolling_gates import ROLLING_GATES, RollingContext
from quorate.text.quantities import format_size

COPY_FACTOR = 1.1  # of the data: etcd writes it into a second file, and goes on writing meanwhile
COPY_FACTOR_NOSPACE = 0.1  # old revisions fill most of the file then, and are removed before the copy is made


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
    return describe_unsound_versions(case.up)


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
# Only these apply while the alarm CORRUPT is left over, because nothing but the alarm is changed then.
DISARM_GATE_IDS = frozenset({"not-mounted", "mixed-ids", "impostor", "member-down", "node-unreachable"})


def list_maintain_gates(case: RollingContext) -> Iterator[Gate]:
    """List every gate that refuses, in the order of MAINTAIN_GATES.

    Under an alarm etcd refuses writes, so a person may decide not to wait for a lost member.
    """
    disarms = is_alarm_left_over(case.seen, case.hashes)
    for rule in (each for each in MAINTAIN_GATES if not disarms or each.id in DISARM_GATE_IDS):
        override = Override.ALLOWED if rule.id == "member-down" and (case.nospace or disarms) else rule.override
        yield from replace(rule, override=override).judge_case(case)
