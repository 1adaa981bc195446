"""Survey a cluster for the plan of a restore, which needs more than a look: the source, its keys, port forwarding."""

import socket
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Self
from urllib.parse import urlsplit

from activities.cluster.link_watch import LinkSurveyor, repeat_after_drop
from activities.cluster.outage_survey import build_database_reader, read_data_position
from activities.cluster.queries import ask_all
from activities.cluster.snapshot_files import SnapshotFiles, check_snapshot_file
from activities.cluster.survey import ClusterSurveyor, get_running_version, ignore_message
from activities.continuous.fold_file import check_fold_room
from activities.continuous.moment_search import find_latest_moment, read_moment_survey, warn_of_leased_keys
from activities.engine.services import DEFAULT_FOLD_DIRECTORY
from activities.path_checks import is_regular_file
from activities.restore.outside_survey import OutsideSurveyor, add_outside_members
from activities.restore.start_survey import add_leave_gate, survey_start
from activities.streams.pipeline import run_both
from quorate.backup.catalogue import (
    LATEST,
    Manifest,
    find_backup,
    find_newest_backup,
    parse_manifest,
    read_small_object,
)
from quorate.backup.signatures import find_untrusted_backups
from quorate.backup.snapshot_file import SnapshotFile
from quorate.backup.store_listing import describe_unread_store
from quorate.cluster.control_plane import is_kubelet_starting
from quorate.cluster.data_source import assume_backup
from quorate.cluster.history import find_impostor_evidence
from quorate.cluster.power import parse_power_claims
from quorate.cluster.state import NOT_ASKED, PASSED, Answer, ClusterState, Passed, build_check_result
from quorate.common.advice import advise
from quorate.common.errors import (
    Archived,
    BadInput,
    CommandFailed,
    NoAnswer,
    NoSpace,
    QuorateError,
    Refusal,
    Unreachable,
)
from quorate.continuous.leases import describe_unknown_leases
from quorate.continuous.moment_choice import MomentChoice
from quorate.diagnosis.context import DiagnosisContext, FailedRestore
from quorate.diagnosis.membership import exclude_left_out_nodes
from quorate.diagnosis.recovery_options import find_recovery_options, find_survivor_ahead
from quorate.diagnosis.recovery_sources import omit_planned_file
from quorate.diagnosis.startup import is_member_starting, may_soon_serve
from quorate.engine.operation import OperationRequest
from quorate.engine.options import LayOptions, RestoreOptions
from quorate.engine.plan import Gate, Plan
from quorate.inventory.models import Cluster
from quorate.node.distributions.server_state import read_k0s_ports
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.firewall.client_firewall import NFT_PATH, ClientFirewall, build_rule_trial
from quorate.node.flags.etcd_servers_flag import list_url_searches
from quorate.node.programs.etcd_release import parse_program_version
from quorate.node.programs.restore_tool import IMAGE_ETCD, advise_fetch
from quorate.node.programs.temporary_etcd import find_etcd_program
from quorate.node.tls.leaf_files import get_unit
from quorate.ports import ObjectStore
from quorate.remote.command import Command, Node, build_node
from quorate.remote.sudo_log import build_sudo_log_refusal
from quorate.restore import lay
from quorate.restore.distributions import require_no_other_servers
from quorate.restore.durations import RestoreVolume, estimate_restore, estimate_stored_bytes, is_link_the_limit
from quorate.restore.first_member import describe_order, plan_first_member
from quorate.restore.former_members import (
    RemovedMember,
    describe_removed_member,
    has_rejoined,
    leave_out_removed,
    select_listed,
)
from quorate.restore.gates import list_doubtful_versions, list_restore_gates
from quorate.restore.moments import find_newer_moment, offer_moment_before_shrink
from quorate.restore.runbook import RestoreContext, approve_restore_plan, build_restore_context, plan_restore
from quorate.restore.sources import (
    FileSource,
    build_file_manifest,
    explain_newer_segment,
    find_kept_data,
    omit_import,
    require_no_newer_backup,
    require_same_snapshot,
    wants_trusted_newest,
)

