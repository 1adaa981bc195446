"""Start an API server on the etcd in the sandbox, wait for it, and read through it from within its network."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace

from activities.cluster.bundle_reader import read_bundle
from activities.cluster.queries import read_node_text
from activities.drill.sandbox_programs import ProveStep, SandboxPrograms, refuse_damaged_programs
from activities.drill.sandbox_restore import guard_step, read_chosen_manifest
from activities.engine.services import Services
from activities.engine.step_context import define_step
from activities.restore.start_survey import decrypt_bootstrap
from quorate.backup.catalogue import Manifest
from quorate.backup.programs import API_SERVER, list_api_server_minors
from quorate.common.converge import Heartbeat
from quorate.common.errors import CommandFailed, DidNotConverge, QuorateError, Refusal, Unreachable
from quorate.drill.prove import ApiServerResult, ProveRequest, ProveStepInput
from quorate.drill.sandbox.api_server import (
    COUNTED_KINDS,
    DEFAULT_PREFIX,
    PAGE_OBJECTS,
    PREFIX_FLAG,
    READY_S,
    READYZ_PATH,
    ApiAnswer,
    ApiServerKeys,
    SandboxApiServer,
    build_socket_query,
    compare_kubernetes_version,
    compare_object_count,
    describe_api_answer,
    drop_versioned_flags,
    fails_only_to_decrypt,
    find_api_server_keys,
    find_node_process,
    get_manifest_count,
    get_process_program,
    list_kubelet_versions,
    parse_api_answer,
    parse_kubernetes_version,
    parse_object_page,
    read_node_keys,
)
from quorate.drill.sandbox.etcd_server import NODE_KEYS, OWN_KEYS, POLL_S, build_version_command, parse_range_answer
from quorate.kubernetes.encryption import ENCRYPTION_FLAG
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES
from quorate.node.distributions.server_state import BOOTSTRAP_PREFIX, parse_token_password
from quorate.node.distributions.start_checks import parse_bootstrap_files
from quorate.node.facts.probe import Probe
from quorate.node.supervision.process_kind import build_journal_command
from quorate.node.tar_archive import PackedFile, unpack_tar
from quorate.ports import RemoteNode
from quorate.remote.command import Command, Node, Ticket

INTERNAL_ERROR = 500  # its answer if it cannot decrypt
UNDECRYPTED_S = 5.0  # how long that has to last: the first contact with a KMS plugin takes a moment
UNDECRYPTED_NOTE = "the API server cannot decrypt, because it lacks a key or the KMS plugin: it serves only the rest"
JOURNAL_CHARACTERS = 500
UNKNOWN_VERSION_NOTE = (
    "the backup does not say which Kubernetes version wrote it: the stored API server nearest to its time was used"
)
LOGIN_REFUSAL = "this etcd requires a login, which the API server in the sandbox does not support"


@dataclass(frozen=True)
class ApiServerActivities:
    services: Services
    flags: Mapping[str, str] = field(default_factory=dict)  # of the API server, beside the usual ones

    @define_step("sandbox.serve", has_receipt=False)
    @guard_step
    def serve(self, step: ProveStep) -> ApiServerResult:
        """Start the API server, after a check that its network has no connection to the outside."""
        task = step.task
        manifest, api = read_chosen_manifest(self.services.stores, step), build_api_server(task)
        if manifest.auth:
            return ApiServerResult(LOGIN_REFUSAL)
        node, host = task.request.node, self.services.hosts.at(task.request.node, api.trial.look(), step.ticket)
        host.look()
        bundle, why_no_bundle = self._read_bundle(step, manifest)
        try:
            programs = SandboxPrograms(self.services, step, manifest)
            program, program_note = self._provide_program(programs, bundle)
        except Refusal as error:
            return ApiServerResult(str(error))
        api = replace(api, program=program, flags=self.flags)
        try:
            version = parse_kubernetes_version(run_for_output(host, api.version(), step.tick))
            way_out = run_for_output(host, api.outward(node.address, node.ssh.port), step.tick)
        except CommandFailed as error:
            return ApiServerResult(f"{node.name}: {error}")
        stored_keys = ApiServerKeys(note=why_no_bundle) if why_no_bundle else find_api_server_keys(bundle)
        if task.request.token_file:
            stored_keys = read_bootstrap_keys(self.services, task.request, bundle, step.ticket)
        node_keys = self._read_node_keys(task)
        keys = node_keys or stored_keys
        facts = {"api_server": version, "keys": keys.node or OWN_KEYS, "way_out": f"{node.host}: {way_out}"}
        try:
            run_for_output(host, api.trial.disarm_alarms(), step.tick)
            keys, ready_s = self._start_server(step, host, api, keys)
            if ready_s is None and node_keys and ENCRYPTION_FLAG in stored_keys.files:
                # The node may have dropped the key of an old backup.
                step.converge_host(host, api.stop, READY_S)
                keys, ready_s = self._start_server(step, host, api, replace(stored_keys, sockets=keys.sockets))
        except (CommandFailed, DidNotConverge) as error:
            journal = " ".join(host.do((build_journal_command(api.trial.api_unit),), step.tick).ran[0].tail.split())
            notes = tuple(filter(None, (keys.note, program_note)))
            return ApiServerResult(f"{error}; its journal ends: {journal[-JOURNAL_CHARACTERS:]}", notes, facts)
        facts["keys"] = NODE_KEYS if keys.node_files else keys.node or OWN_KEYS
        if ready_s is not None:
            facts["readyz_s"] = f"{ready_s:.2f}"
        if PREFIX_FLAG in keys.words:
            facts[PREFIX_FLAG] = keys.words[PREFIX_FLAG]
        notes = tuple(filter(None, (keys.note, program_note, UNDECRYPTED_NOTE if ready_s is None else "")))
        kubelets = list_kubelet_versions(self._look(task, api.get(f"/api/v1/nodes?limit={PAGE_OBJECTS}")))
        written_by = (*list_api_server_minors(bundle)[:1], *kubelets)
        return ApiServerResult(compare_kubernetes_version(version, written_by), notes, facts)

    @define_step("sandbox.ask", has_receipt=False)
    @guard_step
    def ask(self, step: ProveStep) -> ApiServerResult:
        """Count the backup's objects. Those that the API server itself has written are newer, and do not count."""
        task = step.task
        manifest, api = read_chosen_manifest(self.services.stores, step), build_api_server(task)
        self.services.hosts.at(task.request.node, api.trial.look(), step.ticket).look()
        facts, notes = dict[str, str](), list[str]()
        for kind in COUNTED_KINDS:
            try:
                found = self._count_objects(step, api, kind, manifest.revision)
            except CommandFailed as error:
                return ApiServerResult(f"its {kind} cannot be read: {error}", tuple(notes), facts)
            facts[kind] = str(found)
            if task.request.moment:
                continue  # the manifest has counted the objects of the backup
            expected = get_manifest_count(manifest.live, kind, task.facts.get(PREFIX_FLAG, DEFAULT_PREFIX))
            if why := compare_object_count(kind, found, expected):
                return ApiServerResult(why, tuple(notes), facts)
            if expected is None:
                notes.append(f"the manifest has no number of {kind}, so the API server's was not compared")
        return ApiServerResult("", tuple(notes), facts)

    def _provide_program(self, programs: SandboxPrograms, bundle: tuple[PackedFile, ...]) -> tuple[str, str]:
        """Return the path of the machine's own API server, or send one if that is missing or too old.

        A note says if the version is a guess.
        """
        request, minors = programs.request, list_api_server_minors(bundle)
        running = programs.find_running(API_SERVER)
        own = get_process_program(running) if running else request.api_server
        if programs.can_send(API_SERVER) and not self._is_usable(request.node, own, minors):
            with refuse_damaged_programs():
                return programs.send(API_SERVER, minors), "" if minors or not request.images else UNKNOWN_VERSION_NOTE
        if not request.placement:
            return own, ""
        try:
            return programs.copy_on_node(own, API_SERVER), ""
        except CommandFailed as error:
            raise Refusal(f"no API server runs on {request.node.name}, and {own} cannot be used: {error}") from error

    def _is_usable(self, node: Node, program: str, minors: tuple[str, ...]) -> bool:
        """Tell whether the program runs, and is not older than the API server that wrote the backup."""
        try:
            output = b"".join(self.services.hosts.read(node, build_version_command(program)))
        except CommandFailed:
            return False
        return not compare_kubernetes_version(parse_kubernetes_version(output.decode(errors="replace")), minors[:1])

    def _read_node_keys(self, task: ProveStepInput) -> ApiServerKeys | None:
        """Return the settings of the API server that runs on the member's node; None if there is none."""
        node, hosts = task.request.node, self.services.hosts
        if not task.request.placement:
            return None
        seen = hosts.survey(node, Probe(running=True))
        if (running := find_node_process(seen, API_SERVER)) is None:
            return None
        query = build_socket_query(running)
        endpoints = read_node_text(hosts, node, query) if query else ""
        return read_node_keys(node.name, running, seen, endpoints)

    def _read_bundle(self, step: ProveStep, manifest: Manifest) -> tuple[tuple[PackedFile, ...], str]:
        """Return the files of the backup's bundle, or none and a note that says why."""
        if manifest.bundle is None:
            return (), "the backup has no bundle: the API server used keys of its own"
        store = self.services.stores.at(step.task.request.store, step.ticket)
        identities = step.task.request.identities
        try:
            return unpack_tar(b"".join(read_bundle(store, self.services.cipher, manifest, identities))), ""
        except Unreachable:
            raise
        except QuorateError as error:
            return (), f"the bundle could not be used: {error}"

    def _start_server(
        self, step: ProveStep, host: RemoteNode, api: SandboxApiServer, keys: ApiServerKeys
    ) -> tuple[ApiServerKeys, float | None]:
        """Start the API server. Return the settings that it has accepted, and the answer of `_wait_until_ready`."""
        for command in api.lay(keys):
            run_for_output(host, command, step.tick)
        try:
            step.converge_host(host, lambda seen, _: api.start(keys, seen), READY_S)
        except CommandFailed:
            if (reduced := drop_versioned_flags(keys)) == keys:
                raise
            step.converge_host(host, api.stop, READY_S)
            return self._start_server(step, host, api, reduced)
        return keys, self._wait_until_ready(step, api)

    def _wait_until_ready(self, step: ProveStep, api: SandboxApiServer) -> float | None:
        """Return the time until it was ready, by the clock of that machine.

        Return None if it cannot decrypt, because waiting does not change its keys.
        """
        deadline, undecrypted = step.start_deadline(READY_S), step.start_deadline(UNDECRYPTED_S)
        while (answer := self._look(step.task, api.get(READYZ_PATH))).status != 200:
            is_undecrypted = fails_only_to_decrypt(answer) and (
                b"[-]kms" in answer.body or self._look(step.task, api.page("secrets")).status == INTERNAL_ERROR
            )
            if not is_undecrypted:
                undecrypted = step.start_deadline(UNDECRYPTED_S)
            elif undecrypted.is_over:
                return None
            if deadline.is_over:
                raise DidNotConverge(f"it was not ready after {READY_S:.0f} s: {describe_api_answer(answer)}")
            deadline.pause(f"the API server starts: {describe_api_answer(answer)}", POLL_S)
        return answer.up_s

    def _look(self, task: ProveStepInput, question: Command) -> ApiAnswer:
        return parse_api_answer(b"".join(self.services.hosts.read(task.request.node, question)))

    def _count_objects(self, step: ProveStep, api: SandboxApiServer, kind: str, revision: int) -> int:
        """Count the objects page by page, each recorded. Their values never leave the machine."""
        found, more = 0, ""
        while True:
            page = self.services.hosts.process_output(
                step.task.request.node,
                api.page(kind, more),
                step.ticket,
                lambda chunks: parse_object_page(parse_api_answer(b"".join(chunks))),
            )
            # The API server creates objects of its own, which have later revisions.
            found += sum(each <= revision for each in page.revisions)
            if not (more := page.more):
                return found


