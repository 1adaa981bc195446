"""Observe what works in a cluster: on every machine and through every API server, all at the same time."""

import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from activities.cluster.fresh_plans import FreshPlans
from activities.cluster.node_details import add_unread_certificates
from activities.cluster.queries import ForwardedApis, ask_all, read_node_text
from activities.engine.deadlines import start_deadline
from activities.engine.registration import define_activity
from activities.links import MeasuredLinks
from quorate.cluster.comparison import observations
from quorate.cluster.comparison.observations import (
    NO_SECRETS,
    NODE_KINDS,
    NOT_READY,
    OBJECT_KINDS,
    SERVING,
    STARTING,
    Gap,
    Kind,
    Look,
    Observation,
    merge_looks,
)
from quorate.cluster.comparison.regressions import (
    Comparison,
    Verdict,
    add_unset_fields,
    compare_looks,
    describe_differences,
    list_unknown_reasons,
)
from quorate.common.converge import Clock, Heartbeat
from quorate.common.errors import Forbidden, NoAnswer, QuorateError, Unreachable
from quorate.common.link import SURVEY_ROUND_TRIPS
from quorate.engine.before_and_after import LOOK_S, LookInput
from quorate.inventory.machines import ApiServer, Member
from quorate.inventory.models import Cluster
from quorate.kubernetes.kubeadm import RunningImages
from quorate.node.facts.probe import NodeState
from quorate.node.facts.running_services import (
    build_service_listing,
    build_user_listing,
    parse_file_users,
    parse_service_listing,
)
from quorate.ports import ApiServerClient, Certificates, RemoteNodes
from quorate.remote.command import Node, build_node

INTERNAL_ERROR = 500  # the answer of an API server that cannot decrypt
OBJECTS_S = 10.0  # for an API server that has just answered
Earlier = tuple[Observation, ...] | None  # the observations to look for again; None for a first look


