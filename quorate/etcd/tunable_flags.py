"""The flags that `quorate set-flags` changes: their values, and their names in each version of etcd.

Source: server/embed/config.go of etcd 3.4 to 3.7.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from difflib import get_close_matches

from quorate.common.advice import advise
from quorate.common.errors import BadInput
from quorate.etcd.members import parse_vendor_version

QUOTA_FLAG, GATES_FLAG = "quota-backend-bytes", "feature-gates"
RETENTION_FLAG, MODE_FLAG = "auto-compaction-retention", "auto-compaction-mode"
HEARTBEAT_FLAG, ELECTION_FLAG = "heartbeat-interval", "election-timeout"
DEFAULT_TIMEOUTS_MS = {HEARTBEAT_FLAG: "100", ELECTION_FLAG: "1000"}
EXPERIMENTAL = "experimental-"
RENAMED_IN, OLD_NAMES_GONE_IN = (3, 6, 0), (3, 7, 0)
MILLISECONDS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000}
BYTES = {unit: 1024**power for power, unit in enumerate(("B", "KiB", "MiB", "GiB", "TiB"))}
FLAGS_PAGE = advise("page", "set-flags", comment="lists the flags and their values")


def parse_amount(text: str, units: Mapping[str, int]) -> int:
    """Parse a sum such as `1h30m`. ValueError unless each part has one of the units, and the sum is whole."""
    part = rf"([0-9]{{1,15}}(?:\.[0-9]{{1,6}})?)({'|'.join(sorted(units, key=len, reverse=True))})"
    if not re.fullmatch(f"(?:{part})+" if "" not in units else part, text):
        raise ValueError(text)
    amount = sum(float(number) * units[unit] for number, unit in re.findall(part, text))
    if abs(amount - round(amount)) > 1e-3:
        raise ValueError(text)
    return round(amount)


@dataclass(frozen=True, slots=True)
class ValueKind:
    """`normalize` returns a value as etcd's command line takes it, or raises ValueError."""

    description: str
    normalize: Callable[[str], str]


def build_number_kind(description: str, units: Mapping[str, int], most: int, least: int = 1) -> ValueKind:
    def normalize(text: str) -> str:
        if not least <= (number := parse_amount(text, {"": 1, **units})) <= most:
            raise ValueError(text)
        return str(number)

    return ValueKind(description, normalize)


def build_choice_kind(*choices: str) -> ValueKind:
    return ValueKind(f"one of {', '.join(choices)}", lambda text: choices[choices.index(text.lower())])


def normalize_duration(text: str) -> str:
    """Check a duration. durationpy would also accept days and weeks, with which etcd does not start."""
    if text != "0" and parse_amount(text, MILLISECONDS) >= 10**12:  # Go's durations end at 292 years
        raise ValueError(text)
    return "0s" if text == "0" else text


def is_zero_duration(span: str) -> bool:
    """Tell whether a duration is zero, such as `0`, `0s` or `0h0m0s`, which turns the feature off."""
    return not span.strip("0hms")


def normalize_retention(text: str) -> str:
    return str(int(text)) if re.fullmatch("[0-9]{1,12}", text) else normalize_duration(text)


def normalize_period(text: str) -> str:
    if not parse_amount(duration := normalize_duration(text), MILLISECONDS):
        raise ValueError(text)
    return duration


QUOTA = build_number_kind("a size above 0, such as 8GiB or 512MiB", BYTES, 1 << 50)
# Clients rely on etcd's defaults for these two limits, and so does an undelete.
REQUEST_SIZE = build_number_kind("a size from 1.5MiB to 1GiB, such as 10MiB", BYTES, 1 << 30, least=3 << 19)
OPERATION_COUNT = build_number_kind("a whole number of at least 128", {}, 1 << 31, least=128)
COUNT = build_number_kind("a whole number above 0", {}, 1 << 31)
TIMEOUT = build_number_kind("a time from 1ms to 50s, such as 250ms", MILLISECONDS, 50_000)
DURATION = ValueKind("a duration such as 12h or 1h30m, or 0", normalize_duration)
PERIOD = ValueKind("a duration above 0, such as 1m", normalize_period)
RETENTION = ValueKind("a duration such as 1h, a number of revisions, or 0", normalize_retention)
SWITCH = build_choice_kind("true", "false")


