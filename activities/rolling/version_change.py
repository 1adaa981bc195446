"""The steps of an upgrade around its restarts: bring the new version, rehearse it, move the cluster's version."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

from activities.cluster.tunnels import read_metrics
from activities.drill.sandbox_restore import SandboxActivities
from activities.restore.node_activities import define_activity
from activities.rolling.rolling_cluster import RollingCluster, RollingServices
from activities.streams.node_upload import send_to_node
from quorate.converge import Receipt, require_success
from quorate.engine.step_input import ClusterStepInput
from quorate.errors import CommandFailed, Failed, Refusal
from quorate.etcd.members import get_minor_version
from quorate.etcd.readiness import get_statuses
from quorate.node.effective_flags import parse_arguments
from quorate.node.etcd_release import (
    EtcdRelease,
    ReleaseProgram,
    build_flag_trial,
    build_v2_check,
    list_rehearsal_flags,
    parse_program_version,
)
from quorate.node.probe import Probe
from quorate.node.restore_tool import PROGRAM_BYTES, UploadedTool
from quorate.ports import ClusterViewReader, ReleaseFiles, RemoteNode
from quorate.remote.command import Command
from quorate.runbooks.prove import ProveRequest, ProveStepInput
from quorate.sandbox.etcd_server import build_sandbox_node

REHEARSED_PROGRAM = "new-etcd"


@dataclass(frozen=True)
class UpgradeActivities:
    rolling: RollingServices
    releases: ReleaseFiles
    views: ClusterViewReader

    @define_activity("upgrade.equip")
    def equip(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, self._equip)

    @define_activity("upgrade.unequip")
    def unequip(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, remove_copies)

    @define_activity("upgrade.check_v2")
    def check_v2(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, check_v2_content)

    @define_activity("upgrade.rehearse")
    def rehearse(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, rehearse_version)

    @define_activity("upgrade.clear")
    def clear(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, lambda cluster: open_sandbox(cluster).remove(build_proof(task)))

    @define_activity("upgrade.lower")
    def lower_version(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, self._lower)

    @define_activity("upgrade.raise")
    def raise_version(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, lambda cluster: cluster.insist(lambda: cancel_downgrade(cluster)))

    @define_activity("upgrade.soaked")
    def soaked(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, check_soaked)

    @define_activity("upgrade.agree")
    def agree(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, lambda cluster: cluster.insist(lambda: self._require_version(cluster)))

    def _equip(self, cluster: RollingCluster) -> None:
        """Bring the programs or the image, and see that etcd has the version and takes the member's arguments."""
        name, release, home = cluster.task.member, get_release(cluster), cluster.get_home()
        if release.image:
            cluster.run_commands(name, release.pull())
            cluster.converge(name, release.get_copy(home).look(), release.get_copy(home).copy)
        for program in release.programs:
            upload = program.get_upload(home)
            send_program(
                cluster,
                cluster.open_node(name, upload.look()),
                upload,
                self.releases.read_program(release.source, program),
            )
        printed = cluster.read_output(name, build_flag_trial(release.locate_etcd(home), read_arguments(cluster)))
        if (version := parse_program_version(printed)) != release.version:
            why = (
                f"is {version}"
                if version
                else f"does not run with the member's flags: {printed.strip().partition(chr(10))[0]}"
            )
            raise Refusal(f"etcd of {release.image or release.source} {why}; no member was restarted")

    def _lower(self, cluster: RollingCluster) -> None:
        """Enable the downgrade, and wait until every member has rewritten its files for the older version."""
        minor = get_minor_version(get_release(cluster).version)

        def lower() -> None:
            seen = cluster.statuses()
            late = [
                name
                for name in cluster.shares
                if name not in seen or get_minor_version(seen[name].storage_version) != minor
            ]
            if late == list(cluster.shares):
                with cluster.leader() as etcd:
                    etcd.enable_downgrade(minor)
            if late:
                raise Failed(f"the storage version of {', '.join(late)} is not {minor} yet")

        cluster.settle(0.0)
        cluster.insist(lower)

    def _require_version(self, cluster: RollingCluster) -> None:
        if late := self._list_other_versions(cluster):
            raise Failed(f"{', '.join(late)} still has the cluster's former version")

    def _list_other_versions(self, cluster: RollingCluster) -> list[str]:
        """List the members for which the cluster is not of the requested minor version."""
        minor, tunnels = get_minor_version(get_release(cluster).version), self.rolling.tunnels
        return [
            name
            for name, share in cluster.shares.items()
            if get_minor_version(read_metrics(tunnels, share.target, self.views.read_cluster_view).version) != minor
        ]


