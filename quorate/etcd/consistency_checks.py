"""Check that members hold the same data, and that a restored cluster is the planned one."""

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from quorate.common.errors import NoAnswer
from quorate.etcd.members import EtcdStatus, HashKV, compute_cluster_id, parse_vendor_version, parse_version

# Check that a restored cluster is the planned one; healthy members alone do not prove that.

_CHECKSUM_OUTPUT = re.compile(r"[0-9]+ [0-9]+\s*")


def find_wrong_identity(seen: Mapping[str, EtcdStatus], ids: Mapping[str, str]) -> str:
    """Describe the first id that differs from the one computed before the start; "" if all are right."""
    cluster = compute_cluster_id(ids.values())
    for name, etcd in seen.items():
        if etcd.cluster_id != cluster:
            return f"{name} serves cluster {etcd.cluster_id}, expected {cluster}"
        if etcd.member_id != ids[name]:
            return f"{name} is member {etcd.member_id}, expected {ids[name]}"
        if sorted(member.id for member in etcd.members) != sorted(ids.values()):
            return f"{name} lists members {[member.id for member in etcd.members]}, expected {sorted(ids.values())}"
        if any(member.learner for member in etcd.members):
            return f"{name} lists a learner, although a restore makes only voters"
    return ""


def find_wrong_revision(floor: int, served: int) -> str:
    """Check the first write's revision: no revision that was ever served may be served again with other content."""
    if served < floor:
        return f"the first write got revision {served}, expected {floor} or more"
    return ""


def find_missing_keys(wanted: Mapping[str, int], found: Mapping[str, int]) -> str:
    """List the prefixes whose number of keys differs from the backup; "" if there are none."""
    wrong = [f"{prefix}: {found[prefix]} of {number}" for prefix, number in wanted.items() if found[prefix] != number]
    return "; ".join(wrong)


def find_hash_mismatch(hashes: Mapping[str, HashKV]) -> str:
    """List the members' hashes if they differ, else "". Hashes are comparable only at one compact revision."""
    if len({(each.hash, each.compact_revision) for each in hashes.values()}) == 1:
        return ""
    return ", ".join(f"{name}: {each.describe()}" for name, each in hashes.items())


def find_content_mismatch(staged: Mapping[str, str]) -> str:
    """List what each node has staged if it is not the same on all, else "".

    Values are the output of `snapshot status`, or of `cksum`.
    """
    found = {name: said if is_checksum(said) else describe_snapshot_status(said) for name, said in staged.items()}
    if len(set(found.values())) == 1 and "" not in found.values():
        return ""
    return ", ".join(f"{name} {each or 'nothing'}" for name, each in sorted(found.items()))


def is_checksum(digest: str) -> bool:
    return bool(_CHECKSUM_OUTPUT.fullmatch(digest))


def describe_snapshot_status(status: str) -> str:
    """Format hash, revision and number of keys. The hash covers all buckets, membership and token included."""
    try:
        said = json.loads(status)
        return f"hash {said['hash']} at revision {said['revision']} with {said['totalKey']} keys"
    except ValueError, KeyError, TypeError:
        return ""


# Check that members hold the same data by comparing their hashes of all keys at one revision.

DIFFERS_TEXT = "does not hold the same data as"  # part of findings in stored backups
DIFFERENCE = re.compile(rf"(\S+) {DIFFERS_TEXT} (\S+) at revision \d+: HashKV (\d+) and (\d+)")
SMALL_DATABASE_BYTES = 4 << 20  # a member scans so much in a few hundredths of a second, also from its disk


@dataclass(frozen=True, slots=True)
class MemberAgreement:
    """Findings name members that differ; notes name members that could not be compared."""

    findings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


def order_hash_requests(source: str, seen: Mapping[str, EtcdStatus | NoAnswer]) -> tuple[str, ...]:
    """List the voters to compare with the source, the leader last: a hash blocks writes on its member."""
    voters = {name: each for name, each in seen.items() if isinstance(each, EtcdStatus) and not each.learner}
    return tuple(sorted(voters.keys() - {source}, key=lambda name: (voters[name].leads, name)))


def compare_member_hashes(source: str, mine: HashKV, others: Mapping[str, HashKV | NoAnswer]) -> MemberAgreement:
    """Compare hashes.

    Hashes with different compactions are not comparable.
    """
    findings, notes = list[str](), list[str]()
    for name, each in others.items():
        if isinstance(each, NoAnswer):
            notes.append(f"{name} was not compared with {source}: {each}")
        elif each.compact_revision != mine.compact_revision:
            notes.append(
                f"{name} was not compared with {source}: it has compacted up to {each.compact_revision}, "
                f"{source} up to {mine.compact_revision}"
            )
        elif each.hash != mine.hash:
            findings.append(
                f"{name} {DIFFERS_TEXT} {source} at revision {mine.revision}: HashKV {each.hash} and {mine.hash}"
            )
    return MemberAgreement(tuple(findings), tuple(notes))


