"""The Prometheus metrics of the daemon. `/metrics` and docs/reference/metrics.md both show these texts."""

from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True, slots=True)
class Metric:
    """The definition of one metric."""

    name: str
    help: str
    labels: tuple[str, ...] = ("cluster",)
    kind: Literal["gauge", "counter"] = "gauge"

    @property
    def exported_name(self) -> str:
        return f"{self.name}_total" if self.kind == "counter" else self.name


METRICS_BY_TOPIC = {
    "backups": (
        Metric(
            "quorate_snapshot_last_success_timestamp_seconds",
            "The newest usable backup began at this time. The value is 0 if there is none. A degraded backup is "
            "usable, and a suspect one is not.",
        ),
        Metric(
            "quorate_snapshot_last_verified_timestamp_seconds",
            "The newest usable backup without findings began at this time. Quorate has read it back, decrypted it "
            "and compared it, but need not have restored it. The value is 0 if there is none.",
        ),
        Metric(
            "quorate_snapshot_last_attempt_timestamp_seconds",
            "The last backup began at this time, whether it succeeded or not. The value is 0 if there was none.",
        ),
        Metric(
            "quorate_snapshot_near_quota",
            "The value is 1 if Quorate has ended the last backup before its member reached etcd's quota, and "
            "otherwise 0.",
        ),
        Metric(
            "quorate_snapshot_size_bytes",
            "This is the size of the newest usable backup. `stage` is `db` for the bytes that etcd sent, and "
            "`stored` for the bytes in the store. It is absent without a usable backup.",
            ("cluster", "stage"),
        ),
        Metric(
            "quorate_snapshot_revision", "This is the revision of the newest usable backup. It is absent without one."
        ),
        Metric(
            "quorate_snapshot_keys",
            "The newest usable backup has this many keys. The metric is absent if they were not counted.",
        ),
        Metric(
            "quorate_snapshot_duration_seconds",
            "The newest usable backup took this long, including the time to read it back. The metric is absent "
            "without one.",
        ),
        Metric("quorate_snapshots", "The store has this many backups in each state.", ("cluster", "state")),
        Metric(
            "quorate_snapshot_suspect_since_success",
            "This many suspect backups are newer than the newest usable one.",
        ),
        Metric(
            "quorate_snapshot_last_recheck_timestamp_seconds",
            "Quorate last downloaded a stored backup again and verified it at this time. The value is 0 if it never "
            "has.",
        ),
        Metric(
            "quorate_snapshot_last_restored_timestamp_seconds",
            "Quorate last proved a backup by a restore in the sandbox at this time. The value is 0 if it never has.",
        ),
    ),
    "stores": (
        Metric(
            "quorate_store_reachable",
            "The value is 1 if the daemon's last attempt to list the backups succeeded in time, and 0 if not.",
            ("cluster", "store"),
        ),
        Metric(
            "quorate_catalogue_read_timestamp_seconds",
            "The daemon last listed the backups in this store at this time. The metric is absent if it never has.",
            ("cluster", "store"),
        ),
        Metric(
            "quorate_copy_last_success_timestamp_seconds",
            "The newest usable backup in this store began at this time. The value is 0 if there is none. The metric "
            "is absent without `backup.copies`.",
            ("cluster", "store"),
        ),
        Metric(
            "quorate_hidden_objects",
            "Delete markers hide this many objects. Their versions still exist.",
            ("cluster", "store"),
        ),
    ),
    "schedules": (
        Metric(
            "quorate_schedule_expected_interval_seconds",
            "This is the longest planned time between two backups. Without a schedule, it is `backup.every`.",
        ),
        Metric(
            "quorate_schedule_next_run_timestamp_seconds",
            "The next scheduled backup is due at this time. The metric is absent while the schedule is paused, and "
            "without a schedule.",
        ),
        Metric(
            "quorate_schedule_paused",
            "The value is 1 if the schedule is paused, and 0 if not. It is absent without a schedule.",
        ),
        Metric(
            "quorate_schedule_missed",
            "Temporal did not start this many runs in time, since the schedule was created.",
            kind="counter",
        ),
        Metric(
            "quorate_schedule_skipped",
            "Temporal skipped this many runs because the previous run had not ended.",
            kind="counter",
        ),
        Metric(
            "quorate_retention_expected_interval_seconds",
            "This is the longest planned time between two prunes. The metric is absent without `backup.retention`.",
        ),
    ),
    "objectives and possible loss": (
        Metric(
            "quorate_rpo_current_seconds",
            "A restore of the newest usable backup, or of the newest moment of the change log, would now lose the "
            "writes of this many seconds. `bound` is `least` for the lower bound, and `most` for the upper bound. "
            "The metric is absent without a usable backup.",
            ("cluster", "bound"),
        ),
        Metric("quorate_rpo_objective_seconds", "This is `objectives.rpo`. The metric is absent if that is not set."),
        Metric("quorate_rto_objective_seconds", "This is `objectives.rto`. The metric is absent if that is not set."),
        Metric(
            "quorate_restore_proof_objective_seconds",
            "This is `objectives.restore_proof`. The metric is absent if that is not set.",
        ),
    ),
    "the change log": (
        Metric("quorate_log_expected_interval_seconds", "This is `backup.continuous.every`."),
        Metric(
            "quorate_log_complete_timestamp_seconds",
            "The store has every write before this time, heartbeats aside. The value is 0 if no moment is known to "
            "be restorable.",
        ),
        Metric(
            "quorate_log_behind_revisions",
            "The cluster has this many revisions that the stored log lacks. Heartbeats count here.",
        ),
        Metric("quorate_log_stuck", "The value is 1 if an error keeps the log from advancing, and 0 if not."),
        Metric("quorate_log_spooled_bytes", "Segments of this size wait on the state disk, and are not offsite."),
        Metric(
            "quorate_log_gap_open",
            "The value is 1 if the log has a gap that no full backup has closed yet, and 0 if not.",
        ),
        Metric(
            "quorate_log_last_gap_timestamp_seconds",
            "The daemon found the last gap at this time. The value is 0 if it knows of none.",
        ),
    ),
    "members": (
        Metric(
            "quorate_target_reachable",
            "The value is 1 if the member answered the daemon's last question, and 0 if not. `host` is the name of "
            "the member, and `check` is always `etcd`.",
            ("cluster", "host", "check"),
        ),
        Metric(
            "quorate_cluster_revision",
            "This is the highest revision that the daemon has recorded. The metric is absent until a member has "
            "answered.",
        ),
        Metric(
            "quorate_clock_last_tick_timestamp_seconds",
            "A member last told the daemon its revision at this time. The value is 0 if none ever has.",
        ),
        Metric(
            "quorate_left_out_nodes",
            "Restores have left out this many nodes that are not members again. `state` is `fenced` if etcd and the "
            "control plane are stopped there and cannot start. It is `open` if they run, or if the node does not "
            "answer.",
            ("cluster", "state"),
        ),
    ),
    "operations": (
        Metric(
            "quorate_runs",
            "This many operations have ended with this result, by the records in the state directory. Records that "
            "the retention has removed still count.",
            ("cluster", "kind", "result"),
            kind="counter",
        ),
        Metric(
            "quorate_run_last_timestamp_seconds",
            "The last operation with this result began at this time. The value is 0 if there was none.",
            ("cluster", "kind", "result"),
        ),
        Metric(
            "quorate_run_active",
            "This many operations are open, including those that wait for a person.",
            ("cluster", "kind"),
        ),
        Metric("quorate_run_held", "This many operations are held and wait for a decision.", ("cluster", "kind")),
        Metric("quorate_run_awaiting_approval", "This many operations wait for an approval.", ("cluster", "kind")),
        Metric(
            "quorate_step_attempt",
            "A step that has failed is now at this attempt. `host` says where the step runs, and `error` is the "
            "kind of its last error. The metric is absent while no step is repeated.",
            ("cluster", "kind", "host", "error"),
        ),
        Metric(
            "quorate_step_next_attempt_timestamp_seconds",
            "Quorate tries a failed step again at this time. The metric is absent while an attempt runs.",
            ("cluster", "kind", "host"),
        ),
    ),
    "drills": (
        Metric(
            "quorate_drill_last_result",
            "The value is 1 if the last drill passed, also with findings. It is 0 if the drill failed or was "
            "stopped early, and -1 if it has never run.",
            ("cluster", "scenario"),
        ),
        Metric(
            "quorate_drill_last_timestamp_seconds",
            "The last drill began at this time. The value is 0 if there was none.",
            ("cluster", "scenario"),
        ),
        Metric(
            "quorate_drill_due_timestamp_seconds",
            "The next drill is due at this time. The value is 0 if the last one did not pass, or if there was none. "
            "The metric is absent if `drills.scenarios` does not require the drill.",
            ("cluster", "scenario"),
        ),
        Metric(
            "quorate_drill_rto_seconds",
            "In the last drill, clients were not served for this time. For a drill without a fault, it is the "
            "time of the restore in the sandbox. The metric is absent if neither was measured.",
            ("cluster", "scenario"),
        ),
    ),
    "credentials": (
        Metric(
            "quorate_credential_expiry_timestamp_seconds",
            "A credential in the inventory expires at this time. `kind` is `etcd-client`, `etcd-ca`, `kubeconfig` "
            "or `ssh`. The metric is absent if the credential cannot be read or never expires.",
            ("cluster", "kind"),
        ),
        Metric(
            "quorate_backup_can_be_opened",
            "The value is 1 if a key in `backup.identities` can decrypt new backups, and 0 if not. It is absent if "
            "backups are not encrypted.",
        ),
        Metric(
            "quorate_backup_encryption_undecided",
            "The value is 1 if the inventory has neither `backup.recipients` nor `backup.unencrypted`, and 0 if not.",
        ),
    ),
    "the daemon": (
        Metric("quorate_build_info", "The value is always 1. The label has the version of Quorate.", ("version",)),
        Metric(
            "quorate_backup_possible",
            "The value is 1 if the daemon can take a backup now. If it is 0, `/readyz` has the reason.",
        ),
        Metric(
            "quorate_inventory_in_force",
            "The value is 1 if the daemon works with the present inventory file. It is 0 while an edit has an error "
            "or waits for you.",
            (),
        ),
        Metric("quorate_state_free_bytes", "The disk of the state directory has this much free space.", ()),
        Metric(
            "quorate_notices_waiting",
            "A webhook has not yet accepted this many notifications. `receiver` is the name of the webhook. A "
            "notification is discarded after a day.",
            ("receiver",),
        ),
        Metric(
            "quorate_audit_chain_ok",
            "The value is 1 if all sealed audit trails in the state directory are unchanged, and 0 if not.",
            (),
        ),
        Metric(
            "quorate_audit_trails",
            "The state directory has this many audit trails. `state` is `sealed` or `open`.",
            ("state",),
        ),
        Metric(
            "quorate_audit_last_seal_timestamp_seconds",
            "Quorate last sealed an audit trail at this time. The value is 0 if it never has.",
            (),
        ),
    ),
}
METRICS = tuple(metric for metrics in METRICS_BY_TOPIC.values() for metric in metrics)

# The values of the label `state` of `quorate_snapshots`, with their meanings.
BACKUP_STATES = {
    "verified": "The backup has no findings.",
    "degraded": "The backup has findings, but it is usable.",
    "suspect": "The data of the cluster has gone back, or too many keys are gone.",
    "quarantined": "A later check has found it damaged.",
    "doubted": "No trusted key has signed it.",
    "damaged": "Its manifest is not valid, or its snapshot is missing or has another size.",
}