def get_release(cluster: RollingCluster) -> EtcdRelease:
    assert cluster.task.detail.release, "the plan of an upgrade gives it to this step"
    return cluster.task.detail.release


def read_arguments(cluster: RollingCluster) -> tuple[str, ...]:
    process = cluster.task.get_share().etcd
    return process.seen(cluster.claim(cluster.task.member, process.look() | Probe(spaces=("/",)))).argv


def send_program(cluster: RollingCluster, node: RemoteNode, upload: UploadedTool, chunks: Iterable[bytes]) -> None:
    if upload.path not in node.look().paths:
        arriving = upload.arriving(*cluster.ticket.order)
        send_to_node(node, upload.receive(arriving), chunks, upload.tool.program, cluster.tick)
        require_success(node.do(upload.place(arriving), cluster.tick))


def remove_copies(cluster: RollingCluster) -> None:
    for name in (cluster.task.member,) if cluster.task.member else cluster.shares:
        cluster.run_commands(name, get_release(cluster).remove(cluster.get_home(name)))


def check_v2_content(cluster: RollingCluster) -> None:
    share = cluster.task.get_share()
    tool = str(PurePosixPath(share.tool).with_name("etcdutl"))
    check = build_v2_check(tool, data_dir=share.data_dir, wal_dir=share.wal_dir, home=cluster.get_home())
    try:
        cluster.run_commands(share.member, check)
    except CommandFailed as error:
        if "custom" not in (said := str(error).rpartition(" exited ")[2]):
            raise
        raise Refusal(f"v2-content: etcd 3.6 does not start with keys of the v2 API: {said[-300:]}") from error


def cancel_downgrade(cluster: RollingCluster) -> None:
    with cluster.leader() as etcd:
        etcd.cancel_downgrade()


def check_soaked(cluster: RollingCluster) -> None:
    """Go on only if every member serves and writes, and none has raised an alarm."""
    if alarms := {kind for each in get_statuses(cluster.settle(0.0)).values() for _, kind in each.alarms}:
        raise Refusal(f"etcd has raised the alarm {', '.join(sorted(alarms))} with the new version")
    cluster.write()


def open_sandbox(cluster: RollingCluster) -> SandboxActivities:
    return SandboxActivities(replace(cluster.services, tick=cluster.tick), lambda _: cluster.ticket)


def build_proof(task: ClusterStepInput) -> ProveStepInput:
    """Build the input for the steps of a proof, with the new etcd in place of the sandbox's own."""
    settings = task.settings
    if not (settings and settings.sandbox and task.store):
        raise Refusal("the inventory no longer has a sandbox")
    sandbox = settings.sandbox
    request = ProveRequest(
        operation=task.operation,
        cluster=task.cluster,
        store=task.store,
        node=build_sandbox_node(settings, sandbox),
        data_dir=sandbox.data_dir,
        etcd="",
        restore_tool=sandbox.restore_tool,
        actor=task.actor,
        identities=settings.backup.identities,
        trust=settings.trust,
    )
    return ProveStepInput(replace(request, etcd=f"{request.trial.home}/{REHEARSED_PROGRAM}"), task.step, task.turn)


def rehearse_version(cluster: RollingCluster) -> dict[str, str]:
    """Start the new etcd of a node on the newest backup. The backup gets no mark for a difference."""
    release, proof = get_release(cluster), build_proof(cluster.task)
    flags = list_rehearsal_flags(parse_arguments(read_arguments(cluster)))
    sandbox = replace(open_sandbox(cluster), etcd_version=release.version, etcd_flags=flags)
    proof = replace(proof, chosen=sandbox.choose(proof))
    sandbox.claim(proof)
    sandbox.clear(proof)  # an earlier attempt may have chosen another backup
    copy_to_sandbox(cluster, proof.request, release.locate_etcd(cluster.get_home()))
    sandbox.restore(proof)
    compared = sandbox.start(proof)
    if compared.differs:
        raise Refusal(f"etcd {release.version} reads {proof.chosen.snapshot} differently: {compared.differs}")
    return {"snapshot": proof.chosen.snapshot, **compared.facts}


def copy_to_sandbox(cluster: RollingCluster, request: ProveRequest, program: str) -> None:
    hosts, share = cluster.services.hosts, cluster.task.get_share()
    sha256 = cluster.read_output(share.member, Command(("sha256sum", program))).split()[0]
    upload = ReleaseProgram(REHEARSED_PROGRAM, PROGRAM_BYTES, sha256).get_upload(request.trial.home)
    sandbox = hosts.at(request.node, upload.look(), cluster.ticket)
    require_success(sandbox.do(request.trial.prepare(), cluster.tick))
    send_program(cluster, sandbox, upload, hosts.read(share.node, Command(("cat", program), silence_s=60)))
