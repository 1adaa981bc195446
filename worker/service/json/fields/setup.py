"""The JSON fields of the commands that set Quorate up."""

from worker.service.json.fields.declaration import Field, JsonObject
from worker.service.json.fields.standard import CLUSTER, HOST, KNOWN_HOSTS, NEXT, NODE, SHA256, SIZE_BYTES

INIT = JsonObject(
    "quorate init",
    fields=(
        Field("config", "string", "The inventory that was written."),
        Field("cluster", "string", "The name of the cluster in it."),
        Field(
            "cluster_file",
            "string",
            "The file that has the cluster. It differs from `config` if `--add` has written an included file.",
        ),
        Field("members", "list", "The members that were found, each with its `name` and its `host`."),
        Field("copied", "list", "The certificates and keys that were copied to this machine."),
        Field("decide", "list", "The values that Quorate could not read from a node, and that you have to confirm."),
        Field(
            "store",
            "string?",
            "The address of the store for the backups. This field, `age_key` and `earlier_backups` are null if no "
            "store was chosen.",
        ),
        Field(
            "age_key",
            "string?",
            "The file of the key that decrypts the backups. Keep a copy of it on another machine.",
        ),
        Field("earlier_backups", "integer?", "The number of backups of this cluster that the store already had."),
        Field("trust", "list", "The public keys whose signatures count. The first is the key of this machine."),
        Field("findings", "list", "Sentences about other problems that were noticed."),
        Field(
            "notes",
            "list",
            "Sentences about what the daemon needs beside the inventory, and about earlier backups that cannot be "
            "used.",
        ),
        NEXT,
    ),
)

UP = JsonObject(
    "quorate up, down",
    fields=(
        Field("daemon", "string", "The state of the daemon: `is up`, `stands by`, `is down` or `was not running`."),
        Field("pid", "integer?", "The id of its process."),
        Field("state_dir", "string", "The path of its state directory."),
        Field("log", "string", "The path of its log file."),
        Field(
            "warnings",
            "list",
            "One sentence for each cluster whose `trust` lacks the signing key of this daemon, or of which no backup "
            "counts. Only `up` has this field.",
        ),
        Field(
            "first_backups",
            "list",
            "One object for each [first backup](docs/operate/schedules.md#the-first-backup). Only `up` has this "
            "field.",
            fields=(
                CLUSTER,
                Field(
                    "outcome", "string", "The outcome of a scheduled run, or `checking`, `not-started` or `running`."
                ),
                Field("operation", "string?", "The id of the backup's operation."),
                Field("snapshot", "string?", "The id of the backup."),
                Field("reason", "string?", "Why there is no backup yet."),
                Field("earlier", "boolean", "True if the run had ended before this start of the daemon."),
            ),
        ),
    ),
)

RELOAD = JsonObject(
    "quorate reload",
    fields=(
        Field("outcome", "string", "`applied`, `unchanged`, or `broken` if the file is invalid."),
        Field("config", "string", "The inventory that the daemon reads."),
        Field("changed", "list", "The names of the fields that have changed."),
        Field("weakening", "list", "The edits that weaken a protection, and that this command has confirmed."),
        Field(
            "findings", "list", "Sentences about changes that are not in force, such as those that need a restart."
        ),
    ),
)

CONFIG_VALIDATE = JsonObject(
    "quorate config validate",
    fields=(
        Field("config", "string", "The file that was checked."),
        Field("clusters", "list", "The names of its clusters."),
        Field(
            "warnings",
            "list",
            "One sentence for each [setting that is valid but probably a mistake](docs/reference/input.md#warnings).",
        ),
    ),
)

CONFIG_SHOW = JsonObject(
    "quorate config show, schema",
    introduction=(
        "`config show` prints the inventory with the fields of [Configuration](docs/reference/configuration.md). "
        "`config schema` always prints a JSON schema."
    ),
)

