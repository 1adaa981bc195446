"""The JSON fields of the commands that show and steer operations."""

from worker.service.json.fields.declaration import Field, JsonObject
from worker.service.json.fields.shared import CHANGE_RESULT, RUNNING_OPERATION
from worker.service.json.fields.standard import CLUSTER, KIND, OPERATION, WHERE

OPERATIONS_LS = JsonObject(
    "quorate operations ls",
    fields=(
        Field(
            "operations",
            "list",
            "One object for each operation, with the newest first. One that runs also has the fields of "
            "[a running operation](#a-running-operation).",
            holds=RUNNING_OPERATION,
            fields=(
                OPERATION,
                CLUSTER,
                KIND,
                Field(
                    "state",
                    "string",
                    "The outcome if the operation has ended, and otherwise its present state, such as `running`.",
                ),
                Field("outcome", "string?", "The outcome that is on record."),
                Field("began", "string?", "The time at which it began."),
                Field("actor", "string?", "The person or schedule that asked for it."),
                Field("duration_s", "number?", "The time that it took."),
                Field("snapshot", "string?", "The backup that it has made or used."),
            ),
        ),
        Field("older", "integer", "The number of recorded operations that are not in the list."),
        Field(
            "daemon",
            "boolean",
            "True if the daemon could be asked. If it is false, the list has only what is on record.",
        ),
    ),
)

OPERATIONS_SHOW = JsonObject(
    "quorate operations show",
    fields=(
        OPERATION,
        WHERE,
        Field("plan", "object?", "The plan as it is on record."),
        Field("digest", "string?", "The digest of that plan, computed again from the record."),
        Field("outcome", "object?", "The result as it is on record. It is null until the operation has ended."),
        Field("audit", "object", "The number of audit records in each file of the trail."),
        Field(
            "now",
            "object?",
            "What [the running operation](#a-running-operation) waits for. It is null if it does not run.",
            holds=RUNNING_OPERATION,
        ),
    ),
)

WATCH = JsonObject(
    "quorate watch",
    introduction="The object is that of the command that started the operation.",
)

DECISION = JsonObject(
    "quorate approve, retry, skip, cancel",
    fields=(
        OPERATION,
        Field("done", "string", "One sentence that says what the operation has accepted."),
        Field("next", "string", "The command that follows the operation."),
        Field(
            "approval",
            "object",
            "The [approval](#an-approval) for which [the running operation](#a-running-operation) waits. "
            "Only `approve` without a digest or with `--dry-run` has this field, and `--dry-run` repeats it "
            "as `plan`.",
            holds=RUNNING_OPERATION,  # only its `approval`, but tests/released/ promises all its names here
        ),
        Field("message", "string", "The text to sign. Only `approve --print-message` has this field."),
    ),
)

ROLLBACK = JsonObject(
    "quorate rollback, abort, adopt",
    introduction=(
        "The object is [the result of a change](#the-result-of-a-change), with the fields of the command that "
        "started the operation."
    ),
    includes=(CHANGE_RESULT,),
    fields=(
        Field(
            "plan",
            "object",
            "With `adopt --dry-run`, the plan has two more fields.",
            fields=(
                Field("step", "string", "The id of the step at which the operation stopped."),
                Field("undoing", "boolean", "True if it stopped while that step was being undone."),
            ),
        ),
    ),
)

ACCEPT = JsonObject(
    "quorate accept",
    fields=(
        OPERATION,
        Field("accepted", "list", "The messages of the findings that you have accepted."),
    ),
)

AUDIT = JsonObject(
    "quorate audit show, verify",
    fields=(
        OPERATION,
        WHERE,
        Field("records", "list", "From `show`, every record with its time, its place and its command or exit code."),
        Field("records", "integer", "From `verify`, the number of records."),
        Field(
            "sealed",
            "boolean",
            "From `verify`, true if the operation has ended and sealed its trail. If it has ended without a "
            "seal, `broken` says so.",
        ),
        Field(
            "broken",
            "list",
            "From `verify`, one sentence for each record that is changed, missing or in the wrong place.",
        ),
    ),
)

SECTIONS = (OPERATIONS_LS, OPERATIONS_SHOW, WATCH, DECISION, ROLLBACK, ACCEPT, AUDIT)
