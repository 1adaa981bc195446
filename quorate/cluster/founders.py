"""Find a member that runs as a cluster of its own, after a loss of its data or a reset.

The first node of kubeadm does so, and a server of a distribution. Its ids may be those of the real cluster, and only
its list of members gives it away. Nothing tells the two causes apart for certain, and in both cases it may have
accepted writes that the majority lacks.
"""

from collections import Counter
from dataclasses import replace

from quorate.cluster.history import find_impostor_evidence
from quorate.cluster.state import ClusterState
from quorate.etcd.members import compute_quorum
from quorate.inventory.models import Cluster


def list_lone_servers(settings: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """List the servers that know no other member, if a majority serves the original cluster without them."""
    lone = tuple(name for name, each in sorted(seen.answering.items()) if each.leader and len(each.members) == 1)
    if not lone:
        return ()
    others = {name: each for name, each in seen.answering.items() if name not in lone}
    followers = Counter((each.cluster_id, each.leader) for each in others.values() if each.leader)
    has_majority = max(followers.values(), default=0) >= compute_quorum(len(settings.members))
    return lone if has_majority and not find_impostor_evidence(replace(seen, etcd=dict(others))) else ()


def list_lone_founders(settings: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """List the lone servers that are behind the majority. One that is ahead may be the cluster that clients use."""
    lone = list_lone_servers(settings, seen)
    majority_revision = max((each.revision for name, each in seen.answering.items() if name not in lone), default=0)
    return tuple(name for name in lone if seen.answering[name].revision < majority_revision)


def describe_lone_loss(name: str) -> str:
    return f"the writes that {name} has accepted as a cluster of its own, and a snapshot that was restored only there"
