"""The steps of an upgrade around its restarts: bring the new version, rehearse it, move the cluster's version."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import PurePosixPath

from activities.drill.sandbox_member import SandboxMembers
from activities.drill.sandbox_restore import SandboxActivities
from activities.engine.step_context import ClusterStep, Facts, define_step
from activities.rolling.rolling_cluster import (
    RollingActivities,
    RollingCluster,
    list_other_clusters,
    require_commands_ran,
)
from activities.streams.node_upload import send_program
from quorate.common.advice import advise
from quorate.common.converge import require_success
from quorate.common.errors import CommandFailed, Failed, Refusal
from quorate.drill.prove import ProveRequest, ProveStepInput, build_sandbox_request
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import V2Check
from quorate.etcd.members import get_minor_version
from quorate.etcd.membership import get_statuses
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

REHEARSED_PROGRAM = "new-etcd"
V2_TOOL = "etcdutl"


@dataclass(frozen=True)
class UpgradeActivities(RollingActivities):
    releases: ReleaseFiles

    @define_step("upgrade.equip")
    def equip(self, step: ClusterStep) -> None:
        """Bring the programs or the image, and see that etcd has the version and takes the member's arguments."""
        cluster = self.rolling.open_cluster(step)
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

    @define_step("upgrade.unequip")
    def unequip(self, step: ClusterStep) -> None:
        cluster = self.rolling.open_cluster(step)
        for name in (cluster.task.member,) if cluster.task.member else cluster.node_plans:
            cluster.run_commands(name, get_release(cluster).remove(cluster.get_home(name)))

    @define_step("upgrade.check_v2")
    def check_v2(self, step: ClusterStep) -> Facts:
        """Refuse if the member has keys of the v2 API. Without a tool for it, report that nobody has looked."""
        cluster = self.rolling.open_cluster(step)
        node_plan, home = cluster.task.get_node_plan(), cluster.get_home()
        copy = ImagePrograms(get_release(cluster).image, (V2_TOOL,), f"{home}/v2-tool")
        try:
            if not (tool := find_v2_tool(cluster, copy)):
                return V2Check(unchecked=node_plan.member).encode()
            check = build_v2_check(tool, data_dir=node_plan.data_dir, wal_dir=node_plan.wal_dir, home=home)
            done = cluster.try_commands(node_plan.member, check)
            if (ran := done.ran[-1]).exit and "custom" in ran.tail:
                reason = f"{ran.exit}: {ran.tail}".split("Error: ")[-1][-300:]
                raise Refusal(
                    f"v2-content: etcd 3.6 does not start with keys of the v2 API: {reason}",
                    next=advise("page", "upgrade", comment="says what to do about v2-content"),
                )
            require_commands_ran(node_plan.member, done)
        finally:
            cluster.run_commands(node_plan.member, Command(("rm", "-rf", copy.home)))
        return {}

    @define_step("upgrade.rehearse")
    def rehearse(self, step: ClusterStep) -> Facts:
        """Start the new etcd of a node on the newest backup. The backup gets no mark for a difference."""
        cluster = self.rolling.open_cluster(step)
        release, proof = get_release(cluster), step.with_task(build_proof(step.task))
        flags = list_rehearsal_flags(parse_arguments(read_arguments(cluster)))
        sandbox = SandboxActivities(self.services, etcd_version=release.version, etcd_flags=flags)
        proof = step.with_task(proof.task.with_backup(sandbox.choose(proof)))
        sandbox.claim(proof)
        sandbox.clear(proof)  # an earlier attempt may have chosen another backup
        copy_to_sandbox(cluster, proof.task.request, release.locate_etcd(cluster.get_home()))
        sandbox.restore(proof)
        compared, snapshot = sandbox.start(proof), proof.task.chosen.snapshot
        if compared.differs:
            raise Refusal(f"etcd {release.version} reads {snapshot} differently: {compared.differs}")
        return {"snapshot": snapshot, **compared.facts}

    @define_step("upgrade.clear")
    def clear(self, step: ClusterStep) -> None:
        """Empty the sandbox. If it is a member's node, its claim says which one."""
        cluster = self.rolling.open_cluster(step)
        proof = build_proof(cluster.task)
        if proof.request.on_member:
            placement = SandboxMembers(cluster.services, proof.request, cluster.ticket).find_own_placement()
            if placement is None:
                return
            proof = replace(proof, request=proof.request.with_placement(placement))
        SandboxActivities(self.services).remove(step.with_task(proof))

    @define_step("upgrade.lower")
    def lower_version(self, step: ClusterStep) -> None:
        apply_to_clusters(self.rolling.open_cluster(step), enable_downgrade)

    @define_step("upgrade.raise")
    def raise_version(self, step: ClusterStep) -> None:
        apply_to_clusters(self.rolling.open_cluster(step), cancel_downgrade)

    @define_step("upgrade.soaked")
    def soaked(self, step: ClusterStep) -> None:
        """Go on only if every member serves and writes, and none has raised an alarm."""
        cluster = self.rolling.open_cluster(step)
        if alarms := {kind for each in get_statuses(cluster.settle(0.0)).values() for _, kind in each.alarms}:
            raise Refusal(f"etcd has raised the alarm {', '.join(sorted(alarms))} with the new version")
        cluster.write()

    @define_step("upgrade.agree")
    def agree(self, step: ClusterStep) -> None:
        apply_to_clusters(self.rolling.open_cluster(step), require_version)


def apply_to_clusters(cluster: RollingCluster, attempt: Callable[[RollingCluster], None]) -> None:
    """Repeat an attempt until it succeeds: for the members, then for each second etcd that shares their program."""
    for each in (cluster, *list_other_clusters(cluster)):
        each.retry(partial(attempt, each))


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


def build_proof(task: ClusterStepInput) -> ProveStepInput:
    """Build the input of a proof, with the new etcd in place of the sandbox's own, and no API server."""
    settings = task.settings
    if not (settings and settings.sandbox and task.store):
        raise Refusal("the inventory no longer has a sandbox")
    request = build_sandbox_request(settings, task.cluster, task.store, operation=task.operation, actor=task.actor)
    request = replace(request, etcd=f"{request.trial.home}/{REHEARSED_PROGRAM}", api_server="")
    return ProveStepInput(request, task.step, task.turn)


def copy_to_sandbox(cluster: RollingCluster, request: ProveRequest, program: str) -> None:
    hosts, node_plan = cluster.services.hosts, cluster.task.get_node_plan()
    sha256 = cluster.read_output(node_plan.member, Command(("sha256sum", program))).split()[0]
    upload = ReleaseProgram(REHEARSED_PROGRAM, PROGRAM_BYTES, sha256).get_upload(request.trial.home)
    sandbox = hosts.at(request.node, upload.look(), cluster.ticket)
    require_success(sandbox.do(request.trial.prepare(), cluster.tick))
    chunks = hosts.read(node_plan.node, Command(("cat", program), silence_s=60, prints_much=True))
    send_program(sandbox, upload, chunks, cluster.tick)
