"""The options and arguments that several commands share."""

from typing import Annotated

import typer

from quorate.errors import BadInput
from worker.cli.common import completion
from worker.cli.common.output import OutputForm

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
        autocompletion=completion.complete_clusters,
    ),
]
OperationId = Annotated[
    str,
    typer.Argument(
        metavar="OPERATION",
        help="This is the id of an operation, as `quorate operations ls` shows it.",
        autocompletion=completion.complete_operations,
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
        autocompletion=completion.complete_members,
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
        autocompletion=completion.complete_clusters,
    ),
]
SnapshotId = Annotated[
    str,
    typer.Argument(
        metavar="SNAPSHOT",
        help="This is an id from `quorate snapshots ls`, or CLUSTER/latest.",
        autocompletion=completion.complete_snapshots,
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
