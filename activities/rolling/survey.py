"""Survey a cluster for the plans of work on one member after another. Nothing is changed."""

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from activities.cluster.api_rights import read_kubeadm_config, require_kubeadm_rights
from activities.cluster.certificate_survey import CertificateSurveyor, ask_other_etcds
from activities.cluster.queries import PARALLEL, ForwardedApis, ask_all, ask_any_member, read_node_text, try_asking
from activities.cluster.survey import ClusterSurveyor
from quorate.cluster.data_source import choose_hash_revisions
from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import NoAnswer, Unreachable
from quorate.engine.gates import UNCOMPARED, is_scan_unnoticed
from quorate.engine.operation import OperationRequest
from quorate.engine.options import FlagOptions, MemberOptions, MembershipOptions, UpgradeOptions
from quorate.engine.plan import Plan
from quorate.engine.procedure import load_procedure
from quorate.etcd.members import HashKV, build_etcd_target
from quorate.etcd.membership import find_member_row, get_member_list
from quorate.inventory.machines import LOOPBACK_HOSTS, Member
from quorate.node.facts.certificates import normalize_address
from quorate.node.facts.file_listing import parse_file_listing
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.running_services import PODS_QUERY, build_user_listing, parse_dependent_pods, parse_file_users
from quorate.node.facts.static_pods import build_endpoint_pod_listing
from quorate.node.flags.flag_edit import (
    build_added_path_query,
    build_config_listing,
    build_newer_file_query,
    build_settings_listing,
    find_config_path,
)
from quorate.node.join.kubeadm_join import (
    JoinForecast,
    build_forecast_command,
    build_kubeadm_query,
    parse_forecast,
    parse_kubeadm_node,
)
from quorate.node.process_setup import build_setup_query, parse_setup_answers
from quorate.node.programs.etcd_release import build_flag_trial, parse_program_version
from quorate.node.programs.restore_tool import find_local_image, parse_image_version
from quorate.node.programs.temporary_etcd import find_etcd_program, find_sent_etcd
from quorate.node.speed_test import RoundTrips, build_network_test, parse_network_test
from quorate.node.supervision.supervised_processes import build_process_probe, get_etcd_process
from quorate.node.tls.leaf_files import build_other_etcd, is_process_of
from quorate.ports import ApiServerClient, EtcdClients, ReleaseFiles, RemoteNodes
from quorate.remote.command import Command, build_node, list_machines
from quorate.remote.disk_sync import get_parent
from quorate.restore.lay import list_pod_manifests
from quorate.rolling.api_servers import get_host, list_api_processes
from quorate.rolling.certificate_gates import RotationContext
from quorate.rolling.maintain import DISARM_STEP
from quorate.rolling.membership_context import MembershipContext, add_leaving_members, get_address
from quorate.rolling.rolling_gates import RollingContext
from quorate.rolling.rolling_plan import RECORD_STEP
from quorate.rolling.rotate_authority import AuthorityContext
from quorate.rolling.set_flags import FlagsContext
from quorate.rolling.update_member import AddressContext
from quorate.rolling.upgrade_gates import ProgramUser, SharedProgram, UpgradeContext
from quorate.runbooks.row import Runbook, Survey

CONNECTIONS = 5  # between two nodes; each leaves a line in a member's log
SILENCE_S = 30.0

type Planner = Callable[[Runbook, OperationRequest[Any]], Plan]


