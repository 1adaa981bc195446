"""The backup policy of a cluster: schedule, change log, encryption, bundle, retention."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import date, timedelta
from functools import cache
from itertools import pairwise
from operator import not_
from typing import Annotated, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from quorate.common.quantities import DAY_S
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

# Parse cron's five fields as Temporal reads them, and compute when a backup is due.

MONTH_NAMES = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
DAY_NAMES = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
FIELD_PART = re.compile(r"(\*|[a-z0-9]+)(?:-([a-z0-9]+))?(?:/([0-9]+))?")
GAP_SEARCH_DATES = (date(2024, 1, 1), date(2034, 1, 1))  # has three leap days, so that every possible date occurs


@dataclass(frozen=True, slots=True)
class CronField:
    """One of the five fields and its allowed values."""

    name: str
    least: int
    most: int
    names: tuple[str, ...] = ()
    first: int = 0  # number of the first name

    def values(self, text: str) -> frozenset[int]:
        return frozenset(value for part in text.split(",") for value in self.part(part))

    def part(self, text: str) -> range:
        found = FIELD_PART.fullmatch(text.lower())
        if found is None or (found[1] == "*" and found[2]) or found[3] == "0":
            raise self.wrong(text)
        if found[1] == "*":
            first, last = self.least, self.most
        else:
            first = self.value(found[1], text)
            last = self.value(found[2], text) if found[2] else self.most if found[3] else first
        if first > last:
            raise self.wrong(text)
        return range(first, last + 1, int(found[3] or 1))

    def value(self, word: str, text: str) -> int:
        if word in self.names:
            return self.names.index(word) + self.first
        if not word.isdecimal() or not self.least <= int(word) <= self.most:
            raise self.wrong(text)
        return int(word)

    def wrong(self, text: str) -> ValueError:
        named = f" or {self.names[0]}-{self.names[-1]}" if self.names else ""
        return ValueError(f"{self.name} is {text!r}: expected {self.least}-{self.most}{named}, *, a list, a-b or */n")


CRON_FIELDS = (
    CronField("minute", 0, 59),
    CronField("hour", 0, 23),
    CronField("day of month", 1, 31),
    CronField("month", 1, 12, MONTH_NAMES, 1),
    CronField("day of week", 0, 7, DAY_NAMES),  # 7 is Sunday too
)


@dataclass(frozen=True, slots=True)
class CronSchedule:
    minutes: frozenset[int]
    hours: frozenset[int]
    days: frozenset[int]
    months: frozenset[int]
    weekdays: frozenset[int]

    def on(self, day: date) -> bool:
        return (
            day.month in self.months and day.day in self.days and day.isoweekday() % len(DAY_NAMES) in self.weekdays
        )

    @property
    def times(self) -> tuple[int, ...]:
        """Times of a day, in seconds after midnight."""
        return tuple(sorted(3600 * hour + 60 * minute for hour in self.hours for minute in self.minutes))

    @property
    def longest_s(self) -> float:
        """The longest time between two runs; changes to daylight saving time are ignored."""
        return compute_longest_gap_s(self)

    def dates(self) -> tuple[date, ...]:
        first, last = GAP_SEARCH_DATES
        every = (first + timedelta(days=number) for number in range((last - first).days))
        return tuple(day for day in every if self.on(day))


@cache
def compute_longest_gap_s(cron: CronSchedule) -> float:
    """Compute the longest gap over ten years.

    The result is cached because the daemon needs it for each cluster twice a minute.
    """
    times, dates = cron.times, cron.dates()
    inside = [later - earlier for earlier, later in pairwise(times)]
    apart = [(later - earlier).days for earlier, later in pairwise(dates)]
    return float(max(*inside, max(apart) * DAY_S + times[0] - times[-1], 0))


@cache
def parse_cron(text: str) -> CronSchedule:
    """Parse a cron expression; ValueError names the field and its allowed values.

    An expression with both a day of the month and a day of the week is refused: cron runs when either matches,
    Temporal only when both do.
    """
    words = text.split()
    if len(words) != len(CRON_FIELDS):
        raise ValueError("expected five fields: minute, hour, day of month, month, day of week, such as 0 */6 * * *")
    minutes, hours, days, months, weekdays = (
        field.values(word) for field, word in zip(CRON_FIELDS, words, strict=True)
    )
    made = CronSchedule(minutes, hours, days, months, frozenset(day % len(DAY_NAMES) for day in weekdays))
    if words[2] != "*" and words[4] != "*":
        raise ValueError(
            "expected * as day of month or as day of week: programs interpret a combination of both differently"
        )
    if not made.dates():
        raise ValueError("this day does not exist in any of these months")
    return made


def check_cron(text: str) -> str:
    """Return the text unchanged if it is valid."""
    parse_cron(text)
    return text


# The models of these settings.

RETENTION_S_MIN = 3600.0


class Retention(StrictModel):
    """The rules for which backups stay. A backup stays if any rule keeps it. Periods are in UTC."""

    last: int = Field(default=0, ge=0)
    """It keeps this many of the newest backups."""
    hourly: int = Field(default=0, ge=0)
    """It keeps the last backup of each hour, for this many hours."""
    daily: int = Field(default=0, ge=0)
    """It keeps the last backup of each day, for this many days."""
    weekly: int = Field(default=0, ge=0)
    """It keeps the last backup of each ISO week, for this many weeks."""
    monthly: int = Field(default=0, ge=0)
    """It keeps the last backup of each month, for this many months."""
    yearly: int = Field(default=0, ge=0)
    """It keeps the last backup of each year, for this many years."""
    keep_within: Period = 0.0
    """It keeps every backup that is at most this much older than the newest one. If you set less than an hour, no
    backup is removed."""
    min_verified: int = Field(default=3, ge=1)
    """This many of the newest usable backups always stay."""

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
    """The lock with which the store itself refuses to remove a backup."""

    keep: Period = Field(gt=0)
    """The store refuses to remove a backup for this long after it was taken."""
    mode: LockMode = "compliance"
    """With `compliance`, nobody can remove the backup earlier. With `governance`, a user who may bypass the lock
    can."""


INTERVAL_S_MIN = 10.0  # Temporal does not catch up on shorter intervals
INTERVAL_S_MAX = 100 * 365 * 86400.0  # well below the longest duration that Temporal can hold


def expand_switch(value: object) -> object:
    """Expand `on` to a section with its defaults and `off` to none; YAML reads both as booleans."""
    if value is True or value == "on":
        return {}
    return None if value is False or value == "off" else value


class Schedule(StrictModel):
    """The times at which the daemon starts a run. Without `cron` and `every`, backups follow `backup.every`."""

    cron: Annotated[str, AfterValidator(check_cron)] | None = None
    """A run starts at the times of this cron expression, which has five fields."""
    every: Annotated[Period, Field(ge=INTERVAL_S_MIN)] | None = None
    """A run starts once in each interval of this length."""
    jitter: Annotated[Duration, Field(ge=0)] = 0.0
    """Each run starts up to this much later, by chance."""
    time_zone: str = Field(default="UTC", pattern=r"^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$")
    """The times of `cron` are in this time zone. It is allowed only with `cron`."""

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
UNENCRYPTED_BACKUP_CONSENT = "Secrets may lie there for all to read"


class Bundle(StrictModel):
    """The certificates, keys and settings of the nodes that a backup stores beside the snapshot."""

    ca_keys: bool | None = Field(default=None, exclude_if=lambda value: value is None)
    """It says whether the bundle has the private keys of the certificate authorities (`ca.key`), which a restore onto
    new machines needs. Without it, an encrypted bundle has them, unless the earlier bundles lack them. For K3s and
    RKE2 it changes nothing: [their token opens these keys](runbooks/guides/distributions.md#the-token-and-the-keys)
    in the snapshot."""
    paths: tuple[AbsolutePath, ...] = ()
    """The bundle also has these files or directories of the nodes."""
    unencrypted: Literal["private keys may lie there for all to read"] | None = None
    """Write exactly this sentence to permit a bundle without `recipients`. Everybody who can read the store can then
    read the nodes' private keys. It does not apply to K3s and RKE2, whose token is never stored unencrypted."""


BundleSwitch = Bundle | Literal["on", "off"] | bool | None
FLUSH_S_MIN, FLUSH_S_MAX = 0.1, 3600.0


class Continuous(StrictModel):
    """The settings of the change log."""

    every: Annotated[Duration, Field(ge=FLUSH_S_MIN, le=FLUSH_S_MAX)] = 1.0
    """The daemon tries to store each write within this time, which may be from 100ms to 1h. Heartbeats alone wait up
    to 60 s."""
    keep: Annotated[Period, Field(le=INTERVAL_S_MAX)] = 7 * 86400.0
    """Each moment can be restored for this long. It must be at least 1h."""
    spool_mib: int = Field(default=1024, ge=1)
    """While the store is away, up to this many MiB of the log wait on the state disk."""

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
    """The backup policy of a cluster."""

    preset: Literal["daily-7"] | None = None
    """It means one backup a day, which is verified daily and kept for 7 days. A field that you set yourself wins over
    the preset."""
    store: str
    """It names the store that gets the backups. Other pages call it the first or the primary store."""
    copies: tuple[str, ...] = ()
    """It names other stores that also get every backup and the change log, also while the first store fails."""
    every: Period = 3600.0
    """It is the interval for `schedule: on`. It also says when a backup is late, unless the schedule has times of its
    own. It starts no backup by itself."""
    schedule: Annotated[Schedule | None, BeforeValidator(expand_switch, json_schema_input_type=ScheduleSwitch)] = None
    """It says [when the daemon takes backups](docs/operate/schedules.md). Without it, the daemon takes none."""
    first_at_once: bool = Field(default=False, exclude_if=not_)  # older versions refuse a payload that has it
    """With `true`, the schedule takes [the first backup](docs/operate/schedules.md#the-first-backup) immediately if
    the store has none of this cluster."""
    default_source: Literal["moment", "backup"] | None = Field(default=None, exclude_if=is_unset)
    """With `moment`, which is the default, a restore that names no source takes [the newest
    data](runbooks/variants/restore-sources.md#a-restore-without-a-source). With `backup`, it takes the newest
    backup."""
    restore_from: ResourceName | None = Field(default=None, exclude_if=not_)
    """It names the lost cluster that this one replaces; `quorate init --from` writes it. While the machines are blank
    and the cluster has no backup of its own, `quorate`, `quorate inspect` and `quorate up --detach` advise [the
    restore](runbooks/findings/backups.md#not-restored). It starts nothing."""
    continuous: Annotated[
        Continuous | None, BeforeValidator(expand_switch, json_schema_input_type=ContinuousSwitch)
    ] = Field(default=None, exclude_if=not_)
    """It makes the daemon [store every write](docs/operate/continuous-backup.md) between two backups."""
    shrink_percent: int = Field(default=50, ge=0, le=100)
    """If more than this percentage of the keys is gone since the last usable backup, the new backup is `suspect`."""
    when_sick: Literal["refuse", "degraded"] = "refuse"
    """It says what happens if the cluster has no quorum, or if all members are behind or CORRUPT. `refuse` takes no
    backup, and `degraded` takes one with that outcome."""
    compare_mib: int | None = Field(default=None, ge=0)
    """Without it, a backup [compares the members](runbooks/backup.md#comparing-the-members) in a way that makes no
    client wait. With it, the members hash their data if the database has at most this many MiB, and are not compared
    otherwise. A member serves no client while it hashes: about 0.3 s for each GiB, or 6 s if it reads its disk."""
    rate_mib_s: int | None = Field(default=None, ge=1)
    """A member sends its snapshot with at most this many MiB a second. Its database grows for as long as it sends,
    so Quorate [lifts the limit](runbooks/guides/backup-settings.md#the-speed) if the quota comes near."""
    recipients: tuple[Recipient, ...] = ()
    """Quorate [encrypts](runbooks/backup.md#encryption) each backup for these age or SSH public keys. You need either
    them or `unencrypted`."""
    unencrypted: Literal["Secrets may lie there for all to read"] | None = Field(default=None, exclude_if=is_unset)
    """Write exactly this sentence to permit backups without `recipients`. Everybody who can read the store can then
    read all data of the cluster. With `recipients`, it has no effect."""
    identities: tuple[Reference, ...] = ()
    """They hold the private keys with which this machine decrypts backups."""
    lock: Lock | None = None
    """It makes the store refuse to remove a backup, with S3 Object Lock or an immutability policy of Azure."""
    bundle: Annotated[Bundle | None, BeforeValidator(expand_switch, json_schema_input_type=BundleSwitch)] = Bundle()
    """It says which files of the nodes Quorate stores beside the snapshot. It is on if there are `recipients`."""
    retention: Retention | None = None
    """It says which backups stay. Without it, all backups stay."""
    verify_within: Period = 7 * 86400.0
    """The next verification checks each backup that was not checked for this long."""
    restore_within: Annotated[Period, Field(gt=0)] | None = None
    """If the last proof in the sandbox is older than this, the daemon restores the newest backup there."""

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
    def is_encryption_undecided(self) -> bool:
        """True if there are no recipients, and no sentence permits that."""
        return not (self.recipients or self.unencrypted or (self.bundle and self.bundle.unencrypted))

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
