"""Every acknowledgement is judged by its header: what was promised is there, or was taken back as announced."""

import hashlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from tests.tools.robustness.readings import Evidence, Write

SHOWN = 3
OF_API_SERVERS = ("/registry/", "compact_rev_key", "/bootstrap/", "k3s/")  # judged through them, or K3s's own


def hash_value(value: bytes) -> str:
    return hashlib.sha256(value).hexdigest()


def value_of(key: str) -> bytes:
    """Every key of the writer holds its own name."""
    return key.encode()


def went_back(writes: tuple[Write, ...]) -> Iterator[str]:
    """A write that began after another was acknowledged has a higher revision, whoever asks whomever."""
    acknowledged = [write for write in writes if write.revision]
    by_end = sorted(acknowledged, key=lambda write: write.ended)
    known, highest = 0, 0
    for write in sorted(acknowledged, key=lambda write: write.began):
        while known < len(by_end) and by_end[known].ended < write.began:
            highest = max(highest, by_end[known].revision)
            known += 1
        if write.revision <= highest:
            yield f"the revision went back: {write.revision} through {write.through} after {highest} was acknowledged"


def lost_and_found(seen: Evidence, present: Mapping[str, str], *, restored: bool) -> Iterator[str]:
    """Keys that are missing, keys that should be gone, keys and values that nobody wrote."""
    must, late = sort_writes(seen, seen.writes, restored=restored)
    unanswered = {write.key: hash_value(value_of(write.key)) for write in seen.writes if not write.cluster_id}
    # A survivor can have a write in its log, and not know that it was committed.
    unanswered, never = (unanswered | late, set()) if seen.survivor else (unanswered, set(late))
    yield from describe_keys("missing", set(must) - set(present))
    yield from describe_keys("there, although written after the backup", never & set(present))
    known = unanswered | must
    theirs = {key for key in present if seen.objects and key.startswith(OF_API_SERVERS)}
    yield from describe_keys("there, although nobody wrote it", set(present) - set(known) - never - theirs)
    yield from describe_keys(
        "there with another value", {key for key in present if known.get(key, present[key]) != present[key]}
    )


def list_missing_keys(seen: Evidence, writes: Iterable[Write], present: Mapping[str, str]) -> Iterator[str]:
    must, _ = sort_writes(seen, writes, restored=True)
    yield from describe_keys("missing", {key for key in must if present.get(key) != must[key]})


def sort_writes(seen: Evidence, writes: Iterable[Write], *, restored: bool) -> tuple[dict[str, str], dict[str, str]]:
    """Return the keys that must be there, and those that the old cluster took after the restored revision."""
    ids = {member.cluster_id for member in seen.before.members.values()}
    must, late = dict(seen.loaded), dict[str, str]()
    for write in writes:
        if write.cluster_id:
            is_late = write.cluster_id in ids and restored and write.revision > seen.snapshot_revision
            (late if is_late else must)[write.key] = hash_value(value_of(write.key))
    return must, late


def describe_keys(what: str, keys: set[str]) -> Iterator[str]:
    if keys:
        more = f" and {len(keys) - SHOWN} more" if len(keys) > SHOWN else ""
        yield f"{what}: {', '.join(sorted(keys)[:SHOWN])}{more}"


def gone_clusters(seen: Evidence) -> Iterator[str]:
    """Whoever let clients in must still be there, or be the cluster from before."""
    known = {member.cluster_id for at in (seen.before, seen.after) for member in at.members.values()}
    for other in sorted({write.cluster_id for write in seen.writes if write.cluster_id} - known):
        yield f"writes were acknowledged by cluster {other}, which is neither the old nor the new one"
