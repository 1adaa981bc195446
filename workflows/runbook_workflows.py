"""The workflow of each runbook. A runbook needs a class of its own only if it adds something to the usual course."""

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.runbooks.row import Runbook
    from quorate.runbooks.table import RUNBOOKS
    from workflows.backup import Backup
    from workflows.drill import Drill
    from workflows.freeze import Freeze
    from workflows.lay import Lay
    from workflows.maintain import Maintain
    from workflows.planned_operation import PlannedOperation
    from workflows.prove import Prove
    from workflows.prune import Prune
    from workflows.replace_member import ReplaceMember
    from workflows.restore import Restore
    from workflows.revert import Revert
    from workflows.rolling_operation import RollingOperation
    from workflows.rotate_certificates import RotateCertificates
    from workflows.undelete import Undelete
    from workflows.upgrade import Upgrade
    from workflows.verify import Verify

OWN_WORKFLOWS = (
    Backup, Drill, Freeze, Lay, Maintain, Prove, Prune, ReplaceMember, Restore, Revert, RotateCertificates, Undelete,
    Upgrade, Verify,
)  # fmt: skip


def define_usual_workflow(runbook: Runbook) -> type:
    """Define the class that Temporal needs for each workflow type, as a `class` statement in this module would."""
    course = RollingOperation if runbook.is_rolling else PlannedOperation
    class_name = runbook.name.title().replace("-", "")

    # The SDK compares these parameters with those of `__init__`, where `self` has no annotation.
    async def run(self, request: OperationRequest) -> OperationResult:  # type: ignore[no-untyped-def]  # noqa: ANN001
        return await course.run(self, request)

    run.__qualname__ = f"{class_name}.run"  # the SDK checks that the class itself defines `run`
    members = {"__module__": __name__, "runbook": runbook, "run": workflow.run(run)}
    workflow_class = type(class_name, (course,), members)
    globals()[class_name] = workflow_class  # the SDK's sandbox imports the class by its name
    return workflow.defn(name=runbook.name)(workflow_class)


WORKFLOW_BY_RUNBOOK: dict[str, type] = {each.runbook.name: each for each in OWN_WORKFLOWS}
WORKFLOW_BY_RUNBOOK |= {
    each.name: define_usual_workflow(each) for each in RUNBOOKS if each.name not in WORKFLOW_BY_RUNBOOK
}
