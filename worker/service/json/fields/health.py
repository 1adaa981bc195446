"""The JSON fields of the commands that show the health of clusters."""

from worker.service.json.fields.declaration import Field, JsonObject
from worker.service.json.fields.shared import BACKUP_SUMMARY, CLUSTER_STATE, FINDING, RUNNING_OPERATION

STATUS = JsonObject(
    "quorate status",
    introduction="`quorate` without a command prints the same object.",
    fields=(
        Field("daemon", "boolean", "True if the daemon runs on this machine, or if the Temporal server answers."),
        Field(
            "fresh",
            "boolean",
            "True if the nodes were asked for this answer, and false if it is what the daemon knows.",
        ),
        Field(
            "clusters",
            "list",
            "One object for each cluster that the filters select, sorted by name. It has "
            "[the state of a cluster](#the-state-of-a-cluster) and the following fields.",
            holds=CLUSTER_STATE,
            fields=(
                Field(
                    "newest_backup",
                    "object?",
                    "The newest [backup](#a-backup-in-an-overview) that counts.",
                    holds=BACKUP_SUMMARY,
                ),
                Field(
                    "backup_has_other_id",
                    "boolean",
                    "True if that backup has a different cluster id from the members, as after a restore by hand. "
                    "It may then be from a different cluster.",
                ),
                Field("drills", "list", "The last drill of each scenario, and when the next one is due."),
                Field("running", "string?", "The operation that runs on the cluster now."),
                Field(
                    "now",
                    "object?",
                    "What that [running operation](#a-running-operation) waits for.",
                    holds=RUNNING_OPERATION,
                ),
                Field("findings", "list", "The [findings](#a-finding) about the cluster.", holds=FINDING),
            ),
        ),
        Field(
            "findings", "list", "The [findings](#a-finding) about the machine on which Quorate runs.", holds=FINDING
        ),
    ),
)

CONSOLE = JsonObject(
    "quorate console",
    fields=(
        Field("url", "string", "The link. Keep it secret until it has expired."),
        Field("name", "string", "The person whom the link logs in or invites."),
        Field("expires_at", "string", "The time at which the link stops working."),
    ),
)

INSPECT = JsonObject(
    "quorate inspect",
    introduction="The object has [the state of a cluster](#the-state-of-a-cluster) and these fields.",
    includes=(CLUSTER_STATE,),
    fields=(
        Field("cluster_id", "string", "The id that the members report."),
        Field(
            "cluster_ids",
            "list",
            "Every cluster id that a member reports. If there are several, the members belong to different clusters.",
        ),
        Field(
            "versions",
            "object",
            "The versions that run now.",
            fields=(
                Field("etcd", "object", "The version of each member, by its name."),
                Field("kubernetes", "object", "The version of each API server, by its URL."),
            ),
        ),
        Field(
            "kubernetes_nodes",
            "integer?",
            "The number of Kubernetes nodes, above 4 MiB as of the newest backup. It is null if that is unknown.",
        ),
        Field(
            "members",
            "list",
            "One object for each member. A member that does not answer lacks the fields that etcd reports.",
            fields=(
                Field("name", "string", "The name of the member."),
                Field("healthy", "boolean", "True if a linearizable read through this member succeeded."),
                Field("error", "string", "Why the member does not answer or serves no reads."),
                Field("role", "string", "One of `leader`, `follower`, `learner` or `no leader`."),
                Field("behind", "integer", "The number of revisions by which it is behind."),
                Field("cluster_id", "string", "The id of the cluster that it belongs to."),
                Field("member_id", "string", "Its own id in that cluster."),
                Field("leader", "string", "The id of the leader that it follows. It is empty if it knows none."),
                Field("learner", "boolean", "True if it has no vote yet."),
                Field("version", "string", "Its version of etcd."),
                Field("storage_version", "string", "The version of its files. etcd reports this from 3.6 on."),
                Field("shares_address", "boolean", "True if the answer came from one address of all members."),
                Field(
                    "downgrade_target",
                    "string",
                    "The version at which a downgrade holds the cluster, if one is enabled.",
                ),
                Field("revision", "integer", "The newest revision that it has."),
                Field("raft_term", "integer", "Its Raft term, which rises with each election."),
                Field("raft_index", "integer", "The index of its last committed Raft entry."),
                Field("raft_applied", "integer", "The index of the last Raft entry that it has applied."),
                Field("db_bytes", "integer", "The size of its database file."),
                Field(
                    "db_in_use_bytes",
                    "integer",
                    "The part of that file that holds data. A defragmentation frees the rest.",
                ),
                Field(
                    "quota_bytes",
                    "integer",
                    "The size at which etcd refuses writes. It is 0 if etcd does not report it, as before 3.6.",
                ),
                Field(
                    "alarms",
                    "list",
                    "The alarms of the cluster. Each is a pair of a member id and `NOSPACE` or `CORRUPT`.",
                ),
                Field("errors", "list", "The errors that etcd reports in its status."),
                Field("members", "list", "The member list as this member knows it."),
                Field("fsync_p99_s", "number?", "The 99th percentile of the time to sync its log to the disk."),
                Field("commit_p99_s", "number?", "The 99th percentile of the time to commit to its database."),
                Field("peer_p99_s", "number?", "The 99th percentile of the round trip to other members."),
                Field(
                    "node",
                    "object",
                    "What SSH shows. `reachable` says whether the node answers, and `error` why not. `claim` names "
                    "the operation that has claimed the node, and `units` has the state of each process.",
                ),
                Field(
                    "machine",
                    "object?",
                    "The resources of the node: `cpus`, `memory_bytes` and `disk_free_bytes`. `certificate` has the "
                    "`path` and the `days_left` of the certificate that expires first.",
                ),
            ),
        ),
        Field(
            "backups",
            "list",
            "The newest [backups](#a-backup-in-an-overview), with the newest first.",
            holds=BACKUP_SUMMARY,
        ),
        Field("older_backups", "integer", "The number of older backups that are not in that list."),
        Field("store_error", "string?", "Why the store could not be read."),
        Field("findings", "list", "The [findings](#a-finding) about the cluster.", holds=FINDING),
        Field(
            "advice",
            "list",
            "[Findings](#a-finding) of the level `NOTE`. They do not change the exit code.",
            holds=FINDING,
        ),
    ),
)

DOCTOR = JsonObject(
    "quorate doctor",
    fields=(
        Field("ok", "boolean", "True if no check fails."),
        Field(
            "checks",
            "list",
            "One object for each check.",
            fields=(
                Field("id", "string", "A fixed name for the kind of check."),
                Field("about", "string", "What was checked, such as a node, a store or a file."),
                Field("ok", "boolean", "False if the check fails."),
                Field("said", "string", "What the check has found, as a sentence for a person."),
                Field("next", "string", "The command or the edit that solves the problem."),
                Field("unreachable", "boolean", "True if the check fails because something does not answer."),
                Field(
                    "note", "boolean", "True if the check passes but shows a risk, such as a protection that is off."
                ),
                Field(
                    "warning",
                    "boolean",
                    "True if the check passes, but you should act on it. `note` is then true too.",
                ),
                Field(
                    "add",
                    "list",
                    "The lines to add to the inventory. Each object has the `line`, and the place that it belongs "
                    "`under`.",
                ),
            ),
        ),
    ),
)

SECTIONS = (STATUS, CONSOLE, INSPECT, DOCTOR)
