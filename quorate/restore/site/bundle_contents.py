"""The contents of a bundle, as a restore onto new machines reads them. They hold private keys and stay in memory."""

import json
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import yaml

from quorate.backup.bundle import is_bundle_path
from quorate.backup.catalogue import Manifest, age, find_newest_backup
from quorate.common.errors import Corrupt
from quorate.inventory.models import Cluster
from quorate.node.tar_archive import PackedFile, unpack_tar


@dataclass(frozen=True, slots=True)
class BundledNode:
    """One old machine: its files and directories by path, and the fields of its `node.json`."""

    files: Mapping[str, PackedFile] = field(repr=False)
    flags: Mapping[str, Mapping[str, str]]  # by program
    programs: Mapping[str, str]  # the path of each, or its image
    units: Mapping[str, Mapping[str, str]]  # their properties in systemd
    users: tuple[str, ...] = ()  # lines of passwd(5)
    groups: tuple[str, ...] = ()  # lines of group(5)


@dataclass(frozen=True, slots=True)
class BundleContents:
    settings: Cluster  # the lost cluster's entry in the inventory, at the time of the backup
    nodes: Mapping[str, BundledNode]  # of the members
    api_machines: tuple[str, ...] = ()  # the machines without a member whose files it has


def parse_bundle(tar: bytes, key: str) -> BundleContents:
    """Parse a bundle; Corrupt if it is not what a backup writes. The error quotes none of its content."""
    packed = {each.path: each for each in unpack_tar(tar)}
    try:
        (entry,) = yaml.safe_load(packed["/quorate.yaml"].data or b"")["clusters"].values()
        settings = Cluster.model_validate(entry)
        abouts = {each.name: packed.get(f"/{each.name}/node.json") for each in settings.members}
        nodes = {
            name: build_node(name, json.loads(each.data or b""), packed) for name, each in abouts.items() if each
        }
    except (KeyError, TypeError, ValueError, AttributeError, yaml.YAMLError) as error:
        raise Corrupt(f"{key} has no inventory or no description of a node that this version can read") from error
    if not nodes:
        raise Corrupt(f"{key} has the files of no member")
    api_machines = tuple(each.name for each in settings.api_servers if f"/{each.name}/node.json" in packed)
    return BundleContents(settings, nodes, api_machines)


def build_node(name: str, about: Mapping[str, Any], packed: Mapping[str, PackedFile]) -> BundledNode:
    top = f"/{name}/rootfs"
    own = {path.removeprefix(top): each for path, each in packed.items() if path.startswith(f"{top}/")}
    return BundledNode(
        files={path: replace(each, path=path) for path, each in own.items() if is_bundle_path(path)},
        flags=about["flags"],
        programs=about["programs"],
        units=about["units"],
        users=tuple(about["users"]),
        groups=tuple(about["groups"]),
    )


# Find the backup that gives new machines their files if the newest one cannot, and say what that loses.


def has_usable_bundle(manifest: Manifest, damaged_ids: Collection[str]) -> bool:
    return manifest.bundle is not None and manifest.id not in damaged_ids


def find_older_backup(
    skipped: Manifest, manifests: Iterable[Manifest], damaged_ids: Collection[str], lineage: Collection[str] = ()
) -> Manifest | None:
    """Return the newest backup before `skipped` that has a usable bundle."""
    older = (each for each in manifests if age(each) < age(skipped) and has_usable_bundle(each, damaged_ids))
    return find_newest_backup(older, lineage)


def describe_skipped_backup(skipped: Manifest, older: Manifest, revision: int) -> str:
    """Describe a restore that takes `older` in place of `skipped`, and that reaches `revision`."""
    reason = f"the bundle of {skipped.id} is missing or damaged, so the restore takes {older.id}"
    if revision >= skipped.revision and older.cluster_id == skipped.cluster_id:
        return f"{reason}; changes to the machines' files between these backups are lost"
    return (
        f"{reason}; it loses the writes after revision {revision}, although {skipped.id} has revision "
        f"{skipped.revision}. `quorate snapshots pull {skipped.id} FILE` still writes that snapshot"
    )
