"""Count a member's keys by prefix. If that takes too long, the backup says so and remains valid."""

from dataclasses import dataclass, field

from quorate.converge import Clock, Heartbeat
from quorate.database.content_digest import COUNTED_MAX, OTHER_PREFIXES, get_key_prefix, select_largest_prefixes
from quorate.errors import QuorateError
from quorate.etcd.key_differences import LISTED_KEY_BYTES, PAGE_KEYS, KeyRecord, LiveKeys
from quorate.link import LOCAL_LINK, SURVEY_ROUND_TRIPS, Link
from quorate.ports import EtcdClient

KEYS_MAX = 1_000_000
COUNT_S = 10.0  # without the time of the link
PAGE_ROUND_TRIPS = 4  # with a margin, because the read-back shares the link
PAGE_BYTES = 16 << 20  # approximate size of the values that a member holds in memory for one page


@dataclass(frozen=True, slots=True)
class KeyCounts:
    """The number of keys by prefix, or the reason why it is unknown."""

    live: dict[str, LiveKeys] = field(default_factory=dict)
    notes: tuple[str, ...] = ()


def count_keys(
    etcd: EtcdClient,
    revision: int,
    keys: int,
    size_bytes: int,
    clock: Clock,
    tick: Heartbeat,
    *,
    link: Link = LOCAL_LINK,
) -> KeyCounts:
    """Count the keys at the revision. `keys` and `size_bytes` describe the database."""
    if keys > KEYS_MAX:
        return build_uncounted(f"there are {keys}, at most {KEYS_MAX} are counted")
    page_keys = choose_page_keys(keys, size_bytes)
    round_trips = SURVEY_ROUND_TRIPS + PAGE_ROUND_TRIPS * (keys // page_keys)
    limit_s = link.extend_wait(COUNT_S, round_trips) + link.compute_transfer_s(keys * LISTED_KEY_BYTES)
    counted, limit = PrefixCounter(), clock.monotonic() + limit_s
    try:
        for page in etcd.key_pages(revision, page_keys):
            counted.add(page)
            tick(f"{counted.keys} keys counted")
            if clock.monotonic() > limit:
                return build_uncounted(f"counting {counted.keys} of them took longer than {limit_s:.0f} s")
    except QuorateError as error:
        return build_uncounted(str(error))
    return KeyCounts(counted.live())


def build_uncounted(why: str) -> KeyCounts:
    return KeyCounts(notes=(f"keys were not counted by prefix: {why}",))


def choose_page_keys(keys: int, size_bytes: int) -> int:
    """Choose the page size by the memory that a member can spare."""
    return max(16, min(PAGE_KEYS, PAGE_BYTES * keys // max(1, size_bytes)))


@dataclass(slots=True)
class PrefixCounter:
    keys: int = 0
    leased: int = 0
    by_prefix: dict[str, int] = field(default_factory=dict)
    leased_by_prefix: dict[str, int] = field(default_factory=dict)

    def add(self, page: tuple[KeyRecord, ...]) -> None:
        for key in page:
            prefix = get_key_prefix(key.name)
            if prefix in self.by_prefix or len(self.by_prefix) < COUNTED_MAX:
                self.by_prefix[prefix] = self.by_prefix.get(prefix, 0) + 1
                self.leased_by_prefix[prefix] = self.leased_by_prefix.get(prefix, 0) + key.leased
            self.leased += key.leased
        self.keys += len(page)

    def live(self) -> dict[str, LiveKeys]:
        largest = {
            name: LiveKeys(self.by_prefix[name], self.leased_by_prefix[name])
            for name in select_largest_prefixes(self.by_prefix)
        }
        rest = LiveKeys(
            self.keys - sum(each.keys for each in largest.values()),
            self.leased - sum(each.leased for each in largest.values()),
        )
        return largest | ({OTHER_PREFIXES: rest} if rest.keys else {})
