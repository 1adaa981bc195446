"""Count the revisions between restorable data and the cluster's present state.

Each restore raises the revision by a thousand million or more, so that no client sees a revision twice. The skipped
revisions were never written, so they do not count as lost.
"""

from quorate.cluster.state import ClusterState, Lineage


def count_revisions_since(seen: ClusterState, cluster_id: str, revision: int) -> int:
    """Return how many revisions at least were written since then; 0 if nothing is known."""
    related = seen.related()
    points = [(each.revision, each.cluster_id) for each in seen.answering.values()]
    points += [
        (each.revision, each.cluster_id)
        for each in seen.manifests
        if each.cluster_id in related and not each.is_imported
    ]
    if not points or not cluster_id:
        return 0
    links = {link.after: link for link in seen.lineages}
    (known, at), written = max(points), 0
    while at != cluster_id:
        if (link := links.pop(at, None)) is None or not link.served_revision:
            return written
        written += max(0, known - link.served_revision)
        known, at = link.restored_revision, find_origin_cluster_id(link, links)
    return written + max(0, known - revision)


def find_origin_cluster_id(link: Lineage, links: dict[str, Lineage]) -> str:
    """Return the cluster id that the restored data is from. An older backup may be from before an earlier restore."""
    at = link.before
    while (earlier := links.get(at)) and link.restored_revision < earlier.served_revision:
        at = earlier.before
        links = {after: each for after, each in links.items() if each is not earlier}
    return at


def describe_lost_revisions(seen: ClusterState, cluster_id: str, revision: int) -> str:
    """Describe the lost revisions, with both numbers if their difference is the loss; "" if no loss is known."""
    lost = count_revisions_since(seen, cluster_id, revision)
    revisions = [each.revision for each in seen.answering.values()] + [each.revision for each in seen.manifests]
    known = max(revisions, default=0)
    if not lost:
        return ""
    told = f": the highest was {known}, the restored one is {revision}" if known - revision == lost else ""
    return f"at least {lost} revision{'' if lost == 1 else 's'}{told}"
