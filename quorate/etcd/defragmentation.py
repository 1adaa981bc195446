"""Free space in a cluster that runs out of it: compact, then defragment one member after another."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from quorate.common.advice import advise
from quorate.common.errors import Refusal
from quorate.etcd.database.bbolt import OTHER_PREFIXES
from quorate.etcd.key_differences import KeyRecord, get_resource_kind
from quorate.etcd.members import EtcdStatus, KeyValue, get_minor_version, parse_vendor_version
from quorate.etcd.membership import LAG_MAX
from quorate.etcd.revision_clock import RevisionSample
from quorate.etcd.tunable_flags import QUOTA_FLAG, format_quota_assignment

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


# Up to which revision a cluster is compacted. A client that watches from an older one has to list all keys again.

KEPT_S = 600.0  # of history, for clients that lag


def choose_compaction(
    newest: int,
    samples: Iterable[RevisionSample],
    kubernetes: KeyValue | None,
    now: float,
    *,
    nospace: bool,
    near_quota: bool = False,
) -> int:
    """Choose the revision; 0 if Kubernetes compacts by itself.

    Under the alarm NOSPACE it is the newest: nobody can write, so no client lags.
    Near the quota it is the newest too: the revisions of the last minutes may be those that fill it.
    `samples` are those of this cluster id, the oldest first.
    """
    if nospace:
        return newest
    known = tuple(samples)
    old = [each for each in known if each.heard <= now - KEPT_S]
    kept = (old or known)[-1 if old else 0].revision if known else 0
    if kubernetes and kubernetes.revision > kept:
        return 0
    return newest if near_quota else kept or newest


# Which kinds of keys fill a database, estimated from a few values of each kind.

DEFAULT_QUOTA_BYTES = 2 * 1024**3  # etcd's default without the flag
TESTED_QUOTA_BYTES = 8 * 1024**3  # the largest that etcd recommends
SAMPLES = 32  # values that are read of each kind
KINDS_NAMED = 3


@dataclass(slots=True)
class KeySample:
    """Evenly spaced names among all keys of a kind."""

    keys: int = 0
    stride: int = 1
    names: list[str] = field(default_factory=list)

    def add(self, name: str) -> None:
        if self.keys % self.stride == 0:
            self.names.append(name)
        self.keys += 1
        if len(self.names) > SAMPLES:
            self.names, self.stride = self.names[::2], 2 * self.stride


def parse_quota_flag(flags: Mapping[str, str]) -> int:
    """Return the quota that etcd has with these flags; 0 if the value is no size."""
    value = flags.get(QUOTA_FLAG, "0")
    return (int(value) or DEFAULT_QUOTA_BYTES) if value.isdecimal() else 0


def choose_larger_quota(used_bytes: int) -> str:
    """Return the argument of `set-flags` for a quota of about twice this size."""
    doubled = 2 * used_bytes
    power_of_two = 1 << max(20, (doubled * 9 // 10).bit_length())  # a full database is a little above its quota
    return format_quota_assignment(power_of_two if power_of_two <= TESTED_QUOTA_BYTES else used_bytes * 3 // 2)


def sample_keys(pages: Iterable[Iterable[KeyRecord]]) -> dict[str, KeySample]:
    """Count the keys of each kind, and choose those whose values are read."""
    found: dict[str, KeySample] = {}
    for page in pages:
        for key in page:
            found.setdefault(get_resource_kind(key.name), KeySample()).add(key.name)
    return found


def describe_largest_kinds(samples: Mapping[str, KeySample], sizes: Mapping[str, int]) -> str:
    """Name the kinds that use most space. `sizes` has the bytes of each sampled value by name."""
    totals = {
        kind: each.keys * sum(sizes.get(name, 0) for name in each.names) // len(each.names)
        for kind, each in samples.items()
    }
    largest = sorted(totals, key=lambda kind: (-totals[kind], kind))[:KINDS_NAMED]
    return ", ".join(f"{kind} about {totals[kind] >> 20} MiB in {samples[kind].keys} keys" for kind in largest)


def describe_largest_prefixes(counts: Mapping[str, int]) -> str:
    """Name the prefixes that have most keys."""
    largest = sorted(counts.keys() - {OTHER_PREFIXES}, key=lambda prefix: (-counts[prefix], prefix))[:KINDS_NAMED]
    return ", ".join(
        f"{counts[prefix]} keys " + (f"under {prefix}/" if prefix else "without a prefix") for prefix in largest
    )
