"""A backup served by an API server in the sandbox, for as long as a command of this process reads it."""

import json
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace

from activities.drill.sandbox_api_server import ApiServerActivities, build_api_server
from activities.drill.sandbox_member import MemberGuard, SandboxMembers
from activities.drill.sandbox_programs import ProveStep, require_member_program
from activities.drill.sandbox_restore import SandboxActivities
from activities.engine.deadlines import ignore_progress, start_deadline
from activities.engine.services import Services, StepTracker, track_nothing
from activities.engine.step_context import begin_step
from quorate.backup.programs import API_SERVER
from quorate.common.advice import advise
from quorate.common.converge import Clock
from quorate.common.errors import Busy, Corrupt, Failed, QuorateError
from quorate.drill.prove import ProveRequest, ProveStepInput, describe_sandbox_leftover, describe_unserved
from quorate.drill.sandbox.api_server import ANSWER_BYTES_MAX, ApiAnswer, parse_api_answer
from quorate.drill.sandbox.cleanup_watch import ALIVE_SIGN_S, SILENT_MINUTES, CleanupWatch
from quorate.drill.sandbox.member_choice import describe_placement
from quorate.remote.command import Command, Ticket

OK = 200
BUSY_S, BUSY_POLL_S = 600.0, 5.0  # longest wait for another operation to leave the sandbox
PATIENCE_S, PAUSE_S = 60.0, 2.0  # for a node or store that does not answer
REMOVE_S = 180.0
SESSION_TITLES = {
    "claim": "Claim the sandbox",
    "restore": "Restore the backup in the sandbox",
    "start": "Start etcd on the data and compare its hash",
    "serve": "Start an API server",
    "remove": "Empty the sandbox and check that it is empty",
}


def build_session_ticket(task: ProveStepInput) -> Ticket:
    """Return the ticket of a step that this process runs itself, at its only attempt."""
    return Ticket(task.request.operation, task.turn, 1, task.step, task.request.actor)


def retry_unreachable[T](clock: Clock, work: Callable[[], T], patience_s: float = PATIENCE_S) -> T:
    """Run `work`, and run it again while a host or a store does not answer, as a workflow does.

    The time counts from the first failure, because the work itself may take much longer.
    """
    try:
        return work()
    except QuorateError as error:
        if not error.retryable:
            raise
    deadline = start_deadline(clock, patience_s)
    clock.sleep(PAUSE_S)
    return deadline.retry(work, PAUSE_S, lambda error: error.retryable)


@dataclass(frozen=True, slots=True)
class ServedBackup:
    """A backup behind an API server in the sandbox. The audit trail holds every request and no response."""

    services: Services
    task: ProveStepInput
    guard: MemberGuard | None = None
    ticket: Ticket | None = None  # of a workflow's step; a command has none

    def read_range(self, body: str) -> dict[str, object]:
        """Send one request to the gateway of the sandbox's etcd. Failed has the error of etcd."""
        command = replace(self.task.request.trial.build_range_request(body), limit_bytes=ANSWER_BYTES_MAX)
        try:
            answer = json.loads(self._run(command))
        except ValueError as error:
            raise Failed("the answer of the etcd in the sandbox was incomplete") from error
        if not isinstance(answer, dict) or "header" not in answer:
            raise Failed(f"the etcd in the sandbox refuses the request: {str(answer)[:200]}")
        return answer

    def get(self, path: str, accept: str = "application/json") -> ApiAnswer:
        """Send one request. Refusal if the sandbox was ended to protect the cluster."""
        answer = parse_api_answer(self._run(build_api_server(self.task).get(path, accept)))
        self.raise_if_ended()
        return answer

    def _run(self, command: Command) -> bytes:
        ticket = self.ticket or build_session_ticket(self.task)

        def read() -> list[bytes]:
            return self.services.hosts.process_output(self.task.request.node, command, ticket, list)

        return b"".join(retry_unreachable(self.services.clock, read))

    def raise_if_ended(self) -> None:
        if self.guard:
            self.guard.raise_if_ended()

    def note_secrets(self, answer: ApiAnswer) -> None:
        """Write into the audit trail which Secrets an answer held with their values."""
        if names := list_secrets(answer):
            self.record("answer", ("read", *(f"secret/{name}" for name in names)), lambda: len(names))

    def record(self, place: str, words: tuple[str, ...], act: Callable[[], int]) -> int:
        """Run `act` with a record in the audit trail, so that it says who has taken what."""
        return self.services.open_audit(self.ticket or build_session_ticket(self.task), place).record_call(words, act)


def list_secrets(answer: ApiAnswer) -> tuple[str, ...]:
    """Return `NAMESPACE/NAME` of every Secret that the answer holds with its values."""
    if answer.status != OK or b'"Secret' not in answer.body:
        return ()
    body = json.loads(answer.body)
    if body.get("kind") == "Table":
        body = {"kind": "List", "items": [row.get("object") or {} for row in body.get("rows") or ()]}
    of_list = body.get("kind") == "SecretList"
    items = body.get("items", [body])
    return tuple(
        f"{each['metadata'].get('namespace', '')}/{each['metadata']['name']}"
        for each in items
        if of_list or each.get("kind") == "Secret"
    )


