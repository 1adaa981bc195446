"""The runbook `set-flags`: other values for flags of etcd, one member after another."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace

from quorate.cluster.comparison.observations import Kind
from quorate.cluster.comparison.regressions import Announcement
from quorate.common.errors import Refusal
from quorate.common.quantities import format_size
from quorate.engine.approved_plan import Step, StepDetail, assign_step
from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids, list_gates, omit_gates
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.options import FlagOptions
from quorate.engine.plan import Plan
from quorate.engine.procedure import Procedure
from quorate.etcd.defragmentation import QUOTA_PART_TIGHT, choose_larger_quota
from quorate.etcd.members import parse_vendor_version
from quorate.etcd.membership import order_leader_last
from quorate.etcd.tunable_flags import (
    DEFAULT_TIMEOUTS_MS,
    ELECTION_FLAG,
    EXPERIMENTAL,
    HEARTBEAT_FLAG,
    MODE_FLAG,
    QUOTA_FLAG,
    RETENTION_FLAG,
    TUNABLE_FLAGS,
    is_zero_duration,
    spell_flags,
)
from quorate.kubernetes.kubeadm import (
    ETCD_ARGUMENTS_FIELD,
    has_local_etcd,
    omit_kubeadm_defaults,
    read_etcd_arguments,
)
from quorate.node.data.free_space import RESERVE_BYTES
from quorate.node.facts.effective_flags import CONFIG_FILE_FLAG, is_same_value
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.node.flags.flag_edit import SettingsEdit, find_installer, plan_changes
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.restore.environment_gates import get_quota_bytes
from quorate.rolling.maintain import DISARM_STEP
from quorate.rolling.rolling_gates import RESTART_GATES, RollingContext
from quorate.rolling.rolling_plan import (
    FIRST_STEPS,
    LAST_STEPS,
    RECORD_STEP,
    RESTART_STEP,
    build_member_plan,
    build_rolling_plan,
)
from quorate.runbooks.table import get_runbook

# A request for other flags of etcd on an observed cluster: what each member needs, and in which files.

CHECK_VERB = "members.check_flags"


@dataclass(frozen=True, slots=True)
class FlagsContext(RollingContext):
    request: OperationRequest[FlagOptions]
    added_files: Mapping[str, str] = field(default_factory=dict)  # by server of K3s, the file for new flags
    outdated: frozenset[str] = frozenset()  # members whose configuration file is newer than their process

    @property
    def requested_values(self) -> dict[str, str]:
        return dict(self.request.options.flags)

    @property
    def restarts_at_once(self) -> bool:
        """Under NOSPACE, a server of K3s exits right after its start, so none can serve before all have the quota."""
        was_full = self.request.shown and any(each.verb == CHECK_VERB for each in self.request.shown.steps)
        has_all_nodes = all(each.name in self.added_files for each in self.members)
        return bool(has_all_nodes and (self.nospace or was_full))

    @property
    def serving(self) -> tuple[str, ...]:
        """The leader comes last. The order that a person has approved stays, also if another member leads by now."""
        silent = sorted(each.name for each in self.members if each.name not in self.up and self.restarts_at_once)
        names = (*silent, *order_leader_last(dict(sorted(self.up.items()))))
        steps = self.request.shown.steps if self.request.shown else ()
        approved = next((each.detail.serving for each in steps if each.detail and each.detail.serving), ())
        return approved if set(approved) == set(names) else names

    def plan_edits(self) -> dict[str, SettingsEdit]:
        """Plan the edit of each member that needs a restart, in their order."""
        edits = {name: self._plan_edit(name) for name in self.serving if name in self.seen.reachable}
        return {name: each for name, each in edits.items() if each.flags}

    def get_version(self, name: str) -> str:
        """Take a silent member for one like the others, or else like the newest backup."""
        others = (*(each.version for each in self.up.values()), *(each.version for each in self.seen.counting[-1:]))
        return self.up[name].version if name in self.up else next(iter(others), "")

    def get_files(self, name: str) -> Mapping[str, str]:
        return self.files.get((name, self.settings.etcd.process), {})

    def spell_values(self, name: str) -> dict[str, str]:
        flags = self.get_unit(name).flags
        in_file = CONFIG_FILE_FLAG in flags or name in self.added_files
        return spell_flags(self.requested_values, self.get_version(name), flags, in_file=in_file)

    def get_future_flags(self, name: str) -> dict[str, str]:
        return self.get_unit(name).flags | self.spell_values(name)

    def get_present_quota_bytes(self, name: str) -> int:
        return get_quota_bytes(self.settings, self.seen, name, self.get_node(name))

    def get_future_quota_bytes(self, name: str) -> int:
        return int(self.requested_values.get(QUOTA_FLAG, 0)) or self.get_present_quota_bytes(name)

    def _plan_edit(self, name: str) -> SettingsEdit:
        """A flag is left out only if both the process and its files have the value."""
        unit, texts, added = self.get_unit(name), self.get_files(name), self.added_files.get(name, "")
        differing = {
            flag: value
            for flag, value in self.spell_values(name).items()
            if name in self.outdated
            or (flag == QUOTA_FLAG and int(value) != self.get_present_quota_bytes(name))
            or self.restarts_at_once  # a server that restarts by itself must not change the plan
            or not is_same_value(unit.flags.get(flag, ""), value)
            or not SettingsEdit((), ((flag, value),), added_file=added).is_written(texts)
        }
        return plan_changes(texts, differing, running=unit.flags, added_file=added)


# The gates of `set-flags`: values with which etcd would not start, or would soon refuse writes.

HEARTBEATS_MIN = 5  # in an election timeout; etcd exits with fewer


def check_values(case: FlagsContext) -> str:
    return "; ".join(dict.fromkeys(each for name in case.serving for each in list_value_problems(case, name)))


def list_value_problems(case: FlagsContext, name: str) -> Iterator[str]:
    version, flags = case.get_version(name), case.get_future_flags(name)
    for flag in case.requested_values:
        if parse_vendor_version(version) < (since := TUNABLE_FLAGS[flag].since):
            yield f"etcd {version} does not have {flag}; it came with {'.'.join(map(str, since))}"
    if case.requested_values.keys().isdisjoint({RETENTION_FLAG, MODE_FLAG}):
        return
    retention, counts_revisions = flags.get(RETENTION_FLAG, "0"), flags.get(MODE_FLAG) == "revision"
    had_revisions = case.get_unit(name).flags.get(MODE_FLAG) == "revision"
    if (
        counts_revisions != had_revisions
        and RETENTION_FLAG not in case.requested_values
        and not is_zero_duration(retention)
    ):
        yield f"another {MODE_FLAG} changes the meaning of {RETENTION_FLAG}={retention}: set both"
    elif counts_revisions and not retention.isdigit() and not is_zero_duration(retention):
        yield f"with {MODE_FLAG}=revision, {RETENTION_FLAG} is a number of revisions, not {retention}"
    elif not counts_revisions and retention.isdigit() and int(retention):
        yield f"etcd takes {RETENTION_FLAG}={retention} as hours: write {retention}h, or set {MODE_FLAG}=revision"
    elif retention.isdigit() and RETENTION_FLAG in case.requested_values and name in case.added_files:
        yield f"the etcd of K3s rejects a plain number: give {RETENTION_FLAG} a unit, as in 1h or 0s"


def check_timeouts(case: FlagsContext) -> str:
    """Refuse what etcd refuses: on each member, the election timeout has to last five heartbeats."""
    found: dict[tuple[int, int], list[str]] = {}
    for name in case.serving if case.requested_values.keys() & DEFAULT_TIMEOUTS_MS else ():
        flags = DEFAULT_TIMEOUTS_MS | case.get_future_flags(name)
        heartbeat, election = flags[HEARTBEAT_FLAG], flags[ELECTION_FLAG]
        if heartbeat.isdigit() and election.isdigit() and int(election) < HEARTBEATS_MIN * int(heartbeat):
            found.setdefault((int(heartbeat), int(election)), []).append(name)
    return "; ".join(
        f"{', '.join(names)} would have a heartbeat of {heartbeat} ms and an election timeout of {election} ms, "
        f"and etcd needs a timeout of at least {HEARTBEATS_MIN} heartbeats"
        for (heartbeat, election), names in found.items()
    )


def check_quota_size(case: FlagsContext) -> str:
    """Refuse a quota that the database fills. Under NOSPACE that holds for the present one too."""
    if QUOTA_FLAG not in case.requested_values and not case.nospace:
        return ""
    full = [
        (each.db_bytes, quota_bytes, name)
        for name, each in case.up.items()
        if each.db_bytes > QUOTA_PART_TIGHT * (quota_bytes := case.get_future_quota_bytes(name)) > 0
    ]
    if not full:
        return ""
    db_bytes, quota_bytes, name = max(full)
    return (
        f"the database of {name} has {format_size(db_bytes)}, more than {QUOTA_PART_TIGHT:.0%} of a quota of "
        f"{format_size(quota_bytes)}: set {choose_larger_quota(db_bytes)}, or first run "
        f"`quorate maintain {case.request.cluster}`"
    )


def check_quota_room(case: FlagsContext) -> str:
    """Refuse a larger quota that the disk cannot hold: etcd survives a full quota, but not a full disk."""

    def describe_shortage(name: str) -> str:
        quota_bytes, db_bytes = case.get_future_quota_bytes(name), case.up[name].db_bytes
        free_bytes = case.get_node(name).spaces.get(case.settings.etcd.data_dir)
        if free_bytes is None or quota_bytes <= case.get_present_quota_bytes(name):
            return ""
        room_bytes = db_bytes + max(0, free_bytes - RESERVE_BYTES)
        return f"{format_size(room_bytes)} on {name}" if room_bytes < quota_bytes else ""

    short = ", ".join(filter(None, map(describe_shortage, sorted(case.up))))
    return short and f"the quota is beyond the disk, where the database can grow only to {short}"


FLAGS_GATES: GateTable[FlagsContext] = (
    *omit_gates(RESTART_GATES, "nospace"),
    GateRule("flag-value", check_values, Override.NEVER),
    GateRule("timeouts", check_timeouts, Override.NEVER),
    GateRule("quota-small", check_quota_size, Override.NEVER),
    GateRule("quota-beyond-disk", check_quota_room, Override.ALLOWED),
)
AT_ONCE_GATES = omit_gates(FLAGS_GATES, "no-quorum", "member-down")


# The plan: its steps and its notes.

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
