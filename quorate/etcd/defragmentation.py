"""Free space in a cluster that runs out of it: compact, then defragment one member after another."""

from collections.abc import Mapping
from dataclasses import dataclass

from quorate.advice import advise
from quorate.errors import Refusal
from quorate.etcd.members import EtcdStatus, get_minor_version, parse_vendor_version
from quorate.etcd.readiness import LAG_MAX

NOSPACE_ALARM = "NOSPACE"
QUOTA_PART_TIGHT = 0.9  # of the quota: above it writes will soon be refused again
QUOTA_PART_ROOMY = 0.5  # of the quota: with no more in use, a defragmentation makes enough room
QUOTA_PART_DATA = 0.8  # of the quota: above it the data itself is the problem, and no free pages
FREE_PART_LEFT = 0.1  # of the file: a member with less was defragmented a moment ago
FREE_PART_WORTHWHILE = 0.45  # of the file; this and the next are OpenShift's limits
SIZE_BYTES_WORTHWHILE = 100 << 20
DEFRAGMENTED_BYTES_S = 20 << 20  # on a slow disk
UNDRAINED_S = 2.0  # two election timeouts: a shorter wait is no reason to close connections
# A crash while these defragment leaves members at different revisions: etcd's CHANGELOG-3.5.md.
UNSOUND_VERSIONS = ((3, 5, 0), (3, 5, 5))
# Before these, a defragmentation while a member receives a snapshot may damage its data.
SNAPSHOT_FIXED_VERSIONS = {"3.4": (3, 4, 38), "3.5": (3, 5, 23), "3.6": (3, 6, 5)}


@dataclass(frozen=True, slots=True)
class DefragmentedMember:
    """Size of one member's database before and after."""

    member: str
    before_bytes: int
    after_bytes: int


@dataclass(frozen=True, slots=True)
class SpaceResult:
    revision: int
    members: tuple[DefragmentedMember, ...]
    disarmed: tuple[str, ...]  # members whose NOSPACE alarm was disarmed
    findings: tuple[str, ...] = ()


def check_defragmentation(seen: Mapping[str, EtcdStatus], silent: Mapping[str, str]) -> None:
    """Raise Refusal if a defragmentation could make things worse."""
    corrupt = sorted({name for name, each in seen.items() if any(kind != NOSPACE_ALARM for _, kind in each.alarms)})
    if corrupt:
        raise Refusal(f"{', '.join(corrupt)} has the alarm CORRUPT: nothing was changed")
    voters = [row for each in seen.values() for row in each.members if not row.learner]
    needed = len({row.id for row in voters}) // 2 + 1
    if len(seen) < needed:
        said = "; ".join(f"{name}: {why}" for name, why in sorted(silent.items()))
        raise Refusal(f"only {len(seen)} members answer, {needed} are needed; nothing was changed ({said})")


def describe_unsound_versions(seen: Mapping[str, EtcdStatus]) -> str:
    """Say why a defragmentation can damage data with these versions; "" if it cannot."""
    first, last = UNSOUND_VERSIONS
    versions = {name: parse_vendor_version(each.version) for name, each in seen.items()}
    if bad := sorted(name for name, version in versions.items() if first <= version <= last):
        return (
            f"etcd 3.5.0 to 3.5.5 on {', '.join(bad)}: a crash during a defragmentation can leave members at "
            "different revisions"
        )
    furthest = max((each.raft_applied for each in seen.values()), default=0)
    behind = sorted(name for name, each in seen.items() if furthest - each.raft_applied > LAG_MAX)
    old = sorted(
        name
        for name, each in seen.items()
        if versions[name] < SNAPSHOT_FIXED_VERSIONS.get(get_minor_version(each.version), (0, 0, 0))
    )
    if behind and old:
        return (
            f"{', '.join(behind)} is far behind, and etcd on {', '.join(old)} can damage the data that it sends to it"
        )
    return ""


def require_sound_versions(cluster: str, seen: Mapping[str, EtcdStatus]) -> None:
    """Raise Refusal if a defragmentation without a backup can damage data. Under NOSPACE it cannot wait."""
    if not list_nospace_members(seen) and (reason := describe_unsound_versions(seen)):
        raise Refusal(
            f"{reason}; nothing was changed",
            next=advise("maintain", cluster, comment="takes a backup first, and lets you override this"),
        )


def list_tight_members(seen: Mapping[str, EtcdStatus]) -> tuple[str, ...]:
    """List members whose data, without free pages, nearly fills the quota."""
    return tuple(
        f"{name} still uses {each.db_bytes >> 20} of {each.quota_bytes >> 20} MiB: raise quota-backend-bytes, "
        "or delete the objects that use the space"
        for name, each in sorted(seen.items())
        if each.quota_bytes and each.db_bytes > QUOTA_PART_TIGHT * each.quota_bytes
    )


def list_nospace_members(seen: Mapping[str, EtcdStatus]) -> tuple[str, ...]:
    """List the ids of members that have raised NOSPACE."""
    return tuple(sorted({member for each in seen.values() for member, kind in each.alarms if kind == NOSPACE_ALARM}))


def has_free_pages(seen: EtcdStatus) -> bool:
    """Tell whether a defragmentation would make the file smaller. Asked before the member is blocked (again)."""
    return seen.db_bytes - seen.db_in_use_bytes > FREE_PART_LEFT * seen.db_bytes


def is_defragmentation_worthwhile(seen: EtcdStatus) -> bool:
    free = seen.db_bytes - seen.db_in_use_bytes
    return seen.db_bytes >= SIZE_BYTES_WORTHWHILE and free >= FREE_PART_WORTHWHILE * seen.db_bytes


def is_use_near_quota(seen: Mapping[str, EtcdStatus], quotas: Mapping[str, int]) -> bool:
    """Tell whether a file nearly fills its quota, and a defragmentation alone frees little."""
    full = list_members_above(seen, quotas, QUOTA_PART_DATA)
    return any(seen[name].db_in_use_bytes > QUOTA_PART_ROOMY * quotas[name] for name in full)


def estimate_defragmentation_s(seen: EtcdStatus) -> float:
    """Estimate how long a member answers nothing, at most."""
    return seen.db_in_use_bytes / DEFRAGMENTED_BYTES_S


def needs_drain(seen: EtcdStatus) -> bool:
    """Tell whether writes would wait long for this member. Under NOSPACE they are refused anyway."""
    return estimate_defragmentation_s(seen) > UNDRAINED_S and all(kind != NOSPACE_ALARM for _, kind in seen.alarms)


def list_members_above(seen: Mapping[str, EtcdStatus], quotas: Mapping[str, int], part: float) -> tuple[str, ...]:
    """List members whose database file fills more than this part of their quota; an unknown quota is not reached."""
    return tuple(
        name for name, each in sorted(seen.items()) if quotas.get(name) and each.db_bytes > part * quotas[name]
    )
