"""What a row of the table of runbooks consists of: its abilities, endings and phases."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, StrEnum, auto
from typing import Any, Protocol

FULL_OUTCOME = "full"  # of a maintenance
INCOMPLETE = "incomplete"  # of an undelete or a revert

NAME_ARGUMENT = ""  # in place of a flag: an argument after the cluster
SOURCE_FLAGS = ("--snapshot", "--at", "--revision", "--from-member", "--from-kept")
SCOPE_FLAGS = ("--namespace", "--prefix", "--cluster-scoped")


class Outcome(StrEnum):
    """Outcomes that the engine itself knows. The success of each other runbook is in its row."""

    RESTORED = "restored"
    REFUSED = "refused"
    UNDONE = "undone"
    HELD = "held"


class DrillVerdict(StrEnum):
    """How a drill ends; stopped: a stop condition or a person ended it early."""

    PASSED = "passed"
    FINDINGS = "passed-with-findings"
    FAILED = "failed"
    STOPPED = "stopped"


class RunbookResult(Protocol):
    """What the results of all runbooks have in common."""

    @property
    def operation(self) -> str: ...

    @property
    def outcome(self) -> str: ...


class Judgement(StrEnum):
    """The overall result for the reader; the operation's own outcome is shown beside it."""

    PASSED = "PASSED"
    FINDINGS = "PASSED WITH FINDINGS"
    FAILED = "FAILED"
    STOPPED = "STOPPED"
    NOTHING = "NOTHING WAS CHANGED"
    OPEN = "NOT FINISHED"


@dataclass(frozen=True, slots=True)
class Ending:
    """One way in which a runbook ends: the word in results, records and metrics, and what it means."""

    outcome: str
    exit_code: int
    judgement: Judgement
    sentence: str


# The endings of every runbook that changes nodes, beside its success.
PLANNED_ENDINGS = (
    Ending(Outcome.REFUSED, 4, Judgement.NOTHING, "It was refused before anything was changed."),
    Ending(Outcome.UNDONE, 9, Judgement.FAILED, "It did not succeed, and everything was undone."),
    Ending(
        Outcome.HELD,
        10,
        Judgement.FAILED,
        "It stopped halfway. Nodes stay barred and claimed, so that no other operation begins there.",
    ),
)
CLUSTER_SCOPE = "an operation on the cluster itself, not a drill"
FAILED_ENDING = Ending("failed", 10, Judgement.FAILED, "It failed and has no usable result.")


def list_planned_endings(success: str, sentence: str) -> tuple[Ending, ...]:
    """List the endings of a runbook that changes nodes, and has one way to succeed."""
    return (Ending(success, 0, Judgement.PASSED, sentence), *PLANNED_ENDINGS)


@dataclass(frozen=True, slots=True)
class Phase:
    """Steps that follow each other and have one aim."""

    name: str
    summary: str
    openers: str = ""  # patterns of keys: the first step that matches one begins the phase
    keys: tuple[str, ...] = ()  # of its steps in one plan


class Lock(StrEnum):
    """Operations of one cluster with the same lock exclude each other.

    An operation's workflow id consists of its cluster and its lock. Temporal refuses a second open workflow with the
    same id, and the command then ends as `busy`. The claims on the nodes (`quorate/remote/guard.py`) also keep out an
    operation that another Temporal server runs.
    """

    NODES = "op"
    BACKUP = "backup"
    VERIFY = "verify"
    PRUNE = "prune"
    PROVE = "prove"
    DRILL = "drill"


class Access(Enum):
    """How a runbook has to reach a cluster."""

    SSH = auto()
    EACH_MEMBER = auto()  # through the API of etcd, at an own address of each member
    ANY_MEMBER = auto()  # through the API of etcd; that is enough for plain keys


class Survey(Enum):
    """What is collected for a planner. `activities/planning.py` has the code for each."""

    NOTHING = auto()
    CLUSTER = auto()  # the usual survey of nodes, members and store; each of the following adds something to it
    SOURCES = auto()  # the data that can be restored
    SERVERS = auto()  # the hashes of the members, and what a server needs to join
    HASHES = auto()
    BUNDLE = auto()  # the files of a node in a backup
    FREEZE_NOTES = auto()
    LEFTOVERS = auto()
    CERTIFICATES = auto()
    AUTHORITY = auto()  # the certificates, and other clusters that trust their authority
    NEW_NODES = auto()
    ADDRESSES = auto()
    PROGRAMS = auto()
    FLAGS = auto()
    DELETED_DATA = auto()