@dataclass(frozen=True)
class ClusterObserver:
    hosts: RemoteNodes
    apis: ForwardedApis
    certificates: Certificates
    links: MeasuredLinks = field(default_factory=MeasuredLinks)

    def look(self, cluster: str, settings: Cluster, *, within_s: float) -> Look:
        """Observe everything. What fails, or does not answer in time, becomes a gap."""
        unasked = Look(gaps=tuple(observations.list_unasked_api_servers(settings)))
        return merge_looks((self._look(cluster, settings, None, within_s), unasked))

    def look_again(
        self, cluster: str, settings: Cluster, earlier: tuple[Observation, ...], *, within_s: float
    ) -> Look:
        """Ask only those that the earlier observations came from, so that a machine which was dead costs no time."""
        return self._look(cluster, settings, earlier, within_s)

    def _look(self, cluster: str, settings: Cluster, earlier: Earlier, within_s: float) -> Look:
        within_s = self.links.extend_wait(within_s, SURVEY_ROUND_TRIPS)
        machines: tuple[Member | ApiServer, ...] = (*settings.members, *settings.api_servers)
        nodes = {each.name: build_node(cluster, settings, each) for each in machines if each.host}
        names = select_sources(nodes, earlier, lambda each: each.node if each.kind in NODE_KINDS else "")
        if not names and any(each.kind is Kind.KUBEADM for each in earlier or ()):
            names = list(nodes)  # for the images that run
        with ThreadPoolExecutor(1) as pool:
            api_look = pool.submit(self._observe_api_servers, settings, tuple(nodes.values()), earlier, within_s)
            answers = ask_all(names, lambda name: self._observe_node(settings, nodes[name], earlier), within_s)
        seen = [each for each in answers.values() if not isinstance(each, NoAnswer)]
        gaps = (Gap(NODE_KINDS, name, each.reason) for name, each in answers.items() if isinstance(each, NoAnswer))
        urls = [each.name for each in api_look.result().observations if each.value in {NO_SECRETS, SERVING}]
        objects = self._observe_objects(settings, tuple(nodes.values()), urls, [state for state, _ in seen], earlier)
        return merge_looks((*(look for _, look in seen), Look(gaps=tuple(gaps)), api_look.result(), objects))

    def _observe_node(self, settings: Cluster, node: Node, earlier: Earlier) -> tuple[NodeState, Look]:
        state = self.hosts.survey(node, observations.build_node_probe(settings, node.name))
        state = add_unread_certificates(self.hosts, node, settings, state)
        certificates = {
            path: tuple(filter(None, map(self.certificates.read, pems))) for path, pems in state.signs.pems.items()
        }
        uses = observations.list_known_uses(earlier or (), node.name)
        if earlier is None and (files := observations.list_replaceable_files(settings, state)):
            users = parse_file_users(read_node_text(self.hosts, node, build_user_listing(files)))
            uses = observations.select_file_uses(users, certificates)
        running = parse_service_listing(read_node_text(self.hosts, node, build_service_listing(uses)))
        settings_look = Look(
            (
                *observations.observe_certificates(node.name, state, certificates),
                *observations.observe_quota(settings, node.name, state),
            )
        )
        had_pods = any(each.node == node.name and each.kind in {Kind.STATIC_POD, Kind.POD} for each in earlier or ())
        expects_pods = had_pods or bool(state.programs.manifests)
        services = observations.observe_services(settings, node.name, running, uses, expects_pods=expects_pods)
        return state, merge_looks((services, settings_look))

    def _observe_api_servers(
        self, settings: Cluster, nodes: tuple[Node, ...], earlier: Earlier, within_s: float
    ) -> Look:
        if settings.kubernetes is None:
            return Look()
        urls = select_sources(
            settings.kubernetes.api_urls, earlier, lambda each: each.name if each.value != NOT_READY else ""
        )
        if not urls and any(each.kind in OBJECT_KINDS for each in earlier or ()):
            urls = list(settings.kubernetes.api_urls)
        answers = ask_all(urls, lambda url: self._ask_api(settings, nodes, url, check_api_server), within_s)
        return Look(
            tuple(
                Observation(Kind.API_SERVER, observations.find_url_machine(settings, url), url, *each)
                for url, each in answers.items()
                if not isinstance(each, NoAnswer)
            ),
            tuple(
                Gap((Kind.API_SERVER,), "", each.reason, url)
                for url, each in answers.items()
                if isinstance(each, NoAnswer)
            ),
        )

    def _observe_objects(
        self,
        settings: Cluster,
        nodes: tuple[Node, ...],
        ready_urls: list[str],
        states: list[NodeState],
        earlier: Earlier,
    ) -> Look:
        """Read the Nodes and kubeadm's record through the first API server that is ready."""
        if settings.kubernetes is None:
            return Look()
        if not ready_urls:
            return Look(gaps=(Gap(OBJECT_KINDS, "", "no API server was ready to show the objects of Kubernetes"),))
        recorded = any(each.kind is Kind.KUBEADM for each in earlier or ())
        images = observations.find_running_images(states)
        readers: dict[str, Callable[[ApiServerClient], Look]] = {
            "the list of Nodes": lambda api: observations.observe_node_marks(
                settings, api.nodes(cached=True), earlier or ()
            ),
            "kubeadm's record": lambda api: observe_kubeadm_record(api, images, seen_before=recorded),
        }
        answers = ask_all(
            readers,
            lambda what: self._ask_api(settings, nodes, ready_urls[0], readers[what]),
            self.links.extend_wait(OBJECTS_S, SURVEY_ROUND_TRIPS),
        )
        kinds = ((Kind.LABEL, Kind.TAINTS), (Kind.KUBEADM,))
        return merge_looks(
            Look(gaps=(Gap(missed, "", each.reason),)) if isinstance(each, NoAnswer) else each
            for each, missed in zip(answers.values(), kinds, strict=True)
        )

    def _ask_api[T](
        self, settings: Cluster, nodes: tuple[Node, ...], url: str, ask: Callable[[ApiServerClient], T]
    ) -> T:
        assert settings.kubernetes
        with self.apis.at(settings.kubernetes.kubeconfig, url, nodes) as api:
            return ask(api)


