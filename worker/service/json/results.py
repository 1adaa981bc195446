"""The JSON of an operation's result."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from quorate.advice import AdviceFormat, decode_advice
from quorate.runbooks import get_result_runbook
from worker.service.json.values import moment_json, to_json_value
from worker.service.records.results import advise_after_failure, is_operation_result, is_restore

if TYPE_CHECKING:
    from quorate.engine.runbook import RunbookResult

DATA_FIELDS = (
    "snapshot",
    "revision",
    "served_revision",
    "outage_s",
    "api_outage_s",
    "cluster_id",
    "previous_cluster_id",
    "previous_id_from_snapshot",
    "differences",
    "undiffered",
    "compared_revision",
    "loss",
    "client_outage_s",
)


def result_json(result: RunbookResult, format_advice: AdviceFormat) -> dict[str, Any]:
    """The result of any runbook. One that changes nodes and moves no data has no fields about data."""
    data: dict[str, Any] = to_json_value(result)
    if not is_operation_result(result):
        return data
    if not is_restore(result.operation):
        promised_fields = get_result_runbook(result).json_fields
        data = {key: value for key, value in data.items() if key not in DATA_FIELDS or key in promised_fields}
    data |= data.pop("undeleted") or {}
    data |= data.pop("reverted") or {}
    format_mending_commands(data.get("lost", ()), format_advice)
    del data["objectives"], data["hints"]
    if loss := result.loss:
        data["loss"] = to_json_value(loss.estimate(loss.ended_before)) | {"revisions": loss.revisions}
    if result.moment:
        data["moment"] = moment_json(result.moment)
    else:
        data.pop("moment", None)
    if not data["member"]:
        del data["member"]
    for each in (*data["worse"], *data["starting"]):
        each["next"] = format_advice(decode_advice(each["next"]))
        del each["detail"]
    if next_command := data.pop("next"):
        data["next"] = format_advice(decode_advice(next_command))
    if result.error:
        next_command = format_advice(advise_after_failure(result))
        data["error"] = {"kind": result.error.kind, "message": result.error.message, "next": next_command}
    return data


def format_mending_commands(lost: Iterable[dict[str, Any]], format_advice: AdviceFormat) -> None:
    for each in lost:
        each["next"] = format_advice(decode_advice(each["next"]))
