"""The three results of a question in a survey: an answer, `NoAnswer` with the reason, or `NOT_ASKED`."""

from enum import Enum
from typing import Final, Literal

from quorate.errors import NoAnswer


class NotAsked(Enum):
    """The survey had no reason to ask. That says nothing about the cluster."""

    NOT_ASKED = "not asked"

    def __bool__(self) -> Literal[False]:
        return False


class Passed(Enum):
    """The answer of a check that found no problem."""

    PASSED = "passed"


NOT_ASKED: Final = NotAsked.NOT_ASKED
PASSED: Final = Passed.PASSED
type Answer[T] = T | NoAnswer | NotAsked


def get_answer[T, D](answer: Answer[T], default: D) -> T | D:
    """Return the answer, or the default if the question failed or was not asked."""
    return default if isinstance(answer, NoAnswer | NotAsked) else answer


def get_failure(answer: Answer[object]) -> str:
    """Return why the question failed; "" if it was answered or not asked."""
    return answer.reason if isinstance(answer, NoAnswer) else ""


def build_check_result(problem: str) -> Passed | NoAnswer:
    return NoAnswer(problem) if problem else PASSED
