"""The restore of one member first, with its real steps for nodes and members, against in-memory machines."""

from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from temporalio import activity, workflow

from activities.attempt import report_progress
from activities.engine.registration import collect_activities
from activities.restore.first_member import FirstMemberActivities
from activities.restore.member_replacement import MemberReplacementActivities
from activities.restore.node_activities import NodeActivities
from quorate.admission.scheduled_runs import ScheduleSituation
from quorate.backup.request import BackupRequest, build_backup_request
from quorate.backup_runbooks.backup import BACKUP_WORKFLOW, BackupResult
from quorate.engine.approved_plan import ApprovedPlan
from quorate.engine.operation import OperationRequest
from quorate.engine.operation_records import RecordFile
from quorate.engine.plan import HoldChoice, Plan
from quorate.engine.step_input import ClusterStepInput
from tests.fakes.etcd import FakeCluster
from tests.fakes.machine import Machine
from tests.fakes.member_files import MemberHosts
from tests.support.endings import Ending, Handle, decided
from tests.support.restore.lost_quorum import REVISION, WHOLE, LostQuorum
from tests.support.restore.restore_on_fakes import RestoreOnFakes, resolve_hold, wait_for_hold
from tests.support.services import memory_services

JOIN_COMMAND, TRIAL_COMMAND = "--unit=quorate-join-", "--unit=quorate-trial-"


@workflow.defn(name=BACKUP_WORKFLOW, sandboxed=False)
class InstantBackup:
    @workflow.run
    async def run(self, request: BackupRequest) -> BackupResult:
        return BackupResult(request.operation, "verified", "demo/20261121T120000Z-1000000045", 0, 0, "", 0, "")


def build_survivor() -> FakeCluster:
    """It answers for the member a before the restore, and for the new cluster after it."""
    return FakeCluster(names=("a",), history=[(REVISION, "key", b"value")], revision=REVISION)


def get_activity_name(function: Any) -> str:
    return getattr(function, "__temporal_activity_definition").name


@dataclass
class FirstMemberOnFakes(RestoreOnFakes):
    """The plan is made of the machines as they are when it is first used."""

    machines: dict[str, Machine] = field(default_factory=lambda: LostQuorum().machines)
    etcd: FakeCluster = field(default_factory=build_survivor)
    workflows: tuple[type, ...] = (InstantBackup,)
    records: list[str] = field(default_factory=list)  # the names of the files that are written before the seal
    shown: list[ApprovedPlan | None] = field(default_factory=list)  # in each request for a plan

    @cached_property
    def plan(self) -> Plan:
        whole = LostQuorum(self.machines, self.operation).plan_one_first()
        assert whole
        assert not whole.refusals, whole.refusals
        steps = tuple(replace(step, patience_s=self.patience_s) for step in whole.chosen.steps)
        return replace(whole, chosen=replace(whole.chosen, steps=steps))

    @property
    def joined(self) -> dict[str, str]:
        """The members that the cluster has beside a."""
        names = {each.peer_urls: each.name for each in WHOLE.cluster("demo").members}
        return {names[each.peer_urls]: "learner" if each.learner else "voter" for each in self.etcd.members()[1:]}

    def list_running(self, unit: str) -> str:
        return "".join(
            name for name, each in self.machines.items() if each.units[f"{unit}.service"].state == "active"
        )

    def activities(self) -> list[Any]:
        @activity.defn(name="plan.restore")
        def make_plan(request: OperationRequest) -> Plan:
            self.shown.append(request.shown)
            return self.plan

        @activity.defn(name="due.situation")
        def read_situation(_cluster: str) -> ScheduleSituation:
            return ScheduleSituation()

        @activity.defn(name="kubernetes.find_address")
        def find_address(_task: ClusterStepInput) -> dict[str, str]:
            return {}

        @activity.defn(name="ledger.write")
        def write(entry: RecordFile) -> None:
            self.records.append(entry.name)

        hosts = MemberHosts(self.machines)
        services = memory_services(self.journals.at, hosts=hosts, etcds=self.etcd, tick=report_progress)
        nodes, members = NodeActivities(services), MemberReplacementActivities(services)
        own = (
            *collect_activities(nodes, FirstMemberActivities(services, nodes)),
            *(members.add, members.promote, members.drop_learner, make_plan, read_situation, find_address, write),
        )
        return list({get_activity_name(each): each for each in (*super().activities(), *own)}.values())

    async def begin(self, *, approved: str | None = None, **more: Any) -> Handle:
        return await super().begin(approved=approved, backup=build_backup_request(WHOLE, "demo", "", "ann"), **more)


async def restored(fakes: FirstMemberOnFakes) -> Handle:
    return await fakes.begin()


async def undone(fakes: FirstMemberOnFakes) -> Handle:
    fakes.machines["a"].breaks = "snapshot restore"
    return await fakes.begin()


async def rolled_back(fakes: FirstMemberOnFakes) -> Handle:
    fakes.cluster.wrong["members.verify"] = "keys are missing"
    return await decided(await fakes.begin(), HoldChoice.ROLLBACK)


async def join_retried(fakes: FirstMemberOnFakes) -> Handle:
    fakes.machines["c"].breaks = JOIN_COMMAND
    handle = await fakes.begin()
    hold = await wait_for_hold(handle)
    fakes.machines["c"].breaks = ""
    await resolve_hold(handle, hold.number, HoldChoice.RETRY)
    return handle


async def join_skipped(fakes: FirstMemberOnFakes) -> Handle:
    fakes.machines["b"].breaks = JOIN_COMMAND
    return await decided(await fakes.begin(), HoldChoice.SKIP)


async def join_aborted(fakes: FirstMemberOnFakes) -> Handle:
    fakes.machines["c"].breaks = TRIAL_COMMAND
    return await decided(await fakes.begin(), HoldChoice.ABORT)


ONE_FIRST: dict[str, Ending] = {
    f"restore/first-member-{each.__name__.replace('_', '-')}": each
    for each in (restored, undone, rolled_back, join_retried, join_skipped, join_aborted)
}
