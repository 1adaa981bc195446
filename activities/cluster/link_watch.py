"""Measure the link to a cluster's nodes, and tell a link that drops from a node that is off."""

import math
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from activities.cluster.queries import ask_all
from activities.links import MeasuredLinks
from quorate.cluster.late_answers import LONGER_LOOK_S
from quorate.common.errors import QuorateError
from quorate.common.link import SURVEY_ROUND_TRIPS, Link
from quorate.remote.command import Node

# During a drop of the link, no node answers at all. That tells it from a node that is off.

TRIES_MAX = 3
LOGIN_ROUND_TRIPS = 7


@dataclass(frozen=True, slots=True)
class LinkWaits:
    ping_s: float = 0.5  # between two pings of a node
    drop_s: float = 3.5  # a longer silence of all nodes is a drop
    return_s: float = LONGER_LOOK_S  # after a longer one, the nodes count as lost


@dataclass(eq=False)
class LinkWatch:
    """Pings the nodes while one piece of work runs, and notes when they answer again after a silence."""

    links: MeasuredLinks
    ping: Callable[[Node], bool]  # False after a time-out
    nodes: Sequence[Node]
    waits: LinkWaits
    heard_at: float = field(default_factory=time.monotonic)
    returned_at: float = 0.0  # the end of the last drop
    asked_at: dict[str, float] = field(default_factory=dict)  # by watched node, when its last finished ping began
    changed: threading.Condition = field(default_factory=threading.Condition)
    ended: threading.Event = field(default_factory=threading.Event)

    @property
    def link(self) -> Link:
        return self.links.find_farthest(each.host for each in self.nodes)

    @property
    def is_silent(self) -> bool:
        return time.monotonic() - self.heard_at > self.link.extend_wait(self.waits.drop_s, LOGIN_ROUND_TRIPS)

    def start(self) -> None:
        self.asked_at = {each.name: 0.0 for each in self.nodes}
        for node in self.nodes:
            threading.Thread(target=self._keep_pinging, args=(node,), name="link-watch", daemon=True).start()

    def wait_out_drop(self, report_progress: Callable[[str], None]) -> bool:
        """Tell whether the link has dropped and is back.

        Each node is first asked once more, because a login that began during the drop may still fail.
        """
        limit_s = self.link.extend_wait(self.waits.return_s, SURVEY_ROUND_TRIPS)
        with self.changed:
            if self.asked_at and self.is_silent:
                report_progress(f"no node answers; waiting up to {limit_s:.0f} s for the link")
                left_s = self.heard_at + limit_s - time.monotonic()
                self.changed.wait_for(lambda: not (self.asked_at and self.is_silent), left_s)
            if self.returned_at:
                self.changed.wait_for(lambda: all(at >= self.returned_at for at in self.asked_at.values()), limit_s)
            return bool(self.returned_at)

    def _keep_pinging(self, node: Node) -> None:
        """Ping until the end. A refused login is not repeated, and a node in the same data centre needs no watch."""
        while not self.ended.wait(self.waits.ping_s):
            began, link = time.monotonic(), self.links.get_link(node.host)
            if link.round_trip_s and link.is_local:
                break
            try:
                has_answered = self.ping(node)
            except QuorateError as error:
                if not (error.retryable and link.is_distant):  # a router may refuse while the link is down
                    break
                has_answered = False
            with self.changed:
                if has_answered:
                    now, was_silent = time.monotonic(), self.is_silent
                    self.heard_at, self.returned_at = now, now if was_silent else self.returned_at
                self.asked_at[node.name] = self.heard_at if has_answered else began
                self.changed.notify_all()
        with self.changed:
            del self.asked_at[node.name]
            self.changed.notify_all()


def repeat_after_drop[T](
    work: Callable[[], T],
    build_watch: Callable[[], LinkWatch],
    report_progress: Callable[[str], None],
    forget_silence: Callable[[], None],
) -> T:
    """Run work that only reads, and run it again if the link has dropped meanwhile.

    A result from such a time is not used either, because it may lack answers without saying so.
    """
    for _ in range(TRIES_MAX - 1):
        watch = build_watch()
        watch.start()
        try:
            result = work()
        except QuorateError:
            if not watch.wait_out_drop(report_progress):
                raise
        else:
            if not watch.wait_out_drop(report_progress):
                return result
        finally:
            watch.ended.set()
        report_progress("the link to the nodes was down; asking again")
        forget_silence()
    return work()


# Measure the rate of the link to a cluster's nodes. Every SSH connection measures the round trip by itself.


@dataclass(frozen=True, slots=True)
class LinkSurveyor:
    links: MeasuredLinks
    measure_rate: Callable[[Sequence[Node]], float]
    measure_round_trip: Callable[[Node], None]
    ping: Callable[[Node], bool] = lambda _node: True

    def start_round_trips(self, nodes: Sequence[Node]) -> None:
        """Connect to the nodes whose round trip is unknown, and do not wait for that."""
        unknown = {each.name: each for each in nodes if not self.links.get_link(each.host).round_trip_s}
        ask_all(unknown, lambda name: self.measure_round_trip(unknown[name]), within_s=0)

    def build_watch(self, nodes: Sequence[Node]) -> LinkWatch:
        return LinkWatch(self.links, self.ping, nodes, LinkWaits())

    def measure_link(self, nodes: Sequence[Node]) -> Link:
        hosts = [each.host for each in nodes]
        self.links.note_rate(hosts, self.measure_rate(nodes))
        return self.links.find_farthest(hosts)

    def renew_rate(self, nodes: Sequence[Node], *, busy_since: float = math.inf) -> None:
        """Measure a link that is not local, unless its rate is known and recent. After a failure it stays unknown.

        A measurement after `busy_since` has shared the link with a transfer, so it does not count.
        """
        if any(self.links.get_link(each.host).needs_rate(time.time(), busy_since) for each in nodes):
            with suppress(QuorateError):
                self.measure_link(nodes)
