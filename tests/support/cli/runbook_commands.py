"""The commands on the pages of steps: what the real deciders run on an in-memory machine.

The example is node a of tests/support/cluster/demo_cluster.py. A section shows its commands in a generated `console`
block, without the optional ones. If nobody could type them, it is one of TYPED_SECTIONS, and has a short `sh` block
that is written by hand. A test compares that block with the commands.
"""

import re
import shlex
import tempfile
import time
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from string import Template

from temporalio.testing import ActivityEnvironment

from activities.adapters.local.audit_files import FileJournals
from activities.restore.first_member import FirstMemberActivities
from activities.restore.node_activities import NodeActivities, build_restored
from quorate.cluster.data_source import IN_PLACE, MemberSource
from quorate.common.converge import ActRun, ActsDone, Heartbeat
from quorate.common.released_strings import reword_step_title
from quorate.engine.approved_plan import FirstMember, Step, WaitingNode
from quorate.engine.plan import Plan
from quorate.engine.step_input import NodeStepInput
from quorate.inventory.machines import EtcdSettings
from quorate.node.data.own_database import OwnDatabase
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.firewall.block_removed import BlockedAddresses
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.ports import RemoteNode
from quorate.remote.command import Command, Node, Ticket
from quorate.remote.disk_sync import list_changed_paths
from quorate.restore import freeze, replace_member
from quorate.restore.first_member import BUILD_STEP, order_steps
from quorate.restore.join_recovery import build_fence
from quorate.restore.runbook import (
    BLOCK_STEP,
    INHERIT_STEP,
    MEMBER_SNAPSHOT_STEPS,
    RESTORE_STEPS,
)
from tests.fakes.machine import FakeHosts, Machine
from tests.support.cluster.demo_cluster import COMPRESSED_SNAPSHOT
from tests.support.demo_plans import (
    JOINING_ETCD,
    TEMPORARY_ETCD,
    plan,
    plan_after_abort,
    plan_from_member,
    plan_without_c,
    replacement_plan,
    snapshot_ref,
)
from tests.support.repository import ROOT
from tests.support.restore.restore_on_fakes import ReadOnlyStore, healthy_machine
from tests.support.services import memory_services
from worker.service.pages import MARKED_SECTION

RUNBOOKS = ROOT / "runbooks"


COMMIT_INDEX = next(number for number, step in enumerate(RESTORE_STEPS) if step.commits)


ADMIT_INDEX = next(number for number, step in enumerate(RESTORE_STEPS) if step.admits)


UNDO_HEADING = f"Undo, before step {COMMIT_INDEX + 1}"


ROLLBACK_HEADING = f"Roll back, before step {ADMIT_INDEX + 1}"


REMOVED_NODE_HEADING = "What Quorate runs on the nodes that stay"


ABORTED_HEADING = "Give the nodes to another restore"


MEMBER_DATA_HEADING = "From a member that does not run"


OPEN_FILE_HEADING = "Prove that the member's database outlives its etcd"


SET_ASIDE_HEADING = "Set the old data aside on the nodes that wait"


LEAVE_OUT_HEADING = "Leave a node out"


VARIANT_PAGES = {
    MEMBER_DATA_HEADING: "restore-from-member",
    REMOVED_NODE_HEADING: "restore-without-node",
    ABORTED_HEADING: "restore-after-abort",
}


TYPED_SECTIONS = {
    ("steps/restore", "2. Restore the snapshot beside the live data"),
    ("steps/restore", "Restore the member's own database beside its data"),
    ("restore-from-member", MEMBER_DATA_HEADING),
    ("steps/replace-member", "8. Let the learner join with an empty directory"),
}


# These commands warm a cache, or prove that a unit which was stopped long before cannot start.
OPTIONAL_COMMAND = re.compile(r"sh -c '(timeout \d+ cat |said=)")


CONSOLE_BLOCK = re.compile(r"^```console\n(.*?)^```$", re.MULTILINE | re.DOTALL)


@dataclass
class RecordingHosts:
    """In-memory hosts, and every command that ran on them as a person would type it."""

    hosts: FakeHosts
    lines: list[str] = field(default_factory=list)
    looked: int = 0

    def survey(self, node: Node, look: Probe) -> NodeState:
        return self.hosts.survey(node, look)

    def at(self, node: Node, look: Probe, ticket: Ticket) -> RemoteNode:
        return RecordingHost(self.hosts.at(node, look, ticket), self)


