"""`quorate rotate-certificates`: new certificates for etcd's members and their clients, without a restart."""

from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import BadInput
from worker.cli.follow import HOUR
from worker.cli.options import (
    ActorOption,
    ClusterName,
    OutputForm,
    OutputOption,
    WaitTimeoutOption,
)
from worker.cli.plan import OverrideGateOption, ReasonOption, check_gates
from worker.cli.planned_command import (
    ConfirmOption,
    DryRunOption,
    build_cluster_request,
    run_planned_command,
)
from worker.cli.rolling_command import advise_after_refusal

if TYPE_CHECKING:
    from quorate.engine.operation import RestoreRequest
    from worker.inventory_file import Settings


AuthorityCertOption = Annotated[
    str,
    typer.Option(
        "--authority-cert", metavar="REF", help="Certificate of the signing authority: file:/… or env:NAME."
    ),
]
AuthorityKeyOption = Annotated[
    str, typer.Option("--authority-key", metavar="REF", help="Its key, which only the daemon reads.")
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
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Give etcd's members and their clients new certificates and keys, also expired ones. Nothing is restarted."""
    return run_planned_command(
        ctx,
        "rotate-certificates",
        cluster,
        confirm=confirm,
        wait_timeout=wait_timeout,
        output=output,
        request=lambda settings: add_authority(
            build_rotation_request(settings, cluster, override_gate or [], reason, who), authority_cert, authority_key
        ),
        after_refusal=partial(advise_after_refusal, "rotate-certificates"),
        dry_run=dry_run,
    )


def build_rotation_request(
    settings: "Settings", cluster: str, gates: list[str], reason: str, who: str
) -> "RestoreRequest":
    """Build the request. BadInput for an unknown gate, or an override without a reason."""
    from dataclasses import replace

    from quorate.rolling.certificate_gates import ROTATION_GATE_IDS

    request = build_cluster_request(settings, "rotate-certificates", cluster, who)
    check_gates(gates, ROTATION_GATE_IDS, reason)
    return replace(request, overrides=tuple(dict.fromkeys(gates)), reason=reason)


def add_authority(request: "RestoreRequest", cert: str, key: str) -> "RestoreRequest":
    """Take the authority from the options instead of the inventory. BadInput if one is missing or no reference."""
    from dataclasses import replace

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
    etcd = request.settings.etcd.model_copy(update={"authority": given})
    return replace(request, settings=request.settings.model_copy(update={"etcd": etcd}))
