"""The answers that show a plan."""

from collections.abc import Sequence
from typing import Any

from quorate.engine.gates import describe_scans
from quorate.engine.plan import Plan
from worker.service.answer import ABSENT, Answer
from worker.service.operations.plans import list_step_hosts
from worker.service.shared_answers import MomentAnswer, WayAnswer, build_moment_answer


class GateAnswer(Answer, heading="A gate"):
    id: str
    """The name of the gate, as `--override-gate` and `quorate page` take it."""
    evidence: str
    """What Quorate has seen that makes the gate refuse."""
    overridable: bool
    """True if you may continue with `--override-gate`."""


class PlannedStepAnswer(Answer):
    id: str
    """The id of the step."""
    title: str
    """What the step does."""
    hosts: Sequence[str]
    """The nodes on which it runs."""
    expected_s: float
    """Its [estimated time](docs/reference/distance.md#estimates-and-progress)."""
    point_of_no_return: bool
    """The first step for which this is true is the point of no return: from there on, a failure holds the operation
    instead of undoing it. It can also be true for later steps."""


class PlannedHostAnswer(Answer):
    member: str
    """The name of its member."""
    host: str
    data_dir: str
    """The data directory of etcd on it."""
    copied: Sequence[str]
    """The programs that are not on the node, and that Quorate copies out of a container image."""
    image: str | None
    """The image from which they are copied."""
    pushed: str | None
    """The SHA-256 of the restore tool that Quorate sends to the node, if it sends one."""
    pushed_etcd: str | None
    """The same for an etcd, which reads stopped data or joins."""


class PlanAnswer(Answer, heading="A plan"):
    cluster: str
    cluster_id: str
    """The id that its members report. It is empty if no member answers."""
    digest: str
    """The hash of what you approve. The same request on an unchanged cluster has the same digest."""
    snapshot: str
    """The backup that the operation uses. For a snapshot file, it is its path."""
    revision: int
    """The revision of the data that is restored."""
    moment: MomentAnswer | None
    """The [moment](#a-moment) that is restored, with `--at` or `--revision`."""
    from_member: str | None
    """The member whose data is restored instead of a backup."""
    from_kept: str | None
    """The operation whose kept data is restored."""
    seen: Sequence[str]
    """Sentences about the present state of the nodes."""
    refusals: Sequence[GateAnswer]
    """The [gates](#a-gate) that refuse the plan."""
    overrides: Sequence[str]
    """The ids that you gave with `--override-gate`."""
    overridden: Sequence[GateAnswer]
    """The [gates](#a-gate) that would refuse without your override."""
    powered_off: Sequence[str]
    """The nodes that you declared switched off, each as `NODE=EVIDENCE`."""
    without: Sequence[str]
    """The lost members that the restore removes and blocks."""
    losses: Sequence[str]
    """Sentences that say what will be lost."""
    scans: Sequence[str]
    """Sentences that say why the operation makes members scan their data."""
    steps: Sequence[PlannedStepAnswer]
    """The steps in their order."""
    ways: Sequence[WayAnswer]
    """The [ways to recover](#a-way-to-recover), with the smallest loss first."""
    hosts: Sequence[PlannedHostAnswer]
    """One object for each node that takes part."""
    people: int
    """The number of people who have to approve."""
    approvers: Sequence[str]
    """The names of those who may approve."""
    bump: int
    """The number that a restore adds to the revision, so that clients never see the revision fall."""
    mark: int
    """If `bump` is 0, Quorate writes to the restored cluster until its revision is above this number."""
    changes: Sequence[str] = ABSENT
    """Sentences that say what the operation changes, or for a restore what has changed since the backup. Only
    `--dry-run` gives this field."""
    quorum: Sequence[str] = ABSENT
    """Sentences about the votes before and after each step. `quorate plan restore` does not have this field."""
    afterwards: Sequence[str] = ABSENT
    """Sentences about what is left for you to do. `quorate plan restore` does not have this field."""


PROMISED_AFTER_ERROR = ("cluster", "digest", "refusals", "overrides", "steps", "losses", "scans")


class RestorePlanAnswer(PlanAnswer, heading="quorate plan restore", after_error=(*PROMISED_AFTER_ERROR, "snapshot")):
    """The object is [a plan](#a-plan)."""


class ReplacementPlanAnswer(
    PlanAnswer,
    heading="quorate plan replace-member",
    after_error=(*PROMISED_AFTER_ERROR, "member", "quorum", "afterwards"),
):
    """The object is [a plan](#a-plan) with one more field."""

    member: str
    """The member that would be replaced."""


class AdoptedPlanAnswer(PlanAnswer):
    step: str
    """The id of the step at which the operation stopped."""
    undoing: bool
    """True if it stopped while that step was being undone."""


def build_plan_answer(plan: Plan, kind: type[PlanAnswer] = PlanAnswer, **more_fields: Any) -> PlanAnswer:
    chosen = plan.chosen
    return kind(
        cluster=chosen.cluster,
        cluster_id=chosen.cluster_id,
        snapshot=chosen.snapshot.id,
        from_member=chosen.source.member if chosen.source else None,
        from_kept=(chosen.source.operation or None) if chosen.source else None,
        revision=chosen.snapshot.revision,
        moment=build_moment_answer(chosen.moment.moment if chosen.moment else None),
        digest=chosen.digest(),
        refusals=[GateAnswer.build_from(gate) for gate in plan.refusals],
        overrides=chosen.overrides,
        powered_off=chosen.powered_off,
        without=chosen.without,
        overridden=[GateAnswer.build_from(gate) for gate in plan.overridden],
        steps=[
            PlannedStepAnswer(
                id=step.key,
                title=step.title,
                hosts=list_step_hosts(plan, step.key),
                expected_s=plan.get_expected_s(step),
                point_of_no_return=step.commits,
            )
            for step in chosen.steps
        ],
        losses=plan.losses,
        scans=list(describe_scans(chosen.steps, is_automatic=plan.is_automatic)),
        ways=[WayAnswer.build_from(way, command=way.advice) for way in plan.ways],
        seen=plan.seen,
        hosts=[
            PlannedHostAnswer(
                member=each.member,
                host=each.node.host,
                data_dir=each.data_dir,
                copied=list(each.programs),
                image=each.image or None,
                pushed=each.pushed.sha256 if each.pushed else None,
                pushed_etcd=each.pushed_etcd.sha256 if each.pushed_etcd else None,
            )
            for each in chosen.shares
        ],
        people=chosen.people,
        approvers=chosen.approvers,
        bump=chosen.bump,
        mark=plan.mark,
        **more_fields,
    )


def build_dry_run_plan(plan: Plan, kind: type[PlanAnswer] = PlanAnswer, **more_fields: Any) -> PlanAnswer:
    return build_plan_answer(
        plan, kind, changes=plan.changes, quorum=plan.quorum, afterwards=plan.afterwards, **more_fields
    )