@dataclass
class RecordingHost:
    host: RemoteNode
    recording_hosts: RecordingHosts

    @property
    def link(self):
        return self.host.link

    def look(self) -> NodeState:
        self.recording_hosts.looked += 1
        return self.host.look()

    def do(self, acts: tuple[Command, ...], tick: Heartbeat) -> ActsDone[NodeState]:
        done = self.host.do(acts, tick)
        for act, ran in zip(acts, done.ran, strict=False):
            self._note(format_typed(act), ran)
        return done

    def send(self, command: Command, chunks: Iterable[bytes], tick: Heartbeat) -> ActRun:
        return self._note(f"{command} < snapshot.db", self.host.send(command, chunks, tick))

    def _note(self, line: str, ran: ActRun) -> ActRun:
        if ran.exit is not None:
            self.recording_hosts.lines.append(line)
        return ran


def format_typed(act: Command) -> str:
    """On one line, with what it reads from standard input in front, and with its sync behind."""
    typed = str(act).replace("\n", "; ")
    if changed := list_changed_paths(act.argv):
        typed += f" && sync -d {shlex.join(changed)}"
    if not act.stdin:
        return typed
    return "".join(("printf '%s\\n' ", " ".join(f"'{line}'" for line in act.stdin.splitlines()), f" | {typed}"))


@dataclass
class StepRunner:
    """A restore of one in-memory node, a step at a time."""

    root: Path
    machine: Machine = field(default_factory=lambda: healthy_machine("a"))
    turn: int = 0
    plan: Plan = field(default_factory=lambda: plan("restore-1"))
    is_committed: bool = False

    def __post_init__(self) -> None:
        journals = FileJournals(self.root, "chain", time.time).at
        self.recording_hosts = RecordingHosts(FakeHosts({"a": self.machine}))
        self.store = ReadOnlyStore({snapshot_ref().key: COMPRESSED_SNAPSHOT})
        self.nodes = NodeActivities(memory_services(journals, hosts=self.recording_hosts, stores=self.store))  # type: ignore[arg-type]

    def run(self, step: Step, verb: str) -> list[str]:
        """The lines that a verb of a step leaves in the notebook; none for a step about the whole cluster."""
        self.turn += 1
        before = len(self.recording_hosts.lines)
        self.is_committed |= step.commits
        if verb == step.verb:
            task = self.plan.build_step_inputs(step, self.turn, "ann")[0]
        else:
            task = self.plan.build_undo_inputs(step, self.turn, "ann", kept=self.is_committed)[0]
        if isinstance(task, NodeStepInput) and task.share.member == "a":
            owner = (
                FirstMemberActivities(self.nodes.services, self.nodes) if verb == "nodes.leave_out" else self.nodes
            )
            ActivityEnvironment().run(getattr(owner, verb.partition(".")[2]), task)
        return self.recording_hosts.lines[before:]

    def undo(self, count: int) -> list[str]:
        """What undoes the first steps after they were done."""
        begun = RESTORE_STEPS[:count]
        for step in begun:
            self.run(step, step.verb)
        return [line for step in plan("restore-1").list_steps_to_undo(begun) for line in self.run(step, step.undo)]


class ExampleRunner(StepRunner):
    """Run the steps with the grace period that etcd has by default, which the pages state."""

    def __post_init__(self) -> None:
        super().__post_init__()
        chosen, grace_s = self.plan.chosen, EtcdSettings.model_fields["grace_s"].default
        shares = tuple(replace(each, etcd=replace(each.etcd, grace_s=grace_s)) for each in chosen.shares)
        self.plan = replace(self.plan, chosen=replace(chosen, shares=shares))


@cache
def make_restore_blocks() -> dict[str, list[str]]:
    """What is typed on node a, by heading; an undo is that of every step before it, from the last to the first."""
    with tempfile.TemporaryDirectory() as root:
        whole = ExampleRunner(Path(root) / "whole")
        by_heading = {step_heading(number): whole.run(step, step.verb) for number, step in enumerate(RESTORE_STEPS)}
        by_heading[MEMBER_DATA_HEADING] = run_member_snapshot(Path(root) / "member")
        by_heading[REMOVED_NODE_HEADING] = run_without_removed_node(Path(root) / "gone")
        by_heading[ABORTED_HEADING] = run_inherit(Path(root) / "aborted")
        by_heading[UNDO_HEADING] = ExampleRunner(Path(root) / "undone").undo(COMMIT_INDEX)
        by_heading[ROLLBACK_HEADING] = ExampleRunner(Path(root) / "rolled-back").undo(ADMIT_INDEX)
        by_heading |= run_first_member(Path(root) / "first") | run_waiting_node(Path(root) / "waiting")
    return {title: lines for title, lines in by_heading.items() if lines}


