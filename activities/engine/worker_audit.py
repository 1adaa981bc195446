"""What the workers add to the audit trail: the head of the chain in each result, and when they begin and stop."""

import json
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from temporalio import activity
from temporalio.api.common.v1 import Payload
from temporalio.common import RawValue
from temporalio.worker import (
    ActivityInboundInterceptor,
    ActivityOutboundInterceptor,
    ExecuteActivityInput,
    Interceptor,
)

from quorate.runbooks.table import find_runbook

# Send the head of the audit chain with the result of each activity.
# It is in the payload's metadata, which no workflow reads. The activity that seals an operation finds it in the
# history, and thus knows the chains on other daemons. Heartbeats carry it too, for an attempt that never returns.

METADATA_KEY = "quorate-audit"
ReadHeads = Callable[[str], Mapping[str, str]]  # by operation: the chain of this process and its last hash


class ChainHeads(Interceptor):
    """The interceptor for all queues of a daemon."""

    def __init__(self, read_own_heads: ReadHeads) -> None:
        self.read_own_heads = read_own_heads

    def intercept_activity(self, next: ActivityInboundInterceptor) -> ActivityInboundInterceptor:  # noqa: A002
        return ChainHeadsInbound(next, self.read_own_heads)


class ChainHeadsInbound(ActivityInboundInterceptor):
    """Handles one attempt of one activity."""

    def __init__(self, next: ActivityInboundInterceptor, read_own_heads: ReadHeads) -> None:  # noqa: A002
        super().__init__(next)
        self.read_own_heads = read_own_heads
        self.operation = ""
        self.earlier_heads: dict[str, str] = {}  # from the heartbeats of earlier attempts

    def init(self, outbound: ActivityOutboundInterceptor) -> None:
        super().init(ChainHeadsOutbound(outbound, self.merge_heads))

    def merge_heads(self) -> dict[str, str]:
        return {**self.earlier_heads, **self.read_own_heads(self.operation)}

    async def execute_activity(self, input: ExecuteActivityInput) -> Any:  # noqa: A002
        self.operation = find_operation(input.args)
        self.earlier_heads = read_earlier_heads(activity.info().heartbeat_details)
        result = await super().execute_activity(input)
        if not (heads := self.merge_heads()):
            return result
        [payload] = activity.payload_converter().to_payloads([result])
        payload.metadata[METADATA_KEY] = json.dumps(heads).encode()
        return RawValue(payload)


class ChainHeadsOutbound(ActivityOutboundInterceptor):
    def __init__(self, next: ActivityOutboundInterceptor, read_heads: Callable[[], dict[str, str]]) -> None:  # noqa: A002
        super().__init__(next)
        self.read_heads = read_heads

    def heartbeat(self, *details: Any) -> None:
        """Append the heads to the heartbeat's details, so that the activity's own details keep their positions."""
        heads, details = self.read_heads(), details[:-1] if read_earlier_heads(details) else details
        super().heartbeat(*((*(details or ("",)), {METADATA_KEY: heads}) if heads else details))


def read_earlier_heads(details: Sequence[Any]) -> dict[str, str]:
    last_detail = details[-1] if details else None
    return dict(last_detail[METADATA_KEY]) if isinstance(last_detail, dict) and METADATA_KEY in last_detail else {}


def find_operation(args: Iterable[Any]) -> str:
    """Return the operation that a task, or its request, names."""
    for argument in args:
        operation = getattr(argument, "operation", "") or getattr(getattr(argument, "request", None), "operation", "")
        if operation:
            return str(operation)
    return ""


def collect_heads(payloads: Iterable[Payload]) -> dict[str, str]:
    """Return the latest head of every chain, from payloads in the order of their return."""
    heads: dict[str, str] = {}
    for payload in payloads:
        if METADATA_KEY in payload.metadata:
            heads |= json.loads(payload.metadata[METADATA_KEY])
    return heads


# Note when the daemon's workers begin and stop working for an operation, so that the daemon need not poll for it.

PAUSE_S = 0.3  # a shorter time between two activities is no pause
KEPT_S = 60.0  # after its last activity, a run is forgotten


@dataclass(frozen=True, slots=True)
class RunWork:
    """The work for one run. Times are those of `time.monotonic()`."""

    kind: str
    began_at: float  # of the first activity after a pause
    ended_at: float = 0.0  # of the last activity
    running_count: int = 0

    def is_paused(self, now: float) -> bool:
        """Tell whether no activity runs: the operation has ended, or it waits for a person or for a time."""
        return not self.running_count and now - self.ended_at >= PAUSE_S


@dataclass(eq=False)
class RunEvents(Interceptor):
    """The interceptor that all workers of the daemon share."""

    runs: dict[str, RunWork] = field(default_factory=dict)  # by run id; it is replaced, so a reader needs no lock
    lock: threading.Lock = field(default_factory=threading.Lock)

    def intercept_activity(self, next: ActivityInboundInterceptor) -> ActivityInboundInterceptor:  # noqa: A002
        return NotedActivity(next, self)

    def begin_activity(self, run_id: str, kind: str, now: float) -> None:
        with self.lock:
            runs = {key: each for key, each in self.runs.items() if not each.is_paused(now - KEPT_S)}
            work = runs[run_id] if run_id in runs and not runs[run_id].is_paused(now) else RunWork(kind, now)
            self.runs = runs | {run_id: replace(work, running_count=work.running_count + 1)}

    def end_activity(self, run_id: str, now: float) -> None:
        with self.lock:
            work = self.runs[run_id]
            self.runs = self.runs | {run_id: replace(work, ended_at=now, running_count=work.running_count - 1)}


class NotedActivity(ActivityInboundInterceptor):
    def __init__(self, next: ActivityInboundInterceptor, events: RunEvents) -> None:  # noqa: A002
        super().__init__(next)
        self.events = events

    async def execute_activity(self, input: ExecuteActivityInput) -> Any:  # noqa: A002
        run_id, kind = str(activity.info().workflow_run_id), str(activity.info().workflow_type)
        if find_runbook(kind) is None:  # a query, or the run of a schedule, which starts the operation itself
            return await super().execute_activity(input)
        self.events.begin_activity(run_id, kind, time.monotonic())
        try:
            return await super().execute_activity(input)
        finally:
            self.events.end_activity(run_id, time.monotonic())
