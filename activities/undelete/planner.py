"""Choose which of the three ways plans an undelete, and plan the exact one."""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from activities.cluster.queries import ask_all
from activities.cluster.survey import ignore_message
from activities.streams.pipeline import run_both
from activities.undelete.admission_fence import takes_fence, try_probe
from activities.undelete.control_plane import LEASE_RIGHTS, ControlNodes
from activities.undelete.controller_restart import find_leading_nodes
from activities.undelete.deleted_records import SYSTEM_NAMESPACE_KEY, DeletedRecords
from activities.undelete.exact_activities import ExactActivities
from activities.undelete.former_records import FormerRecords, StateFolds
from activities.undelete.live_objects import LiveObjects
from activities.undelete.object_check import ObjectCheck
from activities.undelete.prefix_activities import PrefixActivities
from activities.undelete.undelete_activities import UndeleteActivities
from quorate.common.converge import Heartbeat
from quorate.common.errors import NoAnswer
from quorate.engine.gates import name_sudo_consent
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Gate, Plan
from quorate.engine.undeletion import Undeletion, Untouched
from quorate.kubernetes.api_health import find_dead_webhook
from quorate.node.controllers import find_controller_manager
from quorate.remote.sudo_log import require_sudo_consent
from quorate.undelete.exact_gates import CONTROLLERS_RULE, RECORDS_RULE
from quorate.undelete.fence_choice import ExactWay, WayFacts, choose_way, list_addon_parts
from quorate.undelete.obstacles import Right
from quorate.undelete.runbook import WRITES_RULE, get_choice, list_undelete_gates, plan_undelete


def plan_chosen_undelete(
    request: OperationRequest, *, keys: PrefixActivities, records: ExactActivities, objects: UndeleteActivities
) -> Plan:
    choice = get_choice(request)
    if choice.prefix:
        return keys.plan(request, ignore_message)[0]
    plan = ExactPlanner(records).plan(request, ignore_message)[0] if choice.is_exact else objects.plan(request)
    return name_sudo_consent(plan, request)


# Plan an exact undelete: its gates, its objects, and how the controllers are kept from them.

NO_CONTROLLER_MANAGER = (
    "the exact way needs K3s, or a `control_plane` with kube-controller-manager that runs only on the members' nodes"
)
OTHER_PREFIX = "the API server does not keep its objects under /registry/ in this etcd"


