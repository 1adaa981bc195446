"""The steps that only new servers of K3s need: fetch Quorate's credentials from one, and release the controllers."""

from collections.abc import Collection
from dataclasses import dataclass

from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, NodeStep, define_step
from activities.site.bundle_opening import BundleOpener
from activities.site.node_preparation import get_move
from quorate.converge import Receipt, RemainingActs, Wait
from quorate.errors import CommandFailed, DidNotConverge
from quorate.node.controllers.controller_hold import ControllerHold
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.supervision.log_errors import quote_log
from quorate.ports import CredentialFiles
from quorate.remote.command import Command, get_reference_path
from quorate.site.credentials import join_server_credentials

POLL_S = 0.5


@dataclass(frozen=True)
class ServerActivities:
    services: Services
    opener: BundleOpener
    credential_files: CredentialFiles

    @define_step("site.fetch_credentials")
    def fetch_credentials(self, step: ClusterStep) -> None:
        """Copy the missing credentials from the first server, which has made them with the restored authorities."""
        task = step.task
        services, node_plan = self.services, task.shares[0]
        sources = get_move(node_plan).fetches
        missing = self.opener.find_unreadable(tuple(reference for reference, _ in sources))
        if wanted := [(reference, path) for reference, path in sources if reference in missing]:
            paths = tuple(path for _, path in wanted)
            host = services.hosts.at(node_plan.node, Probe(paths=paths), step.ticket)
            step.converge_host(host, lambda seen, _: wait_for_files(paths, seen), task.patience_s)
            contents = [
                (reference, services.hosts.read_file(node_plan.node, path, step.ticket)) for reference, path in wanted
            ]
            joined = join_server_credentials(contents, task.kubeconfig, task.api_urls)
            files = {get_reference_path(reference): data for reference, data in joined.items()}
            audit = services.open_audit(step.ticket, "daemon")
            audit.record_call(("write", *files), lambda: self.credential_files.create(files))

    @define_step("servers.release_controllers")
    def release_controllers(self, step: NodeStep) -> Receipt:
        """Restart one server with its controllers. If it does not become ready, the error quotes its journal."""
        task = step.task
        services, hold = self.services, ControllerHold(task.share.etcd)
        host = services.hosts.at(task.share.node, hold.process.look() | hold.build_probe(), step.ticket)
        try:
            return step.converge_host(host, hold.release, task.patience_s).receipt
        except (DidNotConverge, CommandFailed) as error:
            journal = host.do((task.step_services.journal(),), step.tick).ran[0].tail
            raise type(error)(quote_log(error, journal)) from error


def wait_for_files(paths: Collection[str], seen: NodeState) -> RemainingActs[Command]:
    unwritten = [path for path in paths if path not in seen.paths or not seen.paths[path].size_bytes]
    return Wait(f"the server has not written {', '.join(unwritten)} yet", POLL_S) if unwritten else ()
