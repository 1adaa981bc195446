"""The standard fields, and the objects that the answers of several subjects share."""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from quorate.common.advice import Advice
from worker.service.answer import ABSENT, Answer, ErrorAnswer, to_json_value

if TYPE_CHECKING:
    from quorate.continuous.changes import Moment
    from quorate.diagnosis.finding import Finding, Remedy


class CommonFields(Answer, heading="Fields of every command"):
    """A command has those of these fields that apply to it.

    `operation` and `snapshot` can be null if there is none, as after `--dry-run`. A row in the section of a command
    takes precedence.
    """

    operation: str
    """The id under which the operation or command is recorded: its kind and a ULID, such as `backup-01M8K0T0…`.
    `watch`, `operations show`, `audit` and `report` take it as their argument."""
    snapshot: str
    """The id of the backup, as `CLUSTER/TIME-REVISION`."""
    outcome: str | None
    """One word that says how the command ended. Each command lists its words below."""
    findings: Sequence[str]
    """One sentence for each thing that is wrong, with its evidence."""
    notes: Sequence[str]
    """One sentence for each thing that is worth knowing but harmless."""
    next: str
    """The command to run next."""
    error: ErrorAnswer | None
    """The reason why the command failed. It is null or missing after a success."""


class StandardFields(Answer, heading="Standard fields"):
    """These fields have the same meaning in many objects.

    The sections below name them and the fields of every command as "standard fields", without a row.
    """

    cluster: str
    """The name of the cluster in the inventory."""
    node: str
    """The name of the node."""
    host: str
    """The address of the node for SSH."""
    known_hosts: str
    """The file that holds the pinned host keys."""
    schedule: str
    """The id of the schedule, such as `quorate/prod/backup`."""
    scenario: str
    """The name of the scenario."""
    kind: str
    """The kind of operation, such as `backup` or `restore`."""
    where: str
    """The place from which the records were read."""
    duration_s: float
    """The time that the operation took."""
    created_at: str
    """The time at which the backup was taken."""
    revision: int
    """The revision of etcd that the backup contains."""
    size_bytes: int
    """The size of the snapshot as etcd sent it."""
    sha256: str
    """The SHA-256 of the snapshot as etcd sent it."""
    stored_bytes: int
    """The size of the snapshot in the store, after compression and encryption."""
    author: str
    """Who has made the change: `person`, `quorate` or `controller`."""


class MomentAnswer(Answer, heading="A moment"):
    revision: int
    """The revision of etcd."""
    backup: str
    """The backup from which the changes lead to this revision."""
    chain: str
    """The chain of the change log. It may be empty if the moment is the backup itself."""
    chain_hash: str
    """The hash of all changes of the chain up to this revision. It may be empty in the same case."""
    not_before: datetime
    """The revision was written after this time, by the daemon's clock."""
    not_after: datetime
    """The revision was written before this time."""


def build_moment_answer(moment: Moment | None) -> MomentAnswer | None:
    if moment is None:
        return None
    not_before, not_after = (datetime.fromtimestamp(each, UTC) for each in (moment.not_before, moment.not_after))
    return MomentAnswer.build_from(moment, not_before=not_before, not_after=not_after)


class WayAnswer(Answer, heading="A way to recover"):
    id: str
    """A fixed name for the way, such as `backup` or `thaw`."""
    what: str
    """What this way does."""
    loses: str
    """What is lost if you choose it."""
    command: Advice
    """The command with which it begins."""
    member: str = ABSENT
    """The member that it concerns, if any. A plan leaves this field out."""


class RemedyAnswer(Answer):
    fault: str
    """The kind of fault that the remedy repairs."""
    member: str
    """The member that has the fault."""
    runbook: str
    """The kind of operation that repairs it."""
    mode: str
    """Whether the daemon only proposes the remedy (`propose`) or starts it (`act`)."""
    command: Advice
    """The command that shows the whole plan and asks for your confirmation."""
    steps: Sequence[str]
    """The steps of that plan."""
    earliest_at: str | None
    """The time from which the daemon may start the remedy. It is null if no daemon has seen the fault."""
    waits_for: str
    """The guards or gates that kept the daemon from starting it at its last look."""


class FindingAnswer(Answer, heading="A finding"):
    """`quorate`, `quorate inspect` and `quorate schedule ls` report each finding as an object."""

    id: str
    """A fixed name, such as `no-backup`. `quorate page ID` explains it."""
    level: str
    """The severity: `FAIL`, `WARN`, or `NOTE` for advice."""
    message: str
    """One sentence that says what is wrong."""
    evidence: str
    """What Quorate has seen that proves it."""
    next: Advice | str
    ways: Sequence[WayAnswer]
    """The [ways to recover](#a-way-to-recover), with the smallest loss first."""
    remedy: RemedyAnswer | None
    """The [remedy](docs/operate/remedies.md) that the daemon proposes or starts for this finding."""


def build_finding_answer(finding: Finding) -> FindingAnswer:
    return FindingAnswer.build_from(
        finding,
        next=finding.advice,
        ways=[WayAnswer.build_from(way, command=way.advice, member=way.member) for way in finding.ways],
        remedy=build_remedy_answer(finding.remedy) if finding.remedy else None,
    )


def build_remedy_answer(remedy: Remedy) -> RemedyAnswer:
    earliest_at = to_json_value(remedy.earliest_at)
    return RemedyAnswer.build_from(remedy, fault=remedy.fault.value, command=remedy.advice, earliest_at=earliest_at)
