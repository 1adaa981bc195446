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

from activities.attempt import get_attempt

HEARTBEAT_INTERVAL_S = 1.0


class HeartbeatInterceptor(Interceptor):
    """Comes last, so that it knows the attempt, and other interceptors add their details to each heartbeat."""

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
    """Repeats the last details with the newest report. A later attempt continues from them, and they show a stall."""

    details: Sequence[Any] = ()

    def heartbeat(self, *details: Any) -> None:
        self.details = details
        super().heartbeat(*details)

    async def repeat_heartbeat(self) -> None:
        attempt = get_attempt()
        while True:
            await asyncio.sleep(HEARTBEAT_INTERVAL_S)
            if text := attempt.transfer_text or attempt.text:
                self.details = (text, *self.details[1:])
            super().heartbeat(*self.details)
