"""The answers of operations. A result is a stored payload, which `result_json` converts to these fields."""

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from quorate.common.advice import AdviceFormat, decode_advice
from quorate.runbooks.table import get_result_runbook, get_runbook
from worker.service.answer import ABSENT, Answer, ErrorAnswer, to_json_value
from worker.service.json.open_operation import StepAnswer
from worker.service.records.results import advise_after_failure, is_operation_result, is_restore
from worker.service.shared_answers import MomentAnswer, build_moment_answer

if TYPE_CHECKING:
    from quorate.runbooks.row import RunbookResult
    from worker.service.json.plans import AdoptedPlanAnswer, GateAnswer, PlanAnswer


class ResultAnswer(Answer, after_error=()):
    """The answer of a command that runs an operation. Without a result, it has the empty fields of its `runbook`."""

    runbook = ""  # only its name, because loading it earlier would delay the start of the operation

    def to_json(self, format_advice: AdviceFormat = str) -> dict[str, Any]:
        fields = super().to_json(format_advice)
        return get_runbook(self.runbook).build_empty_result() | fields if fields.pop("runbook", "") else fields


class ChangeAnswer(ResultAnswer, heading="The result of a change"):
    """Every operation that changes nodes ends with these fields."""

    operation: str | None
    """The id of the operation. It is null if nothing was started."""
    outcome: str | None
    """The command's word for success, or `planned`, `refused`, `undone` or `held`."""
    duration_s: float | None
    """The time that the operation took."""
    steps: Sequence[StepAnswer]
    """One object for each step on each host."""
    findings: Sequence[str]
    """One sentence for each thing that is left for you to do."""
    decisions: Sequence[str]
    """One sentence for each decision of a person, such as an approval or a rollback, with the name."""
    approved_at: float | None
    """The moment at which enough people had approved, in seconds since 1970."""
    where: Sequence[str]
    """Sentences that say where the data of each node is now."""
    worse: Sequence[Mapping[str, Any]]
    """What is worse than before the operation, although the plan did not announce it. [Before and
    after](docs/reference/results.md#json) describes the objects."""
    starting: Sequence[Mapping[str, Any]]
    """What ran before the operation and had not started again at its end. The objects are the same as in `worse`."""
    not_compared: Sequence[str]
    """Sentences that say what Quorate could not compare, and why."""
    refusals: Sequence[GateAnswer] = ABSENT
    """The [gates](#a-gate) that refuse. The field appears only if the outcome is `refused`."""
    plan: PlanAnswer = ABSENT
    """The [plan](#a-plan). The field appears only with `--dry-run`, when the outcome is `planned`."""
    error: ErrorAnswer | None
    """The reason why the operation did not succeed."""

    def end_unchanged(self, **fields: Any) -> None:
        """Add the result of a command that has nothing to write, and so starts no operation."""
        self.update(**{"findings": [], "decisions": [], "where": [], **fields}, outcome="unchanged", error=None)


class DifferenceAnswer(Answer):
    kind: str
    """The kind of Kubernetes object, or the first part of the key."""
    gone: int
    """The number of keys that the restore has removed."""
    back: int
    """The number of deleted keys that the restore has brought back."""
    older: int
    """The number of keys that have an older value now."""
    names: Sequence[str]
    """Some of these keys. The first character is `-` for gone, `+` for back, and `<` for older."""


class LossAnswer(Answer):
    least_s: float
    """The lower bound of the time."""
    most_s: float
    """The upper bound of the time."""
    revisions: int
    """At least this number of revisions is lost."""


