"""A plan is made again after a drop of the link, and not because of a node that is off."""

import math
import time
from dataclasses import dataclass, field
from functools import partial

import pytest

from activities.cluster.link_watch import TRIES_MAX, LinkWaits, LinkWatch, repeat_after_drop
from activities.links import MeasuredLinks
from quorate.common.errors import Denied, Refusal
from quorate.common.link import Link
from quorate.remote.command import list_member_nodes
from tests.support.monitoring.sample_fleet import get_demo_settings

NODES = list_member_nodes("demo", get_demo_settings())
WAITS = LinkWaits(ping_s=0.01, drop_s=0.3, return_s=2.0)
WORK_S = 0.5


@dataclass
class Site:
    """Nodes behind a link. Each plan takes the next of `drops_s` as the length of a drop that begins with it."""

    drops_s: list[float]
    off: tuple[str, ...] = ()
    round_trip_s: float = 0.005
    is_refusing: bool = False  # a plan without answers is an error
    denies: bool = False
    back_at: float = 0.0
    plan_count: int = 0
    pinged: list[str] = field(default_factory=list)

    def ping(self, node):
        self.pinged.append(node.name)
        if self.denies:
            raise Denied("the key is refused")
        return node.name not in self.off and time.monotonic() >= self.back_at

    def make_plan(self):
        drop_s = self.drops_s.pop(0) if self.drops_s else 0
        self.back_at, self.plan_count = time.monotonic() + drop_s, self.plan_count + 1
        time.sleep(WORK_S)
        if drop_s and self.is_refusing:
            raise Refusal("no node answers")
        return "incomplete" if drop_s else "complete"

    def plan(self, waits=WAITS):
        links = MeasuredLinks(by_place={each.host: Link(self.round_trip_s) for each in NODES})
        return repeat_after_drop(self.make_plan, partial(LinkWatch, links, self.ping, NODES, waits), print, print)


@pytest.mark.parametrize(("drop_s", "is_refusing"), [(0.4, False), (0.7, False), (0.7, True)])
def test_plan_is_made_again_after_a_drop_also_if_a_node_is_off(drop_s, is_refusing):
    site = Site([drop_s], off=(NODES[0].name,), is_refusing=is_refusing)
    assert (site.plan(), site.plan_count) == ("complete", 2)


def test_nodes_that_are_off_cause_no_second_plan():
    site = Site([], off=tuple(each.name for each in NODES[1:]))
    assert (site.plan(), site.plan_count) == ("complete", 1)


def test_refusal_stands_if_the_link_does_not_return():
    site = Site([math.inf], is_refusing=True)
    with pytest.raises(Refusal, match="no node answers"):
        site.plan(LinkWaits(0.01, 0.3, 0.6))
    assert site.plan_count == 1


def test_link_that_keeps_dropping_ends_the_planning():
    site = Site([0.4] * 10, is_refusing=True)
    with pytest.raises(Refusal):
        site.plan()
    assert site.plan_count == TRIES_MAX


def test_local_nodes_are_not_pinged():
    site = Site([], round_trip_s=0.0001)
    assert (site.plan(), site.plan_count, site.pinged) == ("complete", 1, [])


def test_refused_login_is_not_repeated():
    site = Site([], denies=True)
    site.plan()
    assert (site.plan_count, sorted(site.pinged)) == (1, [each.name for each in NODES])
