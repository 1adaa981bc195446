"""Restart the processes of one node with other settings or programs while the other members serve, and undo that."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial

from activities.cluster.queries import ForwardedApis
from activities.engine.step_context import ClusterStep, define_step
from activities.rolling.rolling_cluster import RollingActivities, RollingCluster, list_other_clusters
from quorate.common.errors import DidNotConverge, Refusal
from quorate.etcd.defragmentation import list_nospace_members
from quorate.etcd.membership import SETTLED_S
from quorate.etcd.tunable_flags import QUOTA_FLAG
from quorate.node.facts.effective_flags import is_same_value
from quorate.node.facts.etcd_settings import build_etcd_config_probe
from quorate.node.facts.file_listing import build_file_listing, parse_file_listing
from quorate.node.facts.probe import Probe
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.node.supervision.log_errors import build_error_query, choose_cause_line, format_log_line
from quorate.node.supervision.process_restart import ProcessRestart
from quorate.remote.command import Command
from quorate.rolling.api_servers import get_host

ChangeFiles = Callable[[RollingCluster, ProcessRestart], Iterator[Command]]


@dataclass(frozen=True)
class RestartActivities(RollingActivities):
    apis: ForwardedApis

    @define_step("members.restart")
    def restart(self, step: ClusterStep) -> None:
        self.restart_node(self.rolling.open_cluster(step), change_settings)

    @define_step("members.restart_back")
    def restart_back(self, step: ClusterStep) -> None:
        """Restart with the former files whatever the step has begun to restart."""
        cluster = self.rolling.open_cluster(step)
        name, restarts = cluster.task.member, list_restarts(cluster, undoes=True)
        begun = [each for each in restarts if each.folder in cluster.claim(name, each.look()).paths]
        if not begun:
            return
        if not cluster.task.members:  # it did not serve with the former files either
            begin_restart(cluster, begun[0], begun[0].put_back)
            return
        if len(cluster.node_plans) > 2:  # with fewer the others have no quorum without it
            cluster.without(name).settle(0.0)
        for restart in begun:
            restart_process(cluster, restart, restart.put_back)
        self._await_serving(cluster.before_move())
        for other in list_other_clusters(cluster):
            restart_other_etcd(other, undoes=True)

    @define_step("members.check_flags")
    def check_flags(self, step: ClusterStep) -> None:
        """Follow a restart for which no member had to serve: wait for all, and look at the process."""
        cluster = self.rolling.open_cluster(step)
        cluster.settle(SETTLED_S if cluster.task.member == cluster.task.members[0] else 0.0, cluster.task.patience_s)
        check_effect(cluster, list_restarts(cluster, undoes=False)[0])

    @define_step("members.start_failed")
    def start_failed(self, step: ClusterStep) -> None:
        """Start a failed etcd once, and see it vote. Refusal if a person has stopped it meanwhile."""
        cluster = self.rolling.open_cluster(step)
        name, (restart,) = cluster.task.member, list_restarts(cluster, undoes=False)
        node_plan = cluster.task.get_node_plan()
        data = node_plan.get_data_dir(cluster.task.operation)
        seen = cluster.claim(name, restart.look() | data.look())
        if restart.mark not in seen.paths:
            data.require_surveyed_data(seen, node_plan.data_inode)
            if (state := restart.process.seen(seen).state) != "failed":
                raise Refusal(f"{restart.process.unit} is {state} by now, and no longer failed")
            cluster.converge(name, restart.look(), restart.prepare)
            cluster.run_commands(name, *restart.finish())
        await_start(cluster, restart)
        cluster.including(name).settle(SETTLED_S)

    @define_step("members.stop_again")
    def stop_again(self, step: ClusterStep) -> None:
        """Stop what the step has started, unless it serves: then the cluster may depend on its vote."""
        cluster = self.rolling.open_cluster(step)
        name, (restart,) = cluster.task.member, list_restarts(cluster, undoes=False)
        status = cluster.including(name).statuses().get(name)
        if restart.mark in cluster.claim(name, restart.look()).paths and not (status and status.leader):
            cluster.run_commands(name, Command(("systemctl", "stop", restart.process.unit)))

    def restart_node(self, cluster: RollingCluster, change: ChangeFiles) -> None:
        """Wait until all serve, hand over the leadership, restart, and see the node serve with what was planned."""
        name, restarts = cluster.task.member, list_restarts(cluster, undoes=False)
        if not cluster.task.members:
            begin_restart(cluster, restarts[0], partial(change, cluster, restarts[0]))
            return
        if restarts[0].folder not in cluster.claim(name, restarts[0].look()).paths:
            # Under NOSPACE no client can write, so a pause would only make the outage longer.
            cluster.before_move().settle(0.0 if is_full(cluster.before_move()) else SETTLED_S)
        for restart in restarts:
            files = partial(change, cluster, restart) if restart is restarts[0] else tuple[Command, ...]
            restart_process(cluster.before_move(), restart, files)
        self._await_serving(cluster)
        check_effect(cluster, restarts[0])
        for other in list_other_clusters(cluster):
            restart_other_etcd(other, undoes=False)

    def _await_serving(self, cluster: RollingCluster) -> None:
        """Wait for all members, and for the node's API server if it ran: the next node may have the only other."""
        task, node_plan = cluster.task, cluster.task.get_node_plan()
        (cluster.including(task.member) if ETCD_PROGRAM in task.detail.restarts else cluster).settle(0.0)
        if task.member not in task.members and ETCD_PROGRAM in task.detail.restarts:
            return  # it has moved, and its API server follows in a later step
        if task.detail.restarts == (ETCD_PROGRAM,) and any(each.before != "active" for each in node_plan.control):
            return
        for url in task.api_urls:
            if get_host(url) in {node_plan.node.host, get_host(node_plan.target.url)}:
                with self.apis.at(task.kubeconfig, url, [node_plan.node]) as api:
                    cluster.retry(lambda: None if is_full(cluster) else api.ready())


