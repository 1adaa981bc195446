"""The notes in the plan of a lost site: which settings change, and what a person has to do afterwards."""

import shlex
from collections.abc import Iterable, Iterator
from urllib.parse import urlsplit

from quorate.advice import advise
from quorate.engine.approved_plan import NodePlan
from quorate.node.facts.certificates import normalize_address
from quorate.node.facts.processes import API_SERVER_PROGRAM, KUBELET_UNIT
from quorate.runbooks.restore import list_processes
from quorate.site.addresses import PROVIDER_ID
from quorate.site.endpoint import find_old_endpoint, list_endpoint_pods
from quorate.site.gates import SiteSurvey, has_control_plane


def describe_site_changes(survey: SiteSurvey) -> Iterator[str]:
    if names := ", ".join(each.name for each in survey.move.old if each.name not in survey.bundle.nodes):
        yield f"warning: {survey.manifest.id} has no files of {names}, so what only these machines had is missing"
    pods = ", ".join(list_endpoint_pods(survey.settings, survey.nodes[0].template))
    if pods and survey.answers:
        yield f"warning: {pods} are not started while the old site answers, so the endpoint does not lead here"
    if survey.move.endpoint:
        yield f"the endpoint {' becomes '.join(survey.move.endpoint)} in all files and certificates"
    old_host = next(iter(survey.move.endpoint), urlsplit(find_old_endpoint(survey.bundle)).hostname or "")
    if (address := normalize_address(old_host)) and not survey.move.endpoint:
        yield (
            f"warning: the endpoint stays {address}, an address of the old site. If it cannot lead to the new "
            "machines, no worker can join: add --endpoint HOST"
        )
    elif pods and not address:
        yield (
            f"warning: a virtual IP in {pods} stays as it was; in another network, write "
            "--endpoint OLD_ADDRESS=NEW_ADDRESS"
        )
    files = (each for node in survey.nodes for each in node.template.files.values())
    if paths := sorted({each.path for each in files if PROVIDER_ID.search((each.data or b"").decode("latin-1"))}):
        yield f"the provider id of the lost machine is removed from {', '.join(paths)}"


def list_followups(cluster: str, survey: SiteSurvey, node_plans: tuple[NodePlan, ...]) -> Iterator[str]:
    """List what stays a person's work, in its order. A machine can join only while the controllers run."""
    settings, old = survey.settings, survey.manifest.cluster
    hosts = ", ".join(each.hosts[0] if each.hosts else each.host for each in survey.move.new)
    yield f"old machines: make sure that those of {old} cannot start again, and remove {old} from the inventory"
    if url := next((each.site.endpoint_url for each in node_plans if each.site and each.site.endpoint_url), ""):
        yield f"DNS and kubeconfigs: let the clients of {old} use {url}, and point its names to the new site"
    else:
        endpoint = "".join(f"{each} and " for each in survey.move.endpoint[1:])
        yield f"load balancer and DNS: point {endpoint}every name and address that led to {old} to {hosts}"
    if has_control_plane(settings):
        yield "volumes: the backup has no data of volumes on the old machines' own disks, such as those of local-path"
    if settings.backup.continuous:
        yield f"protection: writes to {cluster} can be restored only after its first backup, which the daemon takes"
    if survey.made_credentials:
        yield f"credentials: the restore writes {', '.join(survey.made_credentials)}; keep a copy in another place"
    if settings.distribution or any(each.role != API_SERVER_PROGRAM for each in settings.control_plane):
        yield f"controllers: they stay stopped, also after a reboot, until you run `{advise('thaw', cluster)}`"
    yield from describe_api_machines(survey)
    yield describe_clients(survey)
    yield from describe_other_processes(survey, node_plans)


def describe_api_machines(survey: SiteSurvey) -> Iterator[str]:
    """Name the API servers on machines without a member. The restore writes no file there, and starts nothing."""
    old, backup, bundled = survey.bundle.settings, survey.manifest.id, survey.bundle.api_machines
    missing = ", ".join(each.name for each in old.api_servers if each.name not in bundled)
    if missing or old.has_unlisted_api_servers:
        yield (
            f"API servers: {backup} has no files of {missing or 'the machines that run them'}; a new one needs the "
            "old key of the Secrets and the old key of the service accounts"
        )
    if not bundled:
        return
    pull = advise("snapshots pull", backup, "--bundle", "bundle.tar")
    yield f"API servers: the restore neither writes their files nor starts them; get the files with `{pull}`"
    for name in bundled:
        folder = shlex.quote(name)
        yield (
            f"API server {name}: copy bundle.tar into an empty directory below /run on its new machine, run "
            f"`tar -xf bundle.tar {folder} && sh {folder}/lay.sh` there as root, and delete that directory"
        )
    urls = ",".join(each.client_urls[0] for each in survey.settings.members)
    yield (
        f"API servers, before you start them: their files have the old addresses, so set --etcd-servers={urls}, and "
        "give each its own new address and a certificate for it; Quorate does not hold their controllers"
    )


def describe_clients(survey: SiteSurvey) -> str:
    settings, endpoint = survey.settings, survey.move.endpoint
    address = "a new address" + (f" ({endpoint[1]} in place of {endpoint[0]})" if endpoint else "")
    exception = "unless that has a name or an address which leads to the new machines"
    if distribution := settings.own_distribution:
        return (
            "agents, after the thaw: delete the Node of each lost one with `kubectl delete node NAME`, and install "
            f"new ones; an agent that has survived needs {address} in `server` or {distribution.id.upper()}_URL, "
            f"{exception}, and then `systemctl restart {distribution.agent_unit}`"
        )
    if settings.control_plane:
        return (
            "workers, after the thaw: delete the Node of each lost one with `kubectl delete node NAME`, and join new "
            f"ones; a worker that has survived needs {address} in its kubelet's kubeconfig, {exception}, and then "
            "`systemctl restart kubelet`"
        )
    urls = ",".join(each.client_urls[0] for each in settings.members)
    return f"clients of etcd, such as API servers on other machines: give them the endpoints {urls}"


def describe_other_processes(survey: SiteSurvey, node_plans: tuple[NodePlan, ...]) -> Iterator[str]:
    pods = {path for each in node_plans if each.site for path in each.site.endpoint_pods}
    started = {*list_processes(survey.settings), KUBELET_UNIT, *pods}
    if units := {name for node in survey.nodes for name in node.template.units} - started:
        yield f"other processes: {', '.join(sorted(units))} get their files, but no data, and are not started"
    if pods and (names := ", ".join(each.name for each in survey.move.list_added_machines())):
        yield (
            f"virtual IP: its pods are not started on {names}, because the settings of the other machines name no "
            "further peer; add the new addresses on all machines, then start the pods with "
            f"{format_moves(pair for each in node_plans for pair in each.lays if pair[1] in pods)}"
        )
    if parked := {pair for each in node_plans for pair in each.lays if pair[0] != pair[1] and pair[1] not in started}:
        yield (
            "other static pods: they get their manifests and what `backup.bundle.paths` names, but no other files "
            f"and no data; start each on its machine with {format_moves(parked)}"
        )


def format_moves(pairs: Iterable[tuple[str, str]]) -> str:
    return ", ".join(f"`mv {shlex.join(pair)}`" for pair in sorted(set(pairs)))
