"""The JSON fields that have the same meaning in many answers."""

from worker.service.json.fields.declaration import Field, JsonObject

OPERATION = Field(
    "operation",
    "string",
    "The id under which the operation or command is recorded: its kind and a ULID, such as `backup-01M8K0T0…`. "
    "`watch`, `operations show`, `audit` and `report` take it as their argument.",
)
SNAPSHOT = Field("snapshot", "string", "The id of the backup, as `CLUSTER/TIME-REVISION`.")
OUTCOME = Field("outcome", "string?", "One word that says how the command ended. Each command lists its words below.")
FINDINGS = Field("findings", "list", "One sentence for each thing that is wrong, with its evidence.")
NOTES = Field("notes", "list", "One sentence for each thing that is worth knowing but harmless.")
NEXT = Field("next", "string", "The command to run next.")
ERROR = Field(
    "error",
    "object?",
    "The reason why the command failed. It is null or missing after a success.",
    fields=(
        Field("kind", "string", "A fixed word for the kind of error, such as `bad-input`, `refused` or `held`."),
        Field("message", "string", "The explanation for a person."),
        Field("next", "string", "The command to run now. It can be empty, and it can end with a shell comment."),
    ),
)

EVERY_COMMAND = JsonObject(
    "Fields of every command",
    introduction=(
        "A command has those of these fields that apply to it. `operation` and `snapshot` can be null if there is "
        "none, as after `--dry-run`. A row in the section of a command takes precedence."
    ),
    fields=(OPERATION, SNAPSHOT, OUTCOME, FINDINGS, NOTES, NEXT, ERROR),
)

CLUSTER = Field("cluster", "string", "The name of the cluster in the inventory.")
NODE = Field("node", "string", "The name of the node.")
HOST = Field("host", "string", "The address of the node for SSH.")
KNOWN_HOSTS = Field("known_hosts", "string", "The file that holds the pinned host keys.")
SCHEDULE = Field("schedule", "string", "The id of the schedule, such as `quorate/prod/backup`.")
SCENARIO = Field("scenario", "string", "The name of the scenario.")
KIND = Field("kind", "string", "The kind of operation, such as `backup` or `restore`.")
WHERE = Field("where", "string", "The place from which the records were read.")
DURATION_S = Field("duration_s", "number", "The time that the operation took.")
CREATED_AT = Field("created_at", "string", "The time at which the backup was taken.")
REVISION = Field("revision", "integer", "The revision of etcd that the backup contains.")
SIZE_BYTES = Field("size_bytes", "integer", "The size of the snapshot as etcd sent it.")
SHA256 = Field("sha256", "string", "The SHA-256 of the snapshot as etcd sent it.")
STORED_BYTES = Field(
    "stored_bytes", "integer", "The size of the snapshot in the store, after compression and encryption."
)
AUTHOR = Field("author", "string", "Who has made the change: `person`, `quorate` or `controller`.")

STANDARD_FIELDS = JsonObject(
    "Standard fields",
    introduction=(
        "These fields have the same meaning in many objects. The sections below name them and the fields of every "
        'command as "standard fields", without a row.'
    ),
    fields=(
        CLUSTER,
        NODE,
        HOST,
        KNOWN_HOSTS,
        SCHEDULE,
        SCENARIO,
        KIND,
        WHERE,
        DURATION_S,
        CREATED_AT,
        REVISION,
        SIZE_BYTES,
        SHA256,
        STORED_BYTES,
        AUTHOR,
    ),
)

SECTIONS = (EVERY_COMMAND, STANDARD_FIELDS)
