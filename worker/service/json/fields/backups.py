"""The JSON fields of the commands that take and handle backups."""

from worker.service.json.fields.declaration import Field, JsonObject
from worker.service.json.fields.shared import MOMENT, PROOF
from worker.service.json.fields.standard import (
    CLUSTER,
    CREATED_AT,
    DURATION_S,
    FINDINGS,
    NOTES,
    OPERATION,
    REVISION,
    SHA256,
    SIZE_BYTES,
    SNAPSHOT,
    STORED_BYTES,
)

BACKUP = JsonObject(
    "quorate backup",
    fields=(
        OPERATION,
        Field(
            "outcome",
            "string",
            "`verified` if all is well. A `degraded` backup counts but has findings. A `suspect` backup shows that "
            "the cluster has shrunk or fallen back, and does not count.",
        ),
        SNAPSHOT,
        Field("member", "string", "The member that sent the snapshot."),
        REVISION,
        SIZE_BYTES,
        SHA256,
        Field("key", "string", "The name of the object in the store."),
        STORED_BYTES,
        Field("stored_sha256", "string", "The SHA-256 of that object."),
        DURATION_S,
        Field("findings", "list", "Sentences that say why the backup is degraded or suspect."),
        NOTES,
    ),
)

SNAPSHOTS_LS = JsonObject(
    "quorate snapshots ls",
    fields=(
        Field(
            "snapshots",
            "list",
            "One object for each backup, with the newest first.",
            fields=(
                SNAPSHOT,
                CREATED_AT,
                Field("outcome", "string", "How the backup ended, as in `quorate backup`."),
                REVISION,
                Field("cluster_id", "string", "The id of the cluster from which it was taken."),
                Field("etcd_version", "string", "The version of the member that sent it."),
                SIZE_BYTES,
                SHA256,
                STORED_BYTES,
                Field("verified_at", "string?", "The last time at which it was fetched and verified again."),
                Field("restored_at", "string?", "The last time at which a restore proved it."),
                Field("quarantined_at", "string?", "The time at which it was found to be damaged."),
                Field("bundle_damaged", "boolean", "True if its bundle is missing, or was found to be damaged."),
                Field("protected", "boolean", "True if the retention may not remove it."),
                Field(
                    "doubted",
                    "string?",
                    "Why Quorate does not trust this backup: no trusted key has signed it, or it is quarantined. It "
                    "is null if there is no such reason.",
                ),
                Field("missing_in", "list", "The stores to which the daemon has not delivered it completely yet."),
            ),
        ),
        Field(
            "damaged",
            "object",
            "Manifests and marks that are invalid. Each key is the name of an object in the store, and its value is "
            "the reason.",
        ),
        Field(
            "archived",
            "object",
            "Objects that the store has moved to an archive and that cannot be read now, in the same form.",
        ),
        Field(
            "compared_at", "object", "For each cluster, the time at which the list was last compared with the store."
        ),
        Field(
            "undelivered",
            "list",
            "What the daemon of this machine has not delivered yet, for each store that lacks something.",
            fields=(
                Field("cluster", "string", "The name of the cluster."),
                Field("store", "string", "The name of the store."),
                Field("snapshots", "list", "The ids of the backups that it lacks in whole or in part."),
                Field("log_after_revision", "integer?", "The revision after which its change log is incomplete."),
                Field("error", "string", "Why the last delivery has failed."),
            ),
        ),
        Field("unread_stores", "object", "For each store that cannot be read while another one can, the reason."),
    ),
)

SNAPSHOTS_SHOW = JsonObject(
    "quorate snapshots show",
    introduction=(
        "The object is the manifest of the backup. [Formats](docs/reference/formats.md#the-store) describes it."
    ),
)

SNAPSHOTS_PULL = JsonObject(
    "quorate snapshots pull",
    fields=(
        SNAPSHOT,
        Field("ok", "boolean", "True if the backup is undamaged."),
        REVISION,
        SIZE_BYTES,
        SHA256,
        Field(
            "moment",
            "object",
            "The [moment](#a-moment), only with `--at` or `--revision`. `revision`, `size_bytes` and `sha256` then "
            "describe its snapshot.",
            holds=MOMENT,
        ),
        Field("encrypted", "boolean", "True if the backup is encrypted in the store."),
        Field("file", "string?", "The file into which the snapshot was written."),
        Field("bundle", "string?", "The file into which the bundle was written."),
        Field(
            "by_hand",
            "object",
            "The restore of the file, only for a cluster without SSH. `restore_by_member` has the command of each "
            "member, and `swap` the one that follows it. It also has `served_revision` and `notes`.",
        ),
        Field("operation", "string", "The id under which the check is recorded. Only `verify` has this field."),
        Field("cluster", "string", "The name of the cluster. Only `verify` has this field."),
    ),
)

