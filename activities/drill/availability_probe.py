"""Measure the outage of a drill with a client that writes and reads all the time."""

import threading
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, field
from functools import partial

from temporalio import activity

from activities.attempt import get_attempt
from activities.cluster.queries import ForwardedApis
from activities.engine.audited import AuditWriter
from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from quorate.common.errors import QuorateError, Unreachable
from quorate.drill.outage import SLOW_TRY_S, ProbeLog, resume_probe_log
from quorate.drill.runbook import DrillRequest, DrillStepInput
from quorate.engine.recovery_times import ProbeResult, ProbeSurface, ProbeVerb
from quorate.ports import ApiServerClient, EtcdClient, EtcdClients

EVERY_S = 0.1  # interval after a successful round
RETRY_S = 0.05  # interval after a failed one
API_EVERY_S = 0.25
CANARY_LEASE = "quorate-canary"  # the same name as after every restore
CONNECTION_ROUND_TRIPS = 5  # of a try on a new connection; they are no outage
BEAT_S = 1.0


@dataclass(slots=True)
class ClientPool[T]:
    """One connection to each server, replaced after an error. The server that answered last is asked first."""

    opened: Callable[[str], AbstractContextManager[T]]
    names: list[str]
    held: dict[str, tuple[ExitStack, T]] = field(default_factory=dict)

    def through_any(self, ask: Callable[[T], None]) -> str:
        """Send the request to one server after another. Return the errors if all fail, else an empty text."""
        said: list[str] = []
        for name in tuple(self.names):
            try:
                ask(self._at(name))
            except QuorateError as error:
                self._drop(name)
                self.names = [*(each for each in self.names if each != name), name]
                said.append(f"{name}: {error}")
            else:
                return ""
        return "; ".join(said)

    def _at(self, name: str) -> T:
        if name not in self.held:
            stack = ExitStack()
            self.held[name] = (stack, stack.enter_context(self.opened(name)))
        return self.held[name][1]

    def _drop(self, name: str) -> None:
        if name in self.held:
            self.held.pop(name)[0].close()

    def close(self) -> None:
        for name in tuple(self.held):
            self._drop(name)


@dataclass(frozen=True)
class ProbeActivities:
    """The probe.

    `prompt_etcds` and `prompt_apis` have short timeouts: an answer after more than a second counts as none.
    """

    services: Services
    prompt_etcds: EtcdClients
    prompt_apis: ForwardedApis
    beat: Callable[..., None] = activity.heartbeat

    @define_step("drill.probe", has_receipt=False)
    def probe(self, step: StepContext[DrillStepInput]) -> ProbeResult:
        """Run until the activity is cancelled. The audit trail has one record for all writes."""
        request = step.task.request
        log, link = self._log(), self.services.links.find_farthest(each.host for each in request.nodes)
        log.slow_s = link.extend_wait(SLOW_TRY_S, CONNECTION_ROUND_TRIPS)
        audit = self.services.open_audit(step.ticket, "cluster")
        record_measurement(audit, ("probe", request.probe_key), log, partial(self._run, request, log))
        return log.probed(step.clock.time())

    def _log(self) -> ProbeLog:
        details = activity.info().heartbeat_details
        now = self.services.clock.time()
        return resume_probe_log(details[1], now) if len(details) > 1 else ProbeLog(now)

    def _run(self, request: DrillRequest, log: ProbeLog) -> None:
        over, one_at_a_time = threading.Event(), threading.Lock()
        threads = [threading.Thread(target=self._etcd, args=(request, log, over, one_at_a_time), name="probe-etcd")]
        if request.settings.kubernetes:
            threads.append(
                threading.Thread(target=self._api, args=(request, log, over, one_at_a_time), name="probe-api")
            )
        for each in threads:
            each.start()
        try:
            while not is_attempt_over() and all(each.is_alive() for each in threads):
                with one_at_a_time:
                    note = log.note(self.services.clock.time())
                self.beat(f"{sum(log.made.values())} writes and reads", note)
                over.wait(BEAT_S)
        finally:
            over.set()
            for each in threads:
                each.join()

    def _etcd(self, request: DrillRequest, log: ProbeLog, over: threading.Event, one: threading.Lock) -> None:
        targets = {each.name: each for each in request.targets}
        clients = ClientPool(lambda name: self.prompt_etcds.at(targets[name]), list(targets))
        key = request.probe_key

        def read(etcd: EtcdClient) -> None:
            there = etcd.read(key)
            with one:
                log.read(*((int(there.value), there.revision) if there else (0, 0)))

        def write(etcd: EtcdClient) -> None:
            number = log.acknowledged + 1
            log.wrote(number, etcd.put(key, str(number).encode()))

        def look_first(etcd: EtcdClient) -> None:
            """Read before the first write, so that lost data is noticed before it is overwritten."""
            read(etcd)
            write(etcd)

        try:
            while not over.is_set():
                why = self._try(log, one, ("etcd", "read"), lambda: clients.through_any(read))
                ask = look_first if why else write
                why = self._try(log, one, ("etcd", "write"), partial(clients.through_any, ask)) or why
                over.wait(RETRY_S if why else EVERY_S)
        finally:
            clients.close()

    def _api(self, request: DrillRequest, log: ProbeLog, over: threading.Event, one: threading.Lock) -> None:
        kubernetes = request.settings.kubernetes
        assert kubernetes
        clients = ClientPool(
            lambda url: self.prompt_apis.at(kubernetes.kubeconfig, url, request.nodes), list(kubernetes.api_urls)
        )

        def read(api: ApiServerClient) -> None:
            api.lease(CANARY_LEASE)

        def write(api: ApiServerClient) -> None:
            api.write_lease(CANARY_LEASE, request.operation)

        try:
            while not over.is_set():
                self._try(log, one, ("apiserver", "read"), lambda: clients.through_any(read))
                self._try(log, one, ("apiserver", "write"), lambda: clients.through_any(write))
                over.wait(API_EVERY_S)
        finally:
            clients.close()

    def _try(
        self, log: ProbeLog, one: threading.Lock, key: tuple[ProbeSurface, ProbeVerb], ask: Callable[[], str]
    ) -> str:
        since = self.services.clock.time()
        why = ask()
        with one:
            log.tried(key, since, self.services.clock.time(), why)
        return why


def record_measurement(audit: AuditWriter, argv: tuple[str, ...], log: ProbeLog, measure: Callable[[], None]) -> None:
    """Measure with one record in the audit trail for all tries.

    If the daemon stops, there is no result, so that the next daemon continues from the last heartbeat.
    """

    def count_tries() -> tuple[int, str]:
        measure()
        return 0, f"{sum(log.made.values())} tries, {sum(log.failed.values())} failed"

    audit.record_run(argv, count_tries)
    if activity.is_worker_shutdown():
        raise Unreachable("the daemon has stopped")


def is_attempt_over() -> bool:
    return activity.is_cancelled() or get_attempt().build_stop_error is not None