@dataclass(frozen=True)
class RollingSurveyor:
    surveyor: ClusterSurveyor
    certificates: CertificateSurveyor
    apis: ForwardedApis
    releases: ReleaseFiles

    @property
    def planners(self) -> dict[Survey, Planner]:
        planners: dict[Survey, Planner] = {
            Survey.NEW_NODES: self._plan_membership,
            Survey.ADDRESSES: self._plan_update,
            Survey.PROGRAMS: self._plan_upgrade,
            Survey.FLAGS: self._plan_flags,
            Survey.AUTHORITY: self._plan_authority,
        }
        return {survey: partial(self._plan, planner) for survey, planner in planners.items()}

    def _plan_membership(self, runbook: Runbook, request: OperationRequest[MembershipOptions]) -> Plan:
        """Survey present and new nodes."""
        seen = self._survey(request)
        rows = get_member_list(seen.answering)
        remove = request.options.remove or tuple(row.name or row.id for row in rows if runbook.replaces_all_members)
        settings = add_leaving_members(request.settings, rows, remove)
        whole = replace(request, settings=settings, options=replace(request.options, remove=remove))
        if len(whole.settings.members) > len(request.settings.members):
            seen = self._survey(whole)
        new = seen.reachable.keys() - seen.answering.keys()
        seen = self.surveyor.try_image_tools(whole.cluster, whole.settings, whole.store, seen, new)
        case = MembershipContext(whole, seen, read_hashes(self.surveyor.etcds, whole, seen))
        case = replace(
            case,
            files=self._read_settings(case, ()),
            kubeadm_config=self._read_kubeadm_config(case),
            kube_nodes=self._ask_api(case, lambda api: api.nodes()) or (),
            endpoint_pods=self._find_endpoint_pods(case),
        )
        case = survey_changing_nodes(case, partial(self._read, case))
        trips = self._dial(case, [(source, url) for source, _, url in case.list_paths()])
        return load_procedure(runbook).make_plan(replace(case, trips=trips))

    def _plan_update(self, runbook: Runbook, request: OperationRequest[MemberOptions]) -> Plan:
        member, seen = request.settings.member(request.options.member, request.cluster), self._survey(request)
        asked, client_url = request, find_former_url(request, seen, member)
        if client_url:
            former = member.model_copy(update={"client_urls": (client_url,)})
            members = tuple(former if each == member else each for each in request.settings.members)
            asked = replace(request, settings=request.settings.model_copy(update={"members": members}))
            seen = self._survey(asked)
        case = AddressContext(request, seen, read_hashes(self.surveyor.etcds, asked, seen), client_url=client_url)
        paths = [(name, url) for name in case.up for url in member.peer_urls]
        paths += [(api.node, url) for api in list_api_processes(case) for url in member.client_urls]
        case = replace(
            case,
            files=self._read_settings(case, (member.name,)),
            kubeadm_config=self._read_kubeadm_config(case),
            trips=self._dial(case, paths),
            resolved=self._resolve_names(case),
        )
        return load_procedure(runbook).make_plan(case, self._survey_certificates(request, seen))

    def _plan_upgrade(self, runbook: Runbook, request: OperationRequest[UpgradeOptions]) -> Plan:
        assert request.options.upgrade, "the command has set it"
        release = request.options.upgrade.release
        programs = self.releases.list_programs(release) if release else ()
        seen = self.surveyor.survey(request.cluster, request.settings, request.store)
        case = UpgradeContext(request, seen, read_hashes(self.surveyor.etcds, request, seen), programs=programs)
        case = replace(
            survey_upgrade(case, self.surveyor, partial(self._read, case)),
            archive_sha256=self.releases.hash_archive(release) if release else "",
            kubeadm_config=self._read_kubeadm_config(case),
        )
        return load_procedure(runbook).make_plan(case)

    def _plan_flags(self, runbook: Runbook, request: OperationRequest[FlagOptions]) -> Plan:
        seen = self._survey(request)
        case = FlagsContext(request, seen, read_hashes(self.surveyor.etcds, request, seen))
        process, files, added_files = request.settings.etcd.process, {}, {}
        for name in (each.name for each in case.members if each.name in seen.reachable):
            if request.settings.own_distribution:
                listing = get_etcd_process(request.settings).build_settings_listing()
                unit_files = parse_file_listing(self._read(case, name, replace(listing, is_secret=True)))
                config = find_config_path(unit_files)
                config_listing = replace(build_config_listing(config), is_secret=True)  # both may have the token
                texts = parse_file_listing(self._read(case, name, config_listing)) | unit_files
                added_files[name] = self._read(case, name, build_added_path_query(config)).rstrip("\n")
            else:
                texts = parse_file_listing(self._read(case, name, build_settings_listing(case.get_unit(name))))
            files[name, process] = texts
        record = self._read_kubeadm_config(case) if get_etcd_process(request.settings).may_be_from_kubeadm else ""
        queries = {name: build_newer_file_query(case.get_unit(name)) for name, _ in files if name not in added_files}
        outdated = frozenset(name for name, query in queries.items() if query and self._read(case, name, query))
        case = replace(case, files=files, added_files=added_files, kubeadm_config=record, outdated=outdated)
        return load_procedure(runbook).make_plan(case)

    def _plan_authority(self, runbook: Runbook, request: OperationRequest) -> Plan:
        seen = self._survey(request)
        hashes, certificates = (
            read_hashes(self.surveyor.etcds, request, seen),
            self._survey_certificates(request, seen),
        )
        found = (other for node in certificates.found.values() for other in node.other_etcds)
        others = ask_other_etcds(self.surveyor.etcds, request, found)
        case = AuthorityContext(request, seen, hashes, certificates=certificates, others=others)
        return load_procedure(runbook).make_plan(case)

    def _survey(self, request: OperationRequest) -> ClusterState:
        seen = self.surveyor.survey(request.cluster, request.settings, request.store)
        return add_api_machines(self.surveyor.hosts, request, seen)

    def _survey_certificates(self, request: OperationRequest, seen: ClusterState) -> RotationContext:
        reader, settings = self.certificates, request.settings
        found = reader.survey(request.cluster, settings, seen)
        return RotationContext(request, seen, found, reader.read_own(settings), reader.read_given(settings))

    def _read(self, case: RollingContext, name: str, command: Command) -> str:
        node = next(each for each in list_machines(case.request.cluster, case.settings) if each.name == name)
        return read_node_text(self.surveyor.hosts, node, replace(command, silence_s=SILENCE_S))

    def _find_endpoint_pods(self, case: RollingContext) -> dict[str, tuple[str, ...]]:
        """Return the manifests of a virtual IP on each node that has some."""
        if not (manifests := list_pod_manifests(case.settings)):
            return {}
        listing = build_endpoint_pod_listing(get_parent(manifests[0]))
        found = {name: tuple(self._read(case, name, listing).splitlines()) for name in case.seen.reachable}
        return {name: paths for name, paths in found.items() if paths}

    def _read_settings(self, case: RollingContext, members: Iterable[str]) -> dict[tuple[str, str], dict[str, str]]:
        """Read the files with the flags of every API server, and of these members."""
        wanted = [(each.node, each.process) for each in list_api_processes(case)]
        wanted += [(name, case.settings.etcd.process) for name in members if name in case.seen.reachable]
        return {
            (name, process): parse_file_listing(
                self._read(case, name, build_settings_listing(case.get_unit(name, process)))
            )
            for name, process in wanted
        }

    def _dial(self, case: RollingContext, paths: list[tuple[str, str]]) -> dict[str, dict[str, RoundTrips]]:
        def dial(name: str) -> dict[str, RoundTrips]:
            test = build_network_test((url for source, url in paths if source == name), CONNECTIONS)
            return parse_network_test(self._read(case, name, test))

        names = sorted({source for source, _ in paths} & case.seen.reachable.keys())
        with ThreadPoolExecutor(PARALLEL) as pool:
            return dict(zip(names, pool.map(dial, names), strict=True))

    def _resolve_names(self, case: AddressContext) -> dict[str, str]:
        name, urls = (
            case.member.name,
            (*case.member.peer_urls, *case.member.client_urls, *case.row.peer_urls, *case.row.client_urls),
        )
        hosts = {host for host in map(get_host, urls) if not normalize_address(host)} - LOOPBACK_HOSTS
        found = {
            host: self._read(case, name, Command(("sh", "-c", 'getent ahosts "$1"; true', "resolve", host))).split()
            for host in hosts
            if name in case.seen.reachable
        }
        return {host: words[0] for host, words in found.items() if words}

    def _read_kubeadm_config(self, case: RollingContext) -> str:
        return self._ask_api(case, lambda api: read_kubeadm_config(api, case.settings)) or ""

    def _plan(self, planner: Planner, runbook: Runbook, request: OperationRequest) -> Plan:
        """Plan, and ask now for the permission that the step `record` needs after the point of no return."""
        plan = planner(runbook, request)
        verbs = {step.verb for step in plan.chosen.steps}
        if not plan.refusals and RECORD_STEP.verb in verbs:
            try:
                self._ask_any_api(request, require_kubeadm_rights)
            except Unreachable:
                if DISARM_STEP.verb not in verbs:  # under NOSPACE no API server may answer
                    raise
        return plan

    def _ask_api[T](self, case: RollingContext, ask: Callable[[ApiServerClient], T]) -> T | None:
        """Return the first answer of an API server; Unreachable if none answers although etcd serves."""
        return self._ask_any_api(case.request, ask) if case.seen.has_quorum and not case.nospace else None

    def _ask_any_api[T](self, request: OperationRequest, ask: Callable[[ApiServerClient], T]) -> T | None:
        kubernetes, errors = request.settings.kubernetes, []
        if kubernetes is None:
            return None
        nodes = [build_node("", request.settings, each) for each in request.settings.members]
        for url in kubernetes.api_urls:
            try:
                with self.apis.at(kubernetes.kubeconfig, url, nodes) as api:
                    return ask(api)
            except Unreachable as error:
                errors.append(str(error))
        raise Unreachable(f"no API server answers: {'; '.join(errors)}", next=advise("doctor", request.cluster))


