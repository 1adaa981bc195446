"""Send the heartbeats of every activity, whatever its code does.

A heartbeat says that the daemon lives, so a step on a distant node is not taken for dead. A step that hangs ends
with the time limit of its attempt.
"""

import asyncio
from collections.abc import Sequence
from typing import Any

from temporalio import activity
from temporalio.worker import (
    ActivityInboundInterceptor,
    ActivityOutboundInterceptor,
    ExecuteActivityInput,
    Interceptor,
)

HEARTBEAT_INTERVAL_S = 1.0


class HeartbeatInterceptor(Interceptor):
    """Comes before the interceptors that add details to a heartbeat, so that it repeats those too."""

    def intercept_activity(self, next: ActivityInboundInterceptor) -> ActivityInboundInterceptor:  # noqa: A002
        return HeartbeatInbound(next)


class HeartbeatInbound(ActivityInboundInterceptor):
    """Handles one attempt of one activity."""

    def init(self, outbound: ActivityOutboundInterceptor) -> None:
        self.repeater = HeartbeatRepeater(outbound)
        super().init(self.repeater)

    async def execute_activity(self, input: ExecuteActivityInput) -> Any:  # noqa: A002
        self.repeater.details = activity.info().heartbeat_details  # those of the attempt before
        repetition = asyncio.create_task(self.repeater.repeat_heartbeat())
        try:
            return await super().execute_activity(input)
        finally:
            repetition.cancel()


class HeartbeatRepeater(ActivityOutboundInterceptor):
    """Repeats the last details unchanged: a later attempt continues from them, and a stall is detected by them."""

    details: Sequence[Any] = ()

    def heartbeat(self, *details: Any) -> None:
        self.details = details
        super().heartbeat(*details)

    async def repeat_heartbeat(self) -> None:
        while True:
            await asyncio.sleep(HEARTBEAT_INTERVAL_S)
            super().heartbeat(*self.details)
