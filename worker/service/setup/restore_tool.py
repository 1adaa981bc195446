"""Offer to fetch etcd's release for a cluster whose nodes have no restore tool."""

from dataclasses import replace

from quorate.discovery.etcd_settings import find_own_restore_tool
from quorate.errors import QuorateError
from quorate.etcd.published_release import PUBLISHED_URL, ReleaseSource
from quorate.node.programs.restore_tool import OFFLINE_HINT, lacks_restore_tool
from worker.inventory_file import Settings
from worker.runtime.wiring import Wiring
from worker.service.setup.dialog import SetupDialog
from worker.service.setup.discovery import InitOptions, InitResult
from worker.service.setup.etcd_fetch import FetchedRelease, fetch_release, survey_tools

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
