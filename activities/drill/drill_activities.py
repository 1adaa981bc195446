"""The steps of a drill: survey, wait until the cluster is steady, inject a fault, observe, lift it, judge."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from activities.attempt import AttemptThreads
from activities.cluster.queries import ForwardedApis, ask_all, ask_any_member, try_asking
from activities.drill.data_faults import remove_written_keys
from activities.drill.sandbox_member import SandboxMembers
from activities.drill.sandbox_programs import require_sandbox_programs
from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from quorate.common.converge import Decide, Receipt
from quorate.common.errors import NoAnswer, QuorateError, Unreachable
from quorate.diagnosis.change_log import estimate_least_loss
from quorate.drill import steady_state
from quorate.drill.faults import (
    CONTAINER_MARKS,
    DRILL_OPERATION,
    HiddenFiles,
    NetworkCut,
    RebootedMachine,
    build_boot_query,
    list_boot_problems,
)
from quorate.drill.runbook import (
    DataLoss,
    DrillRequest,
    DrillSituation,
    DrillStepInput,
    FaultInput,
    MemberState,
    RebootSurvey,
    WatchInput,
    WatchResult,
)
from quorate.drill.scenario import Mistake
from quorate.drill.steady_state import ClusterReadings, FaultObservation
from quorate.drill.targets import describe_quorum_need, require_reboot_possible
from quorate.drill.verdict import check_reboot
from quorate.engine.recovery_times import Check
from quorate.etcd.data_loss import account_loss
from quorate.etcd.members import EtcdStatus, EtcdTarget, HashKV
from quorate.etcd.membership import order_leader_last
from quorate.node.data.data_directory import NodeClaim
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.node.supervision.supervised_processes import build_process_probe, get_process
from quorate.ports import EtcdClient, EtcdClients, RevisionSamples
from quorate.remote.command import Command, Ticket
from quorate.remote.guard import parse_claim_holder
from quorate.remote.sudo_log import build_sudo_log_refusal
from quorate.restore.environment_gates import describe_missing_mounts
from quorate.restore.node_plans import build_supervised_process, list_url_ports

POLL_S = 0.5
RELEASE_S = 30.0
LAY_S = 90.0
LIFT_S = 600.0  # a busy kubelet takes minutes to restart parked pods (at load 15, 90 s were too few)


@dataclass(frozen=True)
class DrillActivities:
    """Activities of drills.

    `prompt_etcds` and `prompt_apis` have short timeouts: an answer after more than a second counts as none.
    """

    services: Services
    prompt_etcds: EtcdClients
    prompt_apis: ForwardedApis
    ticks: RevisionSamples

    @define_step("drill.look", has_receipt=False)
    def look(self, step: StepContext[DrillStepInput]) -> DrillSituation:
        return self._look(step.task.request)

    @define_step("drill.sandbox", has_receipt=False)
    def check_sandbox(self, step: StepContext[DrillStepInput]) -> None:
        """Raise Refusal if no member can serve as the sandbox, or if it has no source for a program."""
        request = step.task.request.prove
        assert request, "only a drill with a proof has this step"
        if request.on_member:
            members = SandboxMembers(self.services, request, step.ticket)
            request = request.with_placement(members.choose_placement(0))
        with suppress(Unreachable):  # a sandbox that does not answer fails the proof
            require_sandbox_programs(self.services, request)

    @define_step("drill.steady", has_receipt=False)
    def steady(self, step: StepContext[DrillStepInput]) -> tuple[Check, ...]:
        """Repeat the checks until all pass or the time is over, and return the last results."""
        return step.start_deadline(step.task.patience_s).wait_until(
            lambda: steady_state.run_steady_checks(step.task.wanted, self._read_cluster(step), step.task.when),
            POLL_S,
            lambda checks: "; ".join(f"{each.id}: {each.observed}" for each in checks if each.passed is False),
        )

    @define_step("drill.lay")
    def lay(self, step: StepContext[FaultInput]) -> Receipt:
        task = step.task
        if isinstance(task.laid, RebootedMachine):
            self._confirm_reboot(task, task.laid)
        return self._converge_node(step, task.laid.lay, LAY_S)

    @define_step("drill.await_return", has_receipt=False)
    def await_return(self, step: StepContext[FaultInput]) -> Check:
        """Wait until a rebooted machine has another boot id and runs etcd. Nothing is started here."""
        task, fault = step.task, step.task.laid
        assert isinstance(fault, RebootedMachine)

        def find_absence(seen: NodeState | NoAnswer) -> str:
            return seen.reason if isinstance(seen, NoAnswer) else fault.find_absence(seen)

        deadline = step.start_deadline(task.request.scenario.limits.recover)
        seen = deadline.wait_until(
            lambda: try_asking(self.services.hosts.survey, task.node, fault.look()), POLL_S, find_absence
        )
        boot = "" if isinstance(seen, NoAnswer) else seen.boot
        return check_reboot(f"stage {task.stage}", task.node.name, (fault.boot, boot), find_absence(seen))

    @define_step("drill.watch", has_receipt=False)
    def watch(self, step: StepContext[WatchInput]) -> WatchResult:
        task = step.task
        looks: list[FaultObservation] = []
        deadline = step.start_deadline(task.hold_s)
        while not deadline.is_over:
            looks.append(self._glance(task))
            if why := steady_state.find_stop_condition(looks, task.request.scenario.stop_when.writes_fail):
                return WatchResult(steady_state.run_fault_checks(task.expect, task.victim, looks, task.when), why)
            deadline.pause(f"{len(looks)} observations, {deadline.left_s:.0f} s left", POLL_S)
        return WatchResult(steady_state.run_fault_checks(task.expect, task.victim, looks, task.when))

    @define_step("drill.lift")
    def lift(self, step: StepContext[FaultInput]) -> Receipt:
        """Lift the fault, check that it is gone, then release the claim."""
        task = step.task
        claim = NodeClaim(task.node.lock_dir, DRILL_OPERATION, task.holder)
        receipt = self._converge_node(step, task.laid.lift, LIFT_S)
        host = self.services.hosts.at(task.node, claim.look(), build_claim_ticket(step))
        return step.build_receipt(receipt.ran + step.converge_host(host, claim.release, RELEASE_S).receipt.ran)

    @define_step("drill.clean", has_receipt=False)
    def clean(self, step: StepContext[DrillStepInput]) -> None:
        """Remove the probe's keys through any member."""
        request = step.task.request

        def clean(etcd: EtcdClient) -> None:
            etcd.delete(request.probe_key)
            etcd.delete(build_refused_key(request))
            etcd.delete(build_watch_key(request))
            for mistake in list_written_mistakes(request):
                remove_written_keys(etcd, mistake, request.operation)

        ask_any_member(partial(self.services.etcds.at, ticket=step.ticket), request.targets, clean)

    @define_step("drill.lost", has_receipt=False)
    def lost(self, step: StepContext[DrillStepInput]) -> DataLoss:
        """Bound the time of the writes that the restored backup or moment lacks."""
        task, request = step.task, step.task.request
        index = self.services.read_backup_index(
            self.services.stores.at(request.store, step.ticket), request.store, request.cluster
        )
        found = next((each for each in index.manifests if each.id == task.snapshot), None)
        if found is None or (found.is_time_guessed and not task.moment):
            return DataLoss()
        ticks = self.ticks.since(request.cluster, found.created_at.timestamp())
        if task.moment:
            since = max(task.moment.not_before, found.created_at.timestamp())
            account = account_loss(ticks, found.cluster_id, task.moment.revision, since, task.declared)
            return DataLoss(0.0, account.estimate(task.declared).most_s)
        loss = estimate_least_loss(found, ticks, None, task.declared)
        return DataLoss(loss.least_s, loss.most_s)

    def _confirm_reboot(self, task: FaultInput, fault: RebootedMachine) -> None:
        """Ask the reasons against a reboot again, because a repeated step may begin much later than its first try."""
        if not fault.is_requested(self.services.hosts.survey(task.node, fault.look())):
            require_reboot_possible(task.node.name, self._look(task.request))

    def _survey_reboots(
        self, request: DrillRequest, nodes: dict[str, NodeState], members: dict[str, EtcdStatus | NoAnswer]
    ) -> dict[str, RebootSurvey]:
        etcd, by_name = request.settings.etcd, {each.name: each for each in request.nodes}
        query = build_boot_query(get_process(etcd.process).starting_unit, etcd.directories)
        answers = ask_all(nodes, lambda name: b"".join(self.services.hosts.read(by_name[name], query)))
        statuses = {name: each for name, each in members.items() if isinstance(each, EtcdStatus)}
        reads, own_boot = self._reads(request), read_own_boot()
        return {
            name: RebootSurvey(
                nodes[name].boot,
                (
                    *describe_quorum_need(name, statuses, reads),
                    *list_boot_problems(nodes[name], own_boot, answer.decode(errors="replace")),
                ),
            )
            for name, answer in answers.items()
            if not isinstance(answer, NoAnswer)
        }

    def _converge_node(
        self, step: StepContext[FaultInput], decide: Decide[NodeState, Command], budget_s: float
    ) -> Receipt:
        task = step.task
        directories = (
            () if isinstance(task.laid, NetworkCut | HiddenFiles) else task.request.settings.etcd.directories
        )
        ticket = replace(build_claim_ticket(step), directories=directories)
        host = self.services.hosts.at(task.node, task.laid.look(), ticket)
        return step.converge_host(host, decide, budget_s).receipt

    def _look(self, request: DrillRequest) -> DrillSituation:
        settings = request.settings
        claims = tuple(NodeClaim(settings.lock_dir, whose, "").file for whose in (request.cluster, DRILL_OPERATION))
        look = build_process_probe(settings.etcd.process)
        look |= Probe(paths=(NFT_PATH, *CONTAINER_MARKS), texts=claims, directories=settings.etcd.directories)
        nodes = {each.name: each for each in request.nodes}
        seen = ask_all(nodes, lambda name: self.services.hosts.survey(nodes[name], look))
        there = {name: each for name, each in seen.items() if isinstance(each, NodeState)}
        logging_names = ", ".join(name for name, each in there.items() if each.is_sudo_logged)
        sends_secrets = any(
            each.restores_cluster or each.restores_files or (each.replaces_member and settings.has_server_token)
            for each in (stage.abilities for stage in request.scenario.stages)
        )
        if logging_names and sends_secrets:
            raise build_sudo_log_refusal(logging_names)  # nobody reads the plans of a drill
        heard = self._members(request)
        listens = {each.name: list_url_ports(each.client_urls + each.peer_urls) for each in settings.members}
        return DrillSituation(
            members=tuple(build_member_state(name, each) for name, each in heard.items()),
            processes={
                name: build_supervised_process("etcd", settings.etcd, listens[name], each, quorum=True)
                for name, each in there.items()
            },
            firewalls=tuple(name for name, each in there.items() if NFT_PATH in each.paths),
            mounted=tuple(
                name for name, each in there.items() if each.get_directory_state(settings.etcd.data_dir).mounted
            ),
            missing_mounts=describe_missing_mounts(there, there),
            holders={name: who for name, each in there.items() if (who := read_claim_owner(each, claims))},
            silent={name: each.reason for name, each in seen.items() if isinstance(each, NoAnswer)},
            reboots=self._survey_reboots(request, there, heard) if "reboot" in request.scenario.fault_kinds else {},
        )

    def _read_cluster(self, step: StepContext[DrillStepInput]) -> ClusterReadings:
        request = step.task.request
        members, reads = self._members(request), self._reads(request)
        hashes, uncompared = self._hashes(step, members) if "same-data" in step.task.wanted else ({}, "")
        return ClusterReadings(members, reads, hashes, uncompared, self._apis(step.task))

    def _members(self, request: DrillRequest) -> dict[str, EtcdStatus | NoAnswer]:
        targets = {each.name: each for each in request.targets}
        return ask_all(targets, lambda name: self._ask(targets[name], lambda etcd: etcd.look()))

    def _reads(self, request: DrillRequest) -> dict[str, str]:
        targets = {each.name: each for each in request.targets}
        said = ask_all(targets, lambda name: self._ask(targets[name], lambda etcd: etcd.linearizable_revision()))
        return {name: each.reason if isinstance(each, NoAnswer) else "" for name, each in said.items()}

    def _ask[T](self, target: EtcdTarget, ask: Callable[[EtcdClient], T]) -> T:
        with self.prompt_etcds.at(target) as etcd:
            return ask(etcd)

    def _hashes(
        self, step: StepContext[DrillStepInput], members: dict[str, EtcdStatus | NoAnswer]
    ) -> tuple[dict[str, HashKV | NoAnswer], str]:
        """Request hashes one after another, the leader last, because each blocks its member's writes."""
        seen = {name: each for name, each in members.items() if isinstance(each, EtcdStatus)}
        if len(seen) < len(members):
            return {name: each for name, each in members.items() if isinstance(each, NoAnswer)}, ""
        size_bytes, request = max(each.db_bytes for each in seen.values()), step.task.request
        if reason := steady_state.explain_uncompared(size_bytes, request.settings.backup.compare_mib, request.actor):
            return {}, reason
        revision = min(each.revision for each in seen.values())
        targets = {each.name: each for each in request.targets}

        def read_hash(name: str) -> HashKV:
            with self.services.etcds.at(targets[name], step.ticket) as etcd:
                return etcd.hash_kv(revision)

        return {name: try_asking(read_hash, name) for name in order_leader_last(seen)}, ""

    def _apis(self, task: DrillStepInput) -> dict[str, str]:
        kubernetes = task.request.settings.kubernetes
        if kubernetes is None or "every-apiserver" not in task.wanted:
            return {}
        nodes = task.request.nodes

        def ready(url: str) -> None:
            with self.prompt_apis.at(kubernetes.kubeconfig, url, nodes) as api:
                api.ready()

        said = ask_all(kubernetes.api_urls, ready)
        return {url: each.reason if isinstance(each, NoAnswer) else "" for url, each in said.items()}

    def _glance(self, task: WatchInput) -> FaultObservation:
        at = self.services.clock.time()
        with AttemptThreads(4) as pool:
            members = pool.submit(self._members, task.request)
            reads = pool.submit(self._reads, task.request)
            refused = pool.submit(self._try_write_on_victim, task)
            wrote = pool.submit(self._wrote, task)
            return FaultObservation(at, members.result(), reads.result(), refused.result(), wrote.result())

    def _try_write_on_victim(self, task: WatchInput) -> str | None:
        """Return how the victim refuses a write.

        It has its own key, because the probe's key shows the acknowledged writes.
        """
        if "minority-refuses" not in task.expect:
            return None
        target = next(each for each in task.request.targets if each.name == task.victim)
        try:
            self._ask(target, lambda etcd: etcd.put(build_refused_key(task.request), b""))
        except QuorateError as error:
            return str(error)
        return ""

    def _wrote(self, task: WatchInput) -> str:
        """Write through any member, the faulty one last, because one that hangs costs a second."""
        targets = sorted(task.request.targets, key=lambda each: each.name == task.victim)
        try:
            ask_any_member(self.prompt_etcds.at, targets, lambda etcd: etcd.put(build_watch_key(task.request), b""))
        except QuorateError as error:
            return str(error)
        return ""