@dataclass(frozen=True, slots=True)
class ExactPlanner:
    exact: ExactActivities

    def plan(
        self, request: OperationRequest, tick: Heartbeat, folds: StateFolds | None = None
    ) -> tuple[Plan, DeletedRecords | None]:
        """Return the plan with its records. There are none if a gate refuses before they are read."""
        exact, choice = self.exact, get_choice(request)
        exact.kept_nodes.forget_operation(request)
        with exact.sources.open_records(request, tick, folds=folds) as past:
            nodes, servers = run_both(lambda: exact.planes.survey_nodes(request), lambda: self._ask_servers(request))
            require_sudo_consent(nodes)
            gates = list(list_cluster_gates(request, past, nodes, servers))
            if not all(gate.overridable for gate in gates):
                nothing = Undeletion(choice.namespace, choice.selectors, choice.moment, (), (), ())
                manifest = past.find_manifest(choice.snapshot)
                usual_way = ExactWay.FENCE_AND_RESTART
                return plan_undelete(request, manifest, nothing, Untouched(), gates, usual_way), None
            exact.kept_nodes.read(request, lambda: nodes)
            silent = [name for name, each in {**nodes, **servers}.items() if isinstance(each, NoAnswer)]
            url = next(name for name in servers if name not in silent)
            with exact.clusters.open_cluster(request.cluster, request.settings, url) as live:
                return self._plan_objects(request, past, live, silent, gates)

    def _plan_objects(
        self, request: OperationRequest, past: FormerRecords, live: LiveObjects, silent: list[str], gates: list[Gate]
    ) -> tuple[Plan, DeletedRecords]:
        exact, choice = self.exact, get_choice(request)
        manifest, deleted = past.find_manifest(choice.snapshot), exact.read_records(request, past)
        undeletion, untouched, present = deleted.compare_with_etcd(choice, past.etcd)
        settings = request.settings
        serving = exact.planes.list_serving_members(request) if settings.distribution else settings.members
        facts = WayFacts(
            choice.may_fence and takes_fence(live),
            deleted.has_written_owners(undeletion, past.etcd),
            silent,
            len(serving),
        )
        if (way := choose_way(settings, facts)) is ExactWay.CREATION:
            deleted = deleted.select_for_creation(choice)
            undeletion, untouched, present = deleted.compare_with_etcd(replace(choice, is_exact=False), past.etcd)
        gates += RECORDS_RULE.judge_case(deleted.list_problems(undeletion, present, past.etcd, live))
        gates += list_undelete_gates(missing := find_missing_rights(undeletion, deleted, live), ())
        if not missing and way is ExactWay.FENCE_AND_RESTART:
            _, problem = find_leading_nodes(live.client, exact.read_nodes(request, keeps_silence=True))
            gates += [CONTROLLERS_RULE.close_gate(problem)] if problem else []
        check = ObjectCheck(
            request.cluster, undeletion, deleted.recreation, manifest.revision, live, live.read_objects
        )
        is_going = bool(past.etcd.read_records(map(deleted.get_key, undeletion.creates)))
        untouched = check.complete_plan(untouched, present, is_going=is_going)
        if settings.distribution and way in {ExactWay.FENCE_AND_RESTART, ExactWay.PAUSE}:
            untouched = replace(
                untouched, effects=(*untouched.effects, *list_addon_parts(undeletion, deleted.objects))
            )
        return plan_undelete(request, manifest, undeletion, untouched, gates, way), deleted

    def _ask_servers(self, request: OperationRequest) -> dict[str, str | NoAnswer]:
        """Return why each server rejects the probe. A webhook that blocks writes may block access reviews too."""

        def ask_server(url: str) -> str:
            with self.exact.clusters.open_cluster(request.cluster, request.settings, url) as live:
                return try_probe(live.client)

        assert request.settings.kubernetes
        return ask_all(request.settings.kubernetes.api_urls, ask_server)


def list_cluster_gates(
    request: OperationRequest, past: FormerRecords, nodes: ControlNodes, servers: dict[str, str | NoAnswer]
) -> Iterator[Gate]:
    """One node has to answer, because it has the keys of the records, and so does one API server."""
    choice = get_choice(request)
    if find_controller_manager(request.settings) is None:
        yield CONTROLLERS_RULE.close_gate(NO_CONTROLLER_MANAGER)
    if not past.etcd.read_records([SYSTEM_NAMESPACE_KEY]):
        yield RECORDS_RULE.close_gate(OTHER_PREFIX)
    for answers in (servers, nodes):
        answering = {name: each for name, each in answers.items() if not isinstance(each, NoAnswer)}
        yield from CONTROLLERS_RULE.judge_case(answering if answering and choice.may_fence else answers)
    rejections = (each for each in servers.values() if isinstance(each, str) and find_dead_webhook(each))
    yield from WRITES_RULE.judge_case(next(rejections, ""))
    yield from past.list_source_gates(each.snapshot for each in choice.list_states())


def find_missing_rights(undeletion: Undeletion, deleted: DeletedRecords, live: LiveObjects) -> set[Right]:
    kinds = {(name.api_version, name.kind, name.namespace): name for name in undeletion.creates}.values()
    missing = (
        *(live.lacks_right(verb, name) for name in kinds for verb in ("list", "patch")),
        *(live.lacks_right("delete", name) for name in undeletion.through_api if name.kind in {"Pod", "Service"}),
        *(right for right in LEASE_RIGHTS if not live.is_allowed(right)),
        *live.find_missing_write_rights(replace(undeletion, creates=undeletion.through_api), deleted.objects),
    )
    return set(filter(None, missing))
