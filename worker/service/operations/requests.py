"""Build and check the request of every runbook that changes nodes, for commands and remedies alike."""

import re
from dataclasses import replace
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from quorate.backup.catalogue import LATEST
from quorate.backup.request import build_backup_request
from quorate.common.advice import advise
from quorate.common.errors import BadInput
from quorate.continuous.moment_choice import MomentChoice
from quorate.diagnosis.finding import Remedy
from quorate.engine.operation import AdoptedOperation, OperationRequest, build_operation_request
from quorate.engine.options import (
    NO_OPTIONS,
    LayOptions,
    MemberOptions,
    MembershipOptions,
    Options,
    ReplacementOptions,
    RestoreOptions,
    UpgradeOptions,
    UpgradeTarget,
    build_options,
    get_options_type,
)
from quorate.engine.plan import Plan
from quorate.engine.procedure import load_procedure
from quorate.inventory.machines import Authority
from quorate.inventory.models import Cluster
from quorate.inventory.policies import FaultKind
from quorate.node.facts.certificates import normalize_address
from quorate.node.supervision.supervised_processes import (
    get_etcd_process,
)
from quorate.runbooks.table import get_runbook
from worker.inventory_file import Settings
from worker.service.inputs import Requester, check_break_glass, check_gates, get_actor, make_operation_id
lazy from quorate.restore.site.gates import SITE_GATE_IDS

HOST_NAME = re.compile(r"([a-z0-9][a-z0-9-]*\.)*[a-z][a-z0-9-]*")


def build_request(
    settings: Settings,
    runbook: str,
    cluster: str,
    requester: Requester,
    options: Options = NO_OPTIONS,
    *,
    store: str = "",
) -> OperationRequest[Any]:
    """Build the request. BadInput for an unknown name, or for options that do not fit each other or the cluster."""
    row = get_runbook(runbook)
    assert type(options) is get_options_type(row), f"these are not the options of {runbook}"
    entry = settings.get_cluster(cluster)
    entry.check_managed(cluster, runbook)
    actor = get_actor(requester.name)
    check_gates(requester.overrides, list_gate_ids(runbook, cluster, options), requester.reason)
    check_break_glass(requester)
    chosen_store = settings.get_store(cluster, store)
    request = build_operation_request(
        settings.inventory,
        cluster,
        check_options(options, cluster, entry),
        operation=make_operation_id(runbook),
        actor=actor,
        takes_backup=row.takes_backup,
    )
    return replace(
        request,
        store=chosen_store,
        overrides=tuple(dict.fromkeys(requester.overrides)),
        reason=requester.reason,
        incident=requester.incident.strip(),
    )


def list_gate_ids(runbook: str, cluster: str, options: Options) -> tuple[str, ...]:
    """List the gates that `--override-gate` knows. A restore onto new machines has some of its own."""
    gate_ids = load_procedure(get_runbook(runbook)).gates
    if isinstance(options, RestoreOptions) and options.get_other_cluster(cluster):
        return tuple(dict.fromkeys((*gate_ids, *SITE_GATE_IDS)))
    return gate_ids


def build_remedy_request(settings: Settings, cluster: str, remedy: Remedy) -> OperationRequest:
    """Build the request of a remedy. Its actor names the rule in every record of the audit trail."""
    reason = f"remedies.{remedy.fault} is act: {remedy.advice}"
    if remedy.fault is FaultKind.LEARNER:
        options: Options = MembershipOptions((remedy.member,), only_remove=True)
    else:
        options = build_options(remedy.runbook, member=remedy.member)
    request = build_request(
        settings, remedy.runbook, cluster, Requester(f"remedy:{remedy.fault}", reason=reason), options
    )
    return replace(request, backup=build_backup_request(settings.inventory, cluster, "", request.actor))


def build_adoption_request(
    settings: Settings, cluster: str, adopted: AdoptedOperation, actor: str
) -> OperationRequest:
    """Build the request that continues an operation with the plan that the nodes have kept."""
    plan = adopted.plan
    request = build_operation_request(
        settings.inventory,
        cluster,
        build_options(plan.chosen.runbook, snapshot=plan.snapshot.id),
        operation=plan.operation,
        actor=get_actor(actor),
        takes_backup=True,  # the plan may have yet to take one
    )
    return replace(request, store=plan.chosen.store, adopted=adopted)


def approve_shown_plan(request: OperationRequest[Any], plan: Plan, timeout_s: float = 0.0) -> OperationRequest:
    """Add the requester's approval, which covers exactly this plan, and the `--timeout` with which it was made."""
    if plan.chosen.replaced:  # the plan may have chosen the member
        request = replace(request, options=ReplacementOptions(plan.chosen.replaced.member))
    if plan.chosen.moment:
        request = replace(request, options=request.options.pin_moment(plan.chosen.moment.moment))
    elif plan.chosen.source and request.options.moment:
        request = replace(request, options=request.options.pin_member(plan.chosen.source.member))
    return replace(request, approved=plan.chosen.digest(), shown=plan.chosen, timeout_s=timeout_s)


def check_options(options: Options, cluster: str, entry: Cluster) -> Options:
    """Return the options in their usual spelling; BadInput if they do not fit the cluster."""
    match options:
        case RestoreOptions():
            return check_restore_options(options, cluster, entry)
        case LayOptions() | MemberOptions():
            entry.member(options.member, cluster)
        case ReplacementOptions() if options.member:
            entry.member(options.member, cluster)
        case MembershipOptions():
            return replace(options, remove=tuple(dict.fromkeys(options.remove)))
        case UpgradeOptions() if options.upgrade:
            return UpgradeOptions(check_upgrade_target(options.upgrade, cluster, entry))
    return options