OPENED_BYTES = 1 << 17
REACH_S = 2.0


def skip_kubeconfig_check(_reference: str) -> str:
    """Accept every kubeconfig: this survey does not concern Kubernetes."""
    return ""


def skip_rights_check(_name: str, _cluster: Cluster) -> str:
    """Report no missing right: this survey asks no API server."""
    return ""


def skip_forwarding_check(_node: Node, _host: str, _port: int) -> str:
    """Report no refusal: this survey needs no port forwarding."""
    return ""


@dataclass(frozen=True)
class RestoreSurveyor(ClusterSurveyor):
    """Surveys a cluster and plans its restore."""

    explain_unusable_kubeconfig: Callable[[str], str] = skip_kubeconfig_check  # why it is unusable
    explain_refused_forwarding: Callable[[Node, str, int], str] = skip_forwarding_check
    explain_missing_rights: Callable[[str, Cluster], str] = skip_rights_check  # the missing rights on API servers
    read_removed: Callable[[str], tuple[RemovedMember, ...]] = lambda _cluster: ()  # as the daemon has noted them
    read_failed_restores: Callable[[str, float], Iterable[FailedRestore]] = lambda _cluster, _now: ()
    fold_directory: Path = DEFAULT_FOLD_DIRECTORY  # for the encrypted copy of data whose keys a plan reads
    plan_other_cluster: Callable[[RestoreSurveyor, OperationRequest[RestoreOptions]], Plan] | None = None
    link_surveyor: LinkSurveyor | None = None
    forget_silent_stores: Callable[[], None] = lambda: None  # lets a store that has timed out be asked again
    files: SnapshotFiles | None = None  # only a command reads snapshot files, with the rights of its user

    def plan(self, request: OperationRequest[RestoreOptions]) -> Plan:
        """Survey the cluster, then plan a restore. Commands and workers use the same code."""
        if not self.link_surveyor:
            return self._survey_and_plan(request)
        gone = list_given_up(request.options)
        members = (each for each in request.settings.members if each.host and each.name not in gone)
        nodes = [build_node(request.cluster, request.settings, each) for each in members]
        return repeat_after_drop(
            partial(self._survey_and_plan, request),
            partial(self.link_surveyor.build_watch, nodes),
            self.report_progress,
            self.forget_silent_stores,
        )

    def _survey_and_plan(self, request: OperationRequest[RestoreOptions]) -> Plan:
        """Members that an operation has removed are left out, even if the inventory still lists them."""
        if self.plan_other_cluster and request.options.get_other_cluster(request.cluster):
            plan = self.plan_other_cluster(self, request)
            if not request.settings.kubernetes:
                plan = replace(plan, losses=(*plan.losses, describe_unknown_leases()))
            return self._add_estimate(plan, plan.snapshot.size_bytes, plan.snapshot.stored_bytes)
        file = self._read_file(request)
        removed = select_listed(request.settings, self.read_removed(request.cluster))
        narrowed = leave_out_removed(request, removed)
        self._start_bulk_logins(narrowed)
        seen = self._survey_until_settled(narrowed)
        if (still := tuple(each for each in removed if not has_rejoined(each, seen))) != removed:
            narrowed = leave_out_removed(request, still)
            seen = self._survey_until_settled(narrowed)
        surveyor, seen = self.accept_named_signer(narrowed, seen)
        plan = surveyor._plan_surveyed(narrowed, seen, file)  # noqa: SLF001 - it is a copy of this one
        notices = () if narrowed is request else tuple(map(describe_removed_member, still))
        return replace(plan, afterwards=(*notices, *plan.afterwards))

    def accept_named_signer(
        self, request: OperationRequest[RestoreOptions], seen: ClusterState
    ) -> tuple[Self, ClusterState]:
        """Plan with the log and the tool of the named backup's signer. The gate of that backup covers them."""
        named = next((each for each in seen.manifests if each.id == request.options.snapshot), None)
        if named is None or named.id not in seen.backups.untrusted:
            return self, seen
        surveyor = replace(self, named_signature=named.signature)
        nodes = {name: replace(node, stored=None) for name, node in seen.reachable.items()}
        seen = replace(seen, nodes={**seen.nodes, **nodes})
        return surveyor, surveyor.add_restore_tools(request.cluster, request.settings, request.store, seen)

    def _read_file(self, request: OperationRequest[RestoreOptions]) -> SnapshotFile | None:
        """Check the file that the request names. After its import, return it as the command has shown it."""
        if not (location := request.options.file_location):
            return request.shown.file if request.shown else None
        if not self.files:
            raise BadInput("only the command `quorate restore` reads a snapshot file")
        with self.files.open_snapshot(location, request.cluster, request.settings, ignore_message) as opened:
            return check_snapshot_file(opened, ignore_message)

    def _add_file(
        self, request: OperationRequest[RestoreOptions], seen: ClusterState, file: SnapshotFile
    ) -> tuple[ClusterState, FileSource]:
        """Find the import of the file, if there is one yet, and the restore tools for the file's version."""
        if seen.store_error:
            raise Unreachable(
                f"{file.location} is restored through the store, which cannot be read: {seen.store_error}",
                next=advise("doctor", request.cluster),
            )
        source = FileSource(file)
        if not request.options.file_location:
            seen = self._check_backup(request, seen)
            backup = find_backup(seen.manifests, request.options.snapshot, request.cluster, ())
            require_same_snapshot(file, backup, seen)
            source = FileSource(file, backup)
        seen = omit_import(seen, source)
        if seen.answering:
            return seen, source
        # The survey has taken the version from the newest backup, which may be this import or another one.
        own = tuple(each for each in seen.manifests if not each.is_imported)
        versioned = replace(
            seen,
            listing=replace(seen.backups, manifests=own or (build_file_manifest(file, request.cluster, seen),)),
            nodes=seen.nodes | {name: replace(node, stored=None) for name, node in seen.reachable.items()},
        )
        if not get_running_version(versioned):
            return seen, source
        return replace(
            seen, nodes=self.add_restore_tools(request.cluster, request.settings, request.store, versioned).nodes
        ), source

    def _start_bulk_logins(self, request: OperationRequest[RestoreOptions]) -> None:
        """Open the second connection to distant nodes beside the survey, whose later part needs it."""
        members = (each for each in request.settings.members if self.links.get_link(each.host).is_distant)
        nodes = {each.name: build_node(request.cluster, request.settings, each) for each in members}
        ask_all(nodes, lambda name: list(self.hosts.read(nodes[name], Command(("true",)))), within_s=0)

    def _add_estimate(self, plan: Plan, size_bytes: int, stored_bytes: int) -> Plan:
        node_plans = plan.chosen.shares
        if not (size_bytes and self.link_surveyor):
            return plan
        self.link_surveyor.renew_rate([] if plan.refusals or not stored_bytes else [each.node for each in node_plans])
        program_bytes = sum(program.size_bytes for each in node_plans for program in each.uploads)
        canary_writes = max(0, plan.mark - (plan.snapshot.revision or plan.high_water))
        staging_nodes = 1 if plan.chosen.first_member else len(node_plans)
        volume = RestoreVolume(size_bytes, stored_bytes, staging_nodes, program_bytes, canary_writes)
        link = self.links.find_farthest(each.node.host for each in node_plans)
        store = self.links.get_link(plan.chosen.store.place)
        return replace(plan, estimate=estimate_restore(plan.chosen.steps, volume, link, store))

    def survey_backup(self, request: OperationRequest[RestoreOptions]) -> ClusterState:
        """Survey the nodes, and test whether the requested backup can be read and its restore be verified.

        The settings are those of the new machines, so they do not tell whether the store has a change log.
        """
        seen = self.survey(request.cluster, request.settings, request.store)
        seen = self.add_stored_moment(request.cluster, request.settings, request.store, seen)
        return self._try_nodes(request, self._check_backup(request, seen))

    def _plan_surveyed(
        self, request: OperationRequest[RestoreOptions], seen: ClusterState, file: SnapshotFile | None
    ) -> Plan:
        names_no_source = request.options.moment and request.options.moment.is_default
        if wants_trusted_newest(request):
            require_no_newer_backup(request, seen)
        newest = find_newest_backup(seen.counting, seen.related())
        has_log = request.settings.backup.continuous or (newest and find_newer_moment(seen, newest.revision))
        if names_no_source and not (has_log or seen.writes.has_untrusted_log):
            request = replace(request, options=replace(request.options, moment=None))
        elif names_no_source and seen.has_quorum and not find_impostor_evidence(seen):
            raise BadInput(
                f"{request.cluster} has a quorum, so its newest moment has the present data. Name the source with "
                "--at TIME, --revision N or --snapshot ID; nothing was changed",
                next=advise("changes", request.cluster, comment="shows what has happened, and how to take it back"),
            )
        seen = self.try_image_tools(request.cluster, request.settings, request.store, seen)
        seen, file_source = self._add_file(request, seen, file) if file else (seen, None)
        if request.options.from_kept:
            seen = self._add_kept_positions(request, seen)
        if request.options.without:
            seen = self._add_url_mentions(request, seen)
        seen, tried = run_both(partial(self._add_source, request, seen), partial(self._try_nodes, request, seen))
        now = datetime.now(UTC)
        failures = () if seen.has_quorum else tuple(self.read_failed_restores(request.cluster, now.timestamp()))
        case = DiagnosisContext(request.cluster, request.settings, seen, now, failed_restores=failures)
        survivor = find_survivor_ahead(exclude_left_out_nodes(case)) if names_no_source else ""
        if survivor and survivor not in request.options.without and not request.options.with_old_token:
            request = replace(request, options=request.options.pin_member(survivor))
            seen = self._add_source(request, tried)
        checks = replace(
            seen.restore,
            refused_forwarding=tried.restore.refused_forwarding,
            unreachable_members=tried.restore.unreachable_members,
        )
        seen = self._add_node_checks(request, replace(seen, nodes=tried.nodes, restore=checks))
        seen = self.add_write_times(request.cluster, seen)
        context = build_restore_context(request, seen, file=file_source)
        self._require_temporary_etcd(context)
        start, outside = run_both(
            partial(survey_start, self, context, self.fold_directory),
            OutsideSurveyor(self.hosts, self.etcds, context).survey,
        )
        seen = replace(seen, restore=replace(seen.restore, bootstrap=start, outside=outside))
        case = replace(case, seen=replace(seen, absences=context.seen.absences), now=datetime.now(UTC))
        if (source := context.source) and not source.operation and start and start.damage:
            damage = FailedRestore(request.operation, source.member, is_damage=True)
            case = replace(case, failed_restores=(damage, *failures))
        ways = find_recovery_options(exclude_left_out_nodes(case))
        ways = offer_moment_before_shrink(request.cluster, seen.restore.moment_survey or None, ways)
        ways = omit_planned_file(ways, str(file.location)) if file else ways
        plan = replace(plan_restore(request, seen, case.now.timestamp(), file_source), ways=ways)
        unread = tuple(self._name_unread_stores(request, seen))
        plan = replace(
            plan, losses=(*plan.losses, *self._warn_of_leased_keys(context), *unread), has_unread_store=bool(unread)
        )
        plan = add_outside_members(plan, context, outside)
        plan, size_bytes = add_leave_gate(plan, self, context, self.fold_directory), context.origin.size_bytes
        stored_bytes = plan.snapshot.stored_bytes or estimate_stored_bytes(size_bytes, seen.counting)
        return self._choose_way(plan, context, stored_bytes)

    def _choose_way(self, plan: Plan, context: RestoreContext, stored_bytes: int) -> Plan:
        """Start one member first if its node has the data, or if the link is the limit.

        A plan that was shown keeps its way: the rate of a link is only measured, and a release may lack a way.
        """
        shown, size_bytes = context.request.shown, context.origin.size_bytes
        one_first = None if shown and not shown.first_member else plan_first_member(plan, context)
        if one_first is None or not (context.source or shown):
            plan = self._add_estimate(plan, size_bytes, stored_bytes)
            volume = RestoreVolume(size_bytes, stored_bytes, len(plan.chosen.shares))
            if not (one_first and plan.estimate and is_link_the_limit(volume, plan.estimate.link)):
                return plan
        plan = self._add_estimate(one_first, size_bytes, 0 if context.source else stored_bytes)
        return replace(plan, quorum=(*describe_order(plan), *plan.quorum))

    def _name_unread_stores(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> Iterator[str]:
        if seen.store_error:
            yield f"No store can be read, so this data was not compared with the backups: {seen.store_error}"
        yield from (describe_unread_store(*each) for each in seen.backups.unread_stores.items())
        stores = self.separate_stores
        if stores and request.settings.backup.copies and len(stores.list_stores(request.cluster, request.store)) == 1:
            yield f"Only the store {request.store.url} was asked. The other stores may have newer data."

    def _warn_of_leased_keys(self, context: RestoreContext) -> Iterator[str]:
        request = context.request
        open_log = partial(self.open_change_log, request.cluster, request.settings, request.store)
        return warn_of_leased_keys(request.settings, context.seen, context.origin.revision, open_log)

    def rehearse_gates(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> tuple[Gate, ...]:
        """Plan as if the quorum were lost and a backup existed, and return the gates that refuse."""
        require_no_other_servers(request.settings)
        seen = self.add_forwarding(request.cluster, request.settings, seen)
        seen = replace(self._add_node_checks(request, seen), reads={})
        context = build_restore_context(request, seen, assume_backup(request.settings, seen))
        checks = replace(seen.restore, bootstrap=survey_start(self, context, self.fold_directory))
        context = replace(context, seen=replace(context.seen, restore=checks))
        approve_restore_plan(context)  # it raises Refusal for a node for which there can be no plan
        return list_restore_gates(context.settings, context.seen, context.origin)

    def _add_node_checks(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> ClusterState:
        """Add what every source needs: the version and the ports of each member, and the kubeconfig."""
        seen = self._add_k0s_ports(request, self._add_installed_versions(request, seen))
        if request.settings.distribution:
            is_stored = any(node.stored_etcd for node in seen.reachable.values())
            answer = PASSED if is_stored else self._check_etcd_program(request.settings)
            seen = replace(seen, restore=replace(seen.restore, etcd_program=answer))
        if kubernetes := request.settings.kubernetes:
            why = self.explain_unusable_kubeconfig(kubernetes.kubeconfig)
            if not why and seen.has_quorum:  # without a quorum the API servers cannot answer
                why = self.explain_missing_rights(request.cluster, request.settings)
            seen = replace(seen, restore=replace(seen.restore, kubeconfig=build_check_result(why)))
        return seen

    def add_moment_survey(
        self, request: OperationRequest[RestoreOptions], choice: MomentChoice, seen: ClusterState
    ) -> ClusterState:
        """Find the moment, and check its backup like one that is restored itself."""
        log = self.open_change_log(request.cluster, request.settings, request.store)
        index = log.read_index()
        if request.options.snapshot == LATEST:
            found = log.resolve_moment(choice, seen.backups.foldable, seen.related(), index)
            if wants_trusted_newest(request) and (segment := log.find_untrusted_segment(index, found.moment))[0]:
                raise explain_newer_segment(request.cluster, seen, *segment)
        else:
            backup = find_backup(seen.manifests, request.options.snapshot, request.cluster, ())
            found = log.resolve_moment(choice, (backup,), index=index)
        latest = find_latest_moment(log, index, seen.backups.foldable, {*seen.related(), found.manifest.cluster_id})
        seen = replace(seen, writes=replace(seen.writes, latest_moment=latest))
        named = replace(request, options=replace(request.options, snapshot=found.manifest.id))
        seen = self._check_backup(named, seen)
        found = replace(found, manifest=find_backup(seen.manifests, found.manifest.id, request.cluster, ()))
        needs_fold = found.moment.revision > found.manifest.revision
        checks = replace(
            seen.restore,
            fold_room=self._check_fold_room(found.manifest) if needs_fold else NOT_ASKED,
            moment_survey=read_moment_survey(log, found, request.settings.backup.shrink_percent),
        )
        return replace(seen, restore=checks)

    def _check_fold_room(self, backup: Manifest) -> Answer[Passed]:
        try:
            check_fold_room(self.fold_directory, backup.size_bytes)
        except NoSpace as error:
            return NoAnswer(f"on the machine of Quorate, {error}", error.kind)
        return PASSED

    def _check_etcd_program(self, settings: Cluster) -> Answer[Passed]:
        if not (settings.etcd.programs and self.releases):
            return NOT_ASKED
        try:
            self.releases.find_program(settings.etcd.programs, IMAGE_ETCD)
        except BadInput as error:
            return NoAnswer(str(error), error.kind)
        return PASSED

    def _require_temporary_etcd(self, context: RestoreContext) -> None:
        if context.source and (scratch := context.source.scratch) and scratch.release and self.releases:
            try:
                self.releases.find_program(scratch.release, IMAGE_ETCD)
            except BadInput as error:
                message = f"this data can be read only with the etcd of `etcd.programs`: {error}; nothing was changed"
                is_archive = is_regular_file(Path(scratch.release))  # `fetch-etcd` writes only into a directory
                edit = advise("page", "restore-tool", comment="set `etcd.programs` to a complete release")
                raise Refusal(message, next=edit if is_archive else advise_fetch(context.request.cluster)) from error

    def _add_source(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> ClusterState:
        """Add what the store says about the requested moment or backup."""
        if request.options.moment and not seen.store_error:
            return self.add_moment_survey(request, request.options.moment, seen)
        seen = self.add_latest_moment(request.cluster, request.settings, request.store, seen)
        is_file = request.options.file_location or (request.shown and request.shown.file)
        if request.options.from_member or request.options.from_kept or is_file:
            return seen
        return self._check_backup(request, seen)

    def _check_backup(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> ClusterState:
        """Read the present manifest of the chosen backup, and try to open its snapshot meanwhile."""
        present, opened = run_both(
            partial(self._reload_manifest, request, seen), partial(self._try_opening_backup, request, seen)
        )
        return opened if present is seen else self._try_opening_backup(request, present)

    def _try_nodes(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> ClusterState:
        """Try the firewall rule and the way to each member at the same time."""
        tried, forwarded = run_both(
            partial(self._try_firewalls, request, seen),
            partial(self.add_forwarding, request.cluster, request.settings, seen),
        )
        return replace(forwarded, nodes=tried.nodes)

    def _try_firewalls(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> ClusterState:
        """Mark the nodes on which the rule against clients would keep etcd from starting."""
        trial = build_rule_trial("/dev/null", ClientFirewall("", (2379,)).format_rules())

        def try_rule(name: str) -> bytes:
            node = build_node(request.cluster, request.settings, request.settings.member(name, request.cluster))
            return b"".join(self.hosts.read(node, trial))

        answers = ask_all([name for name, node in seen.reachable.items() if NFT_PATH in node.paths], try_rule)
        broken = {
            name: replace(seen.reachable[name], has_broken_nft=True)
            for name, each in answers.items()
            if isinstance(each, NoAnswer) and each.kind == CommandFailed.kind
        }
        return replace(seen, nodes={**seen.nodes, **broken})

    def _add_k0s_ports(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> ClusterState:
        """Add the ports that the controllers of k0s have in place of the usual ones. A restore closes them too."""
        settings = request.settings

        def add_ports(name: str) -> NodeState:
            node = build_node(request.cluster, settings, settings.member(name, request.cluster))
            state = seen.reachable[name]
            unit = get_unit(settings.etcd.process, state)
            ports = read_k0s_ports(lambda each: b"".join(self.hosts.read(node, each)), unit)
            return replace(state, api_ports=tuple(each for each in ports.values() if each not in usual))

        if not (settings.distribution == "k0s" and settings.own_distribution):
            return seen
        usual = settings.own_distribution.api_ports
        return replace(seen, nodes={**seen.nodes, **ask_all(seen.reachable, add_ports)})

    def _add_installed_versions(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> ClusterState:
        """Ask etcd's program for its version, where neither a member nor a backup tells it."""
        settings = request.settings

        def read_version(name: str) -> str:
            program = find_etcd_program(settings, seen.reachable[name])
            if not program.startswith("/"):
                return ""
            node = build_node(request.cluster, settings, settings.member(name, request.cluster))
            printed = b"".join(self.hosts.read(node, Command((program, "--version"))))
            return parse_program_version(printed.decode(errors="replace"))

        answers = ask_all(list_doubtful_versions(settings, seen), read_version)
        return replace(seen, restore=replace(seen.restore, installed_versions=answers))

    def survey_bundle(self, request: OperationRequest[LayOptions]) -> tuple[ClusterState, Manifest]:
        """Return the survey, and the present manifest of the backup with the node's bundle.

        Refusal if the bundle cannot be decrypted.
        """
        seen = self.survey(request.cluster, request.settings, request.store)
        named = replace(
            request, options=replace(request.options, snapshot=lay.choose_bundle_backup(request, seen).id)
        )
        seen = self._reload_manifest(named, seen)
        manifest = lay.choose_bundle_backup(named, seen)
        if manifest.bundle and manifest.encryption:
            store, identities = self.stores.at(request.store), request.settings.backup.identities
            if why := self._explain_undecryptable(store, manifest.bundle.key, identities):
                raise Refusal(
                    f"the bundle of {manifest.id} cannot be opened: {why}; nothing was changed",
                    next=advise("keys ls", request.cluster),
                )
        return seen, manifest

    def add_forwarding(self, name: str, cluster: Cluster, seen: ClusterState) -> ClusterState:
        """Add the nodes whose etcd is reachable neither through their sshd nor from this machine."""
        members = {member.name: member for member in cluster.members if member.name in seen.reachable}

        def try_forwarding(each: str) -> str:
            url = urlsplit(members[each].client_urls[0])
            return self.explain_refused_forwarding(
                build_node(name, cluster, members[each]), url.hostname or "", url.port or 0
            )

        answers = ask_all(members, try_forwarding)
        refused = {each: why for each, why in answers.items() if isinstance(why, str) and why}
        silent = {each: why for each, why in refused.items() if each not in seen.answering}
        unreached = {
            each: f"{why}, and this machine cannot reach it directly"
            for each, why in silent.items()
            if cluster.is_forwarded or not can_connect(members[each].client_urls[0])
        }
        return replace(seen, restore=replace(seen.restore, refused_forwarding=refused, unreachable_members=unreached))

    def _survey_until_settled(self, request: OperationRequest[RestoreOptions]) -> ClusterState:
        """Survey again while a kubelet, a majority, or the source member is starting."""
        until = time.monotonic() + self.timeouts.settle_s
        gone = list_given_up(request.options)
        while True:
            seen = self.survey(request.cluster, request.settings, request.store, gone)
            awaited = [each for each in request.settings.members if each.name == request.options.from_member]
            starting = any(is_member_starting(request.settings, each, seen) for each in awaited)
            starting = starting or is_kubelet_starting(seen) or may_soon_serve(request.settings, seen)
            if not starting or time.monotonic() > until:
                return seen
            time.sleep(1.0)

    def _reload_manifest(
        self, request: OperationRequest[RestoreOptions | LayOptions], seen: ClusterState
    ) -> ClusterState:
        """Replace the cached manifest of the chosen backup by the present one.

        A restore never relies on the cache.
        """
        try:
            known = find_backup(
                seen.manifests,
                request.options.snapshot,
                request.cluster,
                seen.related(),
                seen.backups.discounted,
                seen.store_error,
            )
        except BadInput:
            return seen
        present = parse_manifest(
            read_small_object(self.stores.at(request.store), known.manifest_key), known.manifest_key
        )
        if present == known:
            return seen
        rest = {id_: why for id_, why in seen.backups.untrusted.items() if id_ != known.id}
        listing = replace(
            seen.backups,
            manifests=tuple(present if each is known else each for each in seen.manifests),
            untrusted={**rest, **find_untrusted_backups((present,), self.find_signers(request.settings))},
        )
        return replace(seen, listing=listing)

    def _try_opening_backup(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> ClusterState:
        """Add the reason why the chosen snapshot is unreadable, which is tested with its first bytes."""
        with suppress(BadInput):
            wanted = find_backup(
                seen.manifests, request.options.snapshot, request.cluster, seen.related(), seen.backups.discounted
            )
            store = self.stores.at(request.store)
            if wanted.encryption:
                why = self._explain_undecryptable(store, wanted.key, request.settings.backup.identities)
            else:
                why = explain_archived(store, wanted.key)
            return replace(seen, restore=replace(seen.restore, unreadable_backups={wanted.id: why} if why else {}))
        return seen

    def _explain_undecryptable(self, store: ObjectStore, key: str, identities: tuple[str, ...]) -> str:
        try:
            beginning = list(read_beginning(store.get(key)))  # this ends the download
            pieces = self.cipher.decrypted(iter(beginning), identities, key)
            next(pieces, b"")
        except QuorateError as error:
            return str(error)
        return ""

    def _add_kept_positions(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> ClusterState:
        """Replace the positions of the live logs by those of the logs that an earlier operation has kept."""
        nodes = {m.name: build_node(request.cluster, request.settings, m) for m in request.settings.members}
        kept = {
            name: found
            for name, node in seen.reachable.items()
            if (found := find_kept_data(request.settings, node, request.options.from_kept))
        }
        if names := ", ".join(name for name in kept if seen.reachable[name].is_sudo_logged):
            raise build_sudo_log_refusal(names)  # only the logs tell whose data this is
        databases = {
            name: build_database_reader(self.hosts, nodes[name], f"{kept[name].member}/snap/db") for name in kept
        }
        disks = ask_all(
            kept,
            lambda name: read_data_position(self.hosts, nodes[name], log=kept[name].wal, database=databases[name]),
        )
        return replace(seen, outage=replace(seen.outage, disks=disks, is_kept=True))

    def _add_url_mentions(self, request: OperationRequest[RestoreOptions], seen: ClusterState) -> ClusterState:
        """Add the files of API servers that name removed nodes."""
        gone = tuple(member for member in request.settings.members if member.name in request.options.without)
        look = Probe(mentions=list_url_searches(request.settings, gone))
        nodes = {m.name: build_node(request.cluster, request.settings, m) for m in request.settings.members}
        found = ask_all(seen.reachable, lambda name: self.hosts.survey(nodes[name], look))
        listed = {
            name: replace(node, mentions=again.mentions) if isinstance(again := found[name], NodeState) else again
            for name, node in seen.reachable.items()
        }
        return replace(seen, nodes={**seen.nodes, **listed})


def list_given_up(options: RestoreOptions) -> set[str]:
    """List the nodes for which nobody has to wait."""
    return {*options.without, *parse_power_claims(options.powered_off)}


def explain_archived(store: ObjectStore, key: str) -> str:
    """Return why the store cannot deliver an archived object, and the remedy; empty for other errors."""
    try:
        next(store.get(key), b"")
    except Archived as error:
        return f"{error} (`{error.advice}`)"
    except QuorateError:
        return ""
    return ""


def read_beginning(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Yield enough bytes to test a key: the header of many recipients and the first 64 KiB."""
    passed = 0
    for chunk in chunks:
        yield chunk
        passed += len(chunk)
        if passed >= OPENED_BYTES:
            return


def can_connect(url: str) -> bool:
    """Whether packets reach the port.

    A refused connection counts too: the machine is there, but nothing listens yet.
    """
    parts = urlsplit(url)
    try:
        socket.create_connection((parts.hostname or "", parts.port or 0), REACH_S).close()
    except ConnectionRefusedError:
        return True
    except OSError:
        return False
    return True
