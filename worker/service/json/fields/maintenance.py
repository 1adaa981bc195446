"""The JSON fields of the commands that change a serving cluster, or prepare such a change."""

from worker.service.json.fields.declaration import Field, JsonObject
from worker.service.json.fields.shared import CHANGE_RESULT
from worker.service.json.fields.standard import CLUSTER, OPERATION

ROLLING_CHANGE = JsonObject(
    "quorate maintain, upgrade, set-flags, scale, migrate, rotate-certificates, rotate-authority",
    introduction=(
        "The object is [the result of a change](#the-result-of-a-change). The outcome of a success is `maintained`, "
        "`upgraded`, `configured`, `scaled`, `migrated` or `rotated`. The findings of `maintain` say what fills the "
        "quota and which steps were skipped. Those of `rotate-certificates` name Quorate's own certificates that "
        "were not renewed."
    ),
    includes=(CHANGE_RESULT,),
)

PREFLIGHT = JsonObject(
    "quorate preflight",
    fields=(
        OPERATION,
        CLUSTER,
        Field("outcome", "string", "`measured`, or `planned` after `--dry-run`."),
        Field("reason", "string", "The reason that you gave for an override."),
        Field(
            "figures",
            "list",
            "One object for each measurement.",
            fields=(
                Field("node", "string", "The node that was measured."),
                Field("what", "string", "One of `wal-sync`, `commit`, `round-trip` or `write`."),
                Field("source", "string", "The program that has written, or the other node of a round trip."),
                Field("p99_s", "number?", "The 99th percentile of the measured times."),
                Field("samples", "integer", "The number of measured times."),
                Field("verdict", "string", "One of `good`, `slow`, `unfit` or `unknown`."),
                Field("advice", "string", "What to do if the figure is not good."),
            ),
        ),
        Field("findings", "list", "Each piece of advice once, with the nodes that it concerns."),
        Field(
            "plan",
            "object",
            "The `duration_s` of the measurement, and its `actions` as sentences. The field appears only with "
            "`--dry-run`.",
        ),
    ),
)

TIDY = JsonObject(
    "quorate tidy",
    introduction=(
        "With `--confirm`, the object is [the result of a change](#the-result-of-a-change), and the outcome of a "
        "success is `tidied`. Without `--confirm`, it lists the data."
    ),
    includes=(CHANGE_RESULT,),
    fields=(
        Field(
            "kept",
            "list",
            "One object for each directory or file that an operation has kept.",
            fields=(
                Field("host", "string", "The node on which it lies."),
                Field("path", "string", "Its path on that node."),
                Field("operation", "string", "The operation that has kept it."),
                Field("size_bytes", "integer", "The space that it takes."),
                Field("age_s", "integer", "The time since it was kept."),
                Field("remove", "boolean", "True if `--confirm` removes it."),
                Field("reason", "string", "The reason why it stays."),
            ),
        ),
        Field("frees_bytes", "integer?", "The space that `--confirm` frees."),
        Field("unseen", "object", "The nodes that did not answer, each with the reason."),
    ),
)

SECTIONS = (ROLLING_CHANGE, PREFLIGHT, TIDY)
