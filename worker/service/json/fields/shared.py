"""The JSON objects that several commands share."""

from worker.service.json.fields.declaration import Field, JsonObject
from worker.service.json.fields.standard import (
    CLUSTER,
    DURATION_S,
    HOST,
    NEXT,
    REVISION,
    SCENARIO,
    SIZE_BYTES,
    SNAPSHOT,
)

WAY = JsonObject(
    "A way to recover",
    fields=(
        Field("id", "string", "A fixed name for the way, such as `backup` or `thaw`."),
        Field("what", "string", "What this way does."),
        Field("loses", "string", "What is lost if you choose it."),
        Field("command", "string", "The command with which it begins."),
        Field("member", "string", "The member that it concerns, if any. A plan leaves this field out."),
    ),
)

FINDING = JsonObject(
    "A finding",
    introduction="`quorate`, `quorate inspect` and `quorate schedule ls` report each finding as an object.",
    fields=(
        Field("id", "string", "A fixed name, such as `no-backup`. `quorate page ID` explains it."),
        Field("level", "string", "The severity: `FAIL`, `WARN`, or `NOTE` for advice."),
        Field("message", "string", "One sentence that says what is wrong."),
        Field("evidence", "string", "What Quorate has seen that proves it."),
        NEXT,
        Field("ways", "list", "The [ways to recover](#a-way-to-recover), with the smallest loss first.", holds=WAY),
        Field(
            "remedy",
            "object?",
            "The [remedy](docs/operate/remedies.md) that the daemon proposes or starts for this finding.",
            fields=(
                Field("fault", "string", "The kind of fault that the remedy repairs."),
                Field("member", "string", "The member that has the fault."),
                Field("runbook", "string", "The kind of operation that repairs it."),
                Field(
                    "mode", "string", "Whether the daemon only proposes the remedy (`propose`) or starts it (`act`)."
                ),
                Field("command", "string", "The command that shows the whole plan and asks for your confirmation."),
                Field("steps", "list", "The steps of that plan."),
                Field(
                    "earliest_at",
                    "string?",
                    "The time from which the daemon may start the remedy. It is null if no daemon has seen the "
                    "fault.",
                ),
                Field(
                    "waits_for",
                    "string",
                    "The guards or gates that kept the daemon from starting it at its last look.",
                ),
            ),
        ),
    ),
)

GATE = JsonObject(
    "A gate",
    fields=(
        Field("id", "string", "The name of the gate, as `--override-gate` and `quorate page` take it."),
        Field("evidence", "string", "What Quorate has seen that makes the gate refuse."),
        Field("overridable", "boolean", "True if you may continue with `--override-gate`."),
    ),
)

