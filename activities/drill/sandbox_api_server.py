"""Start an API server on the etcd in the sandbox, wait for it, and read through it from within its network."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from temporalio import activity

from activities.backup.bundle_reader import read_bundle
from activities.drill.sandbox_programs import SandboxPrograms, refuse_damaged_programs
from activities.drill.sandbox_restore import read_chosen_manifest
from activities.engine.services import Services
from activities.engine.step_ticket import build_ticket
from activities.streams.pipeline import run_with_heartbeat
from quorate.backup.catalogue import Manifest
from quorate.backup.image_programs import API_SERVER, list_api_server_minors
from quorate.converge import Heartbeat, converge
from quorate.errors import CommandFailed, DidNotConverge, QuorateError, Refusal, Unreachable
from quorate.node.probe import Probe
from quorate.node.tar_archive import PackedFile, unpack_tar
from quorate.ports import RemoteNode
from quorate.remote.command import Command, Ticket
from quorate.runbooks.prove import ApiServerResult, ProveStepInput
from quorate.sandbox.api_server import (
    COUNTED_PREFIXES,
    READY_S,
    READYZ_PATH,
    ApiAnswer,
    ApiServerKeys,
    SandboxApiServer,
    compare_object_count,
    describe_api_answer,
    find_api_server_keys,
    get_manifest_count,
    parse_api_answer,
    parse_kubernetes_version,
    parse_object_page,
)
from quorate.sandbox.etcd_server import POLL_S, build_journal_command

# Its answer if it cannot decrypt, and how often that has to be repeated before it counts.
INTERNAL_ERROR, BELIEVED_ERRORS = 500, 3
JOURNAL_CHARACTERS = 500
UNKNOWN_VERSION_NOTE = (
    "the backup does not say which Kubernetes version wrote it: the stored API server nearest to its time was used"
)
LOGIN_REFUSAL = "this etcd requires a login, which the API server in the sandbox does not support"


@dataclass(frozen=True)
class ApiServerActivities:
    services: Services
    ticket: Callable[[ProveStepInput], Ticket] = build_ticket

    @activity.defn(name="sandbox.serve", no_thread_cancel_exception=True)
    def serve(self, task: ProveStepInput) -> ApiServerResult:
        """Start the API server, after a check that its network has no connection to the outside."""
        return self._beaten(task, self._serve)

    @activity.defn(name="sandbox.ask", no_thread_cancel_exception=True)
    def ask(self, task: ProveStepInput) -> ApiServerResult:
        """Count the backup's objects. Those that the API server itself has written are newer, and do not count."""
        return self._beaten(task, self._ask)

    def _beaten(
        self, task: ProveStepInput, work: Callable[[ProveStepInput, Ticket, Heartbeat], ApiServerResult]
    ) -> ApiServerResult:
        ticket = self.ticket(task)
        return run_with_heartbeat(lambda tick: work(task, ticket, tick), self.services.tick)

    def _serve(self, task: ProveStepInput, ticket: Ticket, tick: Heartbeat) -> ApiServerResult:
        manifest, api = read_chosen_manifest(self.services.stores, task, ticket), build_api_server(task)
        if manifest.auth:
            return ApiServerResult(LOGIN_REFUSAL)
        node, host = task.request.node, self.services.hosts.at(task.request.node, api.trial.look(), ticket)
        host.look()
        bundle, why_no_bundle = self._read_bundle(task, manifest, ticket)
        try:
            programs = SandboxPrograms(self.services, task.request, manifest, ticket, tick)
            program, program_note = self._provide_program(programs, bundle)
        except Refusal as error:
            return ApiServerResult(str(error))
        api = replace(api, program=program)
        try:
            version = parse_kubernetes_version(run_for_output(host, api.version(), tick))
            way_out = run_for_output(host, api.outward(node.address, node.ssh.port), tick)
        except CommandFailed as error:
            return ApiServerResult(f"{node.name}: {error}")
        keys = ApiServerKeys(note=why_no_bundle) if why_no_bundle else find_api_server_keys(bundle)
        facts = {"api_server": version, "keys": keys.node or "its own", "way_out": f"{node.host}: {way_out}"}
        notes = tuple(filter(None, (keys.note, program_note)))
        try:
            facts["readyz_s"] = f"{self._started(task, host, api, keys, tick):.2f}"
        except Refusal as error:
            return ApiServerResult(str(error), notes, facts)
        except (CommandFailed, DidNotConverge) as error:
            said = " ".join(host.do((build_journal_command(api.trial.api_unit),), tick).ran[0].tail.split())
            return ApiServerResult(f"{error}; its journal ends: {said[-JOURNAL_CHARACTERS:]}", notes, facts)
        return ApiServerResult("", notes, facts)

    def _provide_program(self, programs: SandboxPrograms, bundle: tuple[PackedFile, ...]) -> tuple[str, str]:
        """Return the path of the machine's own API server, else send one. A note says if its version is a guess."""
        node, own = programs.request.node, programs.request.api_server
        if not programs.can_send(API_SERVER) or own in self.services.hosts.survey(node, Probe(paths=(own,))).paths:
            return own, ""
        minors = list_api_server_minors(bundle)
        with refuse_damaged_programs():
            return programs.send(API_SERVER, minors), "" if minors else UNKNOWN_VERSION_NOTE

    def _read_bundle(
        self, task: ProveStepInput, manifest: Manifest, ticket: Ticket
    ) -> tuple[tuple[PackedFile, ...], str]:
        """Return the files of the backup's bundle, or none and a note that says why."""
        if manifest.bundle is None:
            return (), "the backup has no bundle: the API server used keys of its own"
        store, identities = self.services.stores.at(task.request.store, ticket), task.request.identities
        try:
            return unpack_tar(b"".join(read_bundle(store, self.services.cipher, manifest, identities))), ""
        except Unreachable:
            raise
        except QuorateError as error:
            return (), f"the bundle could not be used: {error}"

    def _started(
        self, task: ProveStepInput, host: RemoteNode, api: SandboxApiServer, keys: ApiServerKeys, tick: Heartbeat
    ) -> float:
        """Start the API server, and return the time until it was ready, by the clock of that machine."""
        for command in api.lay(keys):
            run_for_output(host, command, tick)
        converge(host, lambda seen, _: api.start(keys, seen), READY_S, self.services.clock, tick)
        return self._ready(task, api, tick)

    def _ready(self, task: ProveStepInput, api: SandboxApiServer, tick: Heartbeat) -> float:
        """Wait until it is ready.

        Refusal if it fails to decrypt three times, because waiting does not change its keys.
        """
        deadline, refused = self.services.clock.monotonic() + READY_S, 0
        while (answer := self._look(task, api.get(READYZ_PATH))).status != 200:
            secrets = self._look(task, api.page("secrets")) if answer.status else ApiAnswer()
            refused = refused + 1 if secrets.status == INTERNAL_ERROR else 0
            if refused == BELIEVED_ERRORS:
                raise Refusal(f"its secrets cannot be read: {describe_api_answer(secrets)}")
            if self.services.clock.monotonic() > deadline:
                raise DidNotConverge(f"it was not ready after {READY_S:.0f} s: {describe_api_answer(answer)}")
            tick(f"the API server starts: {describe_api_answer(answer)}")
            self.services.clock.sleep(POLL_S)
        return answer.up_s

    def _look(self, task: ProveStepInput, question: Command) -> ApiAnswer:
        return parse_api_answer(b"".join(self.services.hosts.read(task.request.node, question)))

    def _ask(self, task: ProveStepInput, ticket: Ticket, _tick: Heartbeat) -> ApiServerResult:
        manifest, api = read_chosen_manifest(self.services.stores, task, ticket), build_api_server(task)
        self.services.hosts.at(task.request.node, api.trial.look(), ticket).look()
        facts, notes = dict[str, str](), list[str]()
        for kind in COUNTED_PREFIXES:
            try:
                found = self._counted(task, api, kind, manifest.revision, ticket)
            except CommandFailed as error:
                return ApiServerResult(f"its {kind} cannot be read: {error}", tuple(notes), facts)
            facts[kind] = str(found)
            expected = get_manifest_count(manifest.live, kind)
            if why := compare_object_count(kind, found, expected):
                return ApiServerResult(why, tuple(notes), facts)
            if expected is None:
                notes.append(f"the manifest has no number of {kind}, so the API server's was not compared")
        return ApiServerResult("", tuple(notes), facts)

    def _counted(self, task: ProveStepInput, api: SandboxApiServer, kind: str, revision: int, ticket: Ticket) -> int:
        """Count the objects page by page, each recorded. Their values never leave the machine."""
        found, more = 0, ""
        while True:
            page = self.services.hosts.process_output(
                task.request.node,
                api.page(kind, more),
                ticket,
                lambda chunks: parse_object_page(parse_api_answer(b"".join(chunks))),
            )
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
