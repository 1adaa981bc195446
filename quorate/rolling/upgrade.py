"""The runbook `upgrade`: another version of etcd, one member after another.

While one member runs the old minor version the cluster keeps that version, and the old programs may return. So the
restart of the last member is the point of no return. Between patches, every restart can be undone.
"""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import PurePosixPath

from quorate.cluster.comparison.observations import Kind
from quorate.cluster.comparison.regressions import EDIT_RECORD, Announcement
from quorate.common.errors import Refusal
from quorate.common.quantities import format_age
from quorate.engine.approved_plan import Step, StepDetail, assign_step
from quorate.engine.gates import list_gate_ids, list_gates
from quorate.engine.operation import OperationResult
from quorate.engine.plan import Plan
from quorate.engine.procedure import Procedure
from quorate.kubernetes.kubeadm import get_image_tag, has_local_etcd
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.node.flags.flag_edit import SettingsEdit
from quorate.node.flags.unknown_flags import Fate
from quorate.node.programs.etcd_release import EtcdRelease, skips_v2_check
from quorate.node.programs.temporary_etcd import find_etcd_program
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.rolling.rolling_plan import (
    FIRST_STEPS,
    LAST_STEPS,
    RECORD_STEP,
    RESTART_STEP,
    build_member_plan,
    build_rolling_plan,
)
from quorate.rolling.upgrade_gates import UPGRADE_GATES, UpgradeContext, describe_pin
from quorate.runbooks.table import get_runbook

EQUIP_STEP = Step(
    "equip",
    "Copy the new version and test the flags with it",
    "upgrade.equip",
    "cluster",
    undo="upgrade.unequip",
    patience_s=900,
    expected_s=5,
)
V2_STEP = Step(
    "v2-content", "Look for keys of the v2 API", "upgrade.check_v2", "cluster", patience_s=300, expected_s=2
)
REHEARSE_STEP = Step(
    "rehearse",
    "Test the new version on the backup in the sandbox",
    "upgrade.rehearse",
    "cluster",
    undo="upgrade.clear",
    patience_s=3600,
    expected_s=15,
)
CLEAR_STEP = Step("clear", "Empty the sandbox", "upgrade.clear", "cluster", patience_s=600)
DOWNGRADE_STEP = Step(
    "downgrade",
    "Lower the cluster's version",
    "upgrade.lower",
    "cluster",
    undo="upgrade.raise",
    patience_s=300,
    expected_s=10,
)
CANCEL_STEP = Step("cancel", "Cancel the enabled downgrade", "upgrade.raise", "cluster", commits=True)
SWITCH_STEP = replace(RESTART_STEP, title="Restart etcd with the new version")
SOAK_STEP = Step("soak", "Wait before the last member", "upgrade.soaked", "cluster", patience_s=300)
VERSION_STEP = Step(
    "version",
    "Check the cluster's version",
    "upgrade.agree",
    "cluster",
    patience_s=180,
    may_skip=True,
)
UNEQUIP_STEP = Step("unequip", "Remove the copies of the programs", "upgrade.unequip", "cluster", may_skip=True)
SANDBOX_VERBS = (REHEARSE_STEP.verb, CLEAR_STEP.verb)
UPGRADE_STEPS = (*FIRST_STEPS, EQUIP_STEP, REHEARSE_STEP, SWITCH_STEP, VERSION_STEP, *LAST_STEPS)


def plan_upgrade(case: UpgradeContext) -> Plan:
    """Plan the restarts; Refusal if every member runs the version already."""
    gates = tuple(list_gates(UPGRADE_GATES, case))
    if case.up and not case.changing and not case.ends_downgrade and len(case.up) == len(case.rows):
        raise Refusal(f"nothing to do: every member runs etcd {case.target.version}")
    members = (each for each in case.members if each.name in case.up)
    node_plans = (build_member_plan(case, each, with_control=True) for each in members)
    steps = list_upgrade_steps(case) if case.changing else list_closing_steps(case)
    whole = build_rolling_plan(case, RUNBOOK.name, gates, steps, node_plans)
    # A recent backup may be of another version, and is the only way back from some.
    return replace(
        whole,
        changes=(*describe_versions(case), *describe_idle_settings(case)),
        losses=(*whole.losses, *describe_losses(case)),
        afterwards=tuple(list_followups(case)),
        recent_backup="",
    ).with_announcements(announce_left_running(case))


def list_upgrade_steps(case: UpgradeContext) -> Iterator[Step]:
    details = {
        name: StepDetail(case.serving, release=build_release(case, name), other_etcds=case.other_etcds)
        for name in case.changing
    }
    first, last = case.changing[0], case.changing[-1]
    yield from (assign_step(EQUIP_STEP, name, detail) for name, detail in details.items())
    yield from list_v2_steps(case)
    if case.distance < 0:
        yield replace(DOWNGRADE_STEP, detail=details[first])
    elif "no-rehearsal" not in case.request.overrides:
        yield replace(REHEARSE_STEP, member=first, detail=details[first])
        yield replace(CLEAR_STEP, detail=StepDetail(case.serving))
    for name, detail in details.items():
        if name == last and case.target.soak_s:
            title = f"Wait {format_age(case.target.soak_s)} before the last member"
            yield replace(SOAK_STEP, title=title, expected_s=case.target.soak_s, detail=StepDetail(case.serving))
        manifest = case.settings.etcd.manifest
        edit = SettingsEdit((manifest,), images=case.get_images(name)) if manifest else None
        step = assign_step(SWITCH_STEP, name, replace(detail, restarts=(ETCD_PROGRAM,), edit=edit))
        yield (
            replace(step, undo="", commits=True) if name == last and case.minors[name] != case.target_minor else step
        )
    yield from list_closing_steps(case)
    if is_recorded_for_kubeadm(case):
        yield replace(RECORD_STEP, detail=details[first])
    yield replace(UNEQUIP_STEP, detail=details[first])


