"""Shell completion: names from the inventory and from records on this machine. No server, store or node is asked."""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

import typer

from activities.path_checks import is_directory
from quorate.errors import QuorateError

if TYPE_CHECKING:
    from worker.inventory_file import Settings

SHOWN_MAX = 50  # the newest operations and snapshots


def complete_commands(ctx: typer.Context, incomplete: str) -> list[str]:
    """Complete the next word of a command, for `quorate help`."""
    command: object = ctx.find_root().command
    for word in ctx.params.get("words") or ():
        command = getattr(command, "commands", {}).get(word)
    commands = getattr(command, "commands", {})
    return filter_by_prefix(incomplete, (name for name, each in commands.items() if not each.hidden))


def complete_clusters(ctx: typer.Context, incomplete: str) -> list[str]:
    return (
        filter_by_prefix(incomplete, settings.inventory.clusters) if (settings := load_settings_or_none(ctx)) else []
    )


def complete_members(ctx: typer.Context, incomplete: str) -> list[str]:
    """Complete members of the cluster that was typed. If it is not known yet, offer the members of all clusters."""
    if (settings := load_settings_or_none(ctx)) is None:
        return []
    clusters = settings.inventory.clusters
    cluster_name = ctx.params.get("cluster")
    selection = [clusters[cluster_name]] if cluster_name in clusters else clusters.values()
    return filter_by_prefix(
        incomplete, dict.fromkeys(member.name for cluster in selection for member in cluster.members)
    )


def complete_operations(ctx: typer.Context, incomplete: str) -> list[str]:
    """Complete operation ids, the newest first."""
    settings = load_settings_or_none(ctx)
    if not settings or not is_directory(settings.operations):
        return []
    names = (path.name for path in settings.operations.iterdir() if is_directory(path))
    return filter_by_prefix(incomplete, sorted(names, key=lambda name: name.rpartition("-")[2], reverse=True))[
        :SHOWN_MAX
    ]


def complete_snapshots(ctx: typer.Context, incomplete: str) -> list[str]:
    """Complete snapshot ids from the cached lists, the newest first."""
    settings = load_settings_or_none(ctx)
    if not settings:
        return []
    cluster_name = ctx.params.get("cluster")
    names = [cluster_name] if cluster_name in settings.inventory.clusters else list(settings.inventory.clusters)
    snapshots = [f"{name}/latest" for name in names]
    try:
        for name in names:
            snapshots += list_cached_snapshots(settings, str(name))
    except QuorateError:
        return filter_by_prefix(incomplete, snapshots)
    return filter_by_prefix(incomplete, snapshots)


def complete_clusters_and_snapshots(ctx: typer.Context, incomplete: str) -> list[str]:
    return [*complete_clusters(ctx, incomplete), *complete_snapshots(ctx, incomplete)]


def list_cached_snapshots(settings: Settings, cluster: str) -> Iterator[str]:
    from quorate.backup.catalogue import MANIFEST_FILE
    from worker.state.store_cache import open_store_cache

    listing = open_store_cache(settings).recall(settings.get_store(cluster).place, cluster, SHOWN_MAX).listing
    directories = {
        each.key.removesuffix(f"/{MANIFEST_FILE}") for each in listing if each.key.endswith(f"/{MANIFEST_FILE}")
    }
    yield from sorted((f"{cluster}/{each.rpartition('/')[2]}" for each in directories), reverse=True)


def filter_by_prefix(incomplete: str, names: Iterable[str]) -> list[str]:
    return [name for name in names if name.startswith(incomplete)]


def load_settings_or_none(ctx: typer.Context) -> Settings | None:
    """Load the settings. None if the inventory cannot be read: the command itself reports the reason."""
    from worker.inventory_file import load_settings

    try:
        return load_settings(ctx.find_root().params.get("config"))
    except QuorateError:
        return None