def is_full(cluster: RollingCluster) -> bool:
    """Tell whether etcd refuses writes. An API server that starts then does not become ready."""
    return bool(list_nospace_members(cluster.statuses()))


def list_restarts(cluster: RollingCluster, *, undoes: bool) -> tuple[ProcessRestart, ...]:
    task, node_plan = cluster.task, cluster.task.get_node_plan()
    processes = {each.role: each for each in (node_plan.etcd, *node_plan.control)}
    folder = f"{cluster.get_home()}/{task.step}"
    return tuple(ProcessRestart(processes[role], f"{folder}/{role}", undoes) for role in task.detail.restarts)


def restart_process(cluster: RollingCluster, restart: ProcessRestart, files: Callable[[], Iterable[Command]]) -> None:
    begin_restart(cluster, restart, files)
    await_start(cluster, restart)


def begin_restart(cluster: RollingCluster, restart: ProcessRestart, files: Callable[[], Iterable[Command]]) -> None:
    """Change the files and restart, unless an earlier attempt has done so and the process is on its way."""
    name = cluster.task.member
    seen = cluster.claim(name, restart.look())
    unit = restart.process.seen(seen)
    if restart.mark not in seen.paths or (unit.gone and not unit.queued):
        if restart.process.role == ETCD_PROGRAM:
            cluster.retry(lambda: cluster.hand_over(name))
        cluster.converge(name, restart.look(), restart.prepare)
        cluster.run_commands(name, *files(), *restart.finish())


def restart_other_etcd(other: RollingCluster, *, undoes: bool) -> None:
    """Restart the node's member of a second cluster with the files as they are now, while its other members serve."""
    name, process = other.task.member, other.task.get_node_plan().etcd
    restart = ProcessRestart(process, f"{other.get_home()}/{other.task.step}/{process.unit}", undoes)
    begun = restart.folder in other.claim(name, restart.look()).paths
    if undoes and not begun:
        return  # it still runs with the former files
    if not begun:
        other.settle(0.0)
    elif undoes and len(other.node_plans) > 2:
        other.without(name).settle(0.0)
    restart_process(other, restart, tuple[Command, ...])
    other.settle(0.0)


def await_start(cluster: RollingCluster, restart: ProcessRestart) -> None:
    """Wait until the process listens. If it does not, the error quotes its log."""
    name = cluster.task.member
    try:
        cluster.converge(name, restart.look(), restart.start)
    except DidNotConverge as error:
        line = choose_cause_line(cluster.read_output(name, build_error_query(restart.process)))
        raise DidNotConverge(f"{error}; its log says: {format_log_line(line) or 'nothing'}") from error


def change_settings(cluster: RollingCluster, restart: ProcessRestart) -> Iterator[Command]:
    """List the commands for the edit and the programs of the step."""
    detail, name = cluster.task.detail, cluster.task.member
    if detail.edit:
        texts = parse_file_listing(
            cluster.read_output(name, build_file_listing(*map(restart.locate, detail.edit.files)))
        )
        for path, text in detail.edit.apply(texts).items():
            yield from restart.write(path, text) if path in texts else restart.create(path, text)
    if release := detail.release:
        for program in release.programs:
            yield from restart.install(program.path, program.get_upload(cluster.get_home()).path)


def check_effect(cluster: RollingCluster, restart: ProcessRestart) -> None:
    """Look at the running process: a file that Quorate does not know may override those that it has changed."""
    detail, name = cluster.task.detail, cluster.task.member
    if detail.edit and detail.edit.flags:
        process = restart.process
        config = build_etcd_config_probe(process.name, process.distribution, cluster.task.get_node_plan().data_dir)
        flags = process.seen(cluster.claim(name, restart.look() | config | Probe(spaces=("/",)))).flags
        if QUOTA_FLAG in dict(detail.edit.flags) and (quota_bytes := cluster.look()[name].quota_bytes):
            flags = {**flags, QUOTA_FLAG: str(quota_bytes)}  # etcd itself reports only this value
        for flag, value in detail.edit.flags:
            if not is_same_value(flags.get(flag, ""), value):
                raise DidNotConverge(f"{process.unit} runs with --{flag}={flags.get(flag, '')}, not {value}")
    if release := detail.release:
        with cluster.member(name) as etcd:
            if (version := etcd.look().version) != release.version:
                raise DidNotConverge(f"{restart.process.unit} runs etcd {version}, not {release.version}")
