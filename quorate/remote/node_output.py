"""Contain an answer of a node that cannot be parsed: it fails as a command on that node does, and nothing else."""

from collections.abc import Callable
from functools import wraps

from quorate.errors import CommandFailed

PARSING_ERRORS = (ValueError, LookupError, TypeError, AttributeError, ArithmeticError, RecursionError, StopIteration)


def contain_bad_output[**P, T](parse: Callable[P, T]) -> Callable[P, T]:
    """Let a parser of a node's output raise CommandFailed for any text that it does not understand."""

    @wraps(parse)
    def parse_or_fail(*arguments: P.args, **options: P.kwargs) -> T:
        try:
            return parse(*arguments, **options)
        except PARSING_ERRORS as error:
            raise CommandFailed(
                f"the answer of the node cannot be parsed ({str(error)[:200]}); `quorate page needs` lists the "
                "programs that a node needs"
            ) from error

    return parse_or_fail
