"""The JSON fields of `quorate drill` and `quorate report`."""

from worker.service.json.fields.declaration import Field, JsonObject
from worker.service.json.fields.shared import LAST_DRILL
from worker.service.json.fields.standard import CLUSTER, DURATION_S, KIND, OPERATION, SCENARIO, WHERE

DRILL_START = JsonObject(
    "quorate drill start",
    fields=(
        OPERATION,
        Field("outcome", "string", "The verdict of the drill, or `planned` after `--dry-run`."),
        CLUSTER,
        SCENARIO,
        Field("hypothesis", "string", "What the scenario expects to happen."),
        Field(
            "clock",
            "object",
            "The moments of the recovery, in seconds since 1970. A moment that was not reached is null.",
            fields=(
                Field(
                    "declared", "number?", "The fault took effect. Of several, it is that with the longest outage."
                ),
                Field("detected", "number?", "Quorate found the problem."),
                Field("approved", "number?", "Enough people had approved."),
                Field("started", "number?", "The first step after the approval began."),
                Field("quorum", "number?", "The members had a leader again and answered a linearizable read."),
                Field("readyz", "number?", "An API server reported that it is ready."),
                Field("first_write", "number?", "etcd acknowledged the first write."),
                Field("api_write", "number?", "An API server acknowledged the first write."),
                Field("workload", "number?", "The reads and writes of the probe no longer failed."),
                Field(
                    "handed_back", "number?", "Everything was verified, and the operation blocked nothing any more."
                ),
            ),
        ),
        Field(
            "checks",
            "list",
            "One object for each check of the drill.",
            fields=(
                Field("id", "string", "The name of the check."),
                Field("expected", "string", "What the scenario requires."),
                Field("observed", "string", "What the drill has seen."),
                Field("passed", "boolean?", "True if the check passed. It is null if it could not be made."),
            ),
        ),
        Field("probed", "object?", "What the probe has observed: its requests, its gaps and its lost writes."),
        Field(
            "outage_s",
            "number?",
            "The time in which requests of the probe failed or waited, or in which the probe did not run. It is null "
            "if the drill has no fault, or if the outage had not ended.",
        ),
        Field("watched", "object?", "The same as `probed` for your own checks, whose names are in `surface`."),
        Field("timeline", "list", "The steps of the drill, each with `title`, `since`, `until` and `state`."),
        Field("moment", "object?", "The moment of the change log that the drill has restored."),
        Field("has_caused_fault", "boolean", "True if a fault has taken effect."),
        Field("environment", "string", "The environment of the cluster when the drill began."),
        Field("scenario_text", "string", "The text of the scenario when the drill began."),
        Field("scenario_sha256", "string", "The SHA-256 of that text in UTF-8."),
        Field("lost", "object", "The bounds of the time span of lost writes, as `least_s` and `most_s`."),
        Field("rto_objective_s", "number?", "The recovery time that the inventory allows."),
        Field("rpo_objective_s", "number?", "The loss of writes that the inventory allows."),
        Field(
            "resources",
            "list",
            "The processes, directories and faults that the drill has created, and when it removed them.",
        ),
        Field("operations", "list", "The ids of the operations that the drill has run."),
        Field("people", "list", "The people who took part, with the requester and the approvers."),
        Field("facts", "object", "Further observations, as texts by name."),
        Field(
            "findings",
            "list",
            "Sentences that say what is wrong. If a fault could not be lifted, its command is here.",
        ),
        Field(
            "hints",
            "list",
            "What every restore leaves for you to do, such as restarting agents. Hints do not change the outcome.",
        ),
        DURATION_S,
        Field(
            "plan",
            "object",
            "The [scenario](docs/reference/scenarios.md) with all its defaults. The field appears only with "
            "`--dry-run`.",
        ),
    ),
)

DRILL_LS = JsonObject(
    "quorate drill ls, due, validate",
    fields=(
        Field(
            "scenarios",
            "list",
            "The scenarios that come with Quorate. Only `ls` has this field.",
            fields=(
                SCENARIO,
                Field("title", "string", "What happens in it."),
                Field("faults", "boolean", "True if it causes faults on the cluster."),
            ),
        ),
        Field(
            "drills",
            "list",
            "The [last drill](#the-last-drill) of each cluster and scenario that has run or is required. Only `ls` "
            "has this field.",
            holds=LAST_DRILL,
        ),
        Field(
            "due",
            "list",
            "The same for the [drills](#the-last-drill) that are due. Only `due` has this field.",
            holds=LAST_DRILL,
        ),
        Field("scenario", "string", "The name of the scenario in the file. Only `validate` has this field."),
        Field("checks", "list", "The checks of the inventory that the file names. Only `validate` has this field."),
        Field("file", "string", "The file that was checked. Only `validate` has this field."),
    ),
)

REPORT = JsonObject(
    "quorate report",
    introduction=(
        "This command takes `-f json`, because its `-o` names a file. [Reports](docs/operate/reports.md) explains "
        "the seal."
    ),
    fields=(
        Field("document", "object", "The contents of the report."),
        Field("format", "string", "The name and the version of the seal's format."),
        Field("form", "string", "The form in which the report was written: `html`, `md` or `json`."),
        Field(
            "around",
            "string",
            "The hash of all the text of the file around the seal. It makes the signature cover what a reader sees.",
        ),
        Field("signature", "string", "The SSH signature over the other four fields."),
    ),
)

REPORT_VERIFY = JsonObject(
    "quorate report verify",
    fields=(
        Field("file", "string", "The report that was checked."),
        Field("operation", "string", "The operation that the report is about."),
        Field("form", "string", "The form of the report: `html`, `md`, `json` or `junit`."),
        Field("verdict", "string", "The verdict in the report, such as `PASSED`."),
        Field("key", "string", "The public key that has sealed the report."),
        Field("fingerprint", "string", "The fingerprint of that key."),
        Field(
            "vouched",
            "string?",
            "How Quorate knows the key: `given` with `--key`, `own` for the key of this machine, or `trust` for a "
            "key in the inventory. It is empty for an unknown key.",
        ),
    ),
)

REPORT_TREND = JsonObject(
    "quorate report trend",
    fields=(
        CLUSTER,
        WHERE,
        Field(
            "trends",
            "list",
            "One object for each kind of operation, and for each scenario of the drills.",
            fields=(
                KIND,
                Field("scenario", "string?", "The scenario of the drills. It is null for those that never began."),
                Field("is_rto_estimate", "boolean", "True if the recovery times are those of the sandbox."),
                Field("passed", "integer", "The number of operations that passed."),
                Field("median_rto_s", "number?", "The median outage for clients of those that passed."),
                Field("median_duration_s", "number?", "The median duration of those that passed."),
                Field("last_five", "object", "The same two medians for the last five operations."),
                Field(
                    "longest_gap_s",
                    "number?",
                    "The longest time between the starts of two successive operations that passed.",
                ),
                Field(
                    "operations",
                    "list",
                    "The operations, with the newest first. Each has its id, time, outcome, verdict, recovery time, "
                    "bounds of the lost writes, and duration.",
                ),
            ),
        ),
        Field(
            "expired_backups",
            "integer",
            "The number of backups that the trend lacks because their "
            "[records were removed](docs/reference/formats.md#retention).",
        ),
    ),
)

SECTIONS = (DRILL_START, DRILL_LS, REPORT, REPORT_VERIFY, REPORT_TREND)