def list_v2_steps(case: UpgradeContext) -> Iterator[Step]:
    """Check every member that leaves 3.5: each has its own log. Only the present release has the tool for it."""
    for name in case.changing:
        if (case.minors[name], case.target_minor) == (5, 6) and not skips_v2_check(case.get_unit(name).flags):
            present = EtcdRelease(case.up[name].version, image=case.get_images(name)[0])
            yield assign_step(V2_STEP, name, StepDetail(case.serving, release=present))


def list_closing_steps(case: UpgradeContext) -> Iterator[Step]:
    """List the steps after the last restart. A downgrade ends only now: until then the older programs may return."""
    detail = StepDetail(case.serving, release=EtcdRelease(case.target.version), other_etcds=case.other_etcds)
    if case.ends_downgrade:
        yield replace(CANCEL_STEP, detail=detail)
    yield replace(VERSION_STEP, detail=detail)


def is_recorded_for_kubeadm(case: UpgradeContext) -> bool:
    return bool(case.changing and get_etcd_process(case.settings).may_be_from_kubeadm) and has_local_etcd(
        case.kubeadm_config
    )


def build_release(case: UpgradeContext, name: str) -> EtcdRelease:
    """Put etcd where the unit starts it, and its tools beside the restore tool: a restore needs the same version."""
    if get_etcd_process(case.settings).runs_from_image:
        return EtcdRelease(case.target.version, image=case.get_images(name)[1])
    etcd, tool = find_etcd_program(case.settings, case.get_node(name)), PurePosixPath(case.settings.etcd.restore_tool)
    programs = tuple(
        replace(each, path=etcd if each.name == ETCD_PROGRAM else str(tool.with_name(each.name)))
        for each in case.programs
    )
    return EtcdRelease(case.target.version, case.target.release, programs)


def describe_versions(case: UpgradeContext) -> Iterator[str]:
    for name in case.changing:
        release = build_release(case, name)
        where = release.image or ", ".join(each.path for each in release.programs)
        yield f"{name}: etcd {case.up[name].version} to {release.version}, {where}"
    for other in case.other_etcds:
        if other.node in case.changing:
            yield f"{other.node}: {other.unit} runs the same program, and is restarted after the member"
    if case.ends_downgrade:
        yield f"the downgrade to 3.{case.held_minor} ends, and the cluster's version becomes 3.{case.target_minor}"
    if case.archive_sha256:
        yield f"{case.target.release} has sha256 {case.archive_sha256}; compare it with etcd's SHA256SUMS"
    yield from (f"{each.name} from {case.target.release} has sha256 {each.sha256}" for each in case.programs)


def describe_idle_settings(case: UpgradeContext) -> Iterator[str]:
    for setting in case.describe_stranded_settings(Fate.HAD_NO_EFFECT):
        yield f"{setting}. It has no effect today, and may stay"


def describe_losses(case: UpgradeContext) -> Iterator[str]:
    yield from (f"the effect of {setting}" for setting in case.describe_stranded_settings(Fate.LOSES_EFFECT))
    for unit in sorted({each.unit for each in case.other_etcds if each.node in case.changing}):
        yield f"{unit} changes its version too, without a backup or a rehearsal of its data"


def announce_left_running(case: UpgradeContext) -> Iterator[Announcement]:
    for user, _ in case.list_left_running():
        loss = f"{user.node}: {user.title} keeps the former etcd, and gets {case.target.version} at its next start"
        yield Announcement(Kind.FILE_USER, user.node, user.title, loss=loss)


def list_followups(case: UpgradeContext) -> Iterator[str]:
    settings, tool = case.settings, PurePosixPath(case.settings.etcd.restore_tool)
    if tool.name == "etcdctl" and case.target_minor >= 5:
        yield f"set etcd.restore_tool in the inventory to {tool.with_name('etcdutl')}: 3.6 restores only with it"
    installed = any(case.get_node(name).tools.get(str(tool)) for name in case.changing)
    if case.distance and installed and tool.name not in {each.name for each in case.programs}:
        yield f"replace {tool} on the nodes by that of etcd {case.target.version}: a restore needs it"
    if (
        case.distance > 0
        and settings.sandbox
        and settings.sandbox.host
        and not get_etcd_process(settings).runs_from_image
    ):
        yield f"install etcd {case.target.version} in the sandbox as {settings.sandbox.etcd}: proofs need it"
    if is_recorded_for_kubeadm(case):
        pin = describe_pin(case.kubeadm_config, get_image_tag(case.get_images(case.changing[0])[1]))
        yield f"{pin}. Remove it before an upgrade of Kubernetes that brings a newer etcd: `{EDIT_RECORD}`"
    if any(
        each.path.startswith("/usr/bin/") for name in case.changing for each in build_release(case, name).programs
    ):
        yield "hold the distribution's packages of etcd: an update of them would bring back their version"


RUNBOOK = get_runbook("upgrade")
PROCEDURE = Procedure(
    steps=UPGRADE_STEPS, result=OperationResult, gates=list_gate_ids(UPGRADE_GATES), plan=plan_upgrade
)