def select_sources(sources: Iterable[str], earlier: Earlier, get_source: Callable[[Observation], str]) -> list[str]:
    """Select the machines or URLs that earlier observations came from; all for a first look."""
    known = {get_source(each) for each in earlier or ()}
    return [each for each in sources if earlier is None or each in known]


def observe_kubeadm_record(api: ApiServerClient, images: RunningImages, *, seen_before: bool) -> Look:
    """Read the record. Without static pods there may be none, so a missing permission is not worth a word."""
    try:
        return Look(tuple(observations.observe_kubeadm_record(api.read_kubeadm_config(), images)))
    except Forbidden:
        if images == RunningImages() and not seen_before:
            return Look()
        raise


def check_api_server(api: ApiServerClient) -> tuple[str, str]:
    """Return the state of an API server, and its error. A time-out is raised, since it shows no state.

    One that is starting has not read its permissions yet, or fails other checks than that of etcd. One that cannot
    decrypt its Secrets fails those checks too, and for good.
    """
    unready = find_error(api.ready)
    may_be_starting = isinstance(unready, Forbidden) or (
        isinstance(unready, Unreachable) and unready.passes_etcd_check
    )
    if unready and not may_be_starting:
        return NOT_READY, " ".join(str(unready).split())
    unread = find_error(api.read_secret)
    is_internal_error = isinstance(unread, Unreachable) and unread.http_status == INTERNAL_ERROR
    if unread and (not unready or is_internal_error):
        return NO_SECRETS, " ".join(str(unread).split())
    return (STARTING, " ".join(str(unready).split())) if unready else (SERVING, "")


def find_error(call: Callable[[], None]) -> QuorateError | None:
    try:
        call()
    except QuorateError as error:
        if isinstance(error, Unreachable) and error.late:
            raise
        return error
    return None


# Look at what works in a cluster before an operation, and compare at its end. Nothing is changed.

POLL_S = 2.0
PASSING_KINDS = (Kind.UNIT, Kind.STATIC_POD, Kind.API_SERVER)  # may recover by themselves


@dataclass(frozen=True)
class ComparisonActivities:
    observer: ClusterObserver
    tick: Heartbeat
    clock: Clock = time
    fresh_plans: FreshPlans = field(default_factory=FreshPlans)

    @define_activity("comparison.look")
    def look(self, task: LookInput) -> Look:
        if begun_look := self.fresh_plans.take_look(task):
            return begun_look.result()
        return self.observer.look(task.cluster, task.settings, within_s=LOOK_S)

    @define_activity("comparison.compare")
    def compare(self, task: LookInput) -> Comparison:
        """Look again while something seems worse: an API server needs a moment to find a restarted etcd."""
        before, deadline = task.before or Look(), start_deadline(self.clock, task.settle_s, self.tick)
        accepted = [each for each in task.announced if not each.new]
        compared = [each for each in before.observations if not any(one.covers(each) for one in accepted)]
        while True:
            after = self.observer.look_again(task.cluster, task.settings, tuple(compared), within_s=LOOK_S)
            differences = compare_looks(add_unset_fields(before, after), after, task.announced)
            worse = describe_differences(task.cluster, task.settings, differences, Verdict.WORSE)
            if deadline.is_over or not any(each.kind in PASSING_KINDS for each in worse):
                starting = describe_differences(task.cluster, task.settings, differences, Verdict.STARTING)
                return Comparison(worse, starting, tuple(list_unknown_reasons(before, after, differences)))
            deadline.pause(worse[0].message, POLL_S)
