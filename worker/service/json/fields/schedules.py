"""The JSON fields of `quorate schedule`."""

from worker.service.json.fields.declaration import Field, JsonObject
from worker.service.json.fields.shared import FINDING, SCHEDULED_RUN
from worker.service.json.fields.standard import CLUSTER, OPERATION, SCHEDULE

SCHEDULE_LS = JsonObject(
    "quorate schedule ls",
    fields=(
        Field(
            "schedules",
            "list",
            "One object for each schedule.",
            fields=(
                CLUSTER,
                SCHEDULE,
                Field("timing", "string", "When it runs, such as `every 1d`."),
                Field("next", "string?", "The time of the next run."),
                Field("last", "object?", "The last [run](#a-scheduled-run) of this schedule.", holds=SCHEDULED_RUN),
                Field("paused", "boolean", "True if the schedule is paused."),
                Field("note", "string?", "Who has paused or resumed it, and why."),
                Field(
                    "missed",
                    "integer",
                    "The number of runs that were not started because it was too late to catch up with them.",
                ),
                Field(
                    "skipped",
                    "integer",
                    "The number of runs that were not started because the previous run had not ended.",
                ),
                Field("findings", "list", "The [findings](#a-finding) about this schedule.", holds=FINDING),
            ),
        ),
    ),
)

SCHEDULE_RUN_NOW = JsonObject(
    "quorate schedule run-now",
    introduction="The object has the fields of [a scheduled run](#a-scheduled-run) and these fields.",
    includes=(SCHEDULED_RUN,),
    fields=(
        CLUSTER,
        SCHEDULE,
        Field("next", "string", "The command that follows the run."),
    ),
)

SCHEDULE_PAUSE = JsonObject(
    "quorate schedule pause, resume",
    fields=(
        CLUSTER,
        SCHEDULE,
        OPERATION,
        Field("paused", "boolean", "True if the schedule is paused now."),
        Field("note", "string", "Who has changed it, and why."),
    ),
)

SCHEDULE_HISTORY = JsonObject(
    "quorate schedule history",
    fields=(
        CLUSTER,
        SCHEDULE,
        Field("runs", "list", "The past [runs](#a-scheduled-run), with the newest first.", holds=SCHEDULED_RUN),
    ),
)

SECTIONS = (SCHEDULE_LS, SCHEDULE_RUN_NOW, SCHEDULE_PAUSE, SCHEDULE_HISTORY)
