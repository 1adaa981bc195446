"""Check that a restored cluster is the planned one; healthy members alone do not prove that."""

import json
import re
from collections.abc import Mapping

from quorate.etcd.members import EtcdStatus, HashKV, compute_cluster_id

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
