"""Find a server of a distribution that has lost its data and founded a cluster of its own.

It gets the ids that the first server and its cluster had at their beginning. So the ids may be those of the real
cluster, and only its list of members gives it away.
"""

from collections import Counter
from dataclasses import replace

from quorate.cluster.history import find_impostor_evidence
from quorate.cluster.state import ClusterState
from quorate.etcd.members import compute_quorum
from quorate.inventory.models import Cluster


def list_lone_founders(settings: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """List the servers that know no other member, if a majority serves the original cluster without them."""
    founders = tuple(name for name, each in sorted(seen.answering.items()) if each.leader and len(each.members) == 1)
    if not (settings.distribution and founders):
        return ()
    others = {name: each for name, each in seen.answering.items() if name not in founders}
    followers = Counter((each.cluster_id, each.leader) for each in others.values() if each.leader)
    has_majority = max(followers.values(), default=0) >= compute_quorum(len(settings.members))
    if not has_majority or find_impostor_evidence(replace(seen, etcd=dict(others))):
        return ()
    # `--cluster-reset` leaves a lone member too. One that is ahead of the majority has writes that they lack.
    majority_revision = max(each.revision for each in others.values())
    return tuple(name for name in founders if seen.answering[name].revision < majority_revision)
