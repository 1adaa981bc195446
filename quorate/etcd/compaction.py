"""Up to which revision a cluster is compacted. A client that watches from an older one has to list all keys again."""

from collections.abc import Iterable

from quorate.etcd.members import KeyValue
from quorate.etcd.revision_clock import RevisionSample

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
