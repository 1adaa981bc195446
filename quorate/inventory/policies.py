"""Policies of a cluster: what the daemon mends and maintains, the objectives, and who owns and approves."""

from datetime import UTC, datetime
from enum import StrEnum
from typing import Annotated, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from quorate.common.ssh_signatures import Signer, parse_public_key
from quorate.inventory.backup_policy import Schedule
from quorate.inventory.fields import Period, StrictModel, list_repeated

# Which faults the daemon mends by itself, and for which it proposes a command.


class FaultKind(StrEnum):
    PROCESS_FAILED = "process_failed"
    NOSPACE = "nospace"
    FRAGMENTED = "fragmented"
    CERTIFICATE = "certificate"
    LEARNER = "learner"
    DATA_LOST = "data_lost"
    MACHINE_GONE = "machine_gone"


def read_off(value: object) -> object:
    """YAML reads the word `off` as false."""
    return "off" if value is False else value


def expand_mode(value: object) -> object:
    return {"default": value} if isinstance(value, str | bool) else value


RemedyMode = Annotated[Literal["off", "propose", "act"], BeforeValidator(read_off)]
CLOCK_TIME = "([01][0-9]|2[0-3]):[0-5][0-9]"


class Remedies(StrictModel):
    """The mode of the daemon for each kind of fault."""

    default: RemedyMode = "propose"
    """This mode applies to each fault that you do not name."""
    process_failed: RemedyMode | None = None
    """It is the mode for an etcd process that has failed while its data is intact."""
    nospace: RemedyMode | None = None
    """It is the mode for the alarm NOSPACE."""
    fragmented: RemedyMode | None = None
    """It is the mode for a database file of which half is unused."""
    certificate: RemedyMode | None = None
    """It is the mode for a member's certificate that expires within 30 days."""
    learner: RemedyMode | None = None
    """It is the mode for a learner that no operation is adding."""
    data_lost: RemedyMode | None = None
    """It is the mode for a member whose data is damaged or gone. The daemon acts only if you write `act` here;
    `default: act` is not enough."""
    machine_gone: Annotated[Literal["off", "propose"], BeforeValidator(read_off)] | None = None
    """It is the mode for a member whose machine does not answer. The daemon never acts on this fault."""
    window: str | None = Field(
        default=None, pattern=f"^{CLOCK_TIME}-{CLOCK_TIME}$", description="times in UTC, such as 02:00-05:00"
    )
    """The daemon repairs `fragmented` only in this time of the day, such as `02:00-05:00`, in UTC. Without a window,
    it never does."""

    def get_mode(self, fault: FaultKind) -> str:
        cautious = self.default == "act" and fault in {FaultKind.DATA_LOST, FaultKind.MACHINE_GONE}
        return str(getattr(self, fault) or ("propose" if cautious else self.default))

    def is_in_window(self, now: datetime) -> bool:
        """Tell whether fragmented members may be maintained now; never without a window."""
        begins, _, ends = (self.window or "").partition("-")
        at = f"{now.astimezone(UTC):%H:%M}"
        return begins <= at < ends if begins <= ends else at >= begins or at < ends


# When the daemon maintains a cluster by itself.


class Maintenance(StrictModel):
    """When the daemon runs `quorate maintain` by itself. The schedule is the approval of what it then does."""

    schedule: Schedule
    """It says when the daemon runs `quorate maintain`. It has the fields of
    [`backup.schedule`](docs/reference/configuration.md#clustersnamebackupschedule), and needs `cron` or `every`."""

    @model_validator(mode="after")
    def check_schedule(self) -> Self:
        if not self.schedule.longest_s:
            raise ValueError("expected cron or every in schedule")
        if self.schedule.jitter >= self.schedule.longest_s:
            raise ValueError(f"expected schedule.jitter below the interval, which is {self.schedule.longest_s:.0f}s")
        return self


# Objectives for a recovery, owners of findings, and approvers.


class Objectives(StrictModel):
    """The recovery time and the loss of data that are acceptable."""

    rto: Period
    """A recovery may take at most this long. Drills and reports compare with it."""
    rpo: Period
    """A recovery may lose the writes of at most this much time."""
    restore_proof: Period | None = None
    """If the last proof in the sandbox is older than this, `quorate` shows a finding."""


class Assigned(StrictModel):
    """The responsibility for the findings in reports."""

    owner: str = Field(min_length=1, max_length=64)
    """Reports name this person or team as responsible for their findings."""
    within: Period | None = None
    """Reports give the owner this much time to close a finding."""


def expand_approver(value: object) -> object:
    """Expand a bare name to an approver without a key, who needs no signature."""
    return {"name": value} if isinstance(value, str) else value


def unquote_count(value: object) -> object:
    """Read `"2"` as 2. Pydantic does that for every other count, but not for a choice of numbers."""
    return int(value) if isinstance(value, str) and value.strip().isdecimal() else value


class Approver(StrictModel):
    name: str = Field(min_length=1, max_length=64)
    """It is the name of the person. To give one person several keys, repeat the name."""
    ssh_key: Annotated[str, AfterValidator(parse_public_key)] | None = None
    """It is the person's public SSH key. With it, the person has to sign each approval."""


class Approval(StrictModel):
    """The people who must approve a change."""

    people: Annotated[Literal[1, 2], BeforeValidator(unquote_count)] = 1
    """With 2, [a second person](docs/operate/approvals.md) must approve each operation that changes nodes."""
    approvers: tuple[
        Annotated[Approver, BeforeValidator(expand_approver, json_schema_input_type=str | Approver)], ...
    ] = ()
    """It lists the people who may approve."""
    expires: Period = 1800.0
    """An operation waits this long for its approval. Then it ends without a change."""

    @model_validator(mode="after")
    def check_keys(self) -> Self:
        keys = [each.ssh_key for each in self.approvers if each.ssh_key]
        if keys and (without := [each.name for each in self.approvers if not each.ssh_key]):
            raise ValueError(f"expected an ssh_key for every approver or for none; missing for {', '.join(without)}")
        repeated = set(list_repeated(keys))
        if twice := sorted({each.name for each in self.approvers if each.ssh_key in repeated}):
            raise ValueError(f"two approvers have the same key: {', '.join(twice)}")
        return self

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(each.name for each in self.approvers))

    @property
    def signers(self) -> tuple[Signer, ...]:
        return tuple(Signer(each.name, each.ssh_key) for each in self.approvers if each.ssh_key)
