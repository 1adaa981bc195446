"""Restore a node's files from a bundle: decrypt, send as one stream, rename on the node, and check."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from activities.cluster.bundle_reader import read_verified_bundle
from activities.engine.services import Services
from activities.engine.step_context import NodeStep, define_step
from activities.streams.node_upload import send_to_node
from quorate.common.converge import Decide, Receipt, RemainingActs, require_success
from quorate.common.errors import Corrupt
from quorate.engine.step_results import LaidFiles
from quorate.node import missing_files
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.facts.processes import KUBELET_UNIT
from quorate.node.missing_files import MissingFiles
from quorate.node.supervision.static_pod import STOPPED_STATES
from quorate.node.supervision.supervised_processes import NodeServices, SupervisedProcess
from quorate.node.tar_archive import PackedFile, unpack_tar
from quorate.remote.command import Command

RUNNING_STATES = {"active", "activating", "deactivating"}
# Without its kubeconfig the kubelet fails, and waits before it retries. One that a person has stopped remains
# stopped.
START_WAITING_KUBELET = Command(
    ("sh", "-c", f'[ "$(systemctl is-active {KUBELET_UNIT})" != activating ] || systemctl start {KUBELET_UNIT}')
)


@dataclass(frozen=True)
class LostFilesActivities:
    services: Services

    @define_step("nodes.lay")
    def lay(self, step: NodeStep) -> Receipt:
        """Restore the files, which are decrypted only in memory.

        A file that then differs from the bundle is an error.
        """
        task = step.task
        wanted, held = task.missing_files, self._held(step)
        others = wanted.others(held)
        host = self.services.hosts.at(task.share.node, wanted.look(others), step.ticket)
        seen = host.look()
        if absent := wanted.absent(seen):
            send_to_node(
                host, wanted.receive(), wanted.tar(absent, held, seen), "the missing files of the node", step.tick
            )
        done = step.converge_host(host, wanted.place, task.patience_s)
        there = tuple(path for path in others if path in done.seen.paths)
        read = missing_files.parse_checksums(
            self.services.hosts.process_output(
                task.share.node, missing_files.build_checksum_command((*wanted.paths, *there)), step.ticket, join_text
            )
        )
        wanted.check(held, done.seen, read)
        facts = LaidFiles(len(wanted.files), missing_files.compare_files(there, held, done.seen, read)).encode()
        ran = done.receipt.ran
        if any(unit.is_run_by_kubelet for unit in task.all_services.units):
            ran += require_success(host.do((START_WAITING_KUBELET,), step.tick)).ran
        return step.build_receipt(ran, facts)

    @define_step("nodes.unlay")
    def unlay(self, step: NodeStep) -> Receipt:
        """Remove only files that this operation has restored, after it has stopped what it had started."""
        task = step.task

        def take_back(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            started = stop_started_units(task.missing_files, task.all_services.units, seen, waited_s)
            return started or task.missing_files.take_back(seen, waited_s)

        return self._converge(step, task.missing_files.look() | task.all_services.look(), take_back)

    @define_step("nodes.settle")
    def settle(self, step: NodeStep) -> Receipt:
        return self._converge(step, step.task.missing_files.look(), step.task.missing_files.settle)

    def _held(self, step: NodeStep) -> Mapping[str, PackedFile]:
        """Return the node's files by path. Corrupt if the bundle has changed, or lacks one of them."""
        task = step.task
        assert task.bundle, "this step exists only in a plan with a bundle"
        snapshot, top = task.snapshot, f"/{task.share.member}/rootfs"
        step.tick("opening the bundle")
        store = self.services.stores.at(task.store, step.ticket)
        chunks = read_verified_bundle(
            store, self.services.cipher, task.bundle, snapshot.recipients, snapshot.identities
        )
        packed = unpack_tar(b"".join(chunks))
        held = {path: replace(each, path=path) for each in packed if (path := strip_directory(each.path, top))}
        if lost := [of for _, of in task.missing_files.files if of not in held or held[of].data is None]:
            raise Corrupt(f"{task.bundle.key} does not contain {', '.join(lost)}, although its manifest lists them")
        return held

    def _converge(self, step: NodeStep, look: Probe, decide: Decide[NodeState, Command]) -> Receipt:
        host = self.services.hosts.at(step.task.share.node, look, step.ticket)
        return step.converge_host(host, decide, step.task.patience_s).receipt


def stop_started_units(
    laid: MissingFiles, units: tuple[SupervisedProcess, ...], seen: NodeState, waited_s: float
) -> RemainingActs[Command]:
    """Stop what runs now and did not run before: without the restored files it could not start again."""
    moved = laid.moved(seen)
    started = [
        each
        for each in units
        if each.unit in moved or (each.before in STOPPED_STATES and each.seen(seen).state in RUNNING_STATES)
    ]
    return NodeServices(tuple(started)).stop(seen, waited_s)


def strip_directory(path: str, top: str) -> str:
    """Return the path on the node; empty for a file of another node."""
    return path.removeprefix(top) if path.startswith(f"{top}/") else ""


def join_text(chunks: Iterable[bytes]) -> str:
    return b"".join(chunks).decode(errors="replace")