CLUSTER_STATE = JsonObject(
    "The state of a cluster",
    fields=(
        CLUSTER,
        Field("environment", "string", "The `environment` of the cluster in the inventory."),
        Field("labels", "object", "The `labels` of the cluster in the inventory."),
        Field(
            "state",
            "string",
            "The overall state: `OK`, `WARN` or `FAIL`. If the figures come from "
            "[the daemon](docs/operate/fleet.md), it can also be `unknown`.",
        ),
        Field(
            "unknown",
            "list",
            "Sentences about what the daemon has not observed yet, or too long ago. If there is one, the state is "
            "`unknown` or `FAIL`.",
        ),
        Field(
            "age",
            "object",
            "How old the figures are. A field is null if that part has not been observed yet.",
            fields=(
                Field(
                    "members_s",
                    "integer?",
                    "The time since the members were asked. It is the age of `quorum` and `rpo_now`.",
                ),
                Field("store_s", "integer?", "The time since the backups were listed."),
                Field("nodes_s", "integer?", "The time since the nodes were inspected over SSH."),
            ),
        ),
        Field(
            "quorum",
            "object",
            "Whether enough members answer.",
            fields=(
                Field(
                    "state",
                    "string",
                    "One of `holds`, `lost`, `unknown`, or `impostor` if the members that serve are not the "
                    "original cluster.",
                ),
                Field("holds", "boolean", "True if the members that answer have a quorum."),
                Field("answering", "integer", "The number of members that answer."),
                Field("needed", "integer", "The number of voters that a quorum needs."),
                Field("voters", "integer", "The number of voters in the cluster."),
            ),
        ),
        Field(
            "rpo_now",
            "object?",
            "How many seconds of writes a restore of the newest backup, or of the newest moment of the change log, "
            "would lose now. etcd records no times, so Quorate gives two bounds.",
            fields=(
                Field("least_s", "number", "The restore loses at least this time span."),
                Field("most_s", "number", "The restore loses at most this time span."),
            ),
        ),
        Field(
            "change_log",
            "object?",
            "What the daemon on this machine has reported about the change log, or else what the store shows. It is "
            "null without `backup.continuous`. A field is null if it is unknown.",
            fields=(
                Field("behind_s", "number?", "The store has every write that is older than this, heartbeats aside."),
                Field("stored_revision", "integer?", "The newest revision in the store."),
                Field("spooled_bytes", "integer?", "The size of the segments that wait on the state disk."),
                Field("reported_s", "number?", "The time since the daemon reported."),
            ),
        ),
        Field(
            "restore_proof",
            "object?",
            "The last proof that a backup can be restored. It is null if there is none and the inventory asks for "
            "none.",
            fields=(
                Field("at", "string?", "The time of that proof."),
                Field("age_s", "integer?", "The age of that proof."),
                Field("objective_s", "number?", "The greatest age that the inventory allows."),
            ),
        ),
    ),
)

BACKUP_SUMMARY = JsonObject(
    "A backup in an overview",
    fields=(
        SNAPSHOT,
        REVISION,
        SIZE_BYTES,
        Field("outcome", "string", "How the backup ended, such as `verified`."),
        Field("age_s", "integer", "The time since it was taken."),
    ),
)

APPROVAL = JsonObject(
    "An approval",
    fields=(
        Field("digest", "string", "The digest of the plan to approve."),
        Field("until", "string", "The time at which the wait ends."),
        Field("people", "integer", "The number of people who have to approve."),
        Field("approved_by", "list", "The names of those who have approved."),
        Field("approvers", "list", "The names of those who are asked to approve."),
        Field("signed", "boolean", "True if an approval needs a signature by an SSH key."),
        Field("reason", "string?", "The reason that the requester has given."),
        Field("command", "string", "The command that approves the plan."),
    ),
)

RUNNING_OPERATION = JsonObject(
    "A running operation",
    fields=(
        Field(
            "waits_for",
            "string?",
            "What the operation needs from a person: an `approval`, or a `choice` because it is held. It is null if "
            "it needs nothing.",
        ),
        Field("approval", "object?", "The [approval](#an-approval) for which it waits.", holds=APPROVAL),
        Field(
            "attempts",
            "list",
            "One object for each step that runs now on a host.",
            fields=(
                Field("step", "string", "The id of the step."),
                Field("host", "string", "The node or store on which it works."),
                Field("attempt", "integer", "The number of the present attempt."),
                Field("last_error", "string?", "Why the previous attempt failed."),
                Field("next_attempt", "string?", "The time at which the next attempt begins."),
            ),
        ),
    ),
)

MOMENT = JsonObject(
    "A moment",
    fields=(
        Field("revision", "integer", "The revision of etcd."),
        Field("backup", "string", "The backup from which the changes lead to this revision."),
        Field("chain", "string", "The chain of the change log. It may be empty if the moment is the backup itself."),
        Field(
            "chain_hash",
            "string",
            "The hash of all changes of the chain up to this revision. It may be empty in the same case.",
        ),
        Field("not_before", "string", "The revision was written after this time, by the daemon's clock."),
        Field("not_after", "string", "The revision was written before this time."),
    ),
)

