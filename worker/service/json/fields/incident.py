"""The JSON fields of the commands for an incident."""

from worker.service.json.fields.declaration import Field, JsonObject
from worker.service.json.fields.shared import CHANGE_RESULT, MOMENT, PLAN
from worker.service.json.fields.standard import AUTHOR, CLUSTER, OPERATION

PAGE = JsonObject(
    "quorate page",
    fields=(
        Field("page", "string", "The name that you have asked for."),
        Field("text", "string", "The text of that page, in Markdown."),
        Field("pages", "list", "The names of all pages. This field and the next three appear if you give no name."),
        Field("gates", "list", "The ids of the gates that have an explanation."),
        Field("findings", "list", "The ids of the findings that have an explanation."),
        Field("checks", "list", "The ids of the checks of `doctor` that have an explanation."),
    ),
)

CHANGES = JsonObject(
    "quorate changes",
    fields=(
        Field("cluster", "string?", "The name of the cluster."),
        Field("log_since", "string?", "The time at which the change log in the store begins."),
        Field("log_until", "string?", "The time of its newest write."),
        Field(
            "bursts",
            "list?",
            "One object for each [burst](runbooks/guides/mistakes.md#bursts), the oldest first.",
            fields=(
                Field("action", "string", "One of `written`, `deleted` or `namespace-deleted`."),
                Field("namespace", "string?", "The namespace of the objects."),
                Field(
                    "prefix",
                    "string?",
                    "The first directory of the keys; empty if they have none in common. It is null for a burst of "
                    "Kubernetes' objects.",
                ),
                Field(
                    "first_revision",
                    "integer",
                    "The revision of the first change. The revision before it has none of the burst.",
                ),
                Field("last_revision", "integer", "The revision of the last change."),
                Field("not_before", "string", "The earliest possible time of the first change."),
                Field("began_at", "string", "The time at which the daemon received the first change."),
                Field("ended_at", "string", "The time at which it received the last change."),
                Field("finished", "boolean", "False if the log does not show the end of a namespace's deletion."),
                Field("keys", "integer", "The number of different keys or objects."),
                Field(
                    "counts",
                    "list",
                    "That number, by resource or by prefix.",
                    fields=(
                        Field(
                            "group",
                            "string",
                            "A resource such as `deployments`, or the first two directories of a key.",
                        ),
                        Field("keys", "integer", "The number of keys in that group."),
                    ),
                ),
                Field("names", "list", "The names of the first five keys or objects."),
                Field(
                    "all_names",
                    "list",
                    "The names of all of them. An object of another namespace ends with `in NAMESPACE`.",
                ),
                Field("next", "string?", "The command that undoes the burst."),
                Field(
                    "author",
                    "string",
                    "`person` if a person has made any part of it, else `quorate` or `controller`.",
                ),
                Field(
                    "entries",
                    "list",
                    "Its rows in the list for people.",
                    fields=(
                        Field("id", "integer", "The revision that `undelete --deletion` or `revert --change` takes."),
                        AUTHOR,
                        Field("managers", "list", "The field managers, as far as they are known."),
                        Field("changed", "list", "The names of what was changed."),
                        Field("created", "list", "The names of what was created."),
                    ),
                ),
            ),
        ),
        Field(
            "versions",
            "list?",
            "If you name an object or key, one object for each of its versions; `bursts` is then empty.",
            fields=(
                Field("key", "string", "Its key in etcd."),
                Field("action", "string", "One of `created`, `changed` or `deleted`."),
                Field("revision", "integer", "The revision of the write."),
                Field("at", "string", "The time at which the daemon received it."),
                AUTHOR,
            ),
        ),
        Field(
            "gaps",
            "list?",
            "One object for each time whose writes are unknown.",
            fields=(
                Field("after_revision", "integer", "The last revision before the gap."),
                Field("since", "string", "The time at which the gap begins."),
                Field("until", "string?", "The time at which it ends. It is null if the log does not go on."),
                Field("reason", "string", "Why the writes are unknown."),
                Field("damaged", "boolean", "True if the store has the segment, but it cannot be used."),
            ),
        ),
    ),
)

PLAN_RESTORE = JsonObject(
    "quorate plan restore",
    introduction="The object is [a plan](#a-plan).",
    includes=(PLAN,),
)