def find_former_url(request: OperationRequest, seen: ClusterState, member: Member) -> str:
    """Return the client URL that a member has now, if it does not answer at that of the inventory."""
    if member.name in seen.answering:
        return ""
    if row := find_member_row(get_member_list(seen.answering), member.name, member.peer_urls):
        urls = row.client_urls
    else:
        unit = RollingContext(request, seen, {}).get_unit(member.name)
        urls = tuple(unit.flags.get("advertise-client-urls", "").split(","))
    # Without forwarding, a loopback address would be this machine's.
    return next((url for url in urls if request.settings.is_forwarded or get_host(url) not in LOOPBACK_HOSTS), "")


def add_api_machines(hosts: RemoteNodes, request: OperationRequest, seen: ClusterState) -> ClusterState:
    """Add the machines that have an API server and no member."""
    settings = request.settings
    servers = {each.name: each for each in settings.api_servers}
    found = ask_all(
        servers,
        lambda name: hosts.survey(
            build_node(request.cluster, settings, servers[name]),
            build_process_probe(servers[name].process) | Probe(spaces=(settings.lock_dir,)),
        ),
    )
    return replace(seen, nodes={**seen.nodes, **found})


def read_hashes(etcds: EtcdClients, request: OperationRequest, seen: ClusterState) -> dict[str, HashKV | NoAnswer]:
    """Request hashes at a common revision, one after another, because each blocks its member's writes."""
    members = {each.name: each for each in request.settings.members if each.name in seen.answering}
    # Under the alarm CORRUPT etcd serves no client, so nobody waits for a scan.
    if not (request.may_scan or seen.corrupt_ids or is_scan_unnoticed(seen.answering.values())):
        return dict.fromkeys(members, NoAnswer(f"{UNCOMPARED}, which only a command without --dry-run starts"))
    revisions = choose_hash_revisions(seen)

    def read(member: Member) -> HashKV:
        with etcds.at(build_etcd_target(request.settings, member)) as etcd:
            return etcd.hash_kv(revisions[member.name])

    return {name: try_asking(read, each) for name, each in members.items()}


