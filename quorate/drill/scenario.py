"""The scenario file of a drill: the faults to cause, and the conditions before, during and after them."""

import hashlib
import re
from collections.abc import Iterator
from typing import Annotated, Any, Literal, Self, get_args

from pydantic import AfterValidator, BeforeValidator, Field, ValidationError, model_serializer, model_validator

from quorate.engine.recovery_times import ProbeSurface
from quorate.inventory.drill_policy import (
    BUILT_IN_CHECKS,
    CheckGap,
    FaultExpectation,
    ProofCheck,
    SteadyCheck,
    expand_check_name,
)
from quorate.inventory.fields import RESOURCE_NAME, Duration, MemberName, ResourceName, StrictModel, is_unset
from quorate.inventory.mistakes import list_field_mistakes, raise_mistakes, read_mapping
from quorate.runbooks.row import Abilities
from quorate.runbooks.table import NODE_COMMANDS, get_abilities

FaultKind = Literal["stop", "kill", "cut", "wipe", "lose-api", "reboot"]
StageRunbook = Literal["prove", "prove-site", "backup", "restore", "replace-member", "lay"]
BOUNDED_CHECKS = ("write-gap", "read-gap")
SANDBOX_RUNBOOKS = ("prove", "prove-site")


def check_place(name: str, fitting: tuple[str, ...]) -> str:
    """Refuse a built-in check that belongs in another field. Any other name is that of a check in the inventory."""
    if name not in fitting and (name in BUILT_IN_CHECKS or not re.fullmatch(RESOURCE_NAME, name)):
        raise ValueError(f"must be {', '.join(fitting)}{' or ' * bool(fitting)}the name of a check in the inventory")
    return name


SteadyName = Annotated[str, AfterValidator(lambda name: check_place(name, get_args(SteadyCheck)))]
ProofName = Annotated[str, AfterValidator(lambda name: check_place(name, get_args(ProofCheck)))]


class Fault(StrictModel):
    """One fault."""

    kind: FaultKind
    """`stop` ends etcd in order, and `kill` ends it at once. `cut` blocks the traffic between the member and its
    peers. `wipe` kills etcd and hides its data. `lose-api` kills all API servers, and hides files on one node.
    `reboot` restarts the member's machine, and has to be in `drills.extra_faults` of the inventory."""
    at: MemberName
    """It is `leader`, `follower`, `majority`, or the name of a member. Quorate chooses the members when the fault
    begins. `lose-api` and `reboot` take only one member."""


class Mistake(StrictModel):
    """A deletion by mistake."""

    prefix: str = Field(min_length=1, max_length=200)
    """The drill takes a backup, and then deletes all keys that begin with this text."""
    writes: int = Field(default=0, ge=0, le=10_000)
    """The drill first writes so many keys of its own below the prefix."""


class Expectation(CheckGap):
    """A check during a stage."""

    @model_validator(mode="after")
    def check_name(self) -> Self:
        check_place(self.check, get_args(FaultExpectation))
        if self.check in BUILT_IN_CHECKS and self.at_most is not None:
            raise ValueError("expected at_most only with a check of the inventory")
        return self

    @model_serializer
    def write_short_form(self) -> str | dict[str, Any]:
        """Write a bare name as a text, as the plan of a dry run has it."""
        return self.check if self.at_most is None else {"check": self.check, "at_most": self.at_most}