SNAPSHOTS_VERIFY = JsonObject(
    "quorate snapshots verify",
    introduction=(
        "If you name one backup or a moment, the object has "
        "[the fields of `snapshots pull`](#quorate-snapshots-pull). If you name a cluster, it has these fields. "
        "With `--restore`, it has [the fields of a proof](#a-proof) instead of the three about verified backups."
    ),
    includes=(SNAPSHOTS_PULL, PROOF),
    fields=(
        OPERATION,
        Field(
            "outcome",
            "string",
            "`sound`, `unsound` if something is damaged, or `degraded` if something could not be checked.",
        ),
        Field("verified", "list", "The ids of the backups that were verified in this run."),
        Field("verified_bytes", "integer", "The total size of those backups."),
        Field(
            "log_proved", "list", "The ids of the backups that have proved the change log before them in this run."
        ),
        Field("quarantined", "list", "The ids of the backups that were found damaged."),
        Field("newest", "string", "The newest backup that counts after this run."),
        FINDINGS,
        NOTES,
    ),
)

SNAPSHOTS_PRUNE = JsonObject(
    "quorate snapshots prune",
    fields=(
        Field(
            "backups",
            "list",
            "What the retention decides about each backup. The field is there without `--confirm`.",
            fields=(
                SNAPSHOT,
                CREATED_AT,
                STORED_BYTES,
                Field("remove", "boolean", "True if the retention removes it."),
                Field("reasons", "list", "The reasons why it stays."),
            ),
        ),
        Field(
            "found",
            "list",
            "Directories in the store that hold no complete backup, such as the remains of a failed upload. The "
            "field is there without `--confirm`.",
            fields=(
                Field("directory", "string", "The name of the directory."),
                Field("size_bytes", "integer", "The size of its contents."),
                Field("remove", "boolean", "True if it can be removed."),
                Field("reason", "string", "The reason why it stays."),
            ),
        ),
        Field(
            "operation",
            "string?",
            "The id of the operation. Without `--confirm`, this field and the following ones are null.",
        ),
        Field("outcome", "string?", "`pruned`, or `incomplete` if there are findings."),
        Field("removed", "list?", "The ids of the backups that were removed."),
        Field("strays", "list?", "The directories without a complete backup that were removed."),
        Field("freed_bytes", "integer?", "The space that was freed in the store."),
        Field("kept", "integer?", "The number of backups that stay."),
    ),
)

SNAPSHOTS_PROTECT = JsonObject(
    "quorate snapshots protect, unprotect",
    fields=(
        OPERATION,
        CLUSTER,
        SNAPSHOT,
        Field("protected", "boolean", "True if the backup is protected now."),
        Field("reason", "string", "The reason that you have given."),
    ),
)

FETCH_ETCD = JsonObject(
    "quorate fetch-etcd",
    fields=(
        OPERATION,
        CLUSTER,
        Field("archives", "list", "Each archive with its `source`, `sha256` and `architecture`."),
        Field("programs", "string", "The directory that has received the programs, if any."),
        Field("findings", "list", "Each place that has not received them, with the reason."),
    ),
)

SNAPSHOTS_IMPORT = JsonObject(
    "quorate snapshots import",
    introduction="The object has [the fields of `quorate backup`](#quorate-backup). Its `member` is `imported`.",
    includes=(BACKUP,),
)

SNAPSHOTS_EXTRACT = JsonObject(
    "quorate snapshots extract",
    fields=(
        OPERATION,
        CLUSTER,
        Field("outcome", "string", "The word `extracted`."),
        SNAPSHOT,
        Field(
            "moment", "object?", "The [moment](#a-moment) that was read, with `--at` or `--revision`.", holds=MOMENT
        ),
        Field("namespace", "string", "The namespace that was extracted."),
        Field("directory", "string", "The directory that holds the files."),
        Field("files", "list", "The names of the files that were written."),
        Field("objects", "object", "The number of objects of each kind."),
        Field("secrets", "list", "The names of the Secrets that are now in those files."),
        Field(
            "changed",
            "list",
            "Objects that do not come back exactly as they were. Each has its `kind`, its `name` and the `reason`.",
        ),
        Field("left_out", "list", "Objects that were not written, in the same form."),
        Field("findings", "list", "Sentences that say what could not be read or cleaned up."),
        Field(
            "first",
            "list",
            "The commands to run before `next`, in their order. Each ends with a comment that says why or when.",
        ),
        Field(
            "next", "string", "The `kubectl` command that applies the files. It is empty if no object was written."
        ),
        Field(
            "then",
            "string",
            "The command to run after `next`. It restores what "
            "[the next deployment](runbooks/guides/extract.md#the-next-deployment) depends on.",
        ),
    ),
)

SECTIONS = (
    BACKUP,
    SNAPSHOTS_LS,
    SNAPSHOTS_SHOW,
    SNAPSHOTS_VERIFY,
    SNAPSHOTS_PULL,
    SNAPSHOTS_PRUNE,
    SNAPSHOTS_PROTECT,
    FETCH_ETCD,
    SNAPSHOTS_IMPORT,
    SNAPSHOTS_EXTRACT,
)
