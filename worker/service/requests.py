"""Build and check the request of every runbook that changes nodes, for commands and remedies alike."""

import re
from dataclasses import dataclass, replace
from pathlib import Path

from pydantic import ValidationError

from quorate.advice import advise
from quorate.backup.request import build_backup_request
from quorate.diagnosis.finding import Remedy
from quorate.engine.operation import AdoptedOperation, OperationRequest, UpgradeTarget
from quorate.engine.plan import Plan
from quorate.errors import BadInput
from quorate.inventory.machines import Authority
from quorate.inventory.remedy_policy import FaultKind
from quorate.runbooks import get_runbook
from worker.inventory_file import Settings
from worker.service.inputs import get_actor, make_operation_id
from worker.service.requester import Requester, check_break_glass, check_gates

RUNBOOKS_WITHOUT_BACKUP = frozenset({"restore", "replace-member", "freeze", "thaw", "lay", "tidy"})


@dataclass(frozen=True, slots=True)
class RestoreOptions:
    snapshot: str = "latest"
    from_member: str = ""
    from_kept: str = ""
    powered_off: tuple[str, ...] = ()
    without: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class LayOptions:
    member: str
    snapshot: str = "latest"


@dataclass(frozen=True, slots=True)
class MemberOptions:
    member: str  # of replace-member, start-member and update-member; "" replaces the one whose data differs


@dataclass(frozen=True, slots=True)
class MembershipOptions:
    remove: tuple[str, ...] = ()
    only_remove: bool = False


@dataclass(frozen=True, slots=True)
class TidyOptions:
    older_than_s: float = 0.0


RunbookOptions = (
    RestoreOptions | LayOptions | MemberOptions | MembershipOptions | TidyOptions | UpgradeTarget | Authority
)


def build_request(
    settings: Settings,
    runbook: str,
    cluster: str,
    requester: Requester,
    options: RunbookOptions | None = None,
    *,
    store: str = "",
) -> OperationRequest:
    """Build the request. BadInput for an unknown name, or for options that do not fit each other or the cluster."""
    settings.cluster(cluster).check_managed(cluster)
    actor = get_actor(requester.name)
    check_gates(requester.overrides, list_overridable_gates(runbook), requester.reason)
    check_break_glass(requester)
    takes_backup = runbook not in RUNBOOKS_WITHOUT_BACKUP
    request = OperationRequest(
        operation=make_operation_id(runbook),
        cluster=cluster,
        settings=settings.cluster(cluster),
        store=settings.store(cluster, store),
        snapshot="",
        actor=actor,
        overrides=tuple(dict.fromkeys(requester.overrides)),
        reason=requester.reason,
        incident=requester.incident.strip(),
        backup=build_backup_request(settings.inventory, cluster, "", actor) if takes_backup else None,
    )
    return add_options(request, runbook, options)


def build_remedy_request(settings: Settings, cluster: str, remedy: Remedy) -> OperationRequest:
    """Build the request of a remedy. Its actor names the rule in every record of the audit trail."""
    requester = Requester(f"remedy:{remedy.fault}", reason=f"remedies.{remedy.fault} is act: {remedy.command}")
    options: RunbookOptions | None = None
    if remedy.fault is FaultKind.LEARNER:
        options = MembershipOptions((remedy.member,), only_remove=True)
    elif remedy.member:
        options = MemberOptions(remedy.member)
    request = build_request(settings, remedy.runbook, cluster, requester, options)
    return replace(request, backup=build_backup_request(settings.inventory, cluster, "", request.actor))


def build_adoption_request(settings: Settings, cluster: str, adopted: AdoptedOperation, who: str) -> OperationRequest:
    """Build the request that continues an operation with the plan that the nodes have kept."""
    actor = get_actor(who)
    return OperationRequest(
        operation=adopted.plan.operation,
        cluster=cluster,
        settings=settings.cluster(cluster),
        store=adopted.plan.chosen.store,
        snapshot=adopted.plan.snapshot.id,
        actor=actor,
        adopted=adopted,
        backup=build_backup_request(settings.inventory, cluster, "", actor),  # if it has yet to take one
    )


def approve_shown_plan(request: OperationRequest, plan: Plan, timeout_s: float = 0.0) -> OperationRequest:
    """Add the requester's approval, which covers exactly this plan, and the `--timeout` with which it was made."""
    member = plan.chosen.replaced.member if plan.chosen.replaced else request.member
    return replace(request, member=member, approved=plan.chosen.digest(), shown=plan.chosen, timeout_s=timeout_s)


