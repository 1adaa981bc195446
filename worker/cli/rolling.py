"""The commands of the runbooks that work on one member after another, while the cluster serves."""

from typing import Annotated

import typer

from worker.cli.common.operation_options import (
    AuthorityCertOption,
    AuthorityKeyOption,
    RemoveOption,
    SharedOptions,
    add_shared_options,
)
from worker.cli.common.options import ClusterName, MemberName, OnMemberOption
from worker.service.inputs import parse_duration_option
lazy from quorate.engine.options import (
    CertificateOptions,
    FlagOptions,
    MemberOptions,
    MembershipOptions,
    UpgradeOptions,
    UpgradeTarget,
)
lazy from quorate.etcd.tunable_flags import parse_assignments
lazy from worker.cli.common.planned_command import run_planned_command
lazy from worker.service.operations.requests import parse_authority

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

    def read_options() -> UpgradeOptions:
        soak_s = parse_duration_option(soak) if soak else 0.0
        return UpgradeOptions(UpgradeTarget(version, release, image, soak_s, on_member))

    return run_planned_command(ctx, "upgrade", cluster, shared, read_options)


@add_shared_options()
def maintain(ctx: typer.Context, cluster: ClusterName, *, shared: SharedOptions) -> int:
    """Back up etcd, then free space in its databases.

    This also works when etcd refuses every write (alarm NOSPACE). Quorate removes old revisions and defragments one
    member after another, while the others keep serving.

    If the alarm CORRUPT is left over from a removed member, Quorate compares the members and only disarms it.

    The exit code is 3 if the data itself fills the quota.

    If the daemon does not run, use `quorate defrag`, which takes no backup.
    """
    return run_planned_command(ctx, "maintain", cluster, shared)


@add_shared_options()
def migrate(ctx: typer.Context, cluster: ClusterName, *, remove: RemoveOption = None, shared: SharedOptions) -> int:
    """Move a cluster to new nodes.

    Write the new nodes into the inventory first. Quorate exchanges one old member for one new member at a time, and
    the API servers follow. Every present member leaves, unless you name some with --remove.

    To change only the number of members, use `quorate scale`. If a member stays on its node and gets other addresses,
    use `quorate update-member`.
    """
    return run_planned_command(ctx, "migrate", cluster, shared, lambda: MembershipOptions(tuple(remove or ())))


@add_shared_options()
def scale(ctx: typer.Context, cluster: ClusterName, *, remove: RemoveOption = None, shared: SharedOptions) -> int:
    """Add members to a cluster, or remove members.

    Quorate adds the members of the inventory that the cluster does not have yet, and removes those that you name with
    --remove. A new node needs etcd's unit and certificates, or only kubeadm. `quorate page scale` has the details.

    To exchange members for members on new nodes, use `quorate migrate`.
    """
    return run_planned_command(ctx, "scale", cluster, shared, lambda: MembershipOptions(tuple(remove or ())))


Assignments = Annotated[
    list[str],
    typer.Argument(
        metavar="[FLAG=VALUE]...",
        help="Give each flag of etcd without its dashes, such as quota-backend-bytes=8GiB.",
        show_default=False,
    ),
]


@add_shared_options()
def set_flags(ctx: typer.Context, cluster: ClusterName, assignments: Assignments, *, shared: SharedOptions) -> int:
    """Change flags of etcd, such as its quota, one member at a time.

    You can set the quota, the compaction, the heartbeat and the election timeout, the snapshot count, the limits of
    requests, the checks for corruption, and the log level. `quorate page set-flags` lists the flags.

    Quorate edits the file in which each value is set, and restarts the leader last. If a member does not come back,
    all get their former flags. If the quota of K3s is full, all its servers restart at once.
    """
    return run_planned_command(ctx, "set-flags", cluster, shared, lambda: FlagOptions(parse_assignments(assignments)))


@add_shared_options()
def start_member(ctx: typer.Context, cluster: ClusterName, member: MemberName, *, shared: SharedOptions) -> int:
    """Start a member whose etcd has failed.

    Quorate starts it only if systemd reports the failure, and waits until the member votes again.

    If the data of the member is lost or damaged, use `quorate replace-member`. To start a frozen cluster, use
    `quorate thaw`.
    """
    return run_planned_command(ctx, "start-member", cluster, shared, lambda: MemberOptions(member))


@add_shared_options()
def update_member(ctx: typer.Context, cluster: ClusterName, member: MemberName, *, shared: SharedOptions) -> int:
    """Change the addresses of a member.

    The member gets the URLs that the inventory has for it. It keeps its id and its data.

    If its data is lost or damaged, use `quorate replace-member`. To move members to other nodes, use `quorate
    migrate`.
    """
    return run_planned_command(ctx, "update-member", cluster, shared, lambda: MemberOptions(member))


@add_shared_options()
def rotate_authority(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    authority_cert: AuthorityCertOption = "",
    authority_key: AuthorityKeyOption = "",
    shared: SharedOptions,
) -> int:
    """Replace the certificate authority of etcd.

    Every certificate that it has signed is replaced too. Each member and each API server restarts twice.

    If the authority can stay, and only the certificates that it has signed expire, use `quorate rotate-certificates`.
    """
    return run_planned_command(
        ctx,
        "rotate-authority",
        cluster,
        shared,
        lambda: CertificateOptions(parse_authority(authority_cert, authority_key)),
    )


@add_shared_options()
def rotate_certificates(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    authority_cert: AuthorityCertOption = "",
    authority_key: AuthorityKeyOption = "",
    shared: SharedOptions,
) -> int:
    """Renew the certificates of etcd and its clients.

    Each gets a new certificate and a new key, also if the old one has expired. Nothing is restarted.

    If the certificate authority itself expires, or if a key was stolen, use `quorate rotate-authority`.
    """
    return run_planned_command(
        ctx,
        "rotate-certificates",
        cluster,
        shared,
        lambda: CertificateOptions(parse_authority(authority_cert, authority_key)),
    )
