"""The gates of `set-flags`: values with which etcd would not start, or would soon refuse writes."""

from collections.abc import Iterator

from quorate.engine.gates import GateRule, GateTable, Override, omit_gates
from quorate.etcd.defragmentation import QUOTA_PART_TIGHT
from quorate.etcd.members import parse_vendor_version
from quorate.etcd.space_usage import choose_larger_quota
from quorate.etcd.tunable_flags import (
    DEFAULT_TIMEOUTS_MS,
    ELECTION_FLAG,
    HEARTBEAT_FLAG,
    MODE_FLAG,
    QUOTA_FLAG,
    RETENTION_FLAG,
    TUNABLE_FLAGS,
    is_zero_duration,
)
from quorate.node.data.free_space import RESERVE_BYTES
from quorate.rolling.flags_context import FlagsContext
from quorate.rolling.rolling_gates import RESTART_GATES
from quorate.text.quantities import format_size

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