class RestoreAnswer(ChangeAnswer, heading="quorate restore"):
    """The object has [the result of a change](#the-result-of-a-change) and these fields.

    The outcome of a success is `restored`.
    """

    snapshot: str
    """The backup that was restored. For a snapshot file, it is the id of its import. If a member has served first
    with its own data, it is `CLUSTER/member:NAME`, which names no backup."""
    revision: int
    """The revision of the restored data."""
    moment: MomentAnswer = ABSENT
    """The [moment](#a-moment) that was restored. The field is present only with `--at` or `--revision`."""
    served_revision: int | None
    """The revision that the cluster serves after the restore. It is higher, so that clients never see the revision
    fall."""
    cluster_id: str
    """The id of the cluster after the restore."""
    previous_cluster_id: str
    """The id of the cluster before the restore. If that id was unknown, this is the cluster id of the snapshot, or
    `0` for a snapshot file, which has none."""
    previous_id_from_snapshot: bool
    """True if `previous_cluster_id` is the cluster id of the snapshot."""
    next: str = ABSENT
    """The command that is left to run, such as a new backup, or `replace-member` after a skipped join. The field is
    absent if there is none."""
    outage_s: float | None
    """The time from the first stop of an etcd to the first write that a majority accepted. It is null if the cluster
    had no quorum before."""
    api_outage_s: float | None
    """The time from the first stop of an API server to Quorate's first write through one. Quorate writes only when
    the controllers have started too, so clients can see a shorter outage."""
    differences: Sequence[DifferenceAnswer] | None
    """How the restored keys differ from those just before the restore, with one object for each kind. It is null if
    they were not compared."""
    undiffered: str
    """Why the keys could not be compared. It is empty if they were compared."""
    compared_revision: int
    """The revision of the former data with which the keys were compared. It is 0 if that is unknown."""
    client_outage_s: float | None
    """The time from the first stop of an etcd until all members admitted clients. It is null if the cluster had no
    quorum before."""
    loss: LossAnswer | None
    """[What the restore has lost](docs/reference/results.md#what-a-restore-loses). It is null if that is unknown."""
    left_out: Sequence[str]
    """The members whose join a person has skipped. Their nodes stay fenced until `replace-member` adds them."""


class MemberChangeAnswer(ChangeAnswer, heading="quorate replace-member, start-member, update-member, lay"):
    """The object has [the result of a change](#the-result-of-a-change) and these fields.

    The outcome of a success is `replaced`, `started`, `updated` or `laid`.
    """

    member: str
    """The member that the operation has changed."""
    snapshot: str = ABSENT
    """The backup from whose bundle the files came. Only `lay` has this field."""


class HeldChangeAnswer(ChangeAnswer, heading="quorate rollback, abort, adopt"):
    """The object is [the result of a change](#the-result-of-a-change), with the fields of the command that started
    the operation.
    """  # noqa: D205 - the manual has one sentence here

    plan: AdoptedPlanAnswer = ABSENT
    """With `adopt --dry-run`, the plan has two more fields."""


def result_json(result: RunbookResult, format_advice: AdviceFormat) -> dict[str, Any]:
    """The result of any runbook. One that changes nodes and moves no data has no fields about data."""
    data: dict[str, Any] = to_json_value(result)
    if not is_operation_result(result):
        return data
    answer = RestoreAnswer if is_restore(result.operation) else ChangeAnswer
    shown = {*answer.list_fields(), *get_result_runbook(result).json_fields, "member", "moment", "next"}
    objects = data["undeleted"] or data["reverted"] or {}
    data = {key: value for key, value in data.items() if key in shown} | objects
    format_mending_commands(data.get("lost", ()), format_advice)
    if loss := result.loss:
        data["loss"] = to_json_value(loss.estimate(loss.ended_before)) | {"revisions": loss.revisions}
    if moment := build_moment_answer(result.moment):
        data["moment"] = moment.to_json()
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
        data["error"] = ErrorAnswer.build_from(result.error, next=advise_after_failure(result)).to_json(format_advice)
    return data


def format_mending_commands(lost: Iterable[dict[str, Any]], format_advice: AdviceFormat) -> None:
    for each in lost:
        each["next"] = format_advice(decode_advice(each["next"]))
