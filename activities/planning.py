"""Activities that make plans. Most planners need more facts than the usual survey has."""

from collections.abc import Callable, Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any

from temporalio import activity

from activities.cluster.bundle_reader import open_bundle
from activities.cluster.certificate_survey import CertificateSurveyor
from activities.cluster.fresh_plans import FreshPlans
from activities.cluster.node_details import read_servers
from activities.cluster.queries import PARALLEL, read_node_text, try_asking
from activities.engine.registration import define_activity
from activities.restore.survey import RestoreSurveyor
from activities.rolling.survey import Planner, add_api_machines, read_hashes
from quorate.cluster.late_answers import LONGER_LOOK_S
from quorate.cluster.state import ClusterState
from quorate.common.actor_names import is_automatic
from quorate.common.converge import Clock
from quorate.common.errors import NoAnswer, Refusal
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.membership import exclude_left_out_nodes
from quorate.diagnosis.recovery_options import find_recovery_options
from quorate.engine.gates import name_exposed_secrets
from quorate.engine.operation import OperationRequest
from quorate.engine.options import LayOptions, ReplacementOptions, RestoreOptions, TidyOptions
from quorate.engine.plan import Plan
from quorate.engine.procedure import load_procedure
from quorate.etcd.defragmentation import list_nospace_members
from quorate.inventory.models import Cluster
from quorate.node.data.bootstrap_files import list_bootstrap_paths
from quorate.node.leftovers import (
    Leftover,
    build_kept_pair_listing,
    build_leftover_listing,
    list_real_live_paths,
    parse_kept_pairs,
    parse_leftovers,
)
from quorate.node.supervision.supervised_processes import FreezeNote
from quorate.node.tls.leaf_files import list_replaced_files
from quorate.ports import RemoteNodes, SecretResolver
from quorate.remote.command import Node, build_node
from quorate.remote.sudo_log import require_sudo_consent
from quorate.restore import lay, replace_member, tidy
from quorate.restore.distributions import UNTRIED_GATE, add_untried_gate
from quorate.restore.longer_timeout import LONGER_LOOK_OPTION
from quorate.restore.site.node_files import HOSTNAME_FILE, list_kubelet_credentials, require_old_hostname
from quorate.restore.tidy import LeftoverDecision
from quorate.rolling import maintain, rotate_certificates
from quorate.runbooks.row import Runbook, Survey


@dataclass(frozen=True, slots=True)
class TidySurvey:
    """The data that operations have kept on the nodes.

    `plan` removes what is no longer needed; None if there is none.
    """

    rows: tuple[LeftoverDecision, ...]
    plan: Plan | None
    unseen: Mapping[str, str]  # errors by node


