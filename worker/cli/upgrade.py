"""`quorate upgrade`: another version of etcd, one member after another."""

from typing import Annotated

import typer

from worker.cli.common.operation_options import SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName
from worker.cli.common.sandbox_options import OnMemberOption
from worker.service.inputs import parse_duration_option

VersionArgument = Annotated[
    str,
    typer.Argument(metavar="VERSION", help="This is the new version of etcd, such as 3.6.14.", show_default=False),
]
ReleaseOption = Annotated[
    str,
    typer.Option(
        "--release",
        metavar="PATH",
        help="If etcd runs under systemd, take its programs from this release archive or directory.",
    ),
]
ImageOption = Annotated[
    str,
    typer.Option(
        "--image",
        metavar="IMAGE",
        help="If etcd runs as a static pod, use this image. The default is the present image with the new "
        "version as its tag.",
    ),
]
SoakOption = Annotated[
    str,
    typer.Option(
        "--soak",
        metavar="DURATION",
        help="Wait this long before the last member. During that time, `quorate cancel` returns to the old version.",
    ),
]


@add_shared_options()
def upgrade(
    ctx: typer.Context,
    cluster: ClusterName,
    version: VersionArgument,
    *,
    release: ReleaseOption = "",
    image: ImageOption = "",
    soak: SoakOption = "",
    on_member: OnMemberOption = False,
    shared: SharedOptions,
) -> int:
    """Change the version of etcd, one member at a time.

    The new version is another patch version or the next minor version. From 3.6 on, you can also go back by one minor
    version.

    Quorate first takes a backup and rehearses the change in the sandbox. If a step fails before the last member,
    everything is undone.
    """
    from quorate.engine.options import UpgradeOptions, UpgradeTarget
    from worker.cli.common.planned_command import run_planned_command

    def read_options() -> UpgradeOptions:
        soak_s = parse_duration_option(soak) if soak else 0.0
        return UpgradeOptions(UpgradeTarget(version, release, image, soak_s, on_member))

    return run_planned_command(ctx, "upgrade", cluster, shared, read_options)
