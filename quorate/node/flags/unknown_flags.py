"""Find flags that etcd does not know: flags that exist only in bad advice, or those of another minor version.

Each was tried on a real etcd: with an unknown flag on the command line it exits with 2; in the environment or a file
it ignores them.
"""

from collections.abc import Iterator

from quorate.etcd.members import parse_vendor_version
from quorate.kubernetes.kubeadm_record import drop_etcd_arguments, read_etcd_arguments
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.probe import UnitState

# No version of etcd has these flags. The text says what provides the promised function instead.
NONEXISTENT_FLAGS = {
    "max-watcher-per-resource": "the API server limits watches, not etcd",
    "auto-snapshot": "etcd takes no backups, use a schedule",
    "snapshot-interval": "etcd takes no backups, use a schedule",
    "backup-dir": "etcd takes no backups, use a schedule",
    "restore": "a restore is made with etcdutl, not with a flag of etcd",
    "experimental-compression": "the backup program compresses backups, not etcd",
    "audit-log-path": "kube-apiserver writes an audit log, etcd does not",
    "audit-log-format": "kube-apiserver writes an audit log, etcd does not",
    "enable-audit": "kube-apiserver writes an audit log, etcd does not",
    "experimental-audit-log": "kube-apiserver writes an audit log, etcd does not",
    "auto-defrag": "etcd does not defragment by itself; defragment one member at a time, by a schedule",
    "experimental-auto-defrag": "etcd does not defragment by itself; defragment one member at a time, by a schedule",
    "encryption-provider-config": "it is a flag of kube-apiserver",
}
# Flags that an earlier etcd does not know, by the minor version that added them.
FLAG_ADDED_IN = dict.fromkeys(
    (
        "bootstrap-defrag-threshold-megabytes",
        "compact-hash-check-time",
        "compaction-batch-limit",
        "compaction-sleep-interval",
        "corrupt-check-time",
        "distributed-tracing-address",
        "distributed-tracing-instance-id",
        "distributed-tracing-sampling-rate",
        "distributed-tracing-service-name",
        "downgrade-check-time",
        "enable-distributed-tracing",
        "feature-gates",
        "log-format",
        "max-learners",
        "memory-mlock",
        "peer-skip-client-san-verification",
        "snapshot-catchup-entries",
        "warning-apply-duration",
        "warning-unary-request-duration",
        "watch-progress-notify-interval",
    ),
    (3, 6, 0),
)
EXPERIMENTAL_GONE_IN = (3, 7, 0)  # removed all flags that begin with experimental-
# Other flags that may remain in a unit after an upgrade, by the version that dropped them.
FLAG_DROPPED_IN = {
    **dict.fromkeys(("debug", "log-package-levels", "experimental-backend-bbolt-freelist-type"), (3, 5, 0)),
    **dict.fromkeys(
        (
            "enable-v2",
            "experimental-enable-v2v3",
            "proxy",
            "proxy-dial-timeout",
            "proxy-failure-wait",
            "proxy-read-timeout",
            "proxy-refresh-interval",
            "proxy-write-timeout",
        ),
        (3, 6, 0),
    ),
    **dict.fromkeys(("discovery", "discovery-proxy"), EXPERIMENTAL_GONE_IN),
}


def list_unknown_flags(unit: UnitState, version: str = "") -> Iterator[tuple[str, str]]:
    """List flags that this etcd does not know, with what to use instead."""
    return ((flag, reason) for flag in unit.flags if (reason := explain_unknown_flag(flag, version)))


def explain_unknown_flag(flag: str, version: str = "") -> str:
    """Say why this etcd does not know a flag; "" if it may know it."""
    if flag in NONEXISTENT_FLAGS or not version:
        return NONEXISTENT_FLAGS.get(flag, "")
    at = parse_vendor_version(version)
    if flag in FLAG_ADDED_IN and at < FLAG_ADDED_IN[flag]:
        return f"etcd has it since {'.'.join(map(str, FLAG_ADDED_IN[flag][:2]))}"
    if flag in FLAG_DROPPED_IN and at >= FLAG_DROPPED_IN[flag]:
        return f"etcd has removed it in {'.'.join(map(str, FLAG_DROPPED_IN[flag][:2]))}"
    if is_renamed_flag(flag) and at >= EXPERIMENTAL_GONE_IN:
        return "etcd has removed it, or renamed it without `experimental-`"
    return ""


def list_dropped_flags(unit: UnitState, version: str) -> tuple[str, ...]:
    """List the arguments with which the next minor version does not start. It ignores other settings."""
    major, minor, _ = parse_vendor_version(version)
    following = (major, minor + 1, 0)
    return tuple(
        flag
        for flag in parse_arguments(unit.argv)
        if FLAG_DROPPED_IN.get(flag) == following
        or (following == EXPERIMENTAL_GONE_IN and is_renamed_flag(flag) and flag not in NONEXISTENT_FLAGS)
    )


def drop_removed_arguments(record: str, *, recorded_for: str, running: str) -> str:
    """Drop from kubeadm's record what only the earlier etcd knew: on the next node that joins, etcd would exit."""
    removed = [
        flag
        for flag in read_etcd_arguments(record)
        if explain_unknown_flag(flag, running) and not explain_unknown_flag(flag, recorded_for)
    ]
    return drop_etcd_arguments(record, removed) if removed else record


def is_renamed_flag(flag: str) -> bool:
    """Whether 3.6 also has this flag under a name without `experimental-`."""
    return flag.startswith("experimental-")
