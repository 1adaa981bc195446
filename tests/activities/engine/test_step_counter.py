"""Scheduled backups make way for steps on nodes, and do not wait for ever."""

import asyncio
import time

import pytest
from temporalio.client import Client
from temporalio.testing import ActivityEnvironment

from activities.backup.scheduled_run import PreflightActivities
from activities.engine.interceptors import STEP_GAP_S, StepCounter


async def no_attributes(_: Client) -> tuple[str, ...]:
    return ()


def test_worker_counts_as_busy_until_shortly_after_last_step() -> None:
    now = 100.0
    steps = StepCounter(lambda: now)
    assert not steps.is_busy()
    steps.begin_step()
    steps.begin_step()
    steps.end_step()
    now += 10 * STEP_GAP_S
    assert steps.is_busy()
    steps.end_step()
    now += STEP_GAP_S / 2
    assert steps.is_busy()
    now += STEP_GAP_S
    assert not steps.is_busy()


@pytest.mark.slow
async def test_scheduled_backup_waits_for_running_steps() -> None:
    steps, environment = StepCounter(), ActivityEnvironment()
    steps.begin_step()
    waiting = asyncio.create_task(environment.run(PreflightActivities(no_attributes, steps.is_busy).wait_for_steps))
    await asyncio.sleep(0.1)
    assert not waiting.done()
    steps.end_step()
    steps.last_ended_at -= STEP_GAP_S
    await asyncio.wait_for(waiting, 60)


@pytest.mark.slow
async def test_scheduled_backup_waits_for_steps_only_up_to_limit() -> None:
    began = time.monotonic()
    await ActivityEnvironment().run(PreflightActivities(no_attributes, lambda: True, put_off_s=0.1).wait_for_steps)
    assert 0.1 <= time.monotonic() - began < 10
