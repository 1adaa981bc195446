"""Set up the protection of a cluster: settle the options, read the nodes, and write the inventory."""

from contextlib import closing, suppress
from dataclasses import replace

from quorate.cluster.discovery.etcd_settings import find_own_restore_tool
from quorate.cluster.state import ClusterState
from quorate.common.advice import Advice
from quorate.common.errors import HostKeyChanged, QuorateError, Unreachable
from quorate.engine.gates import is_scan_unnoticed
from quorate.etcd.members import build_etcd_target
from quorate.etcd.published_release import PUBLISHED_URL, ReleaseSource
from quorate.inventory.models import Cluster
from quorate.kubernetes.kinds import REGISTRY_PREFIX
from quorate.node.programs.restore_tool import OFFLINE_HINT, lacks_restore_tool
from quorate.node.supervision.supervised_processes import may_any_be_from_kubeadm
from quorate.remote.known_hosts import format_known_host_name
from quorate.remote.ssh_destination import SshDestination
from worker.inventory_file import Settings
from worker.runtime.wiring import Wiring
from worker.service.diagnosis.cluster_health import survey_cluster
from worker.service.diagnosis.overview import Overview
from worker.service.doctor.diagnosis import OUTAGE_FINDINGS, diagnose_clusters
from worker.service.doctor.restore import SILENCE_GATES, check_restore_gates
from worker.service.setup.destinations import Destinations, SshFlags
from worker.service.setup.dialog import SetupDialog, advise_repeat
from worker.service.setup.discovery import InitOptions, InitResult, create_inventory, open_node_access
from worker.service.setup.etcd_fetch import FetchedRelease, fetch_release, survey_tools
from worker.service.setup.lost_site import create_site_inventory
from worker.service.setup.options import InitFlags, settle_options


def set_up_cluster(
    flags: InitFlags, ssh: SshFlags, dialog: SetupDialog, operation: str, actor: str
) -> tuple[InitOptions, InitResult]:
    """Return the options that were settled, and what was written."""
    destinations = Destinations(ssh)
    destinations.check_first()

    def list_node_questions(options: InitOptions) -> list[tuple[str, list[str]]]:
        wiring, access = open_node_access(options, destinations, dialog, operation, actor)
        with closing(wiring.hosts):
            return access.list_missing_answers()

    options = settle_options(flags, dialog, list_node_questions)
    try:
        if options.is_lost_site:
            result = create_site_inventory(options, destinations, dialog, operation, actor)
        else:
            options, result = create_inventory(options, destinations, dialog, operation, actor)
    except QuorateError as error:
        error.advice = advise_on_node_error(error, destinations.first, options)
        raise
    result = provide_restore_tool(options, result, flags.release, dialog, actor)
    return options, add_refusing_gates(options, result)


async def diagnose_new_cluster(options: InitOptions, result: InitResult, timeout_s: float) -> Overview | None:
    """Diagnose the cluster with the inventory that was written; None for a draft."""
    if options.plan is None:
        return None
    wiring = Wiring(Settings(options.inventory_path, result.content.inventory), "cli", timeout_s=timeout_s)
    try:
        return await diagnose_clusters(wiring, [options.cluster.value])
    finally:
        wiring.hosts.close()


def add_outage(options: InitOptions, result: InitResult, overview: Overview | None) -> InitResult:
    """Make it a finding if every member answers, but the cluster cannot be read or used. A lost site is blank."""
    if overview is None or result.silences or options.is_lost_site:
        return result
    outages = (each for each in overview.cluster_findings if each.id in {*OUTAGE_FINDINGS, "unreadable"})
    return replace(result, silences=tuple(each.message for each in outages))


def add_refusing_gates(options: InitOptions, result: InitResult) -> InitResult:
    """Say why a restore would be refused, and whether the cluster is empty.

    A draft is not complete yet, and a lost site has gates of its own.
    """
    if options.plan is None or options.is_lost_site:
        return result
    name, wiring = options.cluster.value, Wiring(Settings(options.inventory_path, result.content.inventory), "cli")
    cluster = wiring.settings.get_cluster(name)
    reported = {*SILENCE_GATES, "rancher-agent", "etcd-only-server"}
    reported |= {"no-kubeconfig"} if result.lacks_kubeconfig else set()
    reported |= set() if find_own_restore_tool(tuple(each for each in result.nodes if each.there)) else {"no-tool"}
    try:
        survey = survey_cluster(wiring, name, cluster)
        survey = wiring.surveyor.try_image_tools(name, cluster, wiring.settings.get_store(name), survey)
        checks = check_restore_gates(wiring, name, cluster, survey, reported)
        is_empty = is_kubernetes_empty(wiring, cluster, survey)
    finally:
        wiring.hosts.close()
    texts = {each: f"{each.evidence}. Run `{each.advice.format_command()}`." for each in checks}
    return replace(
        result,
        findings=(*result.findings, *(text for each, text in texts.items() if not each.ok)),
        notes=(*result.notes, *(text for each, text in texts.items() if each.is_warning)),
        is_empty=is_empty,
    )