def plan_one_member_first(first: str) -> Plan:
    """The first member has the data, and the others join it."""
    whole = plan()
    blocked = BlockedAddresses((), (2379, 2380), "etcd.service")
    order = FirstMember(first, tuple(WaitingNode(name, JOINING_ETCD, blocked, ()) for name in "abc" if name != first))
    steps = order_steps(RESTORE_STEPS, order, whole.chosen.shares, is_in_place=True)
    source = MemberSource(first, IN_PLACE, TEMPORARY_ETCD)
    return replace(whole, chosen=replace(whole.chosen, source=source, steps=steps, first_member=order))


def run_first_member(root: Path) -> dict[str, list[str]]:
    """What only the survivor's node runs. An in-memory machine has no pages to read, so the decider is asked."""
    runner = ExampleRunner(root, plan=plan_one_member_first("a"))
    lines = {step.key: runner.run(step, step.verb) for step in map(runner.plan.get_step, ("claim", "bar"))}
    (task,) = runner.plan.build_step_inputs(runner.plan.get_step("stage"), runner.turn, "ann")
    assert isinstance(task, NodeStepInput)
    seen = runner.recording_hosts.survey(task.share.node, task.data_dir.look())
    database = OwnDatabase(task.share.database, task.snapshot.size_bytes, task.data_dir)
    return {
        OPEN_FILE_HEADING: lines["bar"][:1],
        get_step_title(BUILD_STEP): [format_typed(act) for act in database.build_restore(build_restored(task), seen)],
    }


def run_waiting_node(root: Path) -> dict[str, list[str]]:
    """What is typed on a node that joins b, and whose promotion a person skips."""
    runner = ExampleRunner(root, plan=plan_one_member_first("b"))
    keys = ("claim", "bar", "fence-api", "fence", "swap", "join:a", "swap:a", "start:a")
    lines = {step.key: runner.run(step, step.verb) for step in map(runner.plan.get_step, keys)}
    fence = build_fence(runner.plan, runner.plan.get_step("promote:a"), (runner.turn, "ann")).step
    return {
        SET_ASIDE_HEADING: lines["swap"],
        "Put the data in place": lines["swap:a"],
        LEAVE_OUT_HEADING: runner.run(fence, fence.verb),
    }


def run_member_snapshot(root: Path) -> list[str]:
    """What is typed on the node of a member that does not run, for its data to be had; the claim comes first."""
    rehearsal = ExampleRunner(root, plan=plan_from_member())
    rehearsal.machine.units["etcd.service"].state = "inactive"
    rehearsal.run(RESTORE_STEPS[0], RESTORE_STEPS[0].verb)
    return [
        line for step in MEMBER_SNAPSHOT_STEPS if step.place == "source" for line in rehearsal.run(step, step.verb)
    ]


def run_without_removed_node(root: Path) -> list[str]:
    """What blocks the lost node on every node that stays; the claim comes first."""
    rehearsal = ExampleRunner(root, plan=plan_without_c())
    rehearsal.machine.files[NFT_PATH] = ""
    rehearsal.run(RESTORE_STEPS[0], RESTORE_STEPS[0].verb)
    return rehearsal.run(BLOCK_STEP, BLOCK_STEP.verb)


def run_inherit(root: Path) -> list[str]:
    """What is typed where another operation has left its claim."""
    rehearsal = ExampleRunner(root, plan=plan_after_abort())
    rehearsal.machine.claim = ("restore-0", 5, 1)
    return rehearsal.run(INHERIT_STEP, INHERIT_STEP.verb)


def step_heading(number: int) -> str:
    return f"{number + 1}. {get_step_title(RESTORE_STEPS[number])}"


def get_step_title(step: Step) -> str:
    """The title that a plan prints for the step."""
    return reword_step_title(step.title)


def split_sections(page: str, mark: str = "##") -> list[str]:
    """The page, cut before every heading with this mark; joined they are the page again."""
    return re.split(f"^(?={mark} )", page, flags=re.MULTILINE)


def get_title(section: str) -> str:
    return section.partition("\n")[0].lstrip("#").strip()


