"""The sandbox in which Temporal's SDK runs the workflows."""

from temporalio.worker.workflow_sandbox import SandboxedWorkflowRunner, SandboxRestrictions


class TestedWorkflowRunner(SandboxedWorkflowRunner):
    """Skip the SDK's trial of every workflow at start: tests replay each, and it costs a daemon a second."""

    def prepare_workflow(self, defn: object) -> None:
        pass


# Do not import workflows again for every run: files that are replaced under a running daemon are of another version.
WORKFLOW_SANDBOX = TestedWorkflowRunner(
    restrictions=SandboxRestrictions.default.with_passthrough_modules(
        "quorate", "workflows", "yaml", "humanize", "durationpy"
    )
)