PLAN_REPLACE_MEMBER = JsonObject(
    "quorate plan replace-member",
    introduction="The object is [a plan](#a-plan) with one more field.",
    includes=(PLAN,),
    fields=(Field("member", "string", "The member that would be replaced."),),
)

RESTORE = JsonObject(
    "quorate restore",
    introduction=(
        "The object has [the result of a change](#the-result-of-a-change) and these fields. The outcome of a "
        "success is `restored`."
    ),
    includes=(CHANGE_RESULT,),
    fields=(
        Field(
            "snapshot",
            "string",
            "The backup that was restored. For a snapshot file, it is the id of its import. If a member has served "
            "first with its own data, it is `CLUSTER/member:NAME`, which names no backup.",
        ),
        Field("revision", "integer", "The revision of the restored data."),
        Field(
            "moment",
            "object",
            "The [moment](#a-moment) that was restored. The field is present only with `--at` or `--revision`.",
            holds=MOMENT,
        ),
        Field(
            "served_revision",
            "integer?",
            "The revision that the cluster serves after the restore. It is higher, so that clients never see the "
            "revision fall.",
        ),
        Field("cluster_id", "string", "The id of the cluster after the restore."),
        Field(
            "previous_cluster_id",
            "string",
            "The id of the cluster before the restore. If that id was unknown, this is the cluster id of the "
            "snapshot, or `0` for a snapshot file, which has none.",
        ),
        Field(
            "previous_id_from_snapshot", "boolean", "True if `previous_cluster_id` is the cluster id of the snapshot."
        ),
        Field(
            "next",
            "string",
            "The command that is left to run, such as a new backup, or `replace-member` after a skipped join. The "
            "field is absent if there is none.",
        ),
        Field(
            "outage_s",
            "number?",
            "The time from the first stop of an etcd to the first write that a majority accepted. It is null if the "
            "cluster had no quorum before.",
        ),
        Field(
            "api_outage_s",
            "number?",
            "The time from the first stop of an API server to Quorate's first write through one. Quorate writes "
            "only when the controllers have started too, so clients can see a shorter outage.",
        ),
        Field(
            "differences",
            "list?",
            "How the restored keys differ from those just before the restore, with one object for each kind. It is "
            "null if they were not compared.",
            fields=(
                Field("kind", "string", "The kind of Kubernetes object, or the first part of the key."),
                Field("gone", "integer", "The number of keys that the restore has removed."),
                Field("back", "integer", "The number of deleted keys that the restore has brought back."),
                Field("older", "integer", "The number of keys that have an older value now."),
                Field(
                    "names",
                    "list",
                    "Some of these keys. The first character is `-` for gone, `+` for back, and `<` for older.",
                ),
            ),
        ),
        Field("undiffered", "string", "Why the keys could not be compared. It is empty if they were compared."),
        Field(
            "compared_revision",
            "integer",
            "The revision of the former data with which the keys were compared. It is 0 if that is unknown.",
        ),
        Field(
            "client_outage_s",
            "number?",
            "The time from the first stop of an etcd until all members admitted clients. It is null if the cluster "
            "had no quorum before.",
        ),
        Field(
            "loss",
            "object?",
            "[What the restore has lost](docs/reference/results.md#what-a-restore-loses). It is null if that is "
            "unknown.",
            fields=(
                Field("least_s", "number", "The lower bound of the time."),
                Field("most_s", "number", "The upper bound of the time."),
                Field("revisions", "integer", "At least this number of revisions is lost."),
            ),
        ),
    ),
)

MEMBER_CHANGE = JsonObject(
    "quorate replace-member, start-member, update-member, lay",
    introduction=(
        "The object has [the result of a change](#the-result-of-a-change) and these fields. The outcome of a "
        "success is `replaced`, `started`, `updated` or `laid`."
    ),
    includes=(CHANGE_RESULT,),
    fields=(
        Field("member", "string", "The member that the operation has changed."),
        Field("snapshot", "string", "The backup from whose bundle the files came. Only `lay` has this field."),
    ),
)

