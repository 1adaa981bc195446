"""`quorate rotate-certificates`: new certificates for etcd's members and their clients, without a restart."""

from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import BadInput
from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.cli.common.planned_command import (
    BreakGlassOption,
    ConfirmOption,
    IncidentOption,
)
from worker.cli.common.rolling_command import RollingCommand
from worker.cli.plan import OverrideGateOption, ReasonOption

if TYPE_CHECKING:
    from quorate.engine.operation import OperationRequest


AuthorityCertOption = Annotated[
    str,
    typer.Option(
        "--authority-cert",
        metavar="REF",
        help="Sign with the authority that has this certificate. Write file:/PATH or env:NAME.",
    ),
]
AuthorityKeyOption = Annotated[
    str,
    typer.Option(
        "--authority-key",
        metavar="REF",
        help="Sign with this key of the authority. Write file:/PATH or env:NAME. Only the daemon reads the key.",
    ),
]


def rotate_certificates(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    authority_cert: AuthorityCertOption = "",
    authority_key: AuthorityKeyOption = "",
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
    """Renew the certificates of etcd and its clients.

    Each gets a new certificate and a new key, also if the old one has expired. Nothing is restarted.
    """
    typed = RollingCommand(
        ctx, cluster, confirm, dry_run, override_gate, reason, break_glass, incident, wait_timeout, who, output
    )
    return typed.run("rotate-certificates", lambda request: add_authority(request, authority_cert, authority_key))


def add_authority(request: "OperationRequest", cert: str, key: str) -> "OperationRequest":
    """Take the authority from the options instead of the inventory. BadInput if one is missing or no reference."""
    from pydantic import ValidationError

    from quorate.inventory.machines import Authority

    if not (cert or key):
        return request
    if not (cert and key):
        raise BadInput("--authority-cert and --authority-key belong together")
    try:
        given = Authority(cert=cert, key=key)
    except ValidationError as error:
        raise BadInput(
            "--authority-cert and --authority-key are references: file:/absolute/path or env:NAME"
        ) from error
    return request.with_authority(given)
