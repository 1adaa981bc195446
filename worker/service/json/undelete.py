"""The answers of `quorate undelete` and `quorate revert`."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Any

from quorate.common.advice import AdviceFormat
from quorate.engine.plan import Plan
from quorate.engine.undeletion import Reversion, RevertedItems, UndeletedObjects, Untouched
from quorate.undelete.runbook import get_source_revision
from worker.service.answer import ABSENT, to_json_value
from worker.service.json.plans import PlanAnswer, build_dry_run_plan
from worker.service.json.results import ChangeAnswer, format_mending_commands

Objects = Sequence[Mapping[str, Any]]


class UndeletePlanAnswer(PlanAnswer):
    creates: Objects
    """What `created` would be."""
    binds: Objects
    """What `bound` would be."""
    keys: Sequence[str]
    """The keys that would be written."""
    completes: Objects
    """The objects that exist and get their owners again, as after an interrupted undelete."""
    is_exact: bool
    """True if the undelete takes the exact way."""
    through_api: Sequence[Any]
    """What the exact way creates through the API."""
    effects: Sequence[Any]
    """What the objects set off."""
    blockers: Sequence[Any]
    """What the deletion waits for."""


def build_undelete_plan(plan: Plan) -> PlanAnswer:
    undeletion = plan.chosen.undeletion
    assert undeletion
    shown = {"namespace", "creates", "binds", "completes", "is_exact", "through_api", "keys"}
    objects = {key: value for key, value in asdict(undeletion).items() if key in shown}
    answer = build_dry_run_plan(plan, UndeletePlanAnswer, **objects, **to_json_value(plan.untouched or Untouched()))
    answer.revision = get_source_revision(plan)
    return answer


class UndeleteAnswer(ChangeAnswer, heading="quorate undelete"):
    """The object has [the result of a change](#the-result-of-a-change) and these fields.

    The outcome is `undeleted` after a success, `incomplete` if something is not back, and `unchanged` if there was
    nothing to create. `duration_s` includes the plan, but no wait for a person. The name of an object has the fields
    `api_version`, `kind`, `namespace` and `name`.
    """

    snapshot: str | None
    """The backup from which the objects were read."""
    revision: int | None
    """The revision at which they were read. With a change log, it may be later than that of the backup."""
    namespace: str | None
    """The namespace. It is empty with `--cluster-scoped`."""
    created: Objects | None
    """The names of the objects that were created."""
    bound: Objects | None
    """One object for each `claim` that gets its `volume` again."""
    existing: Objects | None
    """The names of the objects that exist and were not changed."""
    replaced: Objects | None
    """Those of `existing` that were deleted, and that somebody else, such as a controller, created before Quorate
    could."""
    lost: Objects | None
    """One object with `subject` and `reason` for everything that cannot come back. If the subject is also in
    `created`, only a part of it is lost, such as an address. `fields` names what differs in an object that exists,
    and `next` is the command that mends it, or is empty."""
    failed: Objects | None
    """The same for each object that the cluster has rejected."""
    left_out: Objects | None
    """The same for what need not be created."""
    keys: Sequence[str] | None
    """The keys that were written, with `--prefix`."""
    plan: UndeletePlanAnswer = ABSENT
    """After `--dry-run`, the plan also has `snapshot`, `revision`, `namespace`, `existing`, `lost`, `left_out` and
    these fields."""

    def add_source(self, plan: Plan) -> None:
        """Add the fields that the plan already tells."""
        assert plan.chosen.undeletion
        self.snapshot, self.revision = plan.chosen.snapshot.id, get_source_revision(plan)
        self.namespace = plan.chosen.undeletion.namespace

    def add_untouched(self, untouched: Untouched, format_advice: AdviceFormat) -> None:
        """Add the result of a plan that creates nothing."""
        objects = UndeletedObjects(
            self.namespace or "", existing=untouched.existing, lost=untouched.lost, left_out=untouched.left_out
        )
        fields = to_json_value(objects)
        format_mending_commands(fields["lost"], format_advice)
        self.end_unchanged(**fields)


class RevertAnswer(ChangeAnswer, heading="quorate revert"):
    """The object has [the result of a change](#the-result-of-a-change) and these fields.

    The outcome is `reverted` after a success, `incomplete` if something is left alone, and `unchanged` if there was
    nothing to write. After `--dry-run`, `plan` has these fields.
    """

    items: Objects | None
    """One object for each reverted object or key, with its `key` in etcd, the `revision` of its version, and the
    names of the changed `fields`."""
    left_alone: Objects | None
    """One object with `subject` and `reason` for each that is not reverted."""
    kept: Objects | None
    """The same for the `fields` of an autoscaler, and for what the same action has created; `next` deletes that."""


def reversion_json(reversion: Reversion) -> dict[str, Any]:
    fields: dict[str, Any] = to_json_value(RevertedItems(reversion.items, reversion.left_alone, reversion.kept))
    return fields