# Read what `scale` and `migrate` need to know of the nodes that join and leave. Nothing is changed.

ReadOutput = Callable[[str, Command], str]  # of a command on the node with that name


def survey_changing_nodes(case: MembershipContext, read: ReadOutput) -> MembershipContext:
    case = case.with_reset_nodes_blank()
    if case.kubeadm_joining:
        case = add_forecasts(add_kubeadm_nodes(case, read), read)
    new = [each for each in case.joining if each.name in case.seen.reachable]
    with_api = {api.node for api in list_api_processes(case)}
    return replace(
        case,
        versions=ask_each(
            (each for each in new if not case.joins_by_kubeadm(each)),
            lambda each: read_etcd_version(case, each, read),
        ),
        setup_answers=ask_each(
            (*case.present, *new) if new else (),
            lambda each: parse_setup_answers(read(each.name, build_setup_query(case.get_units(each.name)))),
        ),
        dependent_pods=ask_each(
            (each for each in case.leaving if each.name in with_api),
            lambda each: parse_dependent_pods(read(each.name, PODS_QUERY), {*each.hosts, *LOOPBACK_HOSTS}),
        ),
    )


def add_kubeadm_nodes(case: MembershipContext, read: ReadOutput) -> MembershipContext:
    """Read the present nodes first: a new one is asked whether it has their container runtime."""
    present = ask_each(case.present, lambda each: parse_kubeadm_node(read(each.name, build_kubeadm_query())))
    query = build_kubeadm_query(next((each.cri_socket for each in present.values()), ""))
    new = ask_each(case.kubeadm_joining, lambda each: parse_kubeadm_node(read(each.name, query)))
    return replace(case, kubeadm_nodes=present | new)