PLAN = JsonObject(
    "A plan",
    fields=(
        CLUSTER,
        Field("cluster_id", "string", "The id that its members report. It is empty if no member answers."),
        Field(
            "digest",
            "string",
            "The hash of what you approve. The same request on an unchanged cluster has the same digest.",
        ),
        Field("snapshot", "string", "The backup that the operation uses. For a snapshot file, it is its path."),
        Field("revision", "integer", "The revision of the data that is restored."),
        Field(
            "moment",
            "object?",
            "The [moment](#a-moment) that is restored, with `--at` or `--revision`.",
            holds=MOMENT,
        ),
        Field("from_member", "string?", "The member whose data is restored instead of a backup."),
        Field("from_kept", "string?", "The operation whose kept data is restored."),
        Field("seen", "list", "Sentences about the present state of the nodes."),
        Field("refusals", "list", "The [gates](#a-gate) that refuse the plan.", holds=GATE),
        Field("overrides", "list", "The ids that you gave with `--override-gate`."),
        Field("overridden", "list", "The [gates](#a-gate) that would refuse without your override.", holds=GATE),
        Field("powered_off", "list", "The nodes that you declared switched off, each as `NODE=EVIDENCE`."),
        Field("without", "list", "The lost members that the restore removes and blocks."),
        Field("losses", "list", "Sentences that say what will be lost."),
        Field("scans", "list", "Sentences that say why the operation makes members scan their data."),
        Field(
            "steps",
            "list",
            "The steps in their order.",
            fields=(
                Field("id", "string", "The id of the step."),
                Field("title", "string", "What the step does."),
                Field("hosts", "list", "The nodes on which it runs."),
                Field(
                    "expected_s", "number", "Its [estimated time](docs/reference/distance.md#estimates-and-progress)."
                ),
                Field(
                    "point_of_no_return",
                    "boolean",
                    "The first step for which this is true is the point of no return: from there on, a failure "
                    "holds the operation instead of undoing it. It can also be true for later steps.",
                ),
            ),
        ),
        Field("ways", "list", "The [ways to recover](#a-way-to-recover), with the smallest loss first.", holds=WAY),
        Field(
            "hosts",
            "list",
            "One object for each node that takes part.",
            fields=(
                Field("member", "string", "The name of its member."),
                HOST,
                Field("data_dir", "string", "The data directory of etcd on it."),
                Field(
                    "copied",
                    "list",
                    "The programs that are not on the node, and that Quorate copies out of a container image.",
                ),
                Field("image", "string?", "The image from which they are copied."),
                Field(
                    "pushed",
                    "string?",
                    "The SHA-256 of the restore tool that Quorate sends to the node, if it sends one.",
                ),
                Field("pushed_etcd", "string?", "The same for an etcd, which reads stopped data or joins."),
            ),
        ),
        Field("people", "integer", "The number of people who have to approve."),
        Field("approvers", "list", "The names of those who may approve."),
        Field(
            "bump",
            "integer",
            "The number that a restore adds to the revision, so that clients never see the revision fall.",
        ),
        Field(
            "mark",
            "integer",
            "If `bump` is 0, Quorate writes to the restored cluster until its revision is above this number.",
        ),
        Field(
            "changes",
            "list",
            "Sentences that say what the operation changes, or for a restore what has changed since the backup. "
            "Only `--dry-run` gives this field.",
        ),
        Field(
            "quorum",
            "list",
            "Sentences about the votes before and after each step. `quorate plan restore` does not have this field.",
        ),
        Field(
            "afterwards",
            "list",
            "Sentences about what is left for you to do. `quorate plan restore` does not have this field.",
        ),
    ),
)

