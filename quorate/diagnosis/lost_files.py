"""Find files that a node has lost and needs to start, and backups whose bundle contains them."""

from collections.abc import Iterator

from quorate.advice import NO_ADVICE, Advice, advise
from quorate.cluster.outage_causes import OutageCause
from quorate.cluster.state import ClusterState
from quorate.errors import NoAnswer
from quorate.inventory.models import Cluster
from quorate.runbooks.lay import (
    advise_new_address,
    find_foreign_address,
    find_fullest_backup,
    find_lost_files,
    list_files_in_backup,
)


def find_lost_file_causes(cluster: str, settings: Cluster, seen: ClusterState) -> Iterator[OutageCause]:
    """Report each silent member whose etcd has lost its unit, its manifest or its certificates."""
    for name, node in sorted(seen.reachable.items()):
        lost = find_lost_files(settings, node)
        if not isinstance(seen.etcd.get(name), NoAnswer) or not {settings.etcd.process, *node.signs.absent} & {*lost}:
            continue
        gone = f"{', '.join(lost)} {'are' if len(lost) > 1 else 'is'} missing"
        if advice := advise_lay(cluster, settings, seen, name):
            yield OutageCause(name, "files", f"{gone}; a backup contains the files", advice)
        elif settings.etcd.process in lost:
            yield OutageCause(
                name, "files", f"{gone}, and no backup contains the files", advise("page", "replace-member")
            )


def advise_lay(cluster: str, settings: Cluster, seen: ClusterState, name: str) -> Advice:
    """Advise to lay a node's missing files; no advice if none are missing or no backup has them."""
    lost = find_lost_files(settings, seen.reachable[name])
    backup = find_fullest_backup(seen.manifests, seen, name, lost) if lost else None
    if not (backup and list_files_in_backup(backup, name, lost)):
        return NO_ADVICE
    is_replaced_without_lay = settings.is_managed("replace-member") and not settings.is_managed("lay")
    if seen.has_quorum and settings.etcd.process in lost and is_replaced_without_lay:
        return advise("page", "replace-member", comment=f"prepare {name} as a new machine")
    if find_foreign_address(backup, settings.member(name, cluster), seen.reachable[name]):
        return advise_new_address(cluster, seen, name)
    return advise("lay", cluster, "--node", name)