# Every command builds this class and the next, also `--help`. Each generated method of so many fields delays it.
@dataclass(frozen=True, kw_only=True, eq=False, repr=False)
class Abilities:
    """What a runbook does. Conditions ask these fields, and never test its name."""

    # How it runs.
    lock: Lock = Lock.NODES
    access: Access = Access.SSH
    distributions: tuple[str, ...] = ()  # on which Quorate runs it, of those that start and stop etcd themselves
    is_rolling: bool = False  # it works on one member after another, and its steps may take backups
    takes_backup: bool = False  # its request has the settings of a backup
    waits_for_look: bool = False  # it is not urgent, so its steps wait for the look at what works before them
    serves: bool = False  # the cluster serves all along, so scheduled backups go on while it is held
    lets_schedules_run: bool = False  # it claims the nodes, but changes nothing that a backup reads
    cancellable: bool = True  # a cancel is followed by an undo or by a clean-up
    is_for_outage: bool = False  # it is meant for a cluster that has failed, so a refusal leads to `inspect`

    # What it changes in a cluster.
    restores_cluster: bool = False  # every member gets restored data, so writes may be lost
    replaces_member: bool = False  # one member leaves, and joins again without its data
    changes_members: bool = False  # who is a member, or its address; the inventory changes with it
    adds_members: bool = False  # a member that was removed before may be back afterwards
    replaces_all_members: bool = False  # all present members leave, unless a person names some
    restores_files: bool = False  # of one node, from a bundle
    stops_cluster: bool = False  # and keeps it stopped
    starts_cluster: bool = False  # one that was kept stopped
    frees_space: bool = False
    renews_certificates: bool = False  # with the same authority
    restores_deleted: bool = False  # objects or keys
    restores_versions: bool = False  # of objects or keys that exist

    # What it does without a plan.
    stores_backup: bool = False
    verifies_backups: bool = False  # in the store
    proves_backup: bool = False  # by a restore in the sandbox
    runs_scenario: bool = False  # it causes faults, and starts other operations
    is_routine: bool = False  # a backup schedule starts it; its failures form incidents, and its records expire
    is_frequent: bool = False  # it may run every hour, so lists hide it; alerts compare its outcomes
    runs_for_each_store: bool = False

    @property
    def changes_nodes(self) -> bool:
        return self.lock is Lock.NODES

    @property
    def moves_backups(self) -> bool:
        """Whether its steps read or write whole backups. They have a queue of their own."""
        return self.lock not in {Lock.NODES, Lock.DRILL}

    @property
    def rebuilds_members(self) -> bool:
        """Whether members get new data, and keep their old data beside it."""
        return self.restores_cluster or self.replaces_member

    @property
    def resizes_cluster(self) -> bool:
        """Whether the members follow the inventory, so that new nodes join and others leave."""
        return self.adds_members and self.changes_members

    @property
    def recovers_cluster(self) -> bool:
        """Whether it may bring back a lost cluster. Its record has the recovery times and the objectives."""
        return self.restores_cluster or self.runs_scenario

    @property
    def tests_recovery(self) -> bool:
        """Whether its report is evidence that a recovery works."""
        return self.recovers_cluster or self.proves_backup


@dataclass(frozen=True, kw_only=True, eq=False, repr=False)
class Runbook(Abilities):
    """One row of `quorate/runbooks/table.py`: everything that is said about a runbook outside its own steps.

    The row names its code as `MODULE:NAME`, so that a command loads only the code that it uses.
    """

    name: str  # workflow type, first part of operation ids, value of the metric label `kind`
    procedure: str  # its `Procedure`, with the steps, the gates and the planner
    options: str = "Options"  # its class in `quorate/engine/options.py`
    survey: Survey = Survey.CLUSTER
    early_gates: str = ""  # the function that asks its gates before a finding advises it

    title: str  # in reports, before "of CLUSTER"
    headline: str = ""  # of its plan; `format_title` has the values
    question: str = ""  # asked before the cluster's name; default: the runbook's name
    noun: str = ""  # in a sentence, where its name would be hard to read
    scope: str = CLUSTER_SCOPE  # in reports
    cancel_effect: str = ""  # of a runbook without a plan; `describe_cancel` has that of the others
    phases: tuple[Phase, ...] | Callable[[Sequence[str]], Sequence[Phase]] = ()  # a function gets the keys of steps
    endings: tuple[Ending, ...]  # the success first
    fields: tuple[str, ...]  # of the JSON output, beside `operation` and `outcome`; always present

    console_flags: tuple[str, ...] | None = None  # with which the console can plan it; None if it cannot
    needed_flag: str = ""  # without it, the console's planner would search the whole change log and every backup

    @property
    def subject(self) -> str:
        """The folder of its procedure, such as `rolling`."""
        return self.procedure.split(".")[1]

    @property
    def success(self) -> str:
        return self.endings[0].outcome

    @property
    def json_fields(self) -> tuple[str, ...]:
        return ("operation", "outcome", *self.fields)

    def build_empty_result(self) -> dict[str, Any]:
        """Return the JSON fields without values, for a command that fails before there is a result."""
        lists = ["steps"] if "steps" in self.fields else []
        if self.changes_nodes:
            lists += ["worse", "starting", "not_compared"]
        return dict.fromkeys(self.json_fields) | {name: [] for name in lists}

    def get_ending(self, outcome: str) -> Ending:
        """Return the ending with this outcome; an unknown one of a later version counts as failed."""
        return next((each for each in self.endings if each.outcome == outcome), FAILED_ENDING)
