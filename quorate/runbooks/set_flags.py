"""The runbook `set-flags`: other values for flags of etcd, one member after another."""

from collections.abc import Iterator
from dataclasses import replace

from quorate.comparison.announcements import Announcement
from quorate.comparison.observations import Kind
from quorate.engine.approved_plan import Step, assign_step
from quorate.engine.gates import list_gate_ids, list_gates
from quorate.engine.operation import OperationResult
from quorate.engine.plan import Plan
from quorate.engine.procedure import Procedure
from quorate.engine.step_detail import StepDetail
from quorate.errors import Refusal
from quorate.etcd.tunable_flags import EXPERIMENTAL, QUOTA_FLAG
from quorate.kubernetes.kubeadm_config import has_local_etcd
from quorate.kubernetes.kubeadm_fields import ETCD_ARGUMENTS_FIELD, omit_kubeadm_defaults
from quorate.kubernetes.kubeadm_record import read_etcd_arguments
from quorate.node.facts.effective_flags import CONFIG_FILE_FLAG
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.node.flags.flag_edit import SettingsEdit
from quorate.node.flags.installers import find_installer
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.rolling.flags_context import CHECK_VERB, FlagsContext
from quorate.rolling.flags_gates import AT_ONCE_GATES, FLAGS_GATES
from quorate.runbook_table import get_runbook
from quorate.runbooks.maintain import DISARM_STEP
from quorate.runbooks.rolling_plan import (
    FIRST_STEPS,
    LAST_STEPS,
    RECORD_STEP,
    RESTART_STEP,
    build_member_plan,
    build_rolling_plan,
)

SWITCH_STEP = replace(RESTART_STEP, title="Restart etcd with the new flags")
CHECK_STEP = Step("flags", "Wait for etcd, and read its flags", CHECK_VERB, "cluster", patience_s=300, expected_s=10)
# Afterwards the database may grow beyond the former quota.
CLEAR_ALARM_STEP = replace(DISARM_STEP, commits=True)
AT_ONCE_LOSSES = (
    "no data",
    "K3s cannot start under NOSPACE, so all servers restart at once: the API stops, and the pods keep running",
)


def plan_set_flags(case: FlagsContext) -> Plan:
    """Plan the restarts; Refusal if everything has the values already."""
    gates = tuple(list_gates(AT_ONCE_GATES if case.restarts_at_once else FLAGS_GATES, case))
    edits, recorded = case.plan_edits(), list_recorded_flags(case)
    if not (edits or case.nospace or gates or (recorded and case.kubeadm_config)):
        raise Refusal("nothing to do: every member runs with these values")
    members = (each for each in case.members if each.name in case.serving and each.name in case.seen.reachable)
    node_plans = (build_member_plan(case, each, with_control=True) for each in members)
    whole = build_rolling_plan(case, RUNBOOK.name, gates, list_flag_steps(case, edits, recorded), node_plans)
    record = [f"kubeadm's record: {ETCD_ARGUMENTS_FIELD}.{flag}={value}" for flag, value in recorded.items()]
    return replace(
        whole,
        changes=(
            *describe_file_differences(case, edits),
            *record,
            *(["the alarm NOSPACE is cleared"] if case.nospace else []),
        ),
        losses=AT_ONCE_LOSSES if case.restarts_at_once else whole.losses,
        afterwards=(*list_overwriters(case, edits), *warn_of_old_names(recorded)),
    ).with_announcements(announce_values(case, recorded))