@dataclass
class SandboxSession:
    """Runs the steps of a proof that serve a backup, in this process.

    `say` receives a line if the sandbox is busy or is a member's node, and the notes of the API server.
    `track_step` learns of the steps in `SESSION_TITLES`.
    `left` says afterwards what could not be removed, and how a person does it.
    """

    services: Services
    sandbox: SandboxActivities
    serving: ApiServerActivities
    say: Callable[[str], None]
    track_step: StepTracker = track_nothing
    turn: int = 0
    left: str = ""

    @contextmanager
    def served(self, request: ProveRequest) -> Iterator[ServedBackup]:
        """Restore and serve a backup, and remove all of it from the sandbox in every ending."""
        self.sandbox = replace(self.sandbox, sends_signs=True)
        task = ProveStepInput(request, "", 0)
        task = task.with_backup(self._run_step("choose", self.sandbox.choose, task))
        if task.request.placement and request.token_file:
            require_member_program(self.services, task.request, name=API_SERVER, path=request.api_server)
        if placement := task.request.placement:
            self.say(f"the sandbox is the node of the follower {describe_placement(placement)}")
        try:
            with self.track_step("claim"):
                self._claim(task)
            with self._keep_sandbox_alive(task):
                self._start(task)
                reading = self._begin_step("read", task)
                guard = MemberGuard(SandboxMembers(self.services, task.request, reading.ticket))
                with guard.guard_member():
                    yield ServedBackup(self.services, reading.task, guard)
        except QuorateError as error:
            self._remove(task)
            if self.left:
                raise type(error)(f"{error}; {self.left}", next=error.advice) from error
            raise
        except BaseException:
            self._remove(task)
            raise
        self._remove(task)

    def _begin_step(self, name: str, task: ProveStepInput) -> ProveStep:
        """Give every attempt a turn of its own, so that the sandbox refuses late commands of an earlier one."""
        self.turn += 1
        task = replace(task, step=name, turn=self.turn)
        return begin_step(self.services, task, build_session_ticket(task))

    def _run_step[T](
        self, name: str, work: Callable[[ProveStep], T], task: ProveStepInput, patience_s: float = PATIENCE_S
    ) -> T:
        return retry_unreachable(self.services.clock, lambda: work(self._begin_step(name, task)), patience_s)

    def _claim(self, task: ProveStepInput) -> None:
        """Claim the sandbox; wait while another operation has it, and name that operation."""
        deadline, has_said = start_deadline(self.services.clock, BUSY_S), False
        while True:
            try:
                return self._run_step("claim", self.sandbox.claim, task)
            except Busy as error:
                if deadline.is_over:
                    raise
                if not has_said:
                    self.say(f"waiting: {error.__cause__ or error}")  # the cause is without the remedy
                has_said = True
                self.services.clock.sleep(BUSY_POLL_S)

    def _start(self, task: ProveStepInput) -> None:
        with self.track_step("restore"):
            task = replace(task, restored=self._run_step("restore", self.sandbox.restore, task))
        with self.track_step("start"):
            if differs := self._run_step("start", self.sandbox.start, task).differs:
                raise Corrupt(f"{task.chosen.snapshot}: {differs}", next=advise("snapshots ls", task.request.cluster))
        with self.track_step("serve"):
            result = self._run_step("serve", self.serving.serve, task)
            if result.wrong:
                raise Failed(describe_unserved(result.wrong), next=advise("page", "prove"))
        for note in result.notes:
            self.say(note)

    @contextmanager
    def _keep_sandbox_alive(self, task: ProveStepInput) -> Iterator[None]:
        """Send signs of life to the sandbox, which removes everything by itself when they stop."""
        if task.request.placement:  # the guard of the member sends the signs
            yield
            return
        node, watch, over = task.request.node, CleanupWatch(task.request.trial), threading.Event()

        def send_signs_of_life() -> None:
            while not over.wait(ALIVE_SIGN_S):
                with suppress(QuorateError):
                    list(self.services.hosts.read(node, watch.sign()))

        threading.Thread(target=send_signs_of_life, name="signs of life", daemon=True).start()
        try:
            yield
        finally:
            over.set()

    def _remove(self, task: ProveStepInput) -> None:
        """Remove everything, and wait for a command that was interrupted and still runs in the sandbox."""

        def remove_silently(step: ProveStep) -> None:
            # After a cancel, each report of progress would raise it again.
            self.sandbox.remove(replace(step, tick=ignore_progress))

        try:
            with self.track_step("remove"):
                self._run_step("remove", remove_silently, task, REMOVE_S)
        except Busy:
            return  # this session has not claimed it
        except QuorateError as error:
            by_itself = f"the sandbox removes them by itself after {SILENT_MINUTES} minutes without contact"
            self.left = f"{describe_sandbox_leftover(task.request, str(error))} ({by_itself})"
