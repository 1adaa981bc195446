"""Measure the rate of the link to a cluster's nodes. Every SSH connection measures the round trip by itself."""

import math
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from activities.cluster.link_watch import LinkWaits, LinkWatch
from activities.cluster.queries import ask_all
from activities.links import MeasuredLinks
from quorate.errors import QuorateError
from quorate.link import Link
from quorate.remote.command import Node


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
