"""Check that members hold the same data by comparing their hashes of all keys at one revision."""

from collections.abc import Mapping
from dataclasses import dataclass

from quorate.errors import NoAnswer
from quorate.etcd.members import EtcdStatus, HashKV

DIFFERS_TEXT = "does not hold the same data as"  # part of findings in stored backups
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
