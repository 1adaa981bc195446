"""The scenario file of a drill: the faults to cause, and the conditions before, during and after them."""

from typing import Annotated, Literal, Self

from pydantic import Field, ValidationError, model_validator

from quorate.engine.recovery_times import ProbeSurface
from quorate.inventory.fields import Duration, MemberName, ResourceName, StrictModel, is_unset
from quorate.inventory.mistakes import list_field_mistakes, raise_mistakes, read_mapping

SteadyCheck = Literal["quorum", "every-member", "no-alarms", "same-data", "every-apiserver"]
FaultExpectation = Literal["another-leader", "majority-serves", "minority-refuses"]
ProofCheck = Literal[
    "write-gap", "read-gap", "nothing-lost", "backup-proved", "restored", "replaced", "laid", "rto", "rpo"
]
FaultKind = Literal["stop", "kill", "cut", "wipe", "lose-api"]
StageRunbook = Literal["prove", "prove-site", "backup", "restore", "replace-member", "lay"]
BOUNDED_CHECKS = ("write-gap", "read-gap")


class Fault(StrictModel):
    """One fault. `stop` and `kill` end etcd on the node; `cut` blocks traffic between it and all other members.

    A killed process cannot shut down in order. `wipe` kills etcd and hides its data. `lose-api` stops all API servers
    and hides the files on the target node that the newest bundle contains. `at` is leader, follower, majority or a
    member's name; it is resolved when the fault begins.
    """

    kind: FaultKind
    at: MemberName


class Mistake(StrictModel):
    """Delete all keys below `prefix`. The drill itself writes `writes` keys there before the backup."""

    prefix: str = Field(min_length=1, max_length=200)
    writes: int = Field(default=0, ge=0, le=10_000)


class Stage(StrictModel):
    """A fault that lasts for `hold` or until the operation in `run` ends, or an operation without a fault.

    The cluster has to become steady again afterwards. `store` selects the store of the operation: the first, its
    first copy, or the first at an unreachable address, where the operation has to fail. With `spoil` a damaged copy
    of the newest backup is proved first. It has to be refused and the sound backup used instead; the damaged copy is
    removed again. With `at: latest`, a restore takes the newest moment if the cluster has continuous backup.
    `run: prove-site` proves from the offline kit and the store that new machines could serve the newest backup.
    """

    title: str = Field(min_length=1, max_length=120)
    fault: Fault | None = None
    hold: Duration = Field(default=10.0, gt=0, le=3600)
    mistake: Mistake | None = None
    spoil: Literal["newest"] | None = None
    run: StageRunbook | None = None
    store: Literal["first", "second", "away"] = "first"
    at: Literal["latest"] | None = Field(default=None, exclude_if=is_unset)
    expect: tuple[FaultExpectation, ...] = ()

    @model_validator(mode="after")
    def check_one(self) -> Self:
        if self.fault is None and self.run is None:
            raise ValueError("expected a fault, run, or both")
        if self.spoil and (self.fault or self.mistake or self.run != "prove"):
            raise ValueError("expected spoil with run: prove, and nothing else")
        if self.store == "away" and self.run != "backup":
            raise ValueError("expected store: away only with run: backup")
        if self.store == "second" and self.run != "restore":
            raise ValueError("expected store: second only with run: restore")
        if self.at and (self.run != "restore" or self.mistake):
            raise ValueError("expected at: latest only with run: restore, and without a mistake")
        if (self.run == "lay") != (self.fault is not None and self.fault.kind == "lose-api"):
            raise ValueError("expected run: lay with the fault lose-api, and with nothing else")
        if self.fault and self.fault.kind == "lose-api" and self.fault.at == "majority":
            raise ValueError("expected lose-api at one member")
        if self.mistake and (self.fault or self.run != "restore"):
            raise ValueError("expected mistake with run: restore, and without a fault")
        if self.expect and (self.fault is None or self.run):
            raise ValueError("expected the field expect only with a fault that lasts for its hold")
        return self

    @model_validator(mode="after")
    def check_site_proof(self) -> Self:
        if self.run == "prove-site" and self.fault:
            raise ValueError("expected run: prove-site without a fault")
        return self


class Needs(StrictModel):
    """Conditions without which the drill does not start. `approvers` requires at least two named ones."""

    members: int = Field(default=1, ge=1, le=9)
    sandbox: bool = False
    api_server: bool = False  # for the sandbox; one named in the inventory is started in any case
    staging: bool = False
    approvers: bool = False
    copies: bool = False
    control_plane: bool = False


class Limits(StrictModel):
    """Time limits: `recover` for becoming steady again after a stage, `duration` for the whole drill."""

    recover: Duration = Field(default=60.0, gt=0)
    duration: Duration = Field(default=1800.0, gt=0)


class Stops(StrictModel):
    """Conditions that end the drill early and lift all faults. `writes_fail` is how long writes may fail in a row."""

    writes_fail: Duration = Field(default=60.0, gt=0)


class Proven(StrictModel):
    """A check at the end of the drill. `at_most` bounds a gap; other checks take no value."""

    check: ProofCheck
    at_most: Duration | None = None

    @model_validator(mode="after")
    def check_bound(self) -> Self:
        if (self.check in BOUNDED_CHECKS) != (self.at_most is not None):
            raise ValueError(f"expected at_most with {' and '.join(BOUNDED_CHECKS)}, and with nothing else")
        return self


class Scenario(StrictModel):
    apiVersion: Literal["quorate/v1"]  # noqa: N815 - the field's name in the file
    scenario: ResourceName
    title: str = Field(min_length=1, max_length=120)
    hypothesis: str = Field(min_length=1, max_length=600)
    needs: Needs = Needs()
    steady: tuple[SteadyCheck, ...] = ()
    stages: Annotated[tuple[Stage, ...], Field(min_length=1, max_length=20)]
    proof: Annotated[tuple[Proven, ...], Field(min_length=1)]
    limits: Limits = Limits()
    stop_when: Stops = Stops()
    absent: Literal["requester"] | None = None  # the person who may not approve the restore

    @property
    def faults(self) -> bool:
        """Whether the scenario causes any fault."""
        return any(stage.fault or stage.mistake for stage in self.stages)

    @property
    def changes_cluster(self) -> bool:
        """Whether the scenario causes a fault, or runs an operation that changes nodes."""
        return self.faults or any(stage.run not in {"prove", "prove-site", "backup"} for stage in self.stages)

    @property
    def uses_kit(self) -> bool:
        return any(stage.run == "prove-site" for stage in self.stages)

    @property
    def lost(self) -> ProbeSurface:
        """The surface that the faults take away from clients: etcd or the API server."""
        api = any(stage.fault and stage.fault.kind == "lose-api" for stage in self.stages)
        return "apiserver" if api else "etcd"


def parse_scenario(text: str, name: str) -> Scenario:
    """Parse a scenario file; BadInput lists every mistake as `name:line: field: what`."""
    document, mistakes = read_mapping(text, name, "apiVersion, scenario, title, hypothesis, stages and proof"), []
    try:
        scenario = Scenario.model_validate(document.data)
    except ValidationError as error:
        mistakes = list_field_mistakes(error, Scenario)
    raise_mistakes(name, document, mistakes)
    return scenario
