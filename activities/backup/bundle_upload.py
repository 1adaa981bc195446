"""Upload the bundle: files that a snapshot lacks are read from the nodes, packed in memory, encrypted and stored."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from activities.attempt import AttemptThreads
from activities.cluster.bundle_reader import hash_bundle
from activities.cluster.queries import try_asking
from activities.engine.deadlines import start_deadline
from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from activities.streams.codecs import compress_zstd, encrypt_stream
from activities.streams.pipeline import StreamChecksum
from quorate.backup import bundle
from quorate.backup.bundle import NODE_BYTES_MAX, NodeBundle, StoredBundle, build_bundle_script
from quorate.backup.catalogue import join_key
from quorate.backup.request import BundleRequest
from quorate.backup_runbooks.backup import BackupStepInput
from quorate.common.errors import Corrupt, NoAnswer, QuorateError, Unreachable
from quorate.common.link import STEP_ROUND_TRIPS
from quorate.node.facts.probe import NodeState
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.facts.static_pods import get_parked_path
from quorate.node.flags.unknown_flags import mask_flag_value
from quorate.node.tar_archive import PackedFile, build_tar_command, unpack_tar
from quorate.remote.command import Command, Node, Ticket
from quorate.remote.disk_sync import get_parent
from quorate.remote.sudo_log import build_sudo_log_refusal

NODES_AT_ONCE = 4  # each with at most NODE_BYTES_MAX in memory
NODE_S = 60.0  # for all commands on one node


BUNDLE_OFF_HINT = "if Quorate has no access to the nodes, set backup.bundle: off"


@dataclass(frozen=True)
class BundleActivities:
    services: Services

    @define_step("snapshots.bundle", has_receipt=False)
    def bundle(self, step: StepContext[BackupStepInput]) -> StoredBundle:
        """Upload the bundle. A missing file is a finding, because the snapshot is useful without it."""
        step.tick("reading the nodes")
        try:
            nodes, silent = self._nodes(step)
            if not nodes:
                return StoredBundle(findings=(f"no bundle was stored: {'; '.join(silent)}; {BUNDLE_OFF_HINT}",))
            step.tick("storing the bundle")
            stored = self._store_bundle(step, nodes)
        except QuorateError as error:
            return StoredBundle(findings=(f"no bundle was stored: {error}",))
        found = tuple(f"the bundle has no files of {each}" for each in silent)
        found += (bundle.UNLISTED_API_SERVERS,) if get_bundle_request(step.task).has_unlisted_api_servers else ()
        return replace(stored, findings=(*found, *(why for each in nodes for why in each.findings)))

    def _nodes(self, step: StepContext[BackupStepInput]) -> tuple[tuple[NodeBundle, ...], tuple[str, ...]]:
        """Return the files of nodes that answered, and the errors of the others."""
        task = step.task
        wanted = get_bundle_request(task)
        if wanted.has_default_ca_keys and task.streamed:
            wanted = replace(wanted, ca_keys=task.streamed.allows_ca_keys)
        nodes = (*task.request.nodes, *(each.node for each in wanted.api_machines))
        api_requests = {each.node.name: wanted.narrow_to_api_server(each.process) for each in wanted.api_machines}

        def read_node(node: Node) -> NodeBundle:
            return NodeFileReader(self.services, api_requests.get(node.name, wanted), step.ticket).of(node)

        with AttemptThreads(NODES_AT_ONCE, "bundle") as pool:
            answers = tuple(pool.map(partial(try_asking, read_node), nodes))
        return (
            tuple(each for each in answers if isinstance(each, NodeBundle)),
            tuple(
                f"{node.name}: {each}"
                for node, each in zip(nodes, answers, strict=True)
                if isinstance(each, NoAnswer)
            ),
        )

    def _store_bundle(self, step: StepContext[BackupStepInput], nodes: tuple[NodeBundle, ...]) -> StoredBundle:
        """Store the bundle. Every attempt has its own key, so that objects of a failed attempt have no effect."""
        task = step.task
        assert task.streamed, "bundled before it was streamed"
        recipients = task.request.recipients
        number = f"-{step.ticket.attempt}" if step.ticket.attempt > 1 else ""
        key = join_key(task.streamed.directory, f"bundle{number}.tar.zst{'.age' if recipients else ''}")
        store = self.services.stores.at(task.request.store, step.ticket)
        sent, packed = StreamChecksum(), StreamChecksum()
        chunks = compress_zstd(sent.of(bundle.write_bundle_tar(get_bundle_request(task).inventory, nodes)))
        store.put(key, packed.of(encrypt_stream(self.services.cipher, chunks, recipients)), step.tick)
        laid = hash_bundle(store, self.services.cipher, key, recipients, task.request.identities)
        if laid[0] != packed.sha256 or laid[1] not in {sent.sha256, ""}:
            raise Corrupt(f"the store returned other data than was written to {key}")
        return StoredBundle(
            key,
            sent.size_bytes,
            sent.sha256,
            packed.size_bytes,
            packed.sha256,
            files=bundle.group_nodes_by_path(nodes),
        )


def get_bundle_request(task: BackupStepInput) -> BundleRequest:
    assert task.request.bundle, "this backup has no bundle"
    return task.request.bundle


@dataclass(frozen=True, slots=True)
class NodeFileReader:
    """Reads the files of one node: list them, fetch them, then fetch the files that their contents name."""

    services: Services
    wanted: BundleRequest
    ticket: Ticket

    def of(self, node: Node) -> NodeBundle:
        limit_s = self.services.links.get_link(node.host).extend_wait(NODE_S, STEP_ROUND_TRIPS)
        deadline = start_deadline(self.services.clock, limit_s)

        def printed(command: Command) -> bytes:
            if deadline.is_over:
                raise Unreachable(f"it took longer than {limit_s:.0f} s")
            return self.services.hosts.read_output(node, command, self.ticket, 4 * NODE_BYTES_MAX)

        seen = bundle.assume_usual_processes(self.services.hosts.survey(node, bundle.build_bundle_probe(self.wanted)))
        if seen.is_sudo_logged:
            raise build_sudo_log_refusal(node.name)
        units = bundle.parse_unit_blocks(printed(bundle.build_unit_query(self.wanted, seen)).decode(errors="replace"))
        return self._fetch_node_bundle(node, seen, units, printed)

    def _fetch_node_bundle(
        self, node: Node, seen: NodeState, units: dict[str, dict[str, str]], printed: Callable[[Command], bytes]
    ) -> NodeBundle:
        flags = bundle.collect_program_flags(seen, self.wanted.etcd)
        signing = bundle.find_signing_keys(flags)
        first = {
            *bundle.list_unit_paths(units),
            *bundle.list_named_files(self.wanted, flags),
            *self.wanted.manifests,
            *bundle.NODE_SETTINGS_FILES,
        }
        first |= {each.path for each in seen.programs.manifests}
        command = bundle.build_file_listing_command(
            first,
            (*bundle.PKI_DIRECTORIES, *self.wanted.paths, *map(get_parent, self.wanted.manifests)),
            "/etc/kubernetes",
        )
        files, users, groups = bundle.parse_file_listing(printed(command).decode(errors="replace"))
        kept = tuple(each for each in files if self.wanted.ca_keys or not bundle.is_ca_key(each.path, signing))
        fit, large = bundle.select_files_by_size(bundle.order_by_need(self.wanted, kept))
        packed = self._read_files([each.path for each in fit], printed)
        # A file that an argument names may name others, as the kubeconfig of a webhook does.
        for find_paths in (partial(bundle.find_argument_paths, self.wanted), bundle.find_referenced_paths):
            settings = (each for each in packed if not bundle.is_workload(self.wanted, each.path))
            settings = (each for each in settings if not bundle.is_foreign_pod(self.wanted, seen, each))
            more = find_paths(settings) - {each.path for each in files}
            if not more:
                continue
            named, *_ = bundle.parse_file_listing(
                printed(bundle.build_file_listing_command(more)).decode(errors="replace")
            )
            if not named:  # the paths are directories, as the mounts of a pod, or do not exist
                continue
            kept_too = (each for each in named if self.wanted.ca_keys or not bundle.is_ca_key(each.path, signing))
            fit, large_too = bundle.select_files_by_size(bundle.order_by_need(self.wanted, (*fit, *kept_too)))
            files, large = (*files, *named), (*large, *large_too)
            packed = self._read_files([each.path for each in fit], printed)
        return self._build_node_bundle(
            node, seen, units, self._without_authorities(packed), flags, users, groups, large
        )

    def _read_files(self, files: list[str], printed: Callable[[Command], bytes]) -> tuple[PackedFile, ...]:
        """Ask for the manifests at both places, because an operation may have moved one since the listing."""
        manifests = self.wanted.manifests
        paths = {*files, *manifests, *map(get_parked_path, manifests)}
        packed = unpack_tar(printed(build_tar_command(paths, self.wanted.directories)))
        return bundle.rename_parked_manifests(packed, manifests)

    def _without_authorities(self, packed: tuple[PackedFile, ...]) -> tuple[PackedFile, ...]:
        """Remove the private keys of certificate authorities, whatever their files are called."""
        if self.wanted.ca_keys:
            return packed
        pems = tuple(each.data for each in packed if each.data and b"CERTIFICATE-----" in each.data)
        return tuple(
            each for each in packed if not each.data or not self.services.certificates.signs(each.data, pems)
        )

    def _build_node_bundle(
        self,
        node: Node,
        seen: NodeState,
        units: dict[str, dict[str, str]],
        packed: tuple[PackedFile, ...],
        flags: dict[str, dict[str, str]],
        users: dict[str, str],
        groups: dict[str, str],
        large: tuple[str, ...],
    ) -> NodeBundle:
        owners = {each.owner for each in packed} | {block.get("User", "") for block in units.values()}
        owning = {each.group for each in packed} | {block.get("Group", "") for block in units.values()}
        owning |= {users[name].split(":")[3] for name in owners if name in users}
        about = {
            "format": bundle.BUNDLE_FORMAT,
            "node": node.name,
            "host": node.host,
            "machine": seen.machine,
            "architecture": seen.architecture,
            "flags": {
                name: {k: mask_flag_value(k, v) for k, v in values.items()} for name, values in sorted(flags.items())
            },
            "programs": locate_programs(seen),
            "units": units,
            "users": sorted(users[name] for name in owners if name in users),
            "groups": sorted(line for line in groups.values() if {line.split(":")[0], line.split(":")[2]} & owning),
            "files": {each.path: describe_file(each) for each in packed},
        }
        found = [f"the bundle lacks files of {node.name} that are too large: {', '.join(large)}"] if large else []
        if self.wanted.token and self.wanted.token not in {each.path for each in packed}:
            found.append(f"the bundle lacks the token of {node.name}: {self.wanted.token} does not exist")
        if not (self.wanted.etcd or self.wanted.token or API_SERVER_PROGRAM in flags):
            found.append(f"the bundle may lack files of {node.name}: the flags of its API server are unknown")
        pods = {*self.wanted.manifests, *(each.path for each in seen.programs.manifests)}
        lays = build_bundle_script(node.name, about, packed, self.wanted.directories, pods)
        return NodeBundle(node.name, about, packed, lays, tuple(found))


def locate_programs(seen: NodeState) -> dict[str, str]:
    """Return the path of each program, or the image that contains it."""
    running = {each.program: each.argv[0] for each in seen.programs.processes if each.argv}
    return {**running, **{each.program: each.image for each in seen.programs.manifests}}


def describe_file(each: PackedFile) -> dict[str, object]:
    about: dict[str, object] = {"owner": f"{each.owner}:{each.group}", "mode": f"{each.mode:o}"}
    if each.data is not None:
        about |= {"size_bytes": len(each.data), "sha256": each.sha256}
    return about
