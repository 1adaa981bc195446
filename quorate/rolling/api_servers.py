"""The API servers of a cluster, and how their lists of members follow a change."""

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.inventory.machines import LOOPBACK_HOSTS, Member
from quorate.kubernetes.kubeadm import ETCD_SERVERS_FLAG
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.firewall.api_drain import ApiDrain
from quorate.node.flags.etcd_servers_flag import get_etcd_servers
from quorate.node.flags.flag_edit import SettingsEdit, plan_edit
from quorate.node.process_setup import OVERRIDES_FLAG
from quorate.rolling.rolling_gates import RollingContext


@dataclass(frozen=True, slots=True)
class ApiProcess:
    """One API server: its node, its unit or manifest, and the URLs in its --etcd-servers."""

    node: str
    process: str
    servers: tuple[str, ...]


def list_api_processes(case: RollingContext) -> tuple[ApiProcess, ...]:
    """List those beside the members and those on other machines, if they are installed."""
    beside = [each.process for each in case.settings.control_plane if each.role == API_SERVER_PROGRAM]
    places = [(member.name, process) for member in case.members for process in beside]
    places += [(each.name, each.process) for each in case.settings.api_servers]
    return tuple(
        ApiProcess(name, process, get_etcd_servers(unit))
        for name, process in sorted(places)
        if (unit := case.get_unit(name, process)).load == "loaded"
    )


def get_host(url: str) -> str:
    return urlsplit(url).hostname or ""


def find_owner(api: ApiProcess, url: str, members: Iterable[Member]) -> str:
    """Return the member that an API server reaches at a URL; "" for a proxy, or a name that the inventory lacks."""
    host = get_host(url)
    local = host in LOOPBACK_HOSTS
    return next((each.name for each in members if (each.name == api.node if local else host in each.hosts)), "")


def find_owners(api: ApiProcess, members: tuple[Member, ...]) -> dict[str, str]:
    """Return the member behind each URL of an API server."""
    return {url: find_owner(api, url, members) for url in api.servers}


def choose_servers(api: ApiProcess, members: tuple[Member, ...], voters: Collection[str]) -> tuple[str, ...]:
    """Choose the list for these voters. It stays if it names only the member beside it, or only a proxy."""
    owners = find_owners(api, members)
    if set(owners.values()) <= {api.node} or not any(owners.values()):
        return api.servers
    kept = (url for url, owner in owners.items() if not owner or owner in voters)
    missing = (each for each in members if each.name in voters and each.name not in owners.values())
    added = (
        url
        for each in missing
        for url in (each.client_urls if each.name == api.node else each.remote_client_urls)[:1]
    )
    return (*kept, *added)


def list_override_urls(case: RollingContext, api: ApiProcess) -> list[str]:
    """List the URLs in --etcd-servers-overrides, whose form is `GROUP/RESOURCE#URL;URL,GROUP/RESOURCE#URL`."""
    return re.findall(r"https?://[^\s;,#]+", case.get_unit(api.node, api.process).flags.get(OVERRIDES_FLAG, ""))


def plan_drains(case: RollingContext, name: str) -> tuple[ApiDrain, ...]:
    """Plan a drain for each API server that uses this member and knows another one."""
    if not case.settings.kubernetes or not case.settings.kubernetes.drain_members:
        return ()
    drains = []
    for api in list_api_processes(case):
        owners = find_owners(api, case.members)
        drained = tuple(url for url, owner in owners.items() if owner == name)
        others = tuple(url for url, owner in owners.items() if owner != name and owner in case.up)
        if drained and others:
            drains.append(ApiDrain(api.node, drained, others))
    return tuple(drains)


def plan_servers_edit(case: RollingContext, api: ApiProcess, servers: tuple[str, ...]) -> SettingsEdit:
    return plan_edit(case.files.get((api.node, api.process), {}), {ETCD_SERVERS_FLAG: ",".join(servers)})


def check_api_servers_listed(case: RollingContext) -> str:
    """Refuse if there are API servers that Quorate cannot log in to."""
    settings = case.settings
    if settings.kubernetes and not settings.api_processes:
        return "the API servers run on machines that `kubernetes.api_servers` does not list, so they cannot follow"
    return "; ".join(
        f"{each.name} has no {each.process}"
        for each in settings.api_servers
        if each.name in case.seen.reachable and case.get_unit(each.name, each.process).load != "loaded"
    )
