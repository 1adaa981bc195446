"""Keep a restore tool in the store. It comes from a node, or from this machine.

A later backup completes an object that lacks its description. To remove it instead, a backup would need the right to
delete, which it does not need otherwise.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from activities.backup.program_upload import (
    ProgramUpload,
    ReadProgram,
    abandon_dead_uploads,
    report_chunks,
    upload_unless_stalled,
)
from activities.engine.deadlines import ignore_progress
from activities.engine.services import Services
from activities.engine.step_context import StepContext
from activities.streams.pipeline import run_both
from quorate.backup.restore_tools import (
    TOOLS_PREFIX,
    NodeTool,
    ToolManifest,
    find_tool_key,
    find_undescribed_tool,
    format_tools_prefix,
    list_object_sizes,
    read_signed_tools,
    select_missing_tools,
)
from quorate.converge import Heartbeat
from quorate.errors import AlreadyThere
from quorate.node.facts.probe import Probe
from quorate.node.programs.restore_tool import RestoreTool, check_release_tool
from quorate.ports import ObjectStore
from quorate.remote.command import Command, Ticket
from quorate.runbooks.backup import BackupStepInput, get_node_information


def write_tool_manifests(store: ObjectStore, tool: ToolManifest, signed_copy: bytes, tick: Heartbeat) -> None:
    """Write the plain manifest of a stored program, then its signed copy. An object that exists is kept."""
    for key, content in ((tool.manifest_key, tool.encode()), (tool.signed_key, signed_copy)):
        with suppress(AlreadyThere):
            store.put(key, (content,), tick)


@dataclass(frozen=True)
class RestoreToolUpload:
    services: Services

    def keep(self, step: StepContext[BackupStepInput]) -> tuple[str, ...]:
        """Store the tool. Return why it is missing after all; a failure does not affect the backup."""
        if not step.task.request.tool:
            return ()
        return upload_unless_stalled(
            "the restore tool", lambda tick: self._keep(replace(step, tick=tick)), self.services, step.tick
        )

    def store_fetched_tool(
        self, store: ObjectStore, offer: NodeTool, read: ReadProgram, cluster: str, ticket: Ticket
    ) -> None:
        upload = ProgramUpload(read, store, ignore_progress)
        sizes = list_object_sizes(store, format_tools_prefix(offer.version))
        self._store(upload, offer, find_undescribed_tool(sizes, offer), cluster, ticket)

    def _keep(self, step: StepContext[BackupStepInput]) -> None:
        task = step.task
        assert task.choice, "published before it was chosen"
        store = self.services.stores.at(task.request.store, step.ticket)
        sizes, _ = run_both(
            partial(list_object_sizes, store, format_tools_prefix(task.choice.version)),
            partial(abandon_dead_uploads, store, f"{TOOLS_PREFIX}/", self.services.clock),
        )
        signers = self.services.find_signers(task.request.cluster)
        signed = [each.manifest_key for each in read_signed_tools(store, sizes, signers)]
        on_nodes = select_missing_tools(get_node_information(task).tools, task.choice.version, signed)
        for offer in on_nodes:
            node = next(node for node in task.request.nodes if node.name == offer.node)
            read = partial(self.services.hosts.read, node, Command(("cat", "--", offer.path), prints_much=True))
            upload = ProgramUpload(read, store, step.tick)
            self._store(upload, offer, find_undescribed_tool(sizes, offer), task.request.cluster, step.ticket)
        if task.request.programs and not on_nodes and (release_tool := self._try_release(step, signed)):
            offer, read_release = release_tool
            upload = ProgramUpload(read_release, store, step.tick)
            self._store(upload, offer, find_undescribed_tool(sizes, offer), task.request.cluster, step.ticket)

    def _try_release(
        self, step: StepContext[BackupStepInput], signed: list[str]
    ) -> tuple[NodeTool, ReadProgram] | None:
        """Run the tool of `etcd.programs` on the node that has sent the snapshot; None if the store has a tool.

        Only that run shows the tool's version, and that it fits the node's architecture.
        """
        task = step.task
        assert task.choice
        source, version, releases = task.request.programs, task.choice.version, self.services.releases
        node = next(node for node in task.request.nodes if node.name == task.choice.target.name)
        architecture = self.services.hosts.survey(node, Probe(spaces=("/",))).architecture
        if find_tool_key(signed, version, architecture):
            return None
        read = partial(releases.read_program, source, releases.find_program(source, RestoreTool("", version).program))
        chunks = report_chunks(read(), "tested", step.tick)
        output = self.services.hosts.try_program(node, ("version",), chunks, step.ticket)
        return NodeTool(node.name, source, check_release_tool(source, output, version), architecture), read

    def _store(self, upload: ProgramUpload, offer: NodeTool, leftover_key: str, cluster: str, ticket: Ticket) -> None:
        """Store and sign a tool. Every attempt has its own key."""
        key = f"{offer.name}.{ticket.operation}-{ticket.attempt}.zst"
        stored = upload.store_program(key, leftover_key=leftover_key)
        manifest = ToolManifest(
            **stored.build_record_fields(ticket.operation, self.services.clock),
            program=offer.program,
            version=offer.version,
            architecture=offer.architecture,
            cluster=cluster,
            node=offer.node,
            path=offer.path,
        )
        write_tool_manifests(upload.store, manifest, manifest.sign(self.services.load_key()), ignore_progress)