def add_forecasts(case: MembershipContext, read: ReadOutput) -> MembershipContext:
    def ask_kubeadm(member: Member) -> JoinForecast:
        settings = case.choose_join_settings(member)
        command = build_forecast_command(case.kubeadm_config, settings, name=member.name, host=get_address(member))
        return parse_forecast(read(member.name, command), settings)

    return case.with_forecasts(ask_each(case.kubeadm_joining, ask_kubeadm))


def read_etcd_version(case: MembershipContext, member: Member, read: ReadOutput) -> str:
    """Return the version of the program that a prepared node joins with; "" if it has none that runs."""
    node = case.get_node(member.name)
    if image := find_local_image(case.settings.etcd, node):
        return parse_image_version(image)
    if sent := find_sent_etcd(case.settings, node):
        return sent.version
    program = find_etcd_program(case.settings, node)
    return parse_program_version(read(member.name, build_flag_trial(program, ()))) if program else ""


def ask_each[T](members: Iterable[Member], ask: Callable[[Member], T]) -> dict[str, T]:
    with ThreadPoolExecutor(PARALLEL) as pool:
        asked = {each.name: pool.submit(ask, each) for each in members}
    return {name: answer.result() for name, answer in asked.items()}


# Survey what only an upgrade needs: authentication, the files of settings, and who else runs etcd's program.


def survey_upgrade(case: UpgradeContext, surveyor: ClusterSurveyor, read: ReadOutput) -> UpgradeContext:
    nodes = [name for name in case.serving if name in case.seen.reachable]
    users = tuple(user for name in nodes for user in find_program_users(case, surveyor, read, name))
    statuses = ask_other_etcds(surveyor.etcds, case.request, (user.etcd for user in users if user.etcd))
    units = [(name, case.get_unit(name)) for name in nodes] + [(user.node, user.unit) for user in users if user.unit]
    targets = [build_etcd_target(case.settings, each) for each in case.members if each.name in case.seen.reads]
    return replace(
        case,
        auth_enabled=bool(targets) and ask_any_member(surveyor.etcds.at, targets, lambda etcd: etcd.auth_enabled()),
        files={
            (name, unit.unit): parse_file_listing(read(name, build_settings_listing(unit))) for name, unit in units
        },
        shared=SharedProgram(users, statuses, {name: each.version for name, each in case.up.items()}),
    )


def find_program_users(
    case: UpgradeContext, surveyor: ClusterSurveyor, read: ReadOutput, name: str
) -> Iterator[ProgramUser]:
    """Find the other processes that run the member's program. A static pod has its program to itself."""
    program = find_etcd_program(case.settings, case.get_node(name))
    if not program.startswith("/"):
        return
    listed = parse_file_users(read(name, build_user_listing((program,))))
    users = {
        each.title: each for each in listed if each.runs(program) and not is_process_of(each, case.get_unit(name))
    }
    units = tuple(sorted({each.unit for each in users.values() if each.unit}))
    node = build_node(case.request.cluster, case.settings, case.settings.member(name, case.request.cluster))
    seen = surveyor.hosts.survey(node, Probe(units=units, spaces=("/",))) if units else NodeState()
    for title, user in users.items():
        unit = seen.units.get(user.unit, UnitState(user.unit))
        if unit.argv[:1] == (program,) and "initial-advertise-peer-urls" in unit.flags:
            yield ProgramUser(name, title, program, build_other_etcd(name, unit, ""), unit)
        else:
            yield ProgramUser(name, title, program)
