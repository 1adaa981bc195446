"""Give a blank machine its files, its kubelet and its units, and give Quorate the credentials for it."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, NodeStep, define_step
from activities.restore.lost_node_files import join_text
from activities.restore.site.survey import BundleOpener
from activities.streams.node_upload import send_to_node
from quorate.common.converge import ActRun, Receipt, RemainingActs, Wait, require_success
from quorate.common.errors import CommandFailed, Denied, DidNotConverge, Refusal
from quorate.engine.approved_plan import NodePlan, SiteMove
from quorate.engine.step_results import Leftover
from quorate.node.controllers import ControllerHold
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.facts.processes import KUBELET_UNIT
from quorate.node.missing_files import build_checksum_command, parse_checksums
from quorate.node.supervision.log_errors import quote_log
from quorate.node.supervision.supervised_processes import NodeServices
from quorate.ports import CredentialFiles
from quorate.remote.command import Command, get_reference_path
from quorate.remote.disk_sync import build_rename_command
from quorate.restore.site import node_files
from quorate.restore.site.bundle_contents import BundledNode
from quorate.restore.site.certificates import Authorities
from quorate.restore.site.credentials import join_server_credentials, list_credentials, make_credentials
from quorate.restore.site.node_files import SiteFiles


@dataclass(frozen=True)
class NodePreparationActivities:
    services: Services
    opener: BundleOpener
    credential_files: CredentialFiles

    @define_step("site.credentials")
    def write_credentials(self, step: ClusterStep) -> None:
        """Write those files of the inventory's `etcd.tls` and `kubeconfig` that do not exist."""
        node_plan = step.task.shares[0]
        kubeconfig = step.task.kubeconfig if node_plan.control else ""
        if missing := self.opener.find_unreadable(list_credentials(node_plan.target, kubeconfig)):
            made = make_credentials(missing, node_plan.target, kubeconfig, *self._build_files(step, node_plan))
            if lost := [reason for reference, reason in missing.items() if reference not in made]:
                raise Denied("; ".join(lost))
            files = {get_reference_path(reference): data for reference, data in made.items()}
            audit = self.services.open_audit(step.ticket, "daemon")
            audit.record_call(("write", *files), lambda: self.credential_files.create(files))

    @define_step("site.lay")
    def lay_files(self, step: NodeStep) -> Receipt:
        """Write the files as `nodes.lay` does, so that `nodes.unlay` and `nodes.settle` know them.

        Only the files of this attempt are compared: each attempt issues other certificates for the same keys.
        """
        task = step.task
        node, wanted = task.share.node, task.missing_files
        template, files, _ = self._build_files(step, task.share)
        if files.unsigned:
            raise Refusal(f"the daemon has no key of an authority that signs {', '.join(files.unsigned)}")
        host = self.services.hosts.at(node, wanted.look(), step.ticket)
        accounts = tuple(node_files.build_account_commands(template))
        ran = require_success(host.do(accounts, step.tick)).ran if accounts else ()
        seen = host.look()
        if absent := wanted.absent(seen):
            send_to_node(
                host, wanted.receive(), wanted.tar(absent, files.files, seen), "the files of the node", step.tick
            )
        done = step.converge_host(host, wanted.place, task.patience_s)
        if foreign := [path for path in wanted.paths if not wanted.laid(path, done.seen)]:
            raise Refusal(f"something else has written these files since the plan was made: {', '.join(foreign)}")
        if absent:
            printed = self.services.hosts.process_output(node, build_checksum_command(absent), step.ticket, join_text)
            sent = replace(wanted, files=tuple(pair for pair in wanted.files if pair[0] in absent))
            sent.check(files.files, done.seen, parse_checksums(printed))
        return step.build_receipt(ran + done.receipt.ran, {"laid": str(len(wanted.files))})

    @define_step("site.start_kubelet")
    def start_kubelet(self, step: NodeStep) -> Receipt:
        commands = node_files.build_kubelet_start() if get_move(step.task.share).has_kubelet else ()
        return step.build_receipt(self._run_commands(step, commands))

    @define_step("site.stop_kubelet")
    def stop_kubelet(self, step: NodeStep) -> Receipt:
        commands = node_files.build_kubelet_stop() if get_move(step.task.share).has_kubelet else ()
        return step.build_receipt(self._run_commands(step, commands))

    @define_step("site.enable")
    def enable_units(self, step: NodeStep) -> Receipt:
        """Freeze the controllers first, so that a reboot cannot start them."""
        move, node_plan = get_move(step.task.share), step.task.share
        controllers = NodeServices(move.controllers)
        host = self.services.hosts.at(node_plan.node, controllers.look(), step.ticket)
        fenced = step.converge_host(host, controllers.fence, step.task.patience_s).receipt
        commands = [Command(("systemctl", "enable", "--quiet", "--", *move.enables))] if move.enables else []
        if move.has_kubelet:  # until now, a reboot has left it stopped
            commands.append(Command(("systemctl", "start", KUBELET_UNIT)))
        if node_plan.mounted:  # only the directory in a mount point is swapped, and etcd writes into both
            commands.append(Command(("chown", node_plan.owner, node_plan.data_dir)))
        return step.build_receipt(fenced.ran + self._run_commands(step, commands))

    @define_step("site.start_endpoint")
    def start_endpoint(self, step: NodeStep) -> Receipt:
        """Give the kubelet the pods of the virtual IP. If that stays silent, the restore goes on with a finding."""
        task = step.task
        move = get_move(task.share)
        pairs = [pair for pair in task.share.lays if pair[1] in move.endpoint_pods]
        url = urlsplit(move.endpoint_url)
        dials = (f"{url.hostname}:{url.port or 443}",) if url.hostname else ()

        def decide(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            if moves := [build_rename_command(*pair) for pair in pairs if seen.has(*pair) == (True, False)]:
                return tuple(moves)
            is_awaited = dials and "open" not in seen.dials.values() and waited_s < task.patience_s / 2
            return Wait(f"{move.endpoint_url} does not answer yet", 1.0) if is_awaited else ()

        probe = Probe(paths=tuple(path for pair in pairs for path in pair), dials=dials)
        host = self.services.hosts.at(task.share.node, probe, step.ticket)
        done = step.converge_host(host, decide, task.patience_s)
        if not dials or "open" in done.seen.dials.values():
            return done.receipt
        finding = (
            f"{task.share.member} does not reach {move.endpoint_url}, so no worker can join: check DNS, the images "
            f"and the name of the network interface for {', '.join(move.endpoint_pods)}"
        )
        return replace(done.receipt, facts=Leftover(finding).encode())

    @define_step("site.disable")
    def disable_units(self, step: NodeStep) -> Receipt:
        """Disable the units, and remove the keys that a server of a distribution has written at its start."""
        move = get_move(step.task.share)
        commands = [Command(("systemctl", "disable", "--quiet", "--", *move.enables))] if move.enables else []
        if move.leftovers:
            commands.append(Command(("rm", "-rf", "--", *move.leftovers)))
        disabled = self._run_commands(step, commands)
        controllers = NodeServices(move.controllers)
        host = self.services.hosts.at(step.task.share.node, controllers.look(), step.ticket)
        freed = step.converge_host(host, controllers.unbar, step.task.patience_s).receipt
        return step.build_receipt(disabled + freed.ran)

    def _build_files(
        self, step: NodeStep | ClusterStep, node_plan: NodePlan
    ) -> tuple[BundledNode, SiteFiles, Authorities]:
        task = step.task
        assert task.bundle
        assert task.store
        move = get_move(node_plan)
        bundle = self.opener.read_contents(
            self.services.stores.at(task.store, step.ticket), task.bundle, task.snapshot
        )
        authorities = self.opener.collect_authorities(bundle, move)
        template = bundle.nodes[move.get_new_machine(node_plan.member).template]
        return template, node_files.build_site_files(bundle, move, node_plan.member, authorities), authorities

    def _run_commands(self, step: NodeStep, commands: Iterable[Command]) -> tuple[ActRun, ...]:
        """Run commands that may be repeated."""
        acts, host = tuple(commands), self.services.hosts.at(step.task.share.node, Probe(), step.ticket)
        return require_success(host.do(acts, step.tick)).ran if acts else ()


def get_move(node_plan: NodePlan) -> SiteMove:
    assert node_plan.site, "this step exists only in a restore onto new machines"
    return node_plan.site


# The steps that only new servers of K3s need: fetch Quorate's credentials from one, and release the controllers.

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