def read_own_boot() -> str:
    """Return the boot of this machine as a probe prints it. The start of its first process may be hidden."""
    parts = ["", ""]
    with suppress(OSError):
        parts[0] = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
        parts[1] = Path("/proc/1/stat").read_text().split()[21]
    return ":".join(parts)


def read_claim_owner(seen: NodeState, claims: Iterable[str]) -> str:
    """Return which operation, or which drill that could not lift its fault, has claimed the node."""
    return next(filter(None, (parse_claim_holder(seen.texts.get(file, "")) for file in claims)), "")


def build_claim_ticket(step: StepContext[FaultInput]) -> Ticket:
    return replace(step.ticket, holder=step.task.holder)


def list_written_mistakes(request: DrillRequest) -> tuple[Mistake, ...]:
    """List the mistakes for which the drill writes keys."""
    return tuple(each.mistake for each in request.scenario.stages if each.mistake and each.mistake.writes)


def build_refused_key(request: DrillRequest) -> str:
    return f"{request.probe_key}/refused"


def build_watch_key(request: DrillRequest) -> str:
    return f"{request.probe_key}/watch"


def build_member_state(name: str, said: EtcdStatus | NoAnswer) -> MemberState:
    if isinstance(said, NoAnswer):
        return MemberState(name, why=said.reason)
    return MemberState(name, said.leads, said.member_id, said.version)
