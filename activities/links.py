"""The measured links of this machine. A file shares them between the daemon and the commands, and may be lost."""

import json
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import astuple, dataclass, field, replace
from pathlib import Path

from quorate.common.link import REQUEST_ROUND_TRIPS, Link

LINKS_FILE = "links.json"
RELOAD_S = 1.0
CHANGE_FACTOR = 1.25  # a smaller change of the round trip is not noted
OTHER_LINK_FACTOR = 3.0  # after a larger change, the rate is that of another link


@dataclass(eq=False)
class MeasuredLinks:
    """The links by the host of a node or the place of a store. The round trip of a local node causes no write."""

    path: Path | None = None
    by_place: dict[str, Link] = field(default_factory=dict)
    loaded_at: float = -RELOAD_S
    file_version: int = 0
    lock: threading.Lock = field(default_factory=threading.Lock)

    def get_link(self, place: str) -> Link:
        return self._load_links().get(place, Link())

    def find_farthest(self, hosts: Iterable[str] = ()) -> Link:
        """Return the longest link to these hosts. If none of them was measured, that to any node stands in."""
        links = self._load_links()
        known = [links[each] for each in hosts if each in links] or links.values()
        return max(known, key=lambda each: each.round_trip_s, default=Link())

    def extend_wait(self, wait_s: float, round_trips: int = REQUEST_ROUND_TRIPS) -> float:
        """Extend a wait that is not for one particular node."""
        return self.find_farthest().extend_wait(wait_s, round_trips)

    def note_round_trip(self, host: str, round_trip_s: float) -> None:
        known, link = self.get_link(host), Link(round_trip_s)
        shorter_s, longer_s = sorted((known.round_trip_s, round_trip_s))
        if longer_s <= CHANGE_FACTOR * shorter_s:
            return
        is_local = known.is_local and link.is_local
        if is_local or longer_s <= OTHER_LINK_FACTOR * shorter_s:
            link = replace(known, round_trip_s=round_trip_s)
        self._update_links({host: link}, is_saved=not is_local)

    def note_rate(self, places: Iterable[str], bytes_s: float) -> None:
        links = {each: replace(self.get_link(each), bytes_s=bytes_s, rate_measured_at=time.time()) for each in places}
        self._update_links(links, is_saved=True)

    def _load_links(self) -> dict[str, Link]:
        if self.path and time.monotonic() - self.loaded_at >= RELOAD_S:
            with self.lock:
                self._merge_file(self.path)
        return self.by_place

    def _merge_file(self, path: Path) -> None:
        with suppress(OSError, ValueError, TypeError, AttributeError):
            if (version := path.stat().st_mtime_ns) != self.file_version:
                saved = {place: Link(*map(float, row)) for place, row in json.loads(path.read_bytes()).items()}
                self.by_place, self.file_version = self.by_place | saved, version
        self.loaded_at = time.monotonic()

    def _update_links(self, links: dict[str, Link], *, is_saved: bool) -> None:
        with self.lock, suppress(OSError):
            if path := self.path if is_saved else None:
                self._merge_file(path)
            self.by_place = self.by_place | links  # a new one, because readers take no lock
            if path:
                partial_path = path.with_suffix(f".{threading.get_native_id()}")
                try:
                    partial_path.write_text(json.dumps({key: astuple(each) for key, each in self.by_place.items()}))
                    partial_path.replace(path)
                finally:
                    partial_path.unlink(missing_ok=True)
