"""`quorate rotate-authority`: replace the certificate authority of etcd."""

import typer

from worker.cli.common.operation_options import (
    AuthorityCertOption,
    AuthorityKeyOption,
    SharedOptions,
    add_shared_options,
)
from worker.cli.common.options import ClusterName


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
    from quorate.engine.options import CertificateOptions
    from worker.cli.common.planned_command import run_planned_command
    from worker.service.operations.requests import parse_authority

    return run_planned_command(
        ctx,
        "rotate-authority",
        cluster,
        shared,
        lambda: CertificateOptions(parse_authority(authority_cert, authority_key)),
    )
