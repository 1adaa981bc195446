"""The backup policy of a cluster: schedule, change log, encryption, bundle, retention."""

from collections.abc import Mapping
from operator import not_
from typing import Annotated, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from quorate.inventory.cron import check_cron, parse_cron
from quorate.inventory.fields import (
    AbsolutePath,
    Duration,
    LockMode,
    Period,
    Recipient,
    Reference,
    ResourceName,
    StrictModel,
    is_unset,
    list_repeated,
)

RETENTION_S_MIN = 3600.0


class Retention(StrictModel):
    """Which backups are kept: those that any of these names; without one all are.

    `last` so many; of each of so many hours, days, weeks (ISO), months and years in UTC the last one; and all of the
    time before the newest that `keep_within` spans. The newest `min_verified` stay whatever the rest says.
    """

    last: int = Field(default=0, ge=0)
    hourly: int = Field(default=0, ge=0)
    daily: int = Field(default=0, ge=0)
    weekly: int = Field(default=0, ge=0)
    monthly: int = Field(default=0, ge=0)
    yearly: int = Field(default=0, ge=0)
    keep_within: Period = 0.0
    min_verified: int = Field(default=3, ge=1)

    @model_validator(mode="after")
    def check_some(self) -> Self:
        rules = ("last", "hourly", "daily", "weekly", "monthly", "yearly", "keep_within")
        if not any(getattr(self, rule) for rule in rules):
            raise ValueError(f"expected at least one of {', '.join(rules)}")
        return self

    @property
    def why_nothing_is_removed(self) -> str:
        """Why these rules remove nothing, or "". `keep_within: 90` means days to its author, and `6m` months."""
        if not self.keep_within or self.keep_within >= RETENTION_S_MIN:
            return ""
        return (
            f"keep_within is {self.keep_within:g} seconds, which is less than an hour, so no backup is removed: "
            "write it with a unit, such as 90d for days (m is minutes)"
        )


class Lock(StrictModel):
    """How long the store itself refuses to give a backup up, from when it was taken (S3 Object Lock)."""

    keep: Period = Field(gt=0)
    mode: LockMode = "compliance"


INTERVAL_S_MIN = 10.0  # Temporal does not catch up on shorter intervals
INTERVAL_S_MAX = 100 * 365 * 86400.0  # well below the longest duration that Temporal can hold


def expand_switch(value: object) -> object:
    """Expand `on` to a section with its defaults and `off` to none; YAML reads both as booleans."""
    if value is True or value == "on":
        return {}
    return None if value is False or value == "off" else value


class Schedule(StrictModel):
    """When the daemon takes backups by itself: by `cron` in `time_zone`, or each `every`; each up to `jitter` later.

    With neither it is each `every` of the policy. `on` says no more than that, `off` is no schedule.
    """

    cron: Annotated[str, AfterValidator(check_cron)] | None = None
    every: Annotated[Period, Field(ge=INTERVAL_S_MIN)] | None = None
    jitter: Annotated[Duration, Field(ge=0)] = 0.0
    time_zone: str = Field(default="UTC", pattern=r"^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$")

    @model_validator(mode="before")
    @classmethod
    def check_mapping(cls, given: object) -> object:
        if isinstance(given, str):
            raise ValueError("expected {every: 1h} or {cron: '0 2 * * *'}")  # noqa: TRY004 - pydantic needs ValueError
        return given

    @model_validator(mode="after")
    def check_one(self) -> Self:
        if self.cron and self.every:
            raise ValueError("expected cron or every, not both")
        if self.cron is None and self.time_zone != "UTC":
            raise ValueError("expected time_zone only with cron: an interval does not depend on the time zone")
        return self

    @property
    def longest_s(self) -> float:
        """The longest time between two runs; 0 with neither `cron` nor `every`."""
        return parse_cron(self.cron).longest_s if self.cron else self.every or 0.0

    def is_usable(self, interval_s: float) -> bool:
        """Tell whether it can run at this interval. `.nan`, `.inf` and centuries are valid in a file, but cannot."""
        return interval_s <= INTERVAL_S_MAX and self.jitter <= INTERVAL_S_MAX


ScheduleSwitch = Schedule | Literal["on", "off"] | bool | None
UNENCRYPTED_CONSENT = "private keys may lie there for all to read"


class Bundle(StrictModel):
    """What a backup takes of the nodes beside the snapshot, for a node that is blank: certificates, keys, settings.

    The keys of authorities (`ca.key`) are part of it only where `ca_keys` says so; `paths` are files or directories
    beyond those that processes and units name. Where backups have no recipients there is none, unless `unencrypted`
    says that in so many words.
    """

    ca_keys: bool = False
    paths: tuple[AbsolutePath, ...] = ()
    unencrypted: Literal["private keys may lie there for all to read"] | None = None


BundleSwitch = Bundle | Literal["on", "off"] | bool | None
FLUSH_S_MIN, FLUSH_S_MAX = 0.1, 3600.0


