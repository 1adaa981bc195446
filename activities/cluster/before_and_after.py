"""Look at what works in a cluster before an operation, and compare at its end. Nothing is changed."""

import time
from dataclasses import dataclass, field

from activities.cluster.cluster_observer import ClusterObserver
from activities.cluster.fresh_plans import FreshPlans
from activities.engine.deadlines import start_deadline
from activities.engine.registration import define_activity
from quorate.comparison.descriptions import Comparison, describe_differences
from quorate.comparison.observations import Kind, Look
from quorate.comparison.regressions import Verdict, add_unset_fields, compare_looks, list_unknown_reasons
from quorate.converge import Clock, Heartbeat
from quorate.engine.before_and_after import LOOK_S, LookInput

POLL_S = 2.0
PASSING_KINDS = (Kind.UNIT, Kind.STATIC_POD, Kind.API_SERVER)  # may recover by themselves


@dataclass(frozen=True)
class ComparisonActivities:
    observer: ClusterObserver
    tick: Heartbeat
    clock: Clock = time
    fresh_plans: FreshPlans = field(default_factory=FreshPlans)

    @define_activity("comparison.look")
    def look(self, task: LookInput) -> Look:
        if begun_look := self.fresh_plans.take_look(task):
            return begun_look.result()
        return self.observer.look(task.cluster, task.settings, within_s=LOOK_S)

    @define_activity("comparison.compare")
    def compare(self, task: LookInput) -> Comparison:
        """Look again while something seems worse: an API server needs a moment to find a restarted etcd."""
        before, deadline = task.before or Look(), start_deadline(self.clock, task.settle_s, self.tick)
        accepted = [each for each in task.announced if not each.new]
        compared = [each for each in before.observations if not any(one.covers(each) for one in accepted)]
        while True:
            after = self.observer.look_again(task.cluster, task.settings, tuple(compared), within_s=LOOK_S)
            differences = compare_looks(add_unset_fields(before, after), after, task.announced)
            worse = describe_differences(task.cluster, task.settings, differences, Verdict.WORSE)
            if deadline.is_over or not any(each.kind in PASSING_KINDS for each in worse):
                starting = describe_differences(task.cluster, task.settings, differences, Verdict.STARTING)
                return Comparison(worse, starting, tuple(list_unknown_reasons(before, after, differences)))
            deadline.pause(worse[0].message, POLL_S)