class Stage(StrictModel):
    """A fault, an operation, or both. The cluster has to become steady again afterwards."""

    title: str = Field(min_length=1, max_length=120)
    """It says what happens in the stage."""
    fault: Fault | None = None
    """The fault lasts for `hold`, or until the operation in `run` ends."""
    hold: Duration = Field(default=10.0, gt=0, le=3600)
    """A fault without `run` is observed for this time."""
    mistake: Mistake | None = None
    """The drill deletes keys. It needs `run: restore`, and no fault."""
    spoil: Literal["newest"] | None = None
    """The drill stores a damaged copy of the newest backup, which `run: prove` has to refuse. Then it proves the
    sound backup, and removes the copy."""
    run: StageRunbook | None = None
    """The drill runs this operation. `prove-site` proves from the offline kit and the store that new machines could
    serve the newest backup. `lay` goes with the fault `lose-api`."""
    store: Literal["first", "second", "away"] = "first"
    """With `second`, a restore reads the first store in `backup.copies`. With `away`, a backup gets an unreachable
    address for the first store."""
    at: Literal["latest"] | None = Field(default=None, exclude_if=is_unset)
    """On a cluster with continuous backup, a restore or a proof takes the newest moment. Without this field, it takes
    the newest backup."""
    expect: tuple[Annotated[Expectation, BeforeValidator(expand_check_name, str | Expectation)], ...] = ()
    """These checks apply during the stage; a name alone is enough. The built-in ones are `another-leader`,
    `majority-serves` and `minority-refuses`, and need a fault without `run`. With `run: prove` or `prove-site`, a
    check of the inventory reads the data in the sandbox."""

    @property
    def abilities(self) -> Abilities:
        """What the operation in `run` does."""
        return get_abilities(self.run or "")

    @property
    def runs_plan(self) -> bool:
        """Whether it runs an operation that changes nodes, which is planned and approved as usual."""
        return self.run in NODE_COMMANDS

    @property
    def has_fault(self) -> bool:
        return bool(self.fault or self.mistake)

    @property
    def uses_sandbox(self) -> bool:
        return self.run in SANDBOX_RUNBOOKS

    @property
    def built_in_expectations(self) -> tuple[str, ...]:
        return tuple(each.check for each in self.expect if each.check in BUILT_IN_CHECKS)

    @model_validator(mode="after")
    def check_fields(self) -> Self:
        if expected := next(self._list_unmet_rules(), ""):
            raise ValueError(f"expected {expected}")
        return self

    def _list_unmet_rules(self) -> Iterator[str]:
        kind, at = (self.fault.kind, self.fault.at) if self.fault else ("", "")
        is_broken_by_rule = {
            "a fault, run, or both": not (self.fault or self.run),
            "spoil with run: prove, and nothing else": self.spoil and (self.has_fault or self.run != "prove"),
            "store: away only with run: backup": self.store == "away" and self.run != "backup",
            "store: second only with run: restore": self.store == "second" and self.run != "restore",
            "at: latest only with run: restore or prove, and without mistake or spoil": self.at
            and (self.run not in {"restore", "prove"} or self.mistake or self.spoil),
            "run: lay with the fault lose-api, and with nothing else": (self.run == "lay") != (kind == "lose-api"),
            f"{kind} at one member": kind in {"lose-api", "reboot"} and at == "majority",
            "the fault reboot without run": kind == "reboot" and self.run,
            "mistake with run: restore, and without a fault": self.mistake and (self.fault or self.run != "restore"),
            "built-in checks in expect only with a fault that lasts for its hold": self.built_in_expectations
            and (self.run or not self.fault),
            "expect only with a fault or a sandbox": self.expect and not (self.has_fault or self.uses_sandbox),
            "run: prove-site without a fault": self.run == "prove-site" and self.fault,
        }
        return (rule for rule, is_broken in is_broken_by_rule.items() if is_broken)


class Needs(StrictModel):
    """Conditions without which the drill is refused."""

    members: int = Field(default=1, ge=1, le=9)
    """The cluster has at least so many members."""
    sandbox: bool = False
    """The cluster has a sandbox."""
    api_server: bool = False
    """The sandbox has an API server. If it has one, a proof starts it in any case."""
    staging: bool = False
    """The cluster has `environment: staging`."""
    approvers: bool = False
    """The inventory names at least two approvers."""
    copies: bool = False
    """The cluster has a second store."""
    control_plane: bool = False
    """The cluster has API servers that can be stopped apart from etcd."""


class Limits(StrictModel):
    """Time limits."""

    recover: Duration = Field(default=60.0, gt=0)
    """After a stage, the cluster has this time to become steady again. Your own checks then have it once more."""
    duration: Duration = Field(default=1800.0, gt=0)
    """After this time, the drill is stopped."""


class StopCheck(CheckGap):
    """A check that stops the drill."""

    at_most: Duration = Field(default=0.0, ge=0)
    """The drill stops when the check has failed for this time. With 0, its first failure stops the drill."""

    @model_validator(mode="after")
    def check_name(self) -> Self:
        check_place(self.check, ())
        return self


class Stops(StrictModel):
    """Conditions that end the drill early and lift all faults."""

    writes_fail: Duration = Field(default=60.0, gt=0)
    """During a fault without `run`, the drill stops if no member has taken a write for this time."""
    checks: tuple[Annotated[StopCheck, BeforeValidator(expand_check_name, str | StopCheck)], ...] = Field(
        default=(), exclude_if=is_unset
    )
    """The drill stops if one of these checks of the inventory fails; a name alone is enough."""


