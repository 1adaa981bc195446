"""`quorate upgrade`: another version of etcd, one member after another."""

import re
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import BadInput
from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.common.planned_command import BreakGlassOption, ConfirmOption, IncidentOption
from worker.cli.common.rolling_command import RollingCommand
from worker.cli.plan import OverrideGateOption, ReasonOption
from worker.service.inputs import parse_duration_option

if TYPE_CHECKING:
    from quorate.engine.operation import OperationRequest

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


def upgrade(
    ctx: typer.Context,
    cluster: ClusterName,
    version: VersionArgument,
    *,
    release: ReleaseOption = "",
    image: ImageOption = "",
    soak: SoakOption = "",
    confirm: ConfirmOption = "",
    dry_run: DryRunOption = False,
    override_gate: OverrideGateOption = None,
    reason: ReasonOption = "",
    break_glass: BreakGlassOption = False,
    incident: IncidentOption = "",
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Change the version of etcd, one member at a time.

    The new version is another patch version or the next minor version. From 3.6 on, you can also go back by one minor
    version.

    Quorate first takes a backup and rehearses the change in the sandbox. If a step fails before the last member,
    everything is undone.
    """
    typed = RollingCommand(
        ctx, cluster, confirm, dry_run, override_gate, reason, break_glass, incident, wait_timeout, who, output
    )
    return typed.run("upgrade", lambda request: add_target(request, version, release=release, image=image, soak=soak))


def add_target(
    request: "OperationRequest", version: str, *, release: str, image: str, soak: str
) -> "OperationRequest":
    """Add the version and its source to the request; BadInput if they do not fit the cluster."""
    from quorate.engine.operation import UpgradeTarget

    version, pods = version.removeprefix("v"), bool(request.settings.etcd.manifest)
    if not re.fullmatch(r"3\.[0-9]+\.[0-9]+(-[\w.]+)?", version):
        raise BadInput(f"{version!r} is no version of etcd: give all three numbers, such as 3.6.14")
    if pods and release:
        raise BadInput(f"etcd of {request.cluster} is a static pod: leave out --release, or give --image")
    if not pods and (image or not release):
        raise BadInput(
            f"etcd of {request.cluster} is a systemd unit: give --release with etcd's archive, such as "
            f"etcd-v{version}-linux-amd64.tar.gz{', and no --image' if image else ''}",
            next="quorate page upgrade",
        )
    if image and not re.fullmatch(r"\w[\w./:-]*:[\w.-]+(@sha256:[0-9a-f]{64})?", image, re.ASCII):
        raise BadInput(f"{image!r} is no image with a tag")
    source = str(Path(release).expanduser().resolve()) if release else ""
    return replace(
        request, upgrade=UpgradeTarget(version, source, image, parse_duration_option(soak) if soak else 0.0)
    )
