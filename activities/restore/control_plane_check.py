"""Verify the control plane on a restored etcd: API servers answer and write, and controllers hold their leases.

A controller would wait 15 s for the lease that came back with the snapshot. Its former holder was seen to stop, so
the lease is emptied with a compare-and-swap.

To list the metadata of all Secrets, an API server must decrypt each one, so that finds a lost encryption key.
Without that key, an API server of version 1.34 never becomes ready, and does not say why.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from urllib.parse import urlsplit

from activities.cluster.queries import ForwardedApis, ask_all
from activities.engine.audited import AuditWriter
from activities.engine.deadlines import Deadline
from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, Facts, define_step
from quorate.common.errors import DidNotConverge, Forbidden, QuorateError, Refusal, Unreachable
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import ApiVerification
from quorate.node.controllers import LEASE_CONTROLLERS, LeaderElection
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.supervision.log_errors import build_error_query, choose_cause_line
from quorate.ports import ApiServerClient, ControllerLease, KubeNode
from quorate.restore import join_recovery
from quorate.restore.durations import describe_unreadable_secrets
from quorate.restore.former_members import list_url_hosts

POLL_S = 0.25
BLAME_S = 20.0  # a server that lacks nothing is ready long before


@dataclass(frozen=True)
class ControlPlaneActivities:
    services: Services
    apis: ForwardedApis
    blame_s: float = BLAME_S

    @define_step("kubernetes.verify")
    def verify(self, step: ClusterStep) -> Facts:
        """Check that every API server is ready and writes a Lease, and that each controller has a new lease."""
        deadline = step.start_deadline(step.task.patience_s)
        with ExitStack() as stack:
            return self._verify(step, self._at(step.task, stack), deadline).encode()

    @define_step("kubernetes.ready")
    def ready(self, step: ClusterStep) -> Facts:
        """Check that every API server of the plan is ready and writes a Lease."""
        deadline = step.start_deadline(step.task.patience_s)
        with ExitStack() as stack:
            written = [step.clock.time() for _ in self._serving(step, self._at(step.task, stack), deadline)]
        return ApiVerification(first_write=min(written, default=None)).encode()

    @define_step(join_recovery.ADDRESS_STEP.verb, has_receipt=False)
    def find_address(self, step: ClusterStep) -> dict[str, str]:
        """Return the virtual address by the member whose node has it now. A silent node is passed over."""
        node_plans = {each.member: each for each in step.task.shares}

        def read_address(name: str) -> str:
            query = join_recovery.build_address_query(node_plans[name], step.task.api_urls)
            output = b"".join(self.services.hosts.read(node_plans[name].node, query))
            return join_recovery.parse_virtual_address(output.decode(errors="replace"))

        answers = ask_all(node_plans, read_address, step.task.patience_s)
        return {name: each for name, each in answers.items() if isinstance(each, str) and each}

    def _at(self, task: ClusterStepInput, stack: ExitStack) -> dict[str, ApiServerClient]:
        nodes = [node_plan.node for node_plan in task.shares]
        return {url: stack.enter_context(self.apis.at(task.kubeconfig, url, nodes)) for url in task.api_urls}

    def _verify(self, step: ClusterStep, apis: dict[str, ApiServerClient], deadline: Deadline) -> ApiVerification:
        task = step.task
        taken = list_leases(task)
        restored = task.snapshot.revision + task.bump
        written: list[float] = []
        for api in self._serving(step, apis, deadline):
            written.append(step.clock.time())
            for each in taken if len(written) == 1 else ():
                free = partial(self._free, step, api, each.lease, restored)
                retry_request(deadline, f"{each.role} keeps its old lease", free)
        one = next(iter(apis.values()))
        for each in taken:
            with self._quoting(step, each.role):
                if each.certain or retry_request(
                    deadline, "its leases cannot be read", partial(one.lease, each.lease)
                ):
                    held = partial(require_lease_taken, one, each.lease, restored)
                    retry_request(deadline, f"{each.role} has no lease", held)
        nodes = retry_request(deadline, "its nodes cannot be listed", one.nodes)
        # Unreadable Secrets are only reported, because the cluster is restored all the same.
        secrets = retry_request(deadline, "its Secrets cannot be listed", one.unreadable_secrets)
        others = list_other_nodes(task, nodes)
        retired = [each.name for each in others if {each.name, *each.addresses} & set(task.former_hosts)]
        workers = [each.name for each in others if each.name not in retired]
        distribution = task.shares[0].etcd.distribution
        return ApiVerification(
            first_write=written[0] if written else None,
            workers=", ".join(workers),
            retired=" ".join(retired),
            secrets=secrets,
            distribution=distribution.id if distribution else None,
        )

    def _serving(
        self, step: ClusterStep, apis: dict[str, ApiServerClient], deadline: Deadline
    ) -> Iterator[ApiServerClient]:
        """Yield each API server as soon as it is ready and has accepted a write."""
        left, blame = dict(apis), step.start_deadline(self.blame_s)
        while left:
            silent: dict[str, Unreachable] = {}
            for url, api in tuple(left.items()):
                try:
                    api.ready()
                    write_canary_lease(api, self.services.open_audit(step.ticket, url))
                except Unreachable as error:
                    silent[url] = error
                else:
                    del left[url]
                    yield api
            if silent:
                first, why = next(iter(silent.items()))
                if blame.is_over:
                    check_readable_secrets(left[first])
                with self._quoting(step, API_SERVER_PROGRAM, first):
                    pause_after_error(deadline, "; ".join(f"{url} is not ready" for url in silent), why)

    @contextmanager
    def _quoting(self, step: ClusterStep, role: str, url: str = "") -> Iterator[None]:
        """Add the process's own log message to an error, from the node of the URL or the first node."""
        try:
            yield
        except DidNotConverge as error:
            said = self._complaint(step, role, urlsplit(url).hostname or "")
            raise DidNotConverge(f"{error}{said}") from error

    def _complaint(self, step: ClusterStep, role: str, host: str) -> str:
        node_plan = next((each for each in step.task.shares if each.node.host == host), step.task.shares[0])
        shared_unit = node_plan.etcd if node_plan.etcd.runs_control_plane else None
        unit = next((each for each in node_plan.control if each.role == role), shared_unit)
        if unit is None:
            return ""
        try:
            said = self.services.hosts.process_output(node_plan.node, build_error_query(unit), step.ticket, b"".join)
        except QuorateError:
            return ""  # the error is still useful without the log
        line = choose_cause_line(said.decode(errors="replace"))
        return f"; the log of {role} on {node_plan.node.name} says: {line}" if line else ""

    def _free(self, step: ClusterStep, api: ApiServerClient, name: str, restored: int) -> None:
        """Release an old lease. Its holder was stopped, so waiting 15 s for its expiry is unnecessary."""
        lease = api.lease(name)
        if lease and is_stale(lease, restored):
            pen = self.services.open_audit(step.ticket, next(iter(step.task.api_urls)))
            pen.record_call(
                ("lease", "free", name if "/" in name else f"kube-system/{name}"), lambda: api.free(name, lease)
            )


