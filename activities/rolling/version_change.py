"""The steps of an upgrade around its restarts: bring the new version, rehearse it, move the cluster's version."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import PurePosixPath

from activities.drill.sandbox_member import SandboxMembers
from activities.drill.sandbox_restore import SandboxActivities
from activities.restore.node_activities import define_activity
from activities.rolling.other_etcds import list_other_clusters
from activities.rolling.rolling_cluster import RollingCluster, RollingServices
from activities.streams.node_upload import send_program
from quorate.advice import advise
from quorate.converge import Receipt, require_success
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import V2Check
from quorate.errors import CommandFailed, Failed, Refusal
from quorate.etcd.members import get_minor_version
from quorate.etcd.readiness import get_statuses
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.probe import Probe
from quorate.node.programs.etcd_release import (
    EtcdRelease,
    ReleaseProgram,
    build_flag_trial,
    build_v2_check,
    build_v2_tool_query,
    list_rehearsal_flags,
    parse_program_version,
)
from quorate.node.programs.restore_tool import PROGRAM_BYTES, ImagePrograms
from quorate.ports import ReleaseFiles
from quorate.remote.command import Command
from quorate.runbooks.prove import ProveRequest, ProveStepInput, build_sandbox_request

REHEARSED_PROGRAM = "new-etcd"
V2_TOOL = "etcdutl"


@dataclass(frozen=True)
class UpgradeActivities:
    rolling: RollingServices
    releases: ReleaseFiles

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
        return self.rolling.run(task, clear_sandbox)

    @define_activity("upgrade.lower")
    def lower_version(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, lambda cluster: apply_to_clusters(cluster, enable_downgrade))

    @define_activity("upgrade.raise")
    def raise_version(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, lambda cluster: apply_to_clusters(cluster, cancel_downgrade))

    @define_activity("upgrade.soaked")
    def soaked(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, check_soaked)

    @define_activity("upgrade.agree")
    def agree(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, lambda cluster: apply_to_clusters(cluster, require_version))

    def _equip(self, cluster: RollingCluster) -> None:
        """Bring the programs or the image, and see that etcd has the version and takes the member's arguments."""
        name, release, home = cluster.task.member, get_release(cluster), cluster.get_home()
        if release.image:
            cluster.run_commands(name, release.pull())
            cluster.converge(name, release.get_copy(home).look(), release.get_copy(home).copy)
        for program in release.programs:
            upload = program.get_upload(home)
            send_program(
                cluster.open_node(name, upload.look()),
                upload,
                self.releases.read_program(release.source, program),
                cluster.tick,
            )
        printed = cluster.read_output(name, build_flag_trial(release.locate_etcd(home), read_arguments(cluster)))
        if (version := parse_program_version(printed)) != release.version:
            why = (
                f"is {version}"
                if version
                else f"does not run with the member's flags: {printed.strip().partition(chr(10))[0]}"
            )
            raise Refusal(f"etcd of {release.image or release.source} {why}; no member was restarted")


def apply_to_clusters(cluster: RollingCluster, attempt: Callable[[RollingCluster], None]) -> None:
    """Repeat an attempt until it succeeds: for the members, then for each second etcd that shares their program."""
    for each in (cluster, *list_other_clusters(cluster)):
        each.insist(partial(attempt, each))


def enable_downgrade(cluster: RollingCluster) -> None:
    """Enable the downgrade. Failed until every member has rewritten its files for the older version."""
    minor = get_minor_version(get_release(cluster).version)
    late = [
        name
        for name, status in get_statuses(cluster.settle(0.0)).items()
        if minor not in {get_minor_version(status.storage_version), get_minor_version(status.version)}
    ]
    if len(late) == len(cluster.node_plans):
        with cluster.leader() as etcd:
            etcd.enable_downgrade(minor)
    if late:
        raise Failed(f"the storage version of {', '.join(late)} is not {minor} yet")


def require_version(cluster: RollingCluster) -> None:
    minor = get_minor_version(get_release(cluster).version)
    for name, node_plan in cluster.node_plans.items():
        with cluster.member(name) as etcd:
            if not etcd.has_cluster_version(minor):
                raise Failed(f"{node_plan.target.name} still has the cluster's former version")


def get_release(cluster: RollingCluster) -> EtcdRelease:
    assert cluster.task.detail.release, "the plan of an upgrade gives it to this step"
    return cluster.task.detail.release


def read_arguments(cluster: RollingCluster) -> tuple[str, ...]:
    process = cluster.task.get_node_plan().etcd
    return process.seen(cluster.claim(cluster.task.member, process.look() | Probe(spaces=("/",)))).argv