class Proven(StrictModel):
    """A check at the end of the drill."""

    check: ProofName
    """It is a check of the inventory, or one of `write-gap`, `read-gap`, `nothing-lost`, `backup-proved`, `restored`,
    `replaced`, `laid`, `rto` and `rpo`."""
    at_most: Duration | None = None
    """It limits the longest gap in the whole drill. `write-gap` and `read-gap` need it, and judge etcd. A check of
    the inventory may have it."""

    @model_validator(mode="after")
    def check_bound(self) -> Self:
        if self.check in BUILT_IN_CHECKS and (self.check in BOUNDED_CHECKS) != (self.at_most is not None):
            raise ValueError(
                f"expected at_most with {' and '.join(BOUNDED_CHECKS)}, and with no other built-in check"
            )
        return self


class ScenarioFile(StrictModel):
    """The fields of a scenario file."""

    apiVersion: Literal["quorate/v1"]  # noqa: N815 - the field's name in the file
    """It is the version of the format."""
    scenario: ResourceName
    """It is the name in records and reports. The names of Quorate's own scenarios are reserved."""
    title: str = Field(min_length=1, max_length=120)
    """It says in one line what happens."""
    hypothesis: str = Field(min_length=1, max_length=600)
    """It says what you expect. The report quotes it."""
    needs: Needs = Needs()
    """The drill is refused if the cluster lacks one of these."""
    steady: tuple[SteadyName, ...] = ()
    """These checks have to pass before the drill, and after each stage with a fault. The built-in ones are `quorum`,
    `every-member`, `no-alarms`, `same-data` and `every-apiserver`."""
    stages: Annotated[tuple[Stage, ...], Field(min_length=1, max_length=20)]
    """The stages run in this order, until one fails."""
    proof: Annotated[tuple[Proven, ...], Field(min_length=1)]
    """These checks are judged at the end. In a scenario that has a sandbox and no fault, a check of the inventory
    reads the data in the sandbox."""
    limits: Limits = Limits()
    """They limit the time of the drill."""
    stop_when: Stops = Stops()
    """These conditions end the drill early. None of them cancels a recovery that has begun."""
    absent: Literal["requester"] | None = None
    """The person who starts the drill may not approve its restore."""

    @property
    def faults(self) -> bool:
        """Whether the scenario causes any fault."""
        return any(stage.has_fault for stage in self.stages)

    @model_validator(mode="after")
    def check_gaps(self) -> Self:
        is_timed = any(each.at_most is not None and each.check not in BUILT_IN_CHECKS for each in self.proof)
        if (is_timed or self.stop_when.checks) and not self.faults:
            raise ValueError("expected a fault, because stop_when.checks and the at_most of a check are about one")
        return self


class Scenario(ScenarioFile):
    """A scenario, with the text that it was read from."""

    text: str = ""  # the requests of open drills may lack it

    @property
    def sha256(self) -> str:
        return hashlib.sha256(self.text.encode()).hexdigest() if self.text else ""

    @property
    def changes_cluster(self) -> bool:
        """Whether the scenario causes a fault, or runs an operation that changes nodes."""
        return self.faults or any(stage.run is None or stage.runs_plan for stage in self.stages)

    @property
    def uses_kit(self) -> bool:
        return any(stage.run == "prove-site" for stage in self.stages)

    @property
    def fault_kinds(self) -> frozenset[str]:
        return frozenset(stage.fault.kind for stage in self.stages if stage.fault)

    @property
    def lost(self) -> ProbeSurface:
        """The surface that the faults take away from clients: etcd or the API server."""
        return "apiserver" if "lose-api" in self.fault_kinds else "etcd"

    def list_own_checks(self) -> tuple[str, ...]:
        """List the checks that an inventory has to define."""
        during = (*(each for stage in self.stages for each in stage.expect), *self.stop_when.checks)
        names = dict.fromkeys((*self.steady, *(each.check for each in during), *(each.check for each in self.proof)))
        return tuple(name for name in names if name not in BUILT_IN_CHECKS)

    def dump_fields(self) -> dict[str, Any]:
        """Return the fields of the file with their defaults, as JSON has them."""
        return self.model_dump(mode="json", exclude={"text"})


def parse_scenario(text: str, name: str) -> Scenario:
    """Parse a scenario file; BadInput lists every mistake as `name:line: field: what`."""
    document, mistakes = read_mapping(text, name, "apiVersion, scenario, title, hypothesis, stages and proof"), []
    try:
        fields = ScenarioFile.model_validate(document.data)
    except ValidationError as error:
        mistakes = list_field_mistakes(error, ScenarioFile)
    raise_mistakes(name, document, mistakes)
    return Scenario(**dict(fields), text=text)