def list_flag_steps(case: FlagsContext, edits: dict[str, SettingsEdit], recorded: dict[str, str]) -> Iterator[Step]:
    detail = StepDetail(case.serving)
    details = {name: replace(detail, restarts=(ETCD_PROGRAM,), edit=edit) for name, edit in edits.items()}
    if case.restarts_at_once:
        yield from (assign_step(SWITCH_STEP, name, replace(each, serving=())) for name, each in details.items())
        yield from (assign_step(CHECK_STEP, name, each) for name, each in details.items())
    else:
        yield from (assign_step(SWITCH_STEP, name, each) for name, each in details.items())
    if case.nospace or QUOTA_FLAG in case.requested_values:  # a full database may raise the alarm before its turn
        yield replace(CLEAR_ALARM_STEP, detail=detail)
    if recorded:
        yield replace(RECORD_STEP, detail=replace(detail, edit=SettingsEdit((), tuple(recorded.items()))))


def is_from_kubeadm(case: FlagsContext) -> bool:
    """Tell whether kubeadm may write the manifest again. Its record is unknown if no API server has answered."""
    has_arguments = all(CONFIG_FILE_FLAG not in case.get_unit(name).flags for name in case.up)
    is_unknown = case.nospace or not case.settings.kubernetes
    is_local = has_local_etcd(case.kubeadm_config) if case.kubeadm_config else is_unknown
    return bool(case.up) and get_etcd_process(case.settings).may_be_from_kubeadm and has_arguments and is_local


def list_recorded_flags(case: FlagsContext) -> dict[str, str]:
    """List what kubeadm's record lacks. Under NOSPACE it is not read, so the step looks for itself."""
    if not (case.settings.kubernetes and is_from_kubeadm(case)):
        return {}
    present = read_etcd_arguments(case.kubeadm_config)
    flags = omit_kubeadm_defaults(case.spell_values(min(case.up)).items(), present)
    return {flag: value for flag, value in flags.items() if present.get(flag) != value}


def describe_file_differences(case: FlagsContext, edits: dict[str, SettingsEdit]) -> Iterator[str]:
    """Show each difference once for all members that have it."""
    names_by_difference: dict[tuple[str, tuple[str, ...]], list[str]] = {}
    for name, edit in edits.items():
        for path, lines in edit.list_differences(case.get_files(name)).items():
            names_by_difference.setdefault((path, lines), []).append(name)
    for (path, lines), names in names_by_difference.items():
        yield f"{path} on {', '.join(names)}"
        yield from (f"  {each}" for each in lines or ["has the values already, but etcd has not restarted since"])


def list_overwriters(case: FlagsContext, edits: dict[str, SettingsEdit]) -> Iterator[str]:
    """Name each installer that would take the change back."""
    files = {path: case.get_files(name).get(path, "") for name, edit in edits.items() for path in edit.files}
    for path, text in files.items():
        if installer := find_installer(path, text):
            yield f"{installer} overwrites {path}: make the same change in what it is written from"
    if edits and not case.settings.kubernetes and is_from_kubeadm(case):
        yield f"if kubeadm has made the manifest, its next upgrade overwrites it: set {ETCD_ARGUMENTS_FIELD} too"


def warn_of_old_names(recorded: dict[str, str]) -> Iterator[str]:
    if names := [each for each in recorded if each.startswith(EXPERIMENTAL)]:
        yield (
            f"before kubeadm upgrades etcd to another minor version, remove {', '.join(names)} from "
            f"{ETCD_ARGUMENTS_FIELD}, and afterwards run `set-flags` again: a newer etcd may exit with such a name"
        )


def announce_values(case: FlagsContext, recorded: dict[str, str]) -> Iterator[Announcement]:
    yield from (Announcement(Kind.KUBEADM, name=f"{ETCD_ARGUMENTS_FIELD}.{flag}") for flag in recorded)
    if QUOTA_FLAG in case.requested_values:
        yield Announcement(Kind.QUOTA, new=case.requested_values[QUOTA_FLAG])


RUNBOOK = get_runbook("set-flags")
PROCEDURE = Procedure(
    steps=(*FIRST_STEPS, SWITCH_STEP, CLEAR_ALARM_STEP, RECORD_STEP, *LAST_STEPS),
    result=OperationResult,
    gates=list_gate_ids(FLAGS_GATES),
    plan=plan_set_flags,
)