def list_console_lines(section: str) -> list[str]:
    """The lines that are typed in a section's console blocks."""
    found = "".join(CONSOLE_BLOCK.findall(section))
    return [line.removeprefix("$ ") for line in found.splitlines()]


@cache
def make_page_blocks() -> dict[str, dict[str, list[str]]]:
    """By page. A freeze needs only its record, because "By hand" has the commands of its other steps."""
    with tempfile.TemporaryDirectory() as root:
        frozen = ExampleRunner(Path(root) / "freeze", plan=plan_freeze("freeze-1", freeze.FREEZE_STEPS))
        _claim, record = make_blocks(frozen, freeze.FREEZE_STEPS[:2]).items()
        return {"freeze": dict([record]), "replace-member": make_replacement_blocks(Path(root))}


def make_replacement_blocks(root: Path) -> dict[str, list[str]]:
    """On the node of the member, where another step is, and what undoes those before the removal."""
    found = make_blocks(ExampleRunner(root / "replaced", plan=replacement_plan()), replace_member.REPLACE_STEPS)
    del found["2. Check that a new member can start on the node"]  # its trial is optional, and leaves nothing behind
    undone = ExampleRunner(root / "not-replaced", plan=replacement_plan())
    begun = replace_member.REPLACE_STEPS[: [step.commits for step in replace_member.REPLACE_STEPS].index(True)]
    for step in begun:
        undone.run(step, step.verb)
    lines = [line for step in undone.plan.list_steps_to_undo(begun) for line in undone.run(step, step.undo)]
    return {**found, f"Undo, before step {len(begun) + 1}": lines}


def plan_freeze(operation: str, steps: tuple[Step, ...]) -> Plan:
    whole = plan(operation)
    shares = tuple(freeze.prepare_freeze(operation, share, {}) for share in whole.chosen.shares)
    return replace(whole, chosen=replace(whole.chosen, steps=steps, shares=shares))


def make_blocks(rehearsal: StepRunner, steps: tuple[Step, ...]) -> dict[str, list[str]]:
    lines = {f"{n}. {get_step_title(step)}": rehearsal.run(step, step.verb) for n, step in enumerate(steps, 1)}
    return {heading: each for heading, each in lines.items() if each}


def make_exact_blocks() -> dict[str, dict[str, list[str]]]:
    """By name of a page, then by heading: the commands that Quorate runs there."""
    blocks = {f"steps/{name}": lines for name, lines in make_page_blocks().items()}
    for heading, lines in make_restore_blocks().items():
        blocks.setdefault(VARIANT_PAGES.get(heading, "steps/restore"), {})[heading] = lines
    return blocks


def make_console_blocks() -> dict[str, dict[str, list[str]]]:
    """By name of a page, then by heading: the commands that its `console` blocks show."""
    return {
        name: {
            heading: [line for line in lines if not OPTIONAL_COMMAND.match(line)]
            for heading, lines in blocks.items()
            if (name, heading) not in TYPED_SECTIONS
        }
        for name, blocks in make_exact_blocks().items()
    }


def list_typed_lines(section: str) -> list[str]:
    """List the commands of a section's `sh` blocks, each on one line, with the values of its variables."""
    text = "".join(re.findall(r"^```sh\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)).replace("\\\n", " ")
    variables = dict(re.findall(r"^([A-Z]+)=(\S+)$", text, re.MULTILINE))
    lines = Template(text).safe_substitute(variables).splitlines()
    return [" ".join(shlex.split(line, comments=True)) for line in lines]


def rewrite_page(page: str, lines: dict[str, list[str]], mark: str = "##") -> str:
    """The same page with its console blocks made anew; a section that needs one and has none gets it at its end."""
    return "".join(rewrite_section(each, lines.get(get_title(each), [])) for each in split_sections(page, mark))


def rewrite_file(text: str, name: str, lines: dict[str, list[str]]) -> str:
    """The same file, in which the section that is marked as this page has its console blocks made anew."""
    return MARKED_SECTION.sub(
        lambda found: rewrite_page(found[0], lines, "###") if found[2] == name else found[0], text
    )


def rewrite_section(section: str, lines: list[str]) -> str:
    block = "".join(("```console\n", *(f"$ {line}\n" for line in lines), "```"))
    if not CONSOLE_BLOCK.search(section):
        return f"{section.rstrip()}\n\n{block}\n\n" if lines else section
    return CONSOLE_BLOCK.sub(lambda _: block, section, count=1) if lines else CONSOLE_BLOCK.sub("", section)
