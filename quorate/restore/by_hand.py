"""The commands with which a person restores a cluster without SSH from a snapshot file."""

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from quorate.backup.catalogue import Manifest
from quorate.cluster.state import ClusterState
from quorate.etcd.consistency_checks import can_bump_revision, compute_revision_bump
from quorate.etcd.members import get_minor_version
from quorate.inventory.models import Cluster

DATA_DIR = '"${DATA_DIR:?}"'


@dataclass(frozen=True, slots=True)
class RestoreByHand:
    """Each command runs beside the file, in a shell in which DATA_DIR is the member's data directory."""

    restore_by_member: dict[str, str]
    swap: str  # on every member, after all have restored the file
    served_revision: int
    notes: tuple[str, ...]


def plan_restore_by_hand(
    settings: Cluster, seen: ClusterState, source: Manifest, *, file_name: str, token: str
) -> RestoreByHand:
    """Plan the commands. The new token gives new ids, so a member that was left running cannot join."""
    newest = next((each for each in reversed(seen.counting) if not each.is_imported), source)
    voters = {each.name: each.peer_urls for each in newest.members if each.name and not each.learner}
    peers = voters if settings.has_shared_address else {each.name: each.peer_urls for each in settings.members}
    version = source.source.version or newest.source.version
    bump = compute_revision_bump(source.revision, max(source.revision, seen.high_water()))
    tool = "etcdctl" if get_minor_version(version) == "3.4" else "etcdutl"
    shared = (
        *("--initial-cluster", ",".join(f"{name}={url}" for name, urls in peers.items() for url in urls)),
        *("--initial-cluster-token", token, "--bump-revision", str(bump), "--mark-compacted"),
    )
    new = f"{DATA_DIR}/{token}"

    def format_restore(name: str, urls: Sequence[str]) -> str:
        own = ("--name", name, "--initial-advertise-peer-urls", ",".join(urls))
        return f"{tool} snapshot restore {shlex.join((f'./{file_name}', *own, *shared))} --data-dir {new}"

    # A second run finds no new data, and so moves nothing.
    swap = (
        f'[ -d {new}/member ] && chown -R "$(stat -c %u:%g {DATA_DIR}/.)" {new} && '
        f"{{ [ ! -e {DATA_DIR}/member ] || mv -T {DATA_DIR}/member {new}/former-member; }} && "
        f"mv -T {new}/member {DATA_DIR}/member"
    )
    return RestoreByHand(
        {name: format_restore(name, urls) for name, urls in peers.items()},
        swap,
        source.revision + bump,
        tuple(list_notes(tool, version, restored=sorted(peers), voters=sorted(voters))),
    )


def list_notes(tool: str, version: str, *, restored: list[str], voters: list[str]) -> Iterator[str]:
    if version:
        yield f"Use the {tool} of etcd {get_minor_version(version)}."
    if version and not can_bump_revision(version):
        yield f"That of {version} cannot raise the revision, so take the one of the newest patch release."
    if restored != voters:
        yield (
            f"WARNING: the newest backup has the voters {', '.join(voters)}, and the inventory has "
            f"{', '.join(restored)}. If the inventory is wrong, correct it, and pull the file again."
        )
