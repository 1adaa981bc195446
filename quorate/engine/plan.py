"""The plan of an operation: a value that is chosen, printed, approved by its digest and carried out step by step."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field, replace
from enum import StrEnum
from itertools import dropwhile, takewhile
from urllib.parse import urlsplit

from quorate.cluster.comparison.regressions import Announcement
from quorate.cluster.data_source import MemberSource
from quorate.common.link import Link
from quorate.common.released_strings import parse_loss_extent
from quorate.engine.approved_plan import (
    ApprovedPlan,
    LastAnswer,
    MemberReplacement,
    NodePlan,
    SnapshotRef,
    Step,
    StepDetail,
)
from quorate.engine.recovery_option import RecoveryOption
from quorate.engine.step_input import ClusterStepInput, NodeStepInput
from quorate.engine.undeletion import Untouched
from quorate.etcd.data_loss import LossAccount, WriteLoss
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.members import EtcdTarget

SLOW_DISK_S_PER_GIB = 300.0  # to read a database, or to copy and replay it


class HoldChoice(StrEnum):
    """What a person may choose at a hold."""

    RETRY = "retry"
    SKIP = "skip"
    ROLLBACK = "rollback"
    ABORT = "abort"


@dataclass(frozen=True, slots=True)
class Gate:
    """A reason to refuse, with its evidence. One that cannot be overridden says what to do instead.

    This is the stored form. Only a `GateRule` builds it (`quorate/engine/gates.py`).
    """

    id: str
    evidence: str
    overridable: bool = True


def merge_gates(gates: Iterable[Gate]) -> tuple[Gate, ...]:
    """Join the gates that have one id, so that a refusal names each once."""
    merged: dict[str, Gate] = {}
    for gate in gates:
        first = merged.setdefault(gate.id, gate)
        if first != gate:
            evidence = f"{first.evidence}; {gate.evidence}"
            merged[gate.id] = replace(first, evidence=evidence, overridable=first.overridable and gate.overridable)
    return tuple(merged.values())


def split_gates(gates: Iterable[Gate], overrides: Collection[str]) -> tuple[tuple[Gate, ...], tuple[Gate, ...]]:
    """Return the gates that refuse, and those that a person has overridden."""
    all_gates = merge_gates(gates)
    refusals = tuple(gate for gate in all_gates if gate.id not in overrides or not gate.overridable)
    return refusals, tuple(gate for gate in all_gates if gate not in refusals)


@dataclass(frozen=True, slots=True)
class TimeEstimate:
    """The expected seconds of each step, by its key, and what they were computed from."""

    step_s: dict[str, float]
    size_bytes: int
    link: Link


@dataclass(frozen=True, slots=True)
class Plan:
    """What an operation will do, the gates that refuse it, and what it will lose.

    The digest covers only `chosen`. The other fields are measured or only explain, and may differ in a later look.
    """

    operation: str  # the id of the operation
    chosen: ApprovedPlan  # what people approve, and the steps carry out
    refusals: tuple[Gate, ...] = ()  # the gates that refuse; with any of them no step runs
    overridden: tuple[Gate, ...] = ()  # the gates that would refuse, had the request not overridden them
    losses: tuple[str, ...] = ()  # what will be lost and what may go wrong, one sentence each; the main one first
    seen: tuple[str, ...] = ()  # the state of the members at the survey, one line each
    high_water: int = 0  # the highest revision that the cluster is known to have reached; 0 if unknown
    had_quorum: bool = True  # at the survey; without one the result reports no outage of its own
    mark: int = 0  # the revision that canary writes have to pass if `chosen.bump` is 0; 0 if there are none
    taken: SnapshotRef | None = None  # the snapshot that the step `take` or `fold` has stored
    afterwards: tuple[str, ...] = ()  # what remains for a person to do after a success
    ways: tuple[RecoveryOption, ...] = ()  # recovery options, the least loss first
    incident: str = ""  # with --break-glass: no second person is waited for
    reason: str = ""  # for `incident` and for `overridden`, in the words of the requester
    quorum: tuple[str, ...] = ()  # number of voters, and of those that answer, step by step
    size_bytes: int = 0  # of the database that a joining member receives from the others
    recent_backup: str = ""  # the id of a backup that is so young that the step `backup` takes no other
    changes: tuple[str, ...] = ()  # what is different afterwards, for the person who approves
    announced: tuple[Announcement, ...] = ()  # what will be worse afterwards, and is then not reported
    added_members: tuple[str, ...] = ()  # members of the inventory that the snapshot does not know
    former_hosts: tuple[str, ...] = ()  # names and addresses of the snapshot's members that are none any more
    untouched: Untouched | None = None  # the objects that an undelete does not create
    loss: LossAccount | None = None  # of a restore; the first of `losses` describes it as of `surveyed_at`
    follows_setback: bool = False  # two histories have the same revisions, so a revision dates no lost write
    surveyed_at: float = 0.0
    listed_revision: int = 0  # at which the step `list` has saved the key names; 0 if unknown
    estimate: TimeEstimate | None = None  # without one, the times of the steps are guesses
    is_automatic: bool = False  # a remedy or a schedule has asked, so the steps leave out the scans that they can
    silent_ports: tuple[str, ...] = ()  # `host:port` of members that a restore cannot stop; they must stay silent
    answering: tuple[str, ...] = ()  # the members that have answered the survey of a restore
    leaves_fault: bool = False  # another fault stays, so the result leads to the diagnosis
    boots: dict[str, str] = field(default_factory=dict)  # by node, the id of its boot at the survey
    served_until: float = 0.0  # of a restore: the cluster is last known to have served then; 0 if unknown
    # The next three are only for a restore of one member first.
    log_positions: dict[str, LogPosition] = field(default_factory=dict)  # at the survey
    last_answer: LastAnswer | None = None  # of the member whose data is restored
    left_out: tuple[str, ...] = ()  # the members whose join a person has skipped
    has_unread_store: bool = False  # then `ways` may lack the best source

    def get_expected_s(self, step: Step) -> float:
        return self.estimate.step_s.get(step.key, step.expected_s) if self.estimate else step.expected_s

    @property
    def write_loss(self) -> WriteLoss | None:
        """The first of `losses` as a value; None unless the plan takes writes back."""
        extent = parse_loss_extent(self.losses[0]) if self.losses else ""
        account = self.loss if self.loss and not self.chosen.source else LossAccount(0.0)  # a member names no time
        return account.build_write_loss(extent, self.surveyed_at) if extent else None

    def age_losses(self, now: float) -> Plan:
        """Return the plan as an approver has to read it later: a cluster that takes writes loses more by then."""
        aged = replace(self, surveyed_at=now)
        loss = aged.write_loss
        if not (self.surveyed_at and loss and loss.estimate and loss.is_growing):
            return self
        return replace(aged, losses=(loss.describe(), *self.losses[1:]))

    def list_source_options(self) -> tuple[str, ...]:
        """Return options that name the source of a restore, because `latest` may be another backup tomorrow."""
        if source := self.chosen.source:
            from_kept = ("--from-kept", source.operation) if source.operation else ()
            return (*from_kept, "--from-member", source.member)
        revision = ("--revision", str(self.chosen.snapshot.revision)) if self.chosen.moment else ()
        return ("--snapshot", self.chosen.snapshot.id, *revision)

    def with_announcements(self, announcements: Iterable[Announcement]) -> Plan:
        """Return the plan with these changes among its losses. The comparison at its end accepts them."""
        added = tuple(announcements)
        losses = (*self.losses, *(each.loss for each in added if each.loss))
        return replace(self, announced=(*self.announced, *added), losses=losses)

    @property
    def snapshot(self) -> SnapshotRef:
        return self.taken or self.chosen.snapshot

    @property
    def moves_data(self) -> bool:
        """Whether the data directory of a present member is replaced."""
        return any(step.verb == "nodes.swap" and not step.member for step in self.chosen.steps)

    @property
    def members(self) -> tuple[str, ...]:
        """The members that have steps of their own, in the order of their first ones."""
        return tuple(dict.fromkeys(step.member for step in self.chosen.steps if step.member))

    @property
    def token(self) -> str:
        """The initial cluster token. It is new for every operation, so no old member can ever join."""
        return f"quorate-{self.operation}-g1"

    @property
    def initial_cluster(self) -> str:
        first = self.chosen.first_member
        founders = (each for each in self.chosen.shares if not first or each.member == first.member)
        return ",".join(f"{node_plan.member}={url}" for node_plan in founders for url in node_plan.peer_urls)

    def list_voters(self, step: Step) -> tuple[str, ...]:
        """List the members that vote before this step of a restore of one member first; none for another plan."""
        if not self.chosen.first_member:
            return ()
        joined = (each.member for each in self._list_steps_before(step) if each.verb == "members.promote")
        return tuple(name for name in (self.chosen.first_member.member, *joined) if name not in self.left_out)

    def is_joining(self, step: Step) -> bool:
        """Tell whether the step is about a member that does not vote yet."""
        return bool(self.chosen.first_member and step.member) and step.member not in self.list_voters(step)

    def is_admitted_before(self, step: Step) -> bool:
        return any(each.admits for each in self._list_steps_before(step))

    def list_steps_beside(self, step: Step) -> tuple[Step, ...]:
        """List the later steps that run at the same time as this one."""
        later = tuple(dropwhile(lambda each: each.key != step.key, self.chosen.steps))[1:]
        return () if step.is_beside else tuple(takewhile(lambda each: each.is_beside, later))

    def list_api_urls(self, step: Step) -> tuple[str, ...]:
        """List the API servers that a step asks. Before the joins, a virtual address may be on a node that waits."""
        first, urls = self.chosen.first_member, self.chosen.api_urls
        if first is None:
            return urls
        members = {each.node.host: each.member for each in self.chosen.shares}
        if any(each.member for each in self._list_steps_before(step)) or not first.waiting:
            return tuple(url for url in urls if members.get(urlsplit(url).hostname or "") not in self.left_out)
        return tuple(url for url in urls if members.get(urlsplit(url).hostname or "") in first.early_nodes)

    def list_step_nodes(self, step: Step) -> list[NodePlan]:
        """List the nodes on which a step runs, unless it is about the whole cluster."""
        is_control_plane, first = step.roles == "control-plane", self.chosen.first_member
        node_plans = [node_plan for node_plan in self.chosen.shares if node_plan.control or not is_control_plane]
        if name := step.member or ((source := self._get_source(step)) and source.member):
            return [node_plan for node_plan in node_plans if node_plan.member == name]
        if step.place == "member":
            return [
                each for each in node_plans if self.chosen.replaced and each.member == self.chosen.replaced.member
            ]
        if step.place == "first" and first:
            names = first.early_nodes if is_control_plane else (first.member,)
            return [node_plan for node_plan in node_plans if node_plan.member in names]
        return [node_plan for node_plan in node_plans if node_plan.member not in self.left_out]

    def build_step_inputs(self, step: Step, turn: int, actor: str) -> tuple[NodeStepInput | ClusterStepInput, ...]:
        """Return one input for every node of the step, or a single one for a cluster step."""
        if step.place == "cluster":
            return (self._build_cluster_input(step, turn, actor),)
        inputs = (self._build_node_input(step, turn, actor, node_plan) for node_plan in self.list_step_nodes(step))
        return tuple(self._adapt_to_first_member(step, each) if self.chosen.first_member else each for each in inputs)

    def list_starts_before(self, step: Step) -> tuple[Step, ...]:
        """List the starts on which this step relies. A reboot may have undone them."""
        has_own_restart = self.chosen.first_member and self.is_admitted_before(step)
        if has_own_restart or not (self.moves_data or self.chosen.replaced) or step.verb == "nodes.release":
            return ()
        return tuple(each for each in self._list_steps_before(step) if each.verb == "nodes.start")

    def build_restart_inputs(self, start: Step, step: Step, turn: int, actor: str) -> Iterator[NodeStepInput]:
        """Build the inputs that repeat a start for a later step. Once clients are admitted, they close no port.

        On the nodes they carry the key of the later step, so that an adoption goes on there.
        """
        is_open = step.admits or self.is_admitted_before(step)
        for each in self.build_step_inputs(start, turn, actor):
            assert isinstance(each, NodeStepInput)
            task = replace(each, step=step.key, bump=0)
            yield task.with_open_ports() if is_open else task

    def build_undo_inputs(
        self, step: Step, turn: int, actor: str, *, kept: bool
    ) -> tuple[NodeStepInput | ClusterStepInput, ...]:
        """Return the inputs for the undo of a step. `kept` means that etcd may have run on the staged data."""
        is_restore = any(each.verb in {"nodes.stage", "nodes.stage_own"} for each in self.chosen.steps)
        return tuple(
            replace(each, undoes_restore=True, frees_staged_data=not kept)
            if is_restore and isinstance(each, NodeStepInput)
            else each
            for each in self.build_step_inputs(step, turn, actor)
        )

    def list_steps_through(self, step: Step) -> tuple[Step, ...]:
        """Return the steps up to and including this one."""
        steps = self.chosen.steps
        return steps[: steps.index(step) + 1]

    def is_committed_before(self, step: Step) -> bool:
        """Tell whether the point of no return lies before this step."""
        return any(each.commits for each in self.list_steps_through(step)[:-1])

    def list_hold_choices(self, step: Step) -> tuple[HoldChoice, ...]:
        """List the choices at a hold. Empty before the point of no return: the operation is undone without asking."""
        if not any(each.commits for each in self.list_steps_through(step)):
            return ()
        skip = (HoldChoice.SKIP,) if step.may_skip else ()
        rollback = () if self.explain_no_rollback(step) else (HoldChoice.ROLLBACK,)
        return (HoldChoice.RETRY, *skip, *rollback, HoldChoice.ABORT)

    def explain_no_rollback(self, step: Step) -> str:
        """Return why a hold at this step offers no rollback, or "". A restore also looks for writes at that time."""
        if self.chosen.replaced:
            return "no rollback: a removed member cannot rejoin under its old id, only as a new member"
        if self.chosen.reversion:
            return "no rollback: after `abort`, another revert takes back what was written"
        if self.chosen.undeletion and self.chosen.undeletion.is_exact:
            return "no rollback: controllers and clients may already use what was written"
        if self.chosen.undeletion:
            return "no rollback: an undelete deletes nothing. After `abort`, the same command creates the rest"
        if any(each.verb == "nodes.settle" for each in self.list_steps_through(step)):
            return "no rollback: the list of the files that were restored is already removed"
        return self._describe_possible_writes(step) if self.moves_data else self._describe_lasting_steps(step)

    def describe_way_back(self) -> str:
        """Say how a person returns to the previous data after clients may have written to the restored data."""
        return (
            "a rollback is no longer possible, since clients may have written. To return to the previous "
            f"data, and lose what was written since: `quorate abort {self.operation}`, then `quorate plan "
            f"restore {self.chosen.cluster} --from-kept {self.operation}`; decide there whether to override "
            "its gate `claimed`"
        )

    def _describe_lost_voter(self) -> str:
        return (
            "a rollback is no longer possible, since clients may have written. `retry` also starts the voters that "
            f"do not run. If the quorum is lost and one cannot start: `quorate abort {self.operation}`, then "
            "`quorate` names the restore of the newest data of the new cluster"
        )

    def _describe_possible_writes(self, step: Step) -> str:
        """Say why clients may have written to the restored data by this step; "" if none can have."""
        later_admissions = [
            each for each in self.chosen.steps if each.admits and each not in self.list_steps_through(step)
        ]
        if not later_admissions:
            return self._describe_lost_voter() if self.chosen.first_member else self.describe_way_back()
        unprotected_nodes = [
            node_plan.node.name
            for node_plan in self.list_step_nodes(later_admissions[0])
            if not node_plan.clients.firewall
        ]
        if unprotected_nodes:
            return (
                f"no rollback: {', '.join(unprotected_nodes)} cannot block clients, which may have written to the "
                "restored data"
            )
        return ""

    def _describe_lasting_steps(self, step: Step) -> str:
        """Name the steps of rolling work that have no undo. Other runbooks that move no data can be rolled back."""
        lasting_steps = [
            each.key for each in self.list_steps_through(step) if self.members and each.commits and not each.undo
        ]
        skip = "; `skip` leaves a step out" if step.may_skip else ""
        return f"no rollback: {', '.join(lasting_steps)} cannot be undone{skip}" if lasting_steps else ""

    def is_final(self, step: Step) -> bool:
        """Tell whether a failure of this step, or of a later one, can no longer be rolled back."""
        return bool(self.list_hold_choices(step) and self.explain_no_rollback(step))

    def list_steps_to_undo(self, begun_steps: tuple[Step, ...], *, kept: bool = False) -> tuple[Step, ...]:
        """Return the steps to undo, the last first.

        `kept` means that etcd may have been started on the staged data.
        """
        has_started = kept or any(step.commits for step in begun_steps)
        return tuple(step for step in reversed(begun_steps) if step.undo and not (has_started and step.keeps))

    def get_step(self, key: str) -> Step:
        return next(step for step in self.chosen.steps if step.key == key)

    def list_steps_from(self, step: Step) -> tuple[Step, ...]:
        """Return this step and all later ones."""
        return self.chosen.steps[self.chosen.steps.index(step) :]

    def _list_steps_before(self, step: Step) -> tuple[Step, ...]:
        """Go by the key, which a step that no plan lists shares with the held one."""
        return tuple(takewhile(lambda each: each.key != step.key, self.chosen.steps))

    def _list_voter_targets(self, step: Step) -> tuple[EtcdTarget, ...]:
        voters = self.list_voters(step) if self.is_admitted_before(step) else ()
        return tuple(each.target for each in self.chosen.shares if each.member in voters)

    def _get_source(self, step: Step) -> MemberSource | None:
        """Return the member that a step is about, if it is about only one."""
        own = self.chosen.source if step.key == "stage" else None
        return {"source": self.chosen.source, "rehearsal": self.chosen.rehearsal, "first": own}.get(step.place)

    def _get_joining(self, step: Step) -> MemberReplacement | None:
        """Return the member that joins in a step: a new one, or one that is replaced or unblocked for that."""
        if (first := self.chosen.first_member) and step.member and step.member != first.member:
            joiner = first.get_waiting(step.member).joiner.keep_members((*self.list_voters(step), step.member))
            return MemberReplacement(step.member, "", joiner)
        if step.detail and step.detail.joiner:
            return MemberReplacement(step.member, "", step.detail.joiner)
        return self.chosen.replaced if step.place == "member" or step.key == "shut-out" else None

    def _build_node_input(self, step: Step, turn: int, actor: str, node_plan: NodePlan) -> NodeStepInput:
        return NodeStepInput(
            operation=self.operation,
            turn=turn,
            step=step.key,
            actor=actor,
            share=node_plan,
            control=step.roles == "control-plane",
            snapshot=self.snapshot,
            store=self.chosen.store,
            initial_cluster=self.initial_cluster,
            token=self.token,
            bump=self.chosen.bump,
            patience_s=step.patience_s,
            source=self._get_source(step),
            absent=self.chosen.absent if step.key in {"shut-out", "check"} else None,
            replaced=self._get_joining(step),
            size_bytes=self.size_bytes,
            folded_chain=self.chosen.moment.moment.chain if self.chosen.moment else "",
            had_quorum=self.had_quorum,
            silent_ports=self.silent_ports,
            bundle=self.chosen.bundle,
            swaps_data=any((each.verb, each.member) == ("nodes.swap", step.member) for each in self.chosen.steps),
            has_started_etcd=step.verb == "nodes.release" and self._starts_new_data(node_plan),
        )

    def _starts_new_data(self, node_plan: NodePlan) -> bool:
        starts = (each for each in self.chosen.steps if each.verb == "nodes.start" and each.roles != "control-plane")
        has_new_data = self.moves_data or bool(self.chosen.replaced)
        return has_new_data and any(node_plan in self.list_step_nodes(each) for each in starts)

    def _adapt_to_first_member(self, step: Step, task: NodeStepInput) -> NodeStepInput:
        """Only the first start needs closed ports, and begins a history. No member starts beside a starting peer."""
        assert self.chosen.first_member
        share, is_first = task.share, task.share.member == self.chosen.first_member.member
        if step.verb != "nodes.shut_out" and (step.member or not is_first):
            share = replace(share, clients=replace(share.clients, firewall=False))
        return replace(
            task,
            share=replace(share, peers=None) if step.verb == "nodes.start" else share,
            bump=0 if step.member else task.bump,
            silent_ports=() if step.member else task.silent_ports,
            swaps_data=True,
            keeps_source=is_first and bool(self.chosen.source) and step.key in {"bar", "fence"},
            is_waiting=not is_first,
            voters=self._list_voter_targets(step) if self.is_joining(step) else (),
            last_answer=self.last_answer,
        )

    def _build_cluster_input(self, step: Step, turn: int, actor: str) -> ClusterStepInput:
        # A comparison may have to read the whole database. The step has no time for that, so that digests stay.
        reading_s = SLOW_DISK_S_PER_GIB * (self.snapshot.size_bytes >> 30) if step.verb == "nodes.same" else 0.0
        present = (*self.list_voters(step), step.member)
        is_for_all = not self.chosen.first_member or step.verb == "members.read_logs"
        if self.chosen.first_member and step.verb.startswith("kubernetes."):
            present = tuple(each.member for each in self.chosen.shares if each.member not in self.left_out)
        starts = self.list_starts_before(step) if step.verb == "members.verify" else ()
        return ClusterStepInput(
            operation=self.operation,
            turn=turn,
            step=step.key,
            actor=actor,
            cluster=self.chosen.cluster,
            shares=tuple(each for each in self.chosen.shares if is_for_all or each.member in present),
            snapshot=self.snapshot,
            token=self.token,
            bump=self.chosen.bump,
            patience_s=max(step.patience_s, reading_s),
            kubeconfig=self.chosen.kubeconfig,
            api_urls=self.list_api_urls(step),
            mark=self.mark,
            store=self.chosen.store,
            source=self.chosen.source,
            rehearsal=self.chosen.rehearsal,
            replaced=self._get_joining(step) if self.chosen.first_member else self.chosen.replaced,
            member=step.member,
            members=step.detail.serving if step.detail else self.members,
            detail=step.detail or StepDetail(),
            added_members=self.added_members,
            former_hosts=self.former_hosts,
            moment=self.chosen.moment,
            listed_revision=self.listed_revision,
            voters=self._list_voter_targets(step),
            last_answer=self.last_answer,
            log_positions=self.log_positions,
            boots=self.boots,
            saves_keys=self.had_quorum and any(each.key == "list" for each in self.chosen.steps),
            bundle=self.chosen.bundle,
            starts=tuple(task for start in starts for task in self.build_restart_inputs(start, step, turn, actor)),
        )