def list_overridable_gates(runbook: str) -> tuple[str, ...]:
    # Each import loads a runbook, and a command needs only its own.
    match runbook:
        case "restore":
            from quorate.restore.gates import RESTORE_GATE_IDS

            return RESTORE_GATE_IDS
        case "replace-member":
            from quorate.restore.replace_gates import REPLACE_GATE_IDS

            return REPLACE_GATE_IDS
        case "freeze":
            from quorate.runbooks.freeze import FREEZE_GATES

            return FREEZE_GATES
    return get_runbook(runbook).gates


def add_options(request: OperationRequest, runbook: str, options: RunbookOptions | None) -> OperationRequest:
    match options:
        case RestoreOptions():
            request = add_restore_options(request, options)
        case LayOptions():
            request.settings.member(options.member, request.cluster)
            request = replace(request, member=options.member, snapshot=options.snapshot)
        case MemberOptions():
            if options.member or runbook != "replace-member":
                request.settings.member(options.member, request.cluster)
            request = replace(request, member=options.member)
        case MembershipOptions():
            request = replace(request, remove=tuple(dict.fromkeys(options.remove)), only_remove=options.only_remove)
        case TidyOptions():
            request = replace(request, older_than_s=options.older_than_s)
        case UpgradeTarget():
            request = add_upgrade_target(request, options)
        case Authority():
            request = request.with_authority(options)
    return request


def add_restore_options(request: OperationRequest, options: RestoreOptions) -> OperationRequest:
    """BadInput for two sources, an unknown node, or a node that is declared off without evidence."""
    is_latest = options.snapshot in {"latest", f"{request.cluster}/latest"}  # `quorate snapshots` takes the second
    if (options.from_member or options.from_kept) and not is_latest:
        flag = "--from-kept" if options.from_kept else "--from-member"
        raise BadInput(f"use either --snapshot or {flag}: a restore has one source")
    if options.from_member:
        request.settings.member(options.from_member, request.cluster)
    members = [member.name for member in request.settings.members]
    check_powered_off(options.powered_off, members)
    if unknown := sorted(set(options.without) - set(members)):
        raise BadInput(f"--without {', '.join(unknown)}: there is no such node; nodes: {', '.join(members)}")
    return replace(
        request,
        snapshot="latest" if is_latest else options.snapshot,
        from_member=options.from_member,
        from_kept=options.from_kept,
        powered_off=tuple(dict.fromkeys(options.powered_off)),
        without=tuple(dict.fromkeys(options.without)),
    )


def check_powered_off(declarations: tuple[str, ...], members: list[str]) -> None:
    for declaration in declarations:
        name, _, evidence = declaration.partition("=")
        if name not in members:
            raise BadInput(f"--powered-off {declaration!r}: there is no node {name!r}; nodes: {', '.join(members)}")
        if not evidence.strip():
            raise BadInput(f"--powered-off {name} needs your evidence: --powered-off {name}='EVIDENCE'")


def add_upgrade_target(request: OperationRequest, target: UpgradeTarget) -> OperationRequest:
    """Add the version and its source to the request; BadInput if they do not fit the cluster."""
    version, release, image = target.version.removeprefix("v"), target.release, target.image
    is_static_pod = bool(request.settings.etcd.manifest)
    if not re.fullmatch(r"3\.[0-9]+\.[0-9]+(-[\w.]+)?", version):
        raise BadInput(f"{version!r} is no version of etcd: give all three numbers, such as 3.6.14")
    if is_static_pod and release:
        raise BadInput(f"etcd of {request.cluster} is a static pod: leave out --release, or give --image")
    if not is_static_pod and (image or not release):
        raise BadInput(
            f"etcd of {request.cluster} is a systemd unit: give --release with etcd's archive, such as "
            f"etcd-v{version}-linux-amd64.tar.gz{', and no --image' if image else ''}",
            next=advise("page", "upgrade"),
        )
    if image and not re.fullmatch(r"\w[\w./:-]*:[\w.-]+(@sha256:[0-9a-f]{64})?", image, re.ASCII):
        raise BadInput(f"{image!r} is no image with a tag")
    source = str(Path(release).expanduser().resolve()) if release else ""
    return replace(request, upgrade=replace(target, version=version, release=source))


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