@dataclass(frozen=True)
class PlanActivities:
    """Survey the cluster, then decide. Commands and workers use the same code."""

    surveyor: RestoreSurveyor
    hosts: RemoteNodes
    clock: Clock
    secrets: SecretResolver
    other_planners: Mapping[Survey, Planner] = field(default_factory=dict)  # for the surveys of other modules
    with_timeout: Callable[[float], PlanActivities] | None = None  # the same, waiting so long for each answer
    list_tried: Callable[[], Collection[str]] = tuple  # the distributions on which a drill has passed

    def make_activity(self, runbook: Runbook, fresh_plans: FreshPlans) -> Callable[[OperationRequest], Plan]:
        """Make the activity `plan.NAME`. It surveys, unless the daemon has just planned for this request."""

        @define_activity(f"plan.{runbook.name}")
        def plan(request: OperationRequest) -> Plan:
            if fresh_plan := fresh_plans.take_plan(request):
                activity.logger.info("%s uses the plan that its command has shown", request.operation)
                return fresh_plan
            is_patient = request.timeout_s > LONGER_LOOK_S
            planning = self.with_timeout(request.timeout_s) if self.with_timeout and is_patient else self
            return planning.plan(runbook, replace(request, may_scan=not is_automatic(request.actor)))

        return plan

    def plan(self, runbook: Runbook, request: OperationRequest[Any]) -> Plan:
        """Make the plan of a runbook that changes nodes."""
        plan = replace(self._make_plan(runbook, request), is_automatic=is_automatic(request.actor))
        plan = name_exposed_secrets(plan, request)
        has_untried_gate = UNTRIED_GATE in load_procedure(runbook).gates
        return add_untried_gate(plan, request, self.list_tried) if has_untried_gate else plan

    def _make_plan(self, runbook: Runbook, request: OperationRequest[Any]) -> Plan:
        """Collect what the row's `survey` names, and ask the planner."""
        if planner := self.other_planners.get(runbook.survey):
            return planner(runbook, request)
        own_planners: dict[Survey, Callable[[OperationRequest[Any]], Plan]] = {
            Survey.NOTHING: load_procedure(runbook).make_plan,
            Survey.CLUSTER: partial(self._plan_from_survey, runbook),
            Survey.FREEZE_NOTES: partial(self._plan_from_notes, runbook),
            Survey.SOURCES: self.restore,
            Survey.LEFTOVERS: self.remove_leftovers,
            Survey.SERVERS: self.replace_member,
            Survey.BUNDLE: self.lay,
            Survey.HASHES: self.maintain,
            Survey.CERTIFICATES: self.rotate_certificates,
        }
        return own_planners[runbook.survey](request)

    def restore(self, request: OperationRequest[RestoreOptions]) -> Plan:
        request.settings.check_managed(request.cluster, "restore")
        return self.surveyor.plan(request)

    def tidy(self, request: OperationRequest[TidyOptions]) -> TidySurvey:
        seen = self.surveyor.survey(request.cluster, request.settings, request.store)
        listed = self._kept(request.cluster, request.settings, seen)
        kept = (each for found in listed.values() if isinstance(found, tuple) for each in found)
        rows = tidy.decide_leftovers(request, seen, kept, self.clock.time())
        plan = tidy.plan_tidy(request, seen, rows) if any(not row.stays for row in rows) else None
        unseen = {name: each.reason for name, each in (seen.nodes | listed).items() if isinstance(each, NoAnswer)}
        return TidySurvey(rows, plan, unseen)

    def remove_leftovers(self, request: OperationRequest[TidyOptions]) -> Plan:
        """Plan the removal; Refusal if every copy stays."""
        if plan := self.tidy(request).plan:
            return plan
        raise Refusal(f"no kept data of {request.cluster} can be removed any more")

    def replace_member(self, request: OperationRequest[ReplacementOptions]) -> Plan:
        """Plan the replacement. For a refusal add other ways to repair the member."""
        seen = self.surveyor.survey(request.cluster, request.settings, request.store)
        only = (request.options.member,)
        seen = self.surveyor.try_image_tools(request.cluster, request.settings, request.store, seen, only)
        hashes, servers = read_hashes(self.surveyor.etcds, request, seen), read_servers(self.hosts, request, seen)
        plan = replace_member.plan_replace_member(request, seen, hashes, servers)
        case = DiagnosisContext(request.cluster, request.settings, seen, datetime.now(UTC))
        member = plan.chosen.replaced.member if plan.chosen.replaced else ""
        has_join_file = plan.chosen.replaced and plan.chosen.replaced.join_file
        if not has_join_file and seen.has_quorum and member in seen.reachable:
            require_sudo_consent(servers)
        ways = find_recovery_options(exclude_left_out_nodes(case))
        return replace(plan, ways=tuple(way for way in ways if way.member == member or way.id == LONGER_LOOK_OPTION))

    def maintain(self, request: OperationRequest) -> Plan:
        """Plan the maintenance. Under NOSPACE the members are compared only afterwards.

        Hashing full databases can double the outage.
        """
        seen = self.surveyor.survey(request.cluster, request.settings, request.store)
        is_urgent = list_nospace_members(seen.answering) and not seen.corrupt_ids
        hashes = {} if is_urgent else read_hashes(self.surveyor.etcds, request, seen)
        reached = add_api_machines(self.hosts, request, seen).reachable  # a lost API server is no reason to refuse
        return maintain.plan_maintain(request, replace(seen, nodes={**seen.nodes, **reached}), hashes)

    def lay(self, request: OperationRequest[LayOptions]) -> Plan:
        """Plan the restore of files. Refusal if the bundle cannot be decrypted, or is made for another machine."""
        node = lay.build_requested_node(request)
        seen, manifest = self.surveyor.survey_bundle(request)
        there = self.hosts.survey(node, replace(lay.build_lay_probe(request, manifest), texts=(HOSTNAME_FILE,)))
        plan = lay.plan_lay(request, seen, manifest, there)
        if manifest.bundle and list_kubelet_credentials(node_plan := plan.chosen.shares[0]):
            store = self.surveyor.stores.at(request.store)
            bundle = open_bundle(store, self.surveyor.cipher, manifest.bundle, plan.chosen.snapshot)
            require_old_hostname(bundle, node_plan, there.texts.get(HOSTNAME_FILE, ""), self.surveyor.certificates)
        return plan

    def rotate_certificates(self, request: OperationRequest) -> Plan:
        seen = self.surveyor.survey(request.cluster, request.settings, request.store)
        seen = add_api_machines(self.hosts, request, seen)
        reader = CertificateSurveyor(self.hosts, self.surveyor.certificates, self.secrets)
        found = reader.survey(request.cluster, request.settings, seen)
        own, given = reader.read_own(request.settings), reader.read_given(request.settings)
        return rotate_certificates.plan_rotation(request, seen, found, own, given)

    def _kept(self, name: str, cluster: Cluster, seen: ClusterState) -> dict[str, tuple[Leftover, ...] | NoAnswer]:
        """Return the data, certificates and keys that are kept on every node that answers."""
        lives = {
            member: list_real_live_paths(node, cluster.etcd.directories) for member, node in seen.reachable.items()
        }
        keys = list_bootstrap_paths(cluster.etcd.data_dir) if cluster.has_server_token else ()
        pairs = {member: (*list_replaced_files(cluster, node), *keys) for member, node in seen.reachable.items()}
        with ThreadPoolExecutor(PARALLEL) as pool:
            asked = {
                node.name: pool.submit(try_asking, self._list_leftovers, node, lives[node.name], pairs[node.name])
                for node in list_reachable_nodes(name, cluster, seen)
            }
        return {member: each.result() for member, each in asked.items()}

    def _list_leftovers(self, node: Node, lives: tuple[str, ...], pairs: tuple[str, ...]) -> tuple[Leftover, ...]:
        found = parse_leftovers(node.name, read_node_text(self.hosts, node, build_leftover_listing(lives)), lives)
        if not pairs:
            return found
        files = build_kept_pair_listing(pairs)
        return (*found, *parse_kept_pairs(node.name, read_node_text(self.hosts, node, files)))

    def _plan_from_survey(self, runbook: Runbook, request: OperationRequest) -> Plan:
        seen = self.surveyor.survey(request.cluster, request.settings, request.store)
        return load_procedure(runbook).make_plan(request, seen)

    def _plan_from_notes(self, runbook: Runbook, request: OperationRequest) -> Plan:
        seen = self.surveyor.survey(request.cluster, request.settings, request.store)
        return load_procedure(runbook).make_plan(request, seen, self._notes(request.cluster, request.settings, seen))

    def _notes(self, name: str, cluster: Cluster, seen: ClusterState) -> dict[str, str]:
        """Return the notes of freezes on every node that answers."""
        with ThreadPoolExecutor(PARALLEL) as pool:
            asked = {
                node.name: pool.submit(try_asking, self._note, node, name)
                for node in list_reachable_nodes(name, cluster, seen)
            }
        return {member: said for member, each in asked.items() if isinstance(said := each.result(), str)}

    def _note(self, node: Node, cluster: str) -> str:
        note = FreezeNote(node.lock_dir, cluster)
        return self.hosts.survey(node, note.look()).texts.get(note.file, "")


def list_reachable_nodes(name: str, cluster: Cluster, seen: ClusterState) -> tuple[Node, ...]:
    """List the nodes that answered the survey. One that hangs would cost its timeout a second time."""
    return tuple(build_node(name, cluster, member) for member in cluster.members if member.name in seen.reachable)
