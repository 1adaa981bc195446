"""The pauses of the followers' event loop."""

import asyncio
import socket
from contextlib import closing

import pytest

from activities.continuous.event_loop import PacedLoop
from quorate.continuous.pacing import BUSY_AWAKE_S, LoopPace, WatchRounds, align_due_time, choose_loop_pause_s
from tests.support.waiting import wait_until

ENDLESS_S = 3600.0


@pytest.mark.parametrize(
    ("every_s", "pause_s"), [([], 0), ([1], 0.001), ([1] * 100, 0.08), ([60] * 1000, 0.08), ([1] * 99 + [0.1], 0.008)]
)
def test_pause_follows_the_number_of_followers_and_their_shortest_interval(every_s, pause_s) -> None:
    assert choose_loop_pause_s(every_s) == pytest.approx(pause_s)


def test_readings_of_followers_fall_together_and_never_later() -> None:
    assert [align_due_time(began, 4) for began in (10, 10.25, 10.75, 11.5)] == [14, 14, 14, 15]


def test_interrupted_pause_keeps_its_end_and_its_round() -> None:
    pace = LoopPace(1)
    assert [(pace.begin_pause(now), pace.rounds) for now in (0, 0.5, 1)] == [(1, 1), (1, 1), (2, 2)]


@pytest.mark.parametrize(("answers", "may_pause"), [((1, 1, 1, 1), False), ((1, 1, 0, 1, 1), True), ((9,), True)])
def test_only_a_watch_with_answers_in_every_round_keeps_the_loop_awake(answers, may_pause) -> None:
    pace = LoopPace(0.08)
    watch = WatchRounds(pace)
    for now, count in enumerate(answers):
        pace.begin_pause(now)
        for _ in range(count):
            watch.note_answer(now)
    assert (pace.may_pause(now), pace.may_pause(now + BUSY_AWAKE_S)) == (may_pause, True)


def test_thread_ends_a_pause() -> None:
    pace = LoopPace(ENDLESS_S)
    with closing(PacedLoop(pace)) as loop:
        deadline = loop.call_later(60, loop.stop)
        loop.run_until_complete(asyncio.to_thread(wait_until, lambda: pace.rounds, 60))
        assert loop.time() < deadline.when()


def test_timer_ends_a_pause_and_the_connections_are_read() -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs, closing(PacedLoop(LoopPace(ENDLESS_S))) as loop:
        ours.settimeout(0)
        loop.call_later(0.02, theirs.send, b"answer")
        assert loop.run_until_complete(loop.sock_recv(ours, 10)) == b"answer"