def is_kubernetes_empty(wiring: Wiring, cluster: Cluster, survey: ClusterState) -> bool:
    """Tell whether a control plane under a kubelet has neither Nodes nor Deployments.

    The kubelet starts etcd again at once if its data is removed, so such a cluster has a quorum.
    """
    member = next((each for each in cluster.members if each.name in survey.reads), None)
    if member is None or not may_any_be_from_kubeadm(each.process for each in cluster.control_plane):
        return False
    if not is_scan_unnoticed(survey.answering.values()):  # an empty cluster has a small database
        return False
    with suppress(QuorateError), wiring.etcds.at(build_etcd_target(cluster, member)) as etcd:
        has_objects = any(etcd.count(f"{REGISTRY_PREFIX}{kind}/") for kind in ("minions", "deployments"))
        # With another prefix in etcd, no object is found either.
        return not has_objects and etcd.count("/") == etcd.count(REGISTRY_PREFIX)
    return False


def advise_on_node_error(error: QuorateError, first: SshDestination, options: InitOptions) -> Advice:
    if isinstance(error, HostKeyChanged):  # `quorate hosts trust` needs an inventory that has this cluster
        name = first.host_key_alias or format_known_host_name(first.host_name, first.port)
        arguments = ("-R", name, "-f", str(options.known_hosts))
        return Advice("ssh-keygen", arguments, "if the console of the host shows the new key too")
    if type(error) is Unreachable and not error.advice and not options.is_lost_site:
        return advise_repeat(f"{first.user}@HOST", comment="another member")
    return error.advice


# Offer to fetch etcd's release for a cluster whose nodes have no restore tool.

QUESTION = f"A restore needs etcdutl, which the nodes lack. Download etcd's release from {PUBLISHED_URL}?"


def provide_restore_tool(
    options: InitOptions, result: InitResult, source: ReleaseSource | None, dialog: SetupDialog, actor: str
) -> InitResult:
    """Fetch only with consent, which `source` or an answer gives. The inventory stays if that fails."""
    name, nodes = options.cluster.value, tuple(each for each in result.nodes if each.there)
    wiring = Wiring(Settings(options.inventory_path, result.content.inventory), chain="cli")
    cluster = wiring.settings.get_cluster(name)
    # A blank machine of kubeadm has the tool in an image, which only the plan of its restore finds.
    may_lack_tool = (
        (source or cluster.distribution) if options.is_lost_site else nodes and not find_own_restore_tool(nodes)
    )
    if options.plan is None or not cluster.is_managed("restore") or not may_lack_tool:
        return result
    fetched = FetchedRelease.build_empty()
    warning = f"Without etcdutl a restore is refused. `quorate fetch-etcd {name}` downloads it; {OFFLINE_HINT}."
    try:
        seen = survey_tools(wiring, name)
        if source is None:
            is_missing = lacks_restore_tool(cluster.etcd, seen.reachable.values())
            is_useful = is_missing or (cluster.distribution and nodes)  # the data of a stopped server needs etcd too
            if not (is_useful and dialog.may_ask and dialog.ask_yes(QUESTION)):
                return replace(result, notes=(*result.notes, warning)) if is_missing else result
        source = source or ReleaseSource()
        fetch_release(wiring, name, source, actor=actor, answer=fetched, report=dialog.show_notice, seen=seen)
    except QuorateError as error:
        return replace(result, findings=(*result.findings, f"The release was not fetched: {error}. {warning}"))
    finally:
        wiring.hosts.close()
    notes = (f"The restore tool is from {each['source']}." for each in fetched.archives)
    return replace(result, notes=(*result.notes, *notes), findings=(*result.findings, *fetched.findings))
