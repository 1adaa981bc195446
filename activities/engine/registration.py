"""Define activities, and collect those that a worker registers on its queue."""

import inspect
from collections.abc import Callable
from typing import Any

from temporalio import activity

Activities = list[Callable[..., Any]]


def define_activity[F: Callable[..., Any]](name: str) -> Callable[[F], F]:
    """Define an activity by its name for Temporal. A cancel takes effect between actions, never within one."""
    return activity.defn(name=name, no_thread_cancel_exception=True)


def collect_activities(*sources: object) -> Activities:
    """List every method of each source that is defined as an activity.

    A source that is an activity itself is listed as it is. So a queue can run only one method of an object.
    """
    activities: Activities = []
    for source in sources:
        if callable(source) and is_activity(source):
            activities.append(source)
        elif methods := inspect.getmembers(type(source), is_activity):
            activities += (getattr(source, name) for name, _ in methods)
        else:
            raise TypeError(f"{type(source).__name__} defines no activity")
    return activities


def is_activity(member: object) -> bool:
    """Tell whether `activity.defn` has marked it. Temporal has no public function for this."""
    return hasattr(member, "__temporal_activity_definition")