CHANGE_RESULT = JsonObject(
    "The result of a change",
    introduction="Every operation that changes nodes ends with these fields.",
    fields=(
        Field("operation", "string?", "The id of the operation. It is null if nothing was started."),
        Field("outcome", "string?", "The command's word for success, or `planned`, `refused`, `undone` or `held`."),
        Field("duration_s", "number?", "The time that the operation took."),
        Field(
            "steps",
            "list",
            "One object for each step on each host.",
            fields=(
                Field("id", "string", "The id of the step."),
                Field("host", "string", "The node on which the step ran."),
                Field("state", "string", "One of `pending`, `running`, `done`, `failed` or `skipped`."),
                Field("started", "number?", "The start of the step, in seconds since 1970."),
                Field("duration_s", "number?", "The time that the step took."),
                Field(
                    "attempt",
                    "integer?",
                    "The number of the present attempt. This field and the next two appear only while the operation "
                    "is open.",
                ),
                Field("last_error", "string?", "Why the previous attempt failed."),
                Field("next_attempt", "string?", "The time at which the next attempt begins."),
            ),
        ),
        Field("findings", "list", "One sentence for each thing that is left for you to do."),
        Field(
            "decisions",
            "list",
            "One sentence for each decision of a person, such as an approval or a rollback, with the name.",
        ),
        Field("approved_at", "number?", "The moment at which enough people had approved, in seconds since 1970."),
        Field("where", "list", "Sentences that say where the data of each node is now."),
        Field(
            "worse",
            "list",
            "What is worse than before the operation, although the plan did not announce it. "
            "[Before and after](docs/reference/results.md#json) describes the objects.",
        ),
        Field(
            "starting",
            "list",
            "What ran before the operation and had not started again at its end. The objects are the same as in "
            "`worse`.",
        ),
        Field("not_compared", "list", "Sentences that say what Quorate could not compare, and why."),
        Field(
            "refusals",
            "list",
            "The [gates](#a-gate) that refuse. The field appears only if the outcome is `refused`.",
            holds=GATE,
        ),
        Field(
            "plan",
            "object",
            "The [plan](#a-plan). The field appears only with `--dry-run`, when the outcome is `planned`.",
            holds=PLAN,
        ),
        Field("error", "object?", "The reason why the operation did not succeed."),
    ),
)

SCHEDULED_RUN = JsonObject(
    "A scheduled run",
    fields=(
        Field("at", "string", "The time of the run."),
        Field("outcome", "string", "How the run ended, or `running`."),
        Field("operation", "string?", "The id of its operation. It is null if none was started."),
        Field("snapshot", "string?", "The backup that it has made."),
        Field("reason", "string?", "Why the run was skipped or has failed."),
        Field("findings", "list", "The findings of its operation, as sentences."),
    ),
)

PROOF = JsonObject(
    "A proof",
    fields=(
        Field("outcome", "string", "`proved`, `degraded` if the proof has findings, or `unsound`."),
        Field("snapshot", "string", "The backup that was restored. It is empty if no proof was due."),
        Field("restored_bytes", "integer", "The size of the data that was restored in the sandbox."),
        DURATION_S,
        Field(
            "facts",
            "object",
            "What the proof has observed, as texts by name. `namespaces` and `secrets` count the objects of the "
            "backup, and `moment_namespaces` and `moment_secrets` those of the moment.",
        ),
        Field("times", "object", "For each step, when it was done."),
        Field(
            "unserved",
            "string?",
            "Why no API server in the sandbox could serve the restored data. It is empty if one did, and null if "
            "none was asked for.",
        ),
    ),
)

LAST_DRILL = JsonObject(
    "The last drill",
    fields=(
        CLUSTER,
        SCENARIO,
        Field("operation", "string?", "The id of the last drill."),
        Field("outcome", "string?", "The verdict of the last drill."),
        Field("held_at", "string?", "The time of the last drill."),
        Field("within_s", "number?", "The longest time between two drills that the inventory allows."),
        Field("due", "string?", "Why the drill is due. It is null if it is not due."),
    ),
)

SECTIONS = (
    FINDING,
    WAY,
    GATE,
    CLUSTER_STATE,
    BACKUP_SUMMARY,
    RUNNING_OPERATION,
    APPROVAL,
    CHANGE_RESULT,
    MOMENT,
    PLAN,
    SCHEDULED_RUN,
    PROOF,
    LAST_DRILL,
)