class Continuous(StrictModel):
    """The change log: the daemon stores each write within `every`, and each moment can be restored for `keep`.

    While the store is away, up to `spool_mib` of the log wait on the state disk.
    """

    every: Annotated[Duration, Field(ge=FLUSH_S_MIN, le=FLUSH_S_MAX)] = 1.0
    keep: Annotated[Period, Field(le=INTERVAL_S_MAX)] = 7 * 86400.0
    spool_mib: int = Field(default=1024, ge=1)

    @model_validator(mode="before")
    @classmethod
    def check_mapping(cls, given: object) -> object:
        if isinstance(given, str):
            raise ValueError("expected on, off or {every: 1s, keep: 7d}")  # noqa: TRY004 - pydantic needs ValueError
        return given

    @model_validator(mode="after")
    def check_keep(self) -> Self:
        if self.keep < RETENTION_S_MIN:
            raise ValueError("expected keep of at least 1h: write it with a unit, such as 7d for days (m is minutes)")
        return self


ContinuousSwitch = Continuous | Literal["on", "off"] | bool | None
BACKUP_PRESETS: Mapping[str, Mapping[str, object]] = {
    "daily-7": {
        "schedule": {"every": "24h", "jitter": "10m"},
        "retention": {"keep_within": "7d", "daily": 7},
        "verify_within": "1d",
    }
}


class Backup(StrictModel):
    """Where to and how often, and which other stores get a copy.

    What leaves is encrypted for all `recipients`, and `identities` are what opens it.

    A backup with fewer keys than the one before, by more than `shrink_percent`, is suspect. Up to `compare_mib` of
    database every member hashes its data, which blocks its writes for about a second a GiB. A member sends no faster
    than `rate_mib_s`. Of a cluster that cannot vouch for a snapshot (no quorum, every member behind or CORRUPT) there
    is none, or `when_sick` says that one counts as degraded. What was not proved for `verify_within` is fetched and
    compared by the next `verify`; where none was restored in the sandbox for `restore_within`, the newest is then.
    Without a `schedule` nothing is taken by itself; `every` alone says when one is late. A `preset` fills in what is
    left out: `daily-7` is a backup a day, proved again every day, kept for seven. With `first_at_once` the schedule
    starts its first run immediately if the store has no backup of the cluster. With `continuous` the daemon also
    stores every write between two backups. `restore_from` names the lost cluster that this one replaces.
    """

    preset: Literal["daily-7"] | None = None
    store: str
    copies: tuple[str, ...] = ()
    every: Period = 3600.0
    schedule: Annotated[Schedule | None, BeforeValidator(expand_switch, json_schema_input_type=ScheduleSwitch)] = None
    first_at_once: bool = Field(default=False, exclude_if=not_)  # older versions refuse a payload that has it
    default_source: Literal["moment", "backup"] | None = Field(default=None, exclude_if=is_unset)  # of a restore
    restore_from: ResourceName | None = Field(default=None, exclude_if=not_)
    continuous: Annotated[
        Continuous | None, BeforeValidator(expand_switch, json_schema_input_type=ContinuousSwitch)
    ] = Field(default=None, exclude_if=not_)
    shrink_percent: int = Field(default=50, ge=0, le=100)
    when_sick: Literal["refuse", "degraded"] = "refuse"
    compare_mib: int = Field(default=1024, ge=0)
    rate_mib_s: int | None = Field(default=None, ge=1)
    recipients: tuple[Recipient, ...] = ()
    identities: tuple[Reference, ...] = ()
    lock: Lock | None = None
    bundle: Annotated[Bundle | None, BeforeValidator(expand_switch, json_schema_input_type=BundleSwitch)] = Bundle()
    retention: Retention | None = None
    verify_within: Period = 7 * 86400.0
    restore_within: Annotated[Period, Field(gt=0)] | None = None

    @model_validator(mode="before")
    @classmethod
    def preset_values(cls, given: object) -> object:
        if isinstance(given, dict) and isinstance(preset := given.get("preset"), str):
            return {**BACKUP_PRESETS.get(preset, {}), **given}
        return given

    @model_validator(mode="after")
    def check_recipients(self) -> Self:
        if twice := list_repeated(self.recipients):
            raise ValueError(f"a recipient is listed twice: {', '.join(twice)}")
        if self.recipients and self.bundle and self.bundle.unencrypted:
            raise ValueError(
                "expected bundle.unencrypted only without recipients: with recipients the bundle is encrypted"
            )
        if twice := list_repeated(self.stores):
            raise ValueError(f"a store is listed twice: {', '.join(twice)}")
        return self

    @property
    def restores_moment(self) -> bool:
        """True if a restore without a source takes the newest moment."""
        return self.default_source == "moment" and self.continuous is not None

    @property
    def stores(self) -> tuple[str, ...]:
        """Names of the stores, the one that is written first in front."""
        return (self.store, *self.copies)

    @model_validator(mode="after")
    def check_schedule(self) -> Self:
        if self.schedule and self.expected_s < INTERVAL_S_MIN:
            raise ValueError(f"expected every of at least {INTERVAL_S_MIN:.0f}s for scheduled backups")
        if self.schedule and self.schedule.jitter >= self.expected_s:
            raise ValueError(f"expected schedule.jitter below the interval, which is {self.expected_s:.0f}s")
        return self

    @property
    def expected_s(self) -> float:
        """The longest time between two backups."""
        return (self.schedule.longest_s if self.schedule else 0.0) or self.every
