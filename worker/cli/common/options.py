"""The options and arguments that several commands share, and their completion in a shell."""

import time
from collections.abc import Iterable, Iterator
from typing import Annotated

import typer

from activities.path_checks import is_directory
from quorate.common.advice import PROGRAM, Advice
from quorate.common.errors import BadInput, QuorateError
from worker.cli.common.output import OutputForm
lazy from quorate.backup.catalogue import MANIFEST_FILE
lazy from quorate.continuous.moment_choice import MomentChoice, parse_moment_choice
lazy from worker.inventory_file import Settings
lazy from worker.state.store_cache import open_store_cache

# Shell completion: names from the inventory and from records on this machine. No server, store or node is asked.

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


# The common options and arguments, and their checks.

OutputOption = Annotated[
    OutputForm,
    typer.Option(
        "--output", "-o", metavar="FORMAT", help="Print a `table` for people, or one `json` object for scripts."
    ),
]
ActorOption = Annotated[
    str,
    typer.Option(
        "--as",
        metavar="NAME",
        help="Record this name as the person who asks. The default is your user name on this machine.",
    ),
]
ClusterName = Annotated[
    str,
    typer.Argument(
        metavar="CLUSTER",
        help="This is the name of a cluster in the inventory.",
        autocompletion=complete_clusters,
    ),
]
OperationId = Annotated[
    str,
    typer.Argument(
        metavar="OPERATION",
        help="This is the id of an operation, as `quorate operations ls` shows it.",
        autocompletion=complete_operations,
    ),
]
StoreName = Annotated[
    str,
    typer.Option(
        "--store",
        metavar="NAME",
        help="Use this store. By default, Quorate looks for a backup in all stores, and maintains the first.",
    ),
]
MemberName = Annotated[
    str,
    typer.Argument(
        metavar="MEMBER",
        help="This is the name of a member in the inventory.",
        show_default=False,
        autocompletion=complete_members,
    ),
]
WaitTimeoutOption = Annotated[
    str,
    typer.Option(
        "--wait-timeout",
        metavar="DURATION",
        help="Stop waiting after this time, such as 90s or 30m. The operation itself continues.",
    ),
]
OptionalCluster = Annotated[
    str,
    typer.Argument(
        metavar="[CLUSTER]",
        help="Look only at this cluster. The default is all clusters.",
        autocompletion=complete_clusters,
    ),
]
SnapshotId = Annotated[
    str,
    typer.Argument(
        metavar="SNAPSHOT",
        help="This is an id from `quorate snapshots ls`, or CLUSTER/latest.",
        autocompletion=complete_snapshots,
    ),
]


def check_one_scope(namespace: str, prefix: str, *, cluster_scoped: bool) -> None:
    if bool(namespace) + bool(prefix) + cluster_scoped != 1:
        raise BadInput("give either --namespace NAME or --cluster-scoped or --prefix PREFIX")


EtcdReleaseOption = Annotated[
    str,
    typer.Option(
        "--etcd-release", metavar="URL|FILE", help="Take etcd's release from this mirror or archive, not from GitHub."
    ),
]
EtcdChecksumOption = Annotated[
    list[str] | None,
    typer.Option(
        "--etcd-sha256",
        metavar="HEX",
        help="Require this checksum of the archive, in place of the one that etcd publishes on GitHub. Repeat the "
        "option for each architecture.",
    ),
]


# The option of all commands that start an etcd from a backup.

OnMemberOption = Annotated[
    bool,
    typer.Option(
        "--on-member",
        help="Run the sandbox on the node of a member that is not the leader, with limits on what it may use.",
    ),
]


# The options `--at` and `--revision`, which choose a moment of the change log.

MOMENT_PARAMETERS = ("at", "revision")

AtOption = Annotated[
    str | None,
    typer.Option(
        "--at",
        metavar="TIME",
        help="Use the data of this time, such as 14:03:11, '10m ago' or `latest`. This needs continuous backup.",
    ),
]
RevisionOption = Annotated[
    int | None,
    typer.Option("--revision", metavar="N", help="Use the data of this revision. This needs continuous backup."),
]


def read_moment_choice(at: str | None, revision: int | None) -> MomentChoice | None:
    """Read the two options; None if neither is given. A time without a zone is that of the terminal."""
    return parse_moment_choice(at, revision, now=time.time())


def find_offered_revision(advice: Advice) -> str:
    """Return the revision if the advice offers a moment in place of one that cannot be restored; else ""."""
    match advice.words:
        case (program, "plan", "restore", _, "--revision", revision) if program == PROGRAM:
            return revision
    return ""