UNDELETE = JsonObject(
    "quorate undelete",
    introduction=(
        "The object has [the result of a change](#the-result-of-a-change) and these fields. The outcome is "
        "`undeleted` after a success, `incomplete` if something is not back, and `unchanged` if there was nothing "
        "to create. `duration_s` includes the plan, but no wait for a person. The name of an object has the fields "
        "`api_version`, `kind`, `namespace` and `name`."
    ),
    includes=(CHANGE_RESULT,),
    fields=(
        Field("snapshot", "string?", "The backup from which the objects were read."),
        Field(
            "revision",
            "integer?",
            "The revision at which they were read. With a change log, it may be later than that of the backup.",
        ),
        Field("namespace", "string?", "The namespace. It is empty with `--cluster-scoped`."),
        Field("created", "list?", "The names of the objects that were created."),
        Field("bound", "list?", "One object for each `claim` that gets its `volume` again."),
        Field("existing", "list?", "The names of the objects that exist and were not changed."),
        Field(
            "replaced",
            "list?",
            "Those of `existing` that were deleted, and that somebody else, such as a controller, created before "
            "Quorate could.",
        ),
        Field(
            "lost",
            "list?",
            "One object with `subject` and `reason` for everything that cannot come back. If the subject is also in "
            "`created`, only a part of it is lost, such as an address. `fields` names what differs in an object "
            "that exists, and `next` is the command that mends it, or is empty.",
        ),
        Field("failed", "list?", "The same for each object that the cluster has rejected."),
        Field("left_out", "list?", "The same for what need not be created."),
        Field("keys", "list?", "The keys that were written, with `--prefix`."),
        Field(
            "plan",
            "object",
            "After `--dry-run`, the plan also has `snapshot`, `revision`, `namespace`, `existing`, `lost`, "
            "`left_out` and these fields.",
            fields=(
                Field("creates", "list", "What `created` would be."),
                Field("binds", "list", "What `bound` would be."),
                Field("keys", "list", "The keys that would be written."),
                Field(
                    "completes",
                    "list",
                    "The objects that exist and get their owners again, as after an interrupted undelete.",
                ),
                Field("is_exact", "boolean", "True if the undelete takes the exact way."),
                Field("through_api", "list", "What the exact way creates through the API."),
                Field("effects", "list", "What the objects set off."),
                Field("blockers", "list", "What the deletion waits for."),
            ),
        ),
    ),
)

REVERT = JsonObject(
    "quorate revert",
    introduction=(
        "The object has [the result of a change](#the-result-of-a-change) and these fields. The outcome is "
        "`reverted` after a success, `incomplete` if something is left alone, and `unchanged` if there was nothing "
        "to write. After `--dry-run`, `plan` has these fields."
    ),
    includes=(CHANGE_RESULT,),
    fields=(
        Field(
            "items",
            "list?",
            "One object for each reverted object or key, with its `key` in etcd, the `revision` of its version, and "
            "the names of the changed `fields`.",
        ),
        Field("left_alone", "list?", "One object with `subject` and `reason` for each that is not reverted."),
        Field(
            "kept",
            "list?",
            "The same for the `fields` of an autoscaler, and for what the same action has created; `next` deletes "
            "that.",
        ),
    ),
)

FREEZE = JsonObject(
    "quorate freeze, thaw",
    introduction=(
        "The object is [the result of a change](#the-result-of-a-change). The outcome of a success is `frozen` or "
        "`thawed`."
    ),
    includes=(CHANGE_RESULT,),
)

DEFRAG = JsonObject(
    "quorate defrag",
    fields=(
        OPERATION,
        CLUSTER,
        Field("outcome", "string", "`defragmented`, or `planned` after `--dry-run`."),
        Field("revision", "integer", "The revision up to which the history was compacted."),
        Field(
            "members",
            "list",
            "One object for each `member`, with the size of its database as `before_bytes` and `after_bytes`.",
        ),
        Field("disarmed", "list", "The members whose alarm NOSPACE was disarmed."),
        Field("findings", "list", "Sentences about members that did not answer or are still nearly full."),
        Field(
            "plan",
            "object",
            "The members in the order of the work, each with `db_bytes` and `db_in_use_bytes`. The field appears "
            "only with `--dry-run`.",
        ),
    ),
)

SECTIONS = (
    PAGE,
    CHANGES,
    PLAN_RESTORE,
    PLAN_REPLACE_MEMBER,
    RESTORE,
    MEMBER_CHANGE,
    UNDELETE,
    REVERT,
    FREEZE,
    DEFRAG,
)