def check_restore_options(options: RestoreOptions, cluster: str, entry: Cluster) -> RestoreOptions:
    """BadInput for two sources, an unknown node, or a node that is declared off without evidence."""
    is_latest = options.snapshot in {LATEST, f"{cluster}/{LATEST}"}  # `quorate snapshots` takes the second
    if (options.from_member or options.from_kept) and (options.moment or not is_latest):
        flag = "--from-kept" if options.from_kept else "--from-member"
        other = ("--revision" if options.moment.revision else "--at") if options.moment else "--snapshot"
        raise BadInput(f"use either {other} or {flag}: a restore has one source")
    if options.file_location and options.moment:
        raise BadInput("a snapshot file has only one revision: omit --at and --revision")
    if options.file_location and options.with_old_token:
        raise BadInput(
            "a snapshot file has no token: omit --with-old-token, and give the servers the token of that time",
            next=advise("page", "token-differs"),
        )
    if other_cluster := options.get_other_cluster(cluster):
        check_site_options(options, cluster, other_cluster)
    elif options.endpoint:
        raise BadInput("--endpoint is only for a restore onto new machines, with --snapshot OLD/latest")
    if options.with_old_token and (
        other_cluster or options.from_member or options.from_kept or not entry.has_server_token
    ):
        raise BadInput("--with-old-token is only for K3s and RKE2, and for a backup or a moment of the same cluster")
    if options.from_member:
        entry.member(options.from_member, cluster)
    members = [member.name for member in entry.members]
    check_powered_off(options.powered_off, members)
    if unknown := sorted(set(options.without) - set(members)):
        raise BadInput(f"--without {', '.join(unknown)}: there is no such node; nodes: {', '.join(members)}")
    return replace(
        options,
        snapshot=LATEST if is_latest else options.snapshot,
        powered_off=tuple(dict.fromkeys(options.powered_off)),
        without=tuple(dict.fromkeys(options.without)),
    )


def check_site_options(options: RestoreOptions, cluster: str, other_cluster: str) -> None:
    """Raise BadInput for options that a restore of another cluster's backup does not have."""
    if not re.fullmatch(r"\w[\w.-]*", other_cluster, re.ASCII):
        raise BadInput(f"{cluster} has no snapshot {options.snapshot}", next=advise("snapshots ls", cluster))
    for host in options.endpoint.split("=", 1) if options.endpoint else ():
        if not host or not (normalize_address(host) == host or HOST_NAME.fullmatch(host)):
            raise BadInput(f"--endpoint {host!r} is not an IP address or a host name in lower case, without a port")
    if options.without or options.powered_off:
        raise BadInput(
            f"a backup of {other_cluster} is restored onto all members of {cluster}: omit --without and "
            "--powered-off, and list only the machines that you have in the inventory"
        )


def check_powered_off(declarations: tuple[str, ...], members: list[str]) -> None:
    for declaration in declarations:
        name, _, evidence = declaration.partition("=")
        if name not in members:
            raise BadInput(f"--powered-off {declaration!r}: there is no node {name!r}; nodes: {', '.join(members)}")
        if not evidence.strip():
            raise BadInput(f"--powered-off {name} needs your evidence: --powered-off {name}='EVIDENCE'")


def check_upgrade_target(target: UpgradeTarget, cluster: str, entry: Cluster) -> UpgradeTarget:
    """Return the target with an absolute path; BadInput if its version or its source does not fit the cluster."""
    version, release, image = target.version.removeprefix("v"), target.release, target.image
    is_static_pod = get_etcd_process(entry).runs_from_image
    if not re.fullmatch(r"3\.[0-9]+\.[0-9]+(-[\w.]+)?", version):
        raise BadInput(f"{version!r} is no version of etcd: give all three numbers, such as 3.6.14")
    if is_static_pod and release:
        raise BadInput(f"etcd of {cluster} is a static pod: leave out --release, or give --image")
    if not is_static_pod and (image or not release):
        raise BadInput(
            f"etcd of {cluster} is a systemd unit: give --release with etcd's archive, such as "
            f"etcd-v{version}-linux-amd64.tar.gz{', and no --image' if image else ''}",
            next=advise("page", "upgrade"),
        )
    if image and not re.fullmatch(r"\w[\w./:-]*:[\w.-]+(@sha256:[0-9a-f]{64})?", image, re.ASCII):
        raise BadInput(f"{image!r} is no image with a tag")
    source = str(Path(release).expanduser().resolve()) if release else ""
    return replace(target, version=version, release=source)


def parse_authority(cert: str, key: str) -> Authority | None:
    """Return the authority that a person names; None for the inventory's. BadInput if one is missing or invalid."""
    if not (cert or key):
        return None
    if not (cert and key):
        raise BadInput("--authority-cert and --authority-key belong together")
    try:
        return Authority(cert=cert, key=key)
    except ValidationError as error:
        raise BadInput(
            "--authority-cert and --authority-key are references: file:/absolute/path or env:NAME"
        ) from error


def choose_default_moment(settings: Settings, cluster: str) -> MomentChoice | None:
    """Return the moment of a restore that names no source; None if that takes the newest backup."""
    return None if settings.get_cluster(cluster).backup.default_source == "backup" else MomentChoice(is_default=True)
