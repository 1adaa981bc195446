"""`quorate rotate-certificates`: new certificates for etcd's members and their clients, without a restart."""

import typer

from worker.cli.common.operation_options import (
    AuthorityCertOption,
    AuthorityKeyOption,
    SharedOptions,
    add_shared_options,
)
from worker.cli.common.options import ClusterName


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
    from quorate.engine.options import CertificateOptions
    from worker.cli.common.planned_command import run_planned_command
    from worker.service.operations.requests import parse_authority

    return run_planned_command(
        ctx,
        "rotate-certificates",
        cluster,
        shared,
        lambda: CertificateOptions(parse_authority(authority_cert, authority_key)),
    )