@dataclass(frozen=True, slots=True)
class TunableFlag:
    name: str
    kind: ValueKind
    was_experimental: bool = False  # its name had that prefix before 3.6
    gate: str = ""  # the feature gate that replaces it from 3.6 on
    since: tuple[int, int, int] = (3, 4, 0)

    def choose_spelling(self, version: str, present: Mapping[str, str]) -> str:
        """Return the flag that sets it for a member. 3.6 takes the old name or the new one, but exits with both."""
        at, old = parse_vendor_version(version), EXPERIMENTAL + self.name
        if self.was_experimental and (at < RENAMED_IN or (at < OLD_NAMES_GONE_IN and old in present)):
            return old
        return GATES_FLAG if self.gate else self.name


TUNABLE_FLAGS = {
    each.name: each
    for each in (
        TunableFlag(QUOTA_FLAG, QUOTA),
        TunableFlag(RETENTION_FLAG, RETENTION),
        TunableFlag(MODE_FLAG, build_choice_kind("periodic", "revision")),
        TunableFlag(HEARTBEAT_FLAG, TIMEOUT),
        TunableFlag(ELECTION_FLAG, TIMEOUT),
        TunableFlag("snapshot-count", COUNT),
        TunableFlag("max-request-bytes", REQUEST_SIZE),
        TunableFlag("max-txn-ops", OPERATION_COUNT),
        TunableFlag("initial-corrupt-check", SWITCH, True, "InitialCorruptCheck"),
        TunableFlag("corrupt-check-time", DURATION, True),
        TunableFlag("compact-hash-check-enabled", SWITCH, True, "CompactHashCheck", (3, 5, 5)),
        TunableFlag("compact-hash-check-time", PERIOD, True, since=(3, 5, 5)),
        TunableFlag("log-level", build_choice_kind("debug", "info", "warn", "error", "panic", "fatal")),
    )
}


def find_tunable_flag(name: str) -> TunableFlag | None:
    """Find a flag by its name in any version."""
    found = TUNABLE_FLAGS.get(name.removeprefix(EXPERIMENTAL))
    return found if found and (found.was_experimental or name == found.name) else None


def is_tunable(spelling: str) -> bool:
    """Tell whether `set-flags` writes this flag."""
    return spelling == GATES_FLAG or find_tunable_flag(spelling) is not None


def parse_assignments(words: Iterable[str]) -> tuple[tuple[str, str], ...]:
    """Parse `FLAG=VALUE` into names without a prefix and values for etcd; BadInput for anything else."""
    values: dict[str, str] = {}
    for word in words:
        name, equals, text = word.lstrip("-").partition("=")
        if (flag := find_tunable_flag(name)) is None:
            similar = get_close_matches(name, TUNABLE_FLAGS, 1)
            hint = f"did you mean {similar[0]}?" if similar else f"it sets {', '.join(TUNABLE_FLAGS)}"
            raise BadInput(f"set-flags does not know the flag {name!r}; {hint}", next=FLAGS_PAGE)
        if flag.name in values:
            raise BadInput(f"{flag.name} is given twice")
        try:
            values[flag.name] = flag.kind.normalize(text)
        except ValueError:
            given = f", not {text!r}" if equals else f": write {name}=VALUE"
            raise BadInput(f"{name} takes {flag.kind.description}{given}", next=FLAGS_PAGE) from None
    return tuple(values.items())


def spell_flags(
    values: Mapping[str, str], version: str, present: Mapping[str, str], *, in_file: bool
) -> dict[str, str]:
    """Spell the values for a member. `present` are its flags; with `in_file`, it reads them from YAML."""
    spelled: dict[str, str] = {}
    for name, value in values.items():
        flag = TUNABLE_FLAGS[name]
        spelling = flag.choose_spelling(version, present)
        if spelling == GATES_FLAG:
            gates = spelled.get(GATES_FLAG, present.get(GATES_FLAG, "")).replace(" ", "").split(",")
            states = {**dict(each.partition("=")[::2] for each in gates if each), flag.gate: value}
            spelled[spelling] = ",".join(map("=".join, states.items()))
        elif in_file and flag.kind in {DURATION, PERIOD}:  # a file has nanoseconds
            spelled[spelling] = str(parse_amount(value, MILLISECONDS) * 10**6)
        else:
            spelled[spelling] = value
    if in_file and RETENTION_FLAG in spelled and not present.get(MODE_FLAG):
        spelled.setdefault(MODE_FLAG, "periodic")  # older releases have no default for it in a file, and exit
    return spelled


def format_quota_assignment(size_bytes: int) -> str:
    """Format a quota of at least this size, in whole GiB, or below that in whole MiB."""
    unit = "GiB" if size_bytes >= BYTES["GiB"] else "MiB"
    return f"{QUOTA_FLAG}={-(-size_bytes // BYTES[unit])}{unit}"
