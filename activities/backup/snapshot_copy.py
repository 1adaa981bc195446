"""Copy a published snapshot to the other stores of its policy, and verify each copy.

A copy has the same keys, bytes and manifest, so all code that reads a store can read a copy. Marks are not copied,
because each store is verified separately.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache

from temporalio import activity

from activities.backup.snapshot_read_back import CHUNKS_AHEAD
from activities.backup.snapshot_upload import lock_objects
from activities.backup.tool_upload import write_tool_manifests
from activities.backup.upload_cleanup import clean_up_uploads
from activities.engine.services import Services
from activities.engine.step_ticket import build_ticket
from activities.streams.checksums import StreamChecksum, drain_stream, verify_sha256
from activities.streams.pipeline import prefetch_chunks
from quorate.backup.catalogue import MANIFEST_FILE, Manifest, join_key, parse_manifest, read_small_object
from quorate.backup.restore_tools import ToolManifest, format_tools_prefix, list_object_sizes, read_signed_tools
from quorate.converge import Heartbeat
from quorate.errors import AlreadyThere, Corrupt, QuorateError
from quorate.ports import ObjectStore, UploadRegistry
from quorate.remote.command import Ticket
from quorate.runbooks.backup import BackupResult, BackupStepInput


@dataclass(frozen=True)
class CopyActivities:
    services: Services
    uploads: UploadRegistry

    @activity.defn(name="snapshots.copy", no_thread_cancel_exception=True)
    def copy(self, task: BackupStepInput) -> BackupResult:
        """Copy to every store. A refusal is a finding, because the backup and the other copies exist."""
        ticket = build_ticket(task)
        return self._copy_backup(task, ticket, self.services.tick)

    def _copy_backup(self, task: BackupStepInput, ticket: Ticket, tick: Heartbeat) -> BackupResult:
        assert task.result, "copied before it was published"
        assert task.streamed, "published before it was streamed"
        source = self.services.stores.at(task.request.store, ticket)
        key = join_key(task.streamed.directory, MANIFEST_FILE)
        manifest = parse_manifest(read_small_object(source, key), key)
        signers = self.services.find_signers(task.request.cluster)
        tools_prefix = format_tools_prefix(manifest.source.version)
        read_tools = cache(lambda: tuple(read_signed_tools(source, list_object_sizes(source, tools_prefix), signers)))
        findings, notes = list[str](), list(task.result.notes)
        for name, settings in task.request.copies.items():
            try:
                target = self.services.stores.at(settings, ticket)
                prefix = f"{manifest.cluster}/{manifest.cluster_id}/"
                findings += clean_up_uploads(target, settings.place, prefix, self.uploads, self.services.clock.time())
                with self.uploads.storing(settings.place, manifest.key):
                    lacks = copy_snapshot(source, target, manifest, tick)
                findings += (f"{why} {name}" for why in lacks)
                if task.request.lock and settings.can_lock:
                    findings += (
                        f"the copy in {name}: {why}" for why in lock_objects(target, task.request.lock, manifest)
                    )
                if task.request.tool and (
                    problem := copy_restore_tools(source, target, tools_prefix, read_tools, tick)
                ):
                    notes.append(f"the restore tool was not copied to {name}: {problem}")
            except QuorateError as error:
                findings.append(f"it was not copied to {name}: {error}")
        return add_findings(replace(task.result, notes=tuple(notes)), tuple(findings))


def copy_snapshot(source: ObjectStore, target: ObjectStore, manifest: Manifest, tick: Heartbeat) -> tuple[str, ...]:
    """Copy the unchanged objects, then the manifest.

    Return why the bundle is missing, which does not stop the copy.
    """
    copy_object(source, target, manifest.key, manifest.stored_sha256, tick)
    lacks = copy_bundle(source, target, manifest, tick)
    try:
        target.put(manifest.manifest_key, (manifest.encode(),), tick)
    except AlreadyThere:
        if read_small_object(target, manifest.manifest_key) != manifest.encode():
            raise
    return lacks


def copy_bundle(source: ObjectStore, target: ObjectStore, manifest: Manifest, tick: Heartbeat) -> tuple[str, ...]:
    try:
        if beside := manifest.bundle:
            copy_object(source, target, beside.key, beside.stored_sha256, tick)
    except QuorateError as error:
        return (f"its bundle was not copied ({error}) to",)
    return ()


def copy_restore_tools(
    source: ObjectStore,
    target: ObjectStore,
    prefix: str,
    read_tools: Callable[[], tuple[ToolManifest, ...]],
    tick: Heartbeat,
) -> str:
    """Copy the signed tools that the target lacks, since a restore reads only one store. Return why that failed."""
    try:
        present = list_object_sizes(target, prefix)
        for tool in read_tools():
            if tool.signed_key not in present:
                copy_object(source, target, tool.key, tool.stored_sha256, tick)
                write_tool_manifests(target, tool, read_small_object(source, tool.signed_key), tick)
    except QuorateError as error:
        return str(error)
    return ""


def copy_object(source: ObjectStore, target: ObjectStore, key: str, sha256: str, tick: Heartbeat) -> None:
    """Copy the object; if it exists already, verify it instead."""
    try:
        with prefetch_chunks(verify_sha256(source.get(key), sha256, key), CHUNKS_AHEAD, tick) as chunks:
            target.put(key, chunks, tick)
    except AlreadyThere:
        tick("it already exists")
    found = StreamChecksum()
    with prefetch_chunks(target.get(key), CHUNKS_AHEAD, tick) as chunks:
        drain_stream(found.of(chunks))
    if found.sha256 != sha256:
        raise Corrupt(f"the store returned other data than was written to {key}: sha256 {found.sha256[:12]}…")


def add_findings(result: BackupResult, findings: tuple[str, ...]) -> BackupResult:
    outcome = "degraded" if findings and result.outcome == "verified" else result.outcome
    return replace(result, outcome=outcome, findings=(*result.findings, *findings))
