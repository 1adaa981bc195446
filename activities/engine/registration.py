"""Collect the activities that a worker registers on its queue."""

import inspect
from collections.abc import Callable
from typing import Any

Activities = list[Callable[..., Any]]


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