def pause_after_error(deadline: Deadline, what: str, error: Unreachable) -> None:
    if deadline.is_over or not error.retryable:
        raise DidNotConverge(f"{what}: {error}{explain_forbidden(error)}") from error
    deadline.pause(what, POLL_S)


def retry_request[T](deadline: Deadline, what: str, ask: Callable[[], T]) -> T:
    while True:
        try:
            return ask()
        except Unreachable as error:
            pause_after_error(deadline, what, error)


def write_canary_lease(api: ApiServerClient, audit: AuditWriter) -> None:
    write = partial(api.write_lease, "quorate-canary", audit.ticket.operation)
    audit.record_call(("lease", "kube-system/quorate-canary"), write)


def list_leases(task: ClusterStepInput) -> tuple[LeaderElection, ...]:
    """List the leases of the plan's controllers; none for a controller without leader election."""
    elections = {each.role: each for node_plan in task.shares for each in node_plan.elections}
    roles = sorted(
        LEASE_CONTROLLERS & {*elections, *(unit.role for node_plan in task.shares for unit in node_plan.control)}
    )
    return tuple(each for role in roles if (each := elections.get(role, LeaderElection(role, role))).lease)


def explain_forbidden(error: Unreachable) -> str:
    """Explain a permission error that remains until the end. A webhook gives its own reason."""
    if not isinstance(error, Forbidden) or " cannot " not in str(error):
        return ""
    return (
        "; the API server works, but the user of the kubeconfig has no permission in the restored cluster. "
        "kubeadm's admin.conf gets it from the ClusterRoleBinding kubeadm:cluster-admins, which snapshots from "
        "before Kubernetes 1.29 do not have: set super-admin.conf in the inventory, then retry"
    )


def check_readable_secrets(api: ApiServerClient) -> None:
    """Refusal if the server cannot decrypt its Secrets, because waiting does not change its keys."""
    try:
        said = api.unreadable_secrets()
    except Unreachable:
        return
    if said:
        raise Refusal(
            f"the API servers do not become ready: {'; '.join(describe_unreadable_secrets(said))}, then retry"
        )


def list_other_nodes(task: ClusterStepInput, nodes: tuple[KubeNode, ...]) -> list[KubeNode]:
    """List nodes that are no members' machines: their kubelets are not restarted."""
    hosts = {each for node_plan in task.shares for each in (node_plan.node.host, node_plan.node.name)}
    hosts |= list_url_hosts(
        url for node_plan in task.shares if node_plan.etcd.runs_control_plane for url in node_plan.peer_urls
    )
    return [node for node in nodes if not hosts & {node.name, *node.addresses}]


def is_stale(lease: ControllerLease, restored: int) -> bool:
    """Whether the lease is from the snapshot.

    Revisions tell that, because clocks of two machines are not comparable.
    """
    return bool(lease.holder) and lease.revision <= restored


def require_lease_taken(api: ApiServerClient, name: str, restored: int) -> None:
    lease = api.lease(name)
    if lease is None or not lease.holder or is_stale(lease, restored):
        raise Unreachable(f"no controller has taken the lease {name} since the restore")
