"""Run `quorate` on a pseudo-terminal, and answer its questions as a person does."""

import os
import pty
import select
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.support.cli.fast_command import QUORATE

TIMEOUT_S = 120.0


def run_on_terminal(
    words: Sequence[str],
    answers: Sequence[tuple[str, str]],
    folder: Path,
    environment: Mapping[str, str],
    timeout_s: float = TIMEOUT_S,
    program: Sequence[str] = (str(QUORATE),),
) -> tuple[int, str]:
    """Type each answer when its question appears. Return the exit code and the whole screen."""
    ours, theirs = pty.openpty()
    process = subprocess.Popen(
        [*program, *words], stdin=theirs, stdout=theirs, stderr=theirs, cwd=folder, env=environment
    )
    os.close(theirs)
    screen, answered_at, waiting, deadline = b"", 0, list(answers), time.monotonic() + timeout_s
    try:
        while chunk := read_screen(ours, deadline, screen):
            screen += chunk
            if waiting and join_words(waiting[0][0].encode()) in join_words(screen[answered_at:]):
                answered_at = len(screen)
                os.write(ours, f"{waiting.pop(0)[1]}\n".encode())
        text = screen.decode().replace("\r\n", "\n")
        assert not waiting, f"{waiting[0][0]!r} was not asked:\n{text}"
        return process.wait(TIMEOUT_S), text
    finally:
        process.kill()
        process.wait()
        os.close(ours)


def join_words(text: bytes) -> bytes:
    """Undo the wrapping of a question."""
    return b" ".join(text.split())


def read_screen(terminal: int, deadline: float, screen: bytes) -> bytes:
    """Read what the command prints next; nothing once it has ended."""
    ready = select.select([terminal], [], [], max(0.0, deadline - time.monotonic()))[0]
    assert ready, f"the command waits after:\n{screen.decode()}"
    try:
        return os.read(terminal, 4096)
    except OSError:
        return b""
