"""The drill policy says whether a cluster may be drilled, how often it must be, and which checks judge a drill."""

from typing import Annotated, Literal, Self, get_args
from urllib.parse import urlsplit

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from quorate.inventory.backup_policy import Schedule
from quorate.inventory.fields import AbsolutePath, Duration, Period, Reference, ResourceName, StrictModel, is_unset

SteadyCheck = Literal["quorum", "every-member", "no-alarms", "same-data", "every-apiserver"]
FaultExpectation = Literal["another-leader", "majority-serves", "minority-refuses"]
ProofCheck = Literal[
    "write-gap", "read-gap", "nothing-lost", "backup-proved", "restored", "replaced", "laid", "rto", "rpo"
]
BUILT_IN_CHECKS = frozenset(name for kind in (SteadyCheck, FaultExpectation, ProofCheck) for name in get_args(kind))


def check_own_name(name: str) -> str:
    if name in BUILT_IN_CHECKS:
        raise ValueError("expected another name than that of a built-in check")
    return name


def check_page_url(url: str) -> str:
    try:
        parts = urlsplit(url)
        is_valid = (
            parts.scheme in {"http", "https"} and parts.hostname and parts.port != 0 and "@" not in parts.netloc
        )
    except ValueError:  # its message quotes the port, which may be a password
        is_valid = False
    if not is_valid or not url.isprintable() or " " in url:
        raise ValueError("expected http(s)://host/path, without a space or a password; secrets belong in headers")
    return url


def is_off(value: object) -> bool:
    """Tell whether a later field is left out of payloads, as `is_unset` does for a switch or a mapping."""
    return not value


OwnCheckName = Annotated[ResourceName, AfterValidator(check_own_name)]
HeaderName = Annotated[str, Field(pattern=r"^[A-Za-z0-9_-]{1,100}$")]


class OwnCheck(StrictModel):
    """A check of your own application: a request or a command."""

    http: Annotated[str, AfterValidator(check_page_url)] | None = None
    """The daemon sends a GET request to this URL. It follows no redirect."""
    status: int = Field(default=200, ge=200, le=599)
    """The request passes if its answer has this status."""
    headers: dict[HeaderName, Reference] = Field(default={})
    """The request has these headers. Each value is a reference, such as `env:SHOP_TOKEN`."""
    ca: Reference | None = None
    """It holds the authorities that the request trusts, in place of those of the system."""
    command: Annotated[tuple[Annotated[str, Field(pattern=r"^[^\x00]*$")], ...], Field(max_length=100)] = ()
    """The daemon [runs this program](runbooks/drill.md#how-a-command-runs) with its arguments. It passes with exit
    code 0, and it can read Quorate's keys and every Secret."""
    report_output: bool = False
    """With `true`, the end of the command's output enters the record and the report. Otherwise it is discarded."""
    timeout: Duration = Field(default=10.0, gt=0, le=3600)
    """A try that takes longer has failed."""
    every: Duration = Field(default=1.0, ge=0.1, le=60)
    """The drill pauses for this time between two tries, and after a failure for at most 1 s."""

    @model_validator(mode="after")
    def check_kind(self) -> Self:
        if bool(self.http) == bool(self.command):
            raise ValueError("expected either http or command")
        if self.command and (self.headers or self.ca or self.status != 200):
            raise ValueError("expected status, headers and ca only with http")
        if self.http and self.report_output:
            raise ValueError("expected report_output only with command")
        return self


class CheckGap(StrictModel):
    """A check, and how long it may fail."""

    check: ResourceName
    """It is the name of the check."""
    at_most: Duration | None = Field(default=None, ge=0)
    """During a fault, the check may fail for so long in a row. The default is
    [the gap that the scenario allows](runbooks/drill.md#your-own-checks)."""


def expand_check_name(value: object) -> object:
    return value if isinstance(value, dict | CheckGap) else {"check": value}


class DrillPolicy(StrictModel):
    """The interval, the schedule and the added checks of one drill scenario."""

    within: Annotated[Period, Field(gt=0)] | None = None
    """If the last drill that passed is older than this, a new one is due. Without it, none is ever due."""
    schedule: Schedule | None = None
    """It says when the daemon runs the drill by itself. It has the fields of
    [`backup.schedule`](docs/reference/configuration.md#clustersnamebackupschedule), and needs `cron` or `every`."""
    in_production: bool = Field(default=False, exclude_if=is_off)
    """With `true`, the schedule may cause the faults of this scenario on a production cluster."""
    file: AbsolutePath | None = None
    """It is the path of your own scenario, which has this name. Without it, Quorate uses its built-in scenario."""
    checks: tuple[Annotated[CheckGap, BeforeValidator(expand_check_name, str | CheckGap)], ...] = Field(
        default=(), exclude_if=is_unset
    )
    """It adds [checks of your own](runbooks/drill.md#your-own-checks) to the scenario; a name alone is enough."""

    @model_validator(mode="after")
    def check_schedule(self) -> Self:
        if self.schedule and not (self.schedule.cron or self.schedule.every):
            raise ValueError("expected cron or every in schedule")
        return self


def expand_drill_age(value: object) -> object:
    """Expand a bare duration to the maximum age of the last drill."""
    return value if isinstance(value, dict | DrillPolicy) or value is None else {"within": value}


class Drills(StrictModel):
    """The drills that a cluster permits and requires."""

    allowed: bool = False
    """With `true`, a drill may cause faults in this cluster."""
    extra_faults: tuple[Literal["reboot"], ...] = Field(default=(), exclude_if=is_unset)
    """`allowed` does not cover the fault `reboot`. A drill may cause it only if it is also listed here."""
    kit: AbsolutePath | None = Field(default=None, exclude_if=is_unset)
    """It is the path of the offline kit that the drill
    [`site-loss`](runbooks/drill.md#the-drill-site-loss) uses, on
    the daemon's machine."""
    checks: dict[OwnCheckName, OwnCheck] = Field(default={}, exclude_if=is_off)
    """It defines [checks of your own](runbooks/drill.md#your-own-checks), by the names that scenarios use."""
    scenarios: dict[ResourceName, Annotated[DrillPolicy, BeforeValidator(expand_drill_age)]] = Field(default={})
    """It says for each scenario, by its name, how often you have to run it."""

    @model_validator(mode="after")
    def check_added_checks(self) -> Self:
        for scenario, policy in self.scenarios.items():
            if unknown := [each.check for each in policy.checks if each.check not in self.checks]:
                raise ValueError(f"expected {', '.join(unknown)} under checks, because {scenario} names it")
        return self

    def get_policy(self, scenario: str) -> DrillPolicy:
        return self.scenarios.get(scenario) or DrillPolicy()


NO_DRILLS = Drills()


def expand_drills_allowed(value: object) -> object:
    """Expand the word `allowed` to a mapping."""
    return {"allowed": True} if value == "allowed" else value
