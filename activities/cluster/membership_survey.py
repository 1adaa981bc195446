"""Read what `scale` and `migrate` need to know of the nodes that join and leave. Nothing is changed."""

from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from activities.cluster.queries import PARALLEL
from quorate.inventory.machines import Member
from quorate.node.facts.running_services import PODS_QUERY, parse_dependent_pods
from quorate.node.join.kubeadm_forecast import JoinForecast, build_forecast_command, parse_forecast
from quorate.node.join.kubeadm_settings import build_kubeadm_query, parse_kubeadm_node
from quorate.node.process_setup import build_setup_query, parse_setup_answers
from quorate.node.programs.etcd_release import build_flag_trial, parse_program_version
from quorate.node.programs.restore_tool import find_local_image, parse_image_version
from quorate.node.programs.temporary_etcd import find_etcd_program, find_sent_etcd
from quorate.remote.command import Command
from quorate.rolling.api_servers import LOOPBACK_HOSTS, list_api_processes
from quorate.rolling.membership_context import MembershipContext, get_address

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