def remove_copies(cluster: RollingCluster) -> None:
    for name in (cluster.task.member,) if cluster.task.member else cluster.node_plans:
        cluster.run_commands(name, get_release(cluster).remove(cluster.get_home(name)))


def check_v2_content(cluster: RollingCluster) -> dict[str, str]:
    """Refuse if the member has keys of the v2 API. Without a tool for it, report that nobody has looked."""
    node_plan, home = cluster.task.get_node_plan(), cluster.get_home()
    copy = ImagePrograms(get_release(cluster).image, (V2_TOOL,), f"{home}/v2-tool")
    try:
        if not (tool := find_v2_tool(cluster, copy)):
            return V2Check(unchecked=node_plan.member).encode()
        cluster.run_commands(
            node_plan.member, build_v2_check(tool, data_dir=node_plan.data_dir, wal_dir=node_plan.wal_dir, home=home)
        )
    except CommandFailed as error:
        if "custom" not in (message := str(error).rpartition(" exited ")[2]):
            raise
        raise Refusal(
            f"v2-content: etcd 3.6 does not start with keys of the v2 API: {message.split('Error: ')[-1][-300:]}",
            next=advise("page", "upgrade", comment="says what to do about v2-content"),
        ) from error
    finally:
        cluster.run_commands(node_plan.member, Command(("rm", "-rf", copy.home)))
    return {}


def find_v2_tool(cluster: RollingCluster, copy: ImagePrograms) -> str:
    """Find an etcdutl with that check: on the node, or else in the member's present image."""
    node_plan = cluster.task.get_node_plan()
    installed = str(PurePosixPath(node_plan.tool).with_name(V2_TOOL))
    if cluster.read_output(node_plan.member, build_v2_tool_query(installed)):
        return installed
    if not copy.image:
        return ""
    with suppress(CommandFailed):  # Kubernetes' own images of 3.5 have none
        cluster.run_commands(node_plan.member, Command(("mkdir", "-p", copy.home)), *copy.list_copy_commands())
    return copy.tool if cluster.read_output(node_plan.member, build_v2_tool_query(copy.tool)) else ""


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
    """Build the input of a proof, with the new etcd in place of the sandbox's own, and no API server."""
    settings = task.settings
    if not (settings and settings.sandbox and task.store):
        raise Refusal("the inventory no longer has a sandbox")
    request = build_sandbox_request(settings, task.cluster, task.store, operation=task.operation, actor=task.actor)
    request = replace(request, etcd=f"{request.trial.home}/{REHEARSED_PROGRAM}", api_server="")
    return ProveStepInput(request, task.step, task.turn)


def rehearse_version(cluster: RollingCluster) -> dict[str, str]:
    """Start the new etcd of a node on the newest backup. The backup gets no mark for a difference."""
    release, proof = get_release(cluster), build_proof(cluster.task)
    flags = list_rehearsal_flags(parse_arguments(read_arguments(cluster)))
    sandbox = replace(open_sandbox(cluster), etcd_version=release.version, etcd_flags=flags)
    proof = proof.with_backup(sandbox.choose(proof))
    sandbox.claim(proof)
    sandbox.clear(proof)  # an earlier attempt may have chosen another backup
    copy_to_sandbox(cluster, proof.request, release.locate_etcd(cluster.get_home()))
    sandbox.restore(proof)
    compared = sandbox.start(proof)
    if compared.differs:
        raise Refusal(f"etcd {release.version} reads {proof.chosen.snapshot} differently: {compared.differs}")
    return {"snapshot": proof.chosen.snapshot, **compared.facts}


def clear_sandbox(cluster: RollingCluster) -> None:
    """Empty the sandbox. If it is a member's node, its claim says which one."""
    proof = build_proof(cluster.task)
    if proof.request.on_member:
        placement = SandboxMembers(cluster.services, proof.request, cluster.ticket).find_own_placement()
        if placement is None:
            return
        proof = replace(proof, request=proof.request.with_placement(placement))
    open_sandbox(cluster).remove(proof)


def copy_to_sandbox(cluster: RollingCluster, request: ProveRequest, program: str) -> None:
    hosts, node_plan = cluster.services.hosts, cluster.task.get_node_plan()
    sha256 = cluster.read_output(node_plan.member, Command(("sha256sum", program))).split()[0]
    upload = ReleaseProgram(REHEARSED_PROGRAM, PROGRAM_BYTES, sha256).get_upload(request.trial.home)
    sandbox = hosts.at(request.node, upload.look(), cluster.ticket)
    require_success(sandbox.do(request.trial.prepare(), cluster.tick))
    chunks = hosts.read(node_plan.node, Command(("cat", program), silence_s=60, prints_much=True))
    send_program(sandbox, upload, chunks, cluster.tick)