def build_api_server(task: ProveStepInput) -> SandboxApiServer:
    return SandboxApiServer(task.request.trial, task.request.api_server)


def run_for_output(host: RemoteNode, command: Command, tick: Heartbeat) -> str:
    """Run a command and return its output.

    CommandFailed quotes only that output: the command may be a long script.
    """
    (ran,) = host.do((command,), tick).ran
    if ran.exit != 0:
        raise CommandFailed(ran.tail or f"`{command.argv[0]}` exited {ran.exit}")
    return ran.tail


# Give the sandbox's API server the key of the Secrets that K3s and RKE2 keep in etcd, encrypted with their token.
# The key comes from the restored data itself. So it also fits a backup from before a rotation of the keys.

BOOTSTRAP_KEYS = "the bootstrap data"
NO_TOKEN_NOTE = (
    "no token opens the keys in the backup, neither one in its bundle nor that of a member's node: encrypted "  # noqa: S105
    "Secrets cannot be read"
)


def read_bootstrap_keys(
    services: Services, request: ProveRequest, bundle: tuple[PackedFile, ...], ticket: Ticket
) -> ApiServerKeys:
    """Read the encrypted keys from the sandbox's etcd, and decrypt them. A note says if no token opens them."""
    answer = services.hosts.read_output(request.node, request.trial.build_range_query(BOOTSTRAP_PREFIX), ticket)
    values = parse_range_answer(answer)
    for token in read_tokens(services, request, bundle, ticket):
        decrypted = decrypt_bootstrap(values, parse_token_password(token.decode(errors="replace").strip()))
        if decrypted and (files := parse_bootstrap_files(decrypted)) is not None:
            config = files.get(BOOTSTRAP_FILES["EncryptionConfig"])
            return ApiServerKeys(BOOTSTRAP_KEYS, {ENCRYPTION_FLAG: config} if config else {})
    return ApiServerKeys(note=NO_TOKEN_NOTE)


def read_tokens(
    services: Services, request: ProveRequest, bundle: tuple[PackedFile, ...], ticket: Ticket
) -> Iterator[bytes]:
    """Yield the tokens in the bundle, then that of the member whose node is the sandbox."""
    yield from (each.data for each in bundle if each.data and each.path.endswith(f"/rootfs{request.token_file}"))
    if request.placement:
        with suppress(CommandFailed):
            yield services.hosts.read_file(request.node, request.token_file, ticket)