HOSTS_LS = JsonObject(
    "quorate hosts ls",
    fields=(
        Field("equal", "boolean", "True if every machine shows the key that is pinned for it."),
        Field(
            "hosts",
            "list",
            "One object for each node and jump host.",
            fields=(
                CLUSTER,
                NODE,
                HOST,
                Field("port", "integer", "Its port for SSH."),
                KNOWN_HOSTS,
                Field("equal", "boolean", "True if this machine shows a pinned key."),
                Field(
                    "said",
                    "string?",
                    "Why the keys could not be compared, for example because the machine does not answer.",
                ),
                Field(
                    "keys",
                    "list",
                    "One object for each `type` of key. It has the `pinned` fingerprints, the fingerprint that is "
                    "`shown` now, and the result of the comparison as `standing`.",
                ),
            ),
        ),
    ),
)

HOSTS_TRUST = JsonObject(
    "quorate hosts trust",
    fields=(
        Field(
            "operation", "string?", "The id under which the change is recorded. It is null if nothing has changed."
        ),
        CLUSTER,
        NODE,
        HOST,
        Field("type", "string", "The type of the key that is pinned now."),
        Field("fingerprint", "string", "The fingerprint of that key."),
        Field("was", "list", "The fingerprints that were pinned before."),
        Field("changed", "boolean", "False if this key was pinned already."),
        KNOWN_HOSTS,
        Field("kept", "string?", "The path of a copy of the old file."),
    ),
)

KEYS_LS = JsonObject(
    "quorate keys ls",
    fields=(
        CLUSTER,
        Field(
            "recipients",
            "list",
            "One object for each recipient of the inventory.",
            fields=(
                Field("recipient", "string", "The public key for which backups are encrypted."),
                Field("opened_by", "list", "The identities on this machine that decrypt for this recipient."),
                Field("newest_backup", "boolean", "True if the newest backup is encrypted for it."),
                Field("error", "string?", "Why this recipient could not be tested."),
            ),
        ),
        Field("identities", "list", "The references to the private keys that the inventory names."),
        Field("newest", "string?", "The id of the newest backup."),
        Field(
            "still_for",
            "object",
            "The number of backups that no present recipient can decrypt, for each of their former recipients.",
        ),
    ),
)

KEYS_TEST = JsonObject(
    "quorate keys test",
    fields=(
        CLUSTER,
        Field("snapshot", "string", "The backup with which it was tested."),
        Field("ok", "boolean", "True if the key decrypts the backup and the result is undamaged."),
        SIZE_BYTES,
        SHA256,
        Field("identity", "string", "The key that was tested."),
    ),
)

KEYS_NEW = JsonObject(
    "quorate keys new, rotate",
    fields=(
        CLUSTER,
        Field("recipient", "string", "The public key to write into the inventory."),
        Field("file", "string", "The file that holds the new private key."),
        Field("needed_for", "list", "The ids of the backups that only the old keys decrypt."),
        Field("next", "string", "The command to run after you have edited the inventory."),
    ),
)

KIT_EXPORT = JsonObject(
    "quorate kit export",
    fields=(
        Field("file", "string", "The kit that was written."),
        Field("version", "string", "The version of Quorate in it."),
        Field("python", "string", "The version of Python and the platform that the kit needs."),
        Field(
            "bring",
            "object",
            "The secrets that are not in the kit and that you have to bring. Each key is a field of the inventory, "
            "and its value is the reference.",
        ),
        Field("contents", "list", "The names of the files in the kit."),
        Field("findings", "list", "Sentences that say what the kit lacks."),
    ),
)

KIT_CHECK = JsonObject(
    "quorate kit check",
    fields=(
        Field("file", "string", "The kit that was checked."),
        Field("made_at", "string", "The time at which it was written."),
        Field("version", "string", "The version of Quorate in it."),
        Field("findings", "list", "Sentences that say why the kit is outdated."),
    ),
)

VERSION = JsonObject(
    "quorate version",
    fields=(
        Field("version", "string", "The version of Quorate."),
        Field("commit", "string?", "The commit, if Quorate was installed from a git URL."),
    ),
)

SECTIONS = (
    INIT,
    UP,
    RELOAD,
    CONFIG_VALIDATE,
    CONFIG_SHOW,
    HOSTS_LS,
    HOSTS_TRUST,
    KEYS_LS,
    KEYS_TEST,
    KEYS_NEW,
    KIT_EXPORT,
    KIT_CHECK,
    VERSION,
)
