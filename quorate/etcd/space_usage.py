"""Which kinds of keys fill a database, estimated from a few values of each kind."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from quorate.database.content_digest import OTHER_PREFIXES
from quorate.etcd.key_differences import KeyRecord, get_resource_kind
from quorate.etcd.tunable_flags import QUOTA_FLAG, format_quota_assignment

DEFAULT_QUOTA_BYTES = 2 * 1024**3  # etcd's default without the flag
TESTED_QUOTA_BYTES = 8 * 1024**3  # the largest that etcd recommends
SAMPLES = 32  # values that are read of each kind
KINDS_NAMED = 3


@dataclass(slots=True)
class KeySample:
    """Evenly spaced names among all keys of a kind."""

    keys: int = 0
    stride: int = 1
    names: list[str] = field(default_factory=list)

    def add(self, name: str) -> None:
        if self.keys % self.stride == 0:
            self.names.append(name)
        self.keys += 1
        if len(self.names) > SAMPLES:
            self.names, self.stride = self.names[::2], 2 * self.stride


def parse_quota_flag(flags: Mapping[str, str]) -> int:
    """Return the quota that etcd has with these flags; 0 if the value is no size."""
    value = flags.get(QUOTA_FLAG, "0")
    return (int(value) or DEFAULT_QUOTA_BYTES) if value.isdecimal() else 0


def choose_larger_quota(used_bytes: int) -> str:
    """Return the argument of `set-flags` for a quota of about twice this size."""
    doubled = 2 * used_bytes
    power_of_two = 1 << max(20, (doubled * 9 // 10).bit_length())  # a full database is a little above its quota
    return format_quota_assignment(power_of_two if power_of_two <= TESTED_QUOTA_BYTES else used_bytes * 3 // 2)


def sample_keys(pages: Iterable[Iterable[KeyRecord]]) -> dict[str, KeySample]:
    """Count the keys of each kind, and choose those whose values are read."""
    found: dict[str, KeySample] = {}
    for page in pages:
        for key in page:
            found.setdefault(get_resource_kind(key.name), KeySample()).add(key.name)
    return found


def describe_largest_kinds(samples: Mapping[str, KeySample], sizes: Mapping[str, int]) -> str:
    """Name the kinds that use most space. `sizes` has the bytes of each sampled value by name."""
    totals = {
        kind: each.keys * sum(sizes.get(name, 0) for name in each.names) // len(each.names)
        for kind, each in samples.items()
    }
    largest = sorted(totals, key=lambda kind: (-totals[kind], kind))[:KINDS_NAMED]
    return ", ".join(f"{kind} about {totals[kind] >> 20} MiB in {samples[kind].keys} keys" for kind in largest)


def describe_largest_prefixes(counts: Mapping[str, int]) -> str:
    """Name the prefixes that have most keys."""
    largest = sorted(counts.keys() - {OTHER_PREFIXES}, key=lambda prefix: (-counts[prefix], prefix))[:KINDS_NAMED]
    return ", ".join(
        f"{counts[prefix]} keys " + (f"under {prefix}/" if prefix else "without a prefix") for prefix in largest
    )