def parse_differences(findings: Iterable[str]) -> tuple[str, dict[str, int]] | None:
    """Read a stored backup's findings: the member that all were compared with, and the hashes that they name."""
    found = [match for each in findings if (match := DIFFERENCE.fullmatch(each))]
    if not found:
        return None
    return found[0][2], {found[0][2]: int(found[0][4])} | {each[1]: int(each[3]) for each in found}


def list_outvoting_differences(source: str, findings: Iterable[str], voter_count: int) -> tuple[str, ...]:
    """List the differences among a backup's findings, unless a majority may hold the data of its source."""
    differences = tuple(each for each in findings if DIFFERS_TEXT in each)
    is_differing = any(each.startswith(f"{source} {DIFFERS_TEXT}") for each in differences)
    agreeing_count = len(differences) if is_differing else voter_count - len(differences)
    return () if 2 * agreeing_count > voter_count else differences


def build_uncompared(why: str) -> MemberAgreement:
    return MemberAgreement(notes=(f"the members were not compared: {why}",))


def get_scan_limit_bytes(compare_mib: int | None) -> int:
    """Return the size up to which members hash their data, only to be compared."""
    return SMALL_DATABASE_BYTES if compare_mib is None else compare_mib << 20


def remembers_hashes(version: str) -> bool:
    """Whether this etcd keeps the hashes of its last ten compactions, until it restarts."""
    return parse_vendor_version(version) >= (3, 5, 5)


def may_remember_wrong_hash(version: str) -> bool:
    """Whether this etcd keeps the hash of a compaction that it resumes after a restart, although records are gone."""
    return parse_vendor_version(version) < (3, 5, 10)


def choose_earlier_compaction(last: int, noted_by_kubernetes: bytes, known: Iterable[int]) -> int:
    """Return the newest compaction before the last one; 0 if none is known.

    An API server writes the revision of each compaction into a key. At the revision of the last compaction, that key
    still names the one before.
    """
    is_number = noted_by_kubernetes.isdigit() and len(noted_by_kubernetes) <= len(str(last))
    noted = int(noted_by_kubernetes) if is_number else 0
    return max((each for each in (noted, *known) if 0 < each < last), default=0)


def compare_with_first(hashes: Mapping[str, HashKV | NoAnswer]) -> MemberAgreement:
    """Compare all members with the first one whose hash is known."""
    known = [(name, each) for name, each in hashes.items() if isinstance(each, HashKV)]
    if len(known) <= 1:
        unknown = (f"{name}: {each}" for name, each in hashes.items() if isinstance(each, NoAnswer))
        return build_uncompared("; ".join(unknown))
    first, hashed = known[0]
    return compare_member_hashes(first, hashed, {name: each for name, each in hashes.items() if name != first})


def find_differing_members(hashes: Mapping[str, HashKV | NoAnswer]) -> tuple[str, ...]:
    """List members that differ from the majority of those that could be compared; none without such a majority."""
    compared = {name: each for name, each in hashes.items() if isinstance(each, HashKV)}
    kinds = [(each.hash, each.compact_revision) for each in compared.values()]
    for kind in set(kinds):
        if 2 * kinds.count(kind) > len(kinds):
            others = {name: each for name, each in compared.items() if (each.hash, each.compact_revision) != kind}
            return tuple(sorted(name for name, each in others.items() if each.compact_revision == kind[1]))
    return ()


def has_hash_mismatch(hashes: Mapping[str, HashKV | NoAnswer]) -> bool:
    """Whether any two comparable hashes differ."""
    compared = [each for each in hashes.values() if isinstance(each, HashKV)]
    return any(a.compact_revision == b.compact_revision and a.hash != b.hash for a in compared for b in compared)


def describe_hashes(hashes: Mapping[str, HashKV | NoAnswer]) -> str:
    """List each hash, or why there is none."""
    return ", ".join(
        f"{name}: {each.describe()}" if isinstance(each, HashKV) else f"{name}: {each}"
        for name, each in sorted(hashes.items())
    )


# Raise the revision in a restore, so that no revision is served twice.
# A client that has seen a higher revision would otherwise miss changes without any error. The restore tool adds the
# bump. If it is too old for that, `quorate/restore/canary_writes.py` raises the revision by writes.

BUMP_MIN = 1_000_000_000  # etcd's op-guide/recovery.md: a week of less than 1,500 writes a second
BUMP_MARGIN = 1_000_000
BUMP_STEP = 10_000_000  # rounding: the plan stays the same while a running cluster goes on writing


def compute_revision_bump(snapshot_revision: int, high_water: int) -> int:
    """Compute how much to add to the snapshot's revision so that no revision is ever served twice."""
    needed = high_water - snapshot_revision + BUMP_MARGIN
    amount = max(BUMP_MIN, -(-needed // BUMP_STEP) * BUMP_STEP)
    assert snapshot_revision + amount > high_water
    return amount


def can_bump_revision(version: str) -> bool:
    """Whether the version has `--bump-revision`: from 3.4.27, 3.5.10 and 3.6.0 on (their CHANGELOGs)."""
    major, minor, patch = parse_version(version)
    return (major, minor) >= (3, 6) or (minor, patch) >= (5, 10) or (minor == 4 and patch >= 27)
