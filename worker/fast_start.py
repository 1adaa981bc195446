"""Settings of the interpreter for a command, which spends most of its time on imports. The daemon uses none."""

import dataclasses
import gc
import sys
from collections.abc import Callable
from typing import Any

GC_OBJECTS = 500_000  # more than the imports of any command create; none of those is garbage
Method = Callable[..., Any]


def tune_for_command() -> None:
    gc.set_threshold(GC_OBJECTS)
    if sys.version_info < (3, 13):  # later versions compile the methods of a class together
        defer_dataclass_methods()


def defer_dataclass_methods() -> None:
    """Compile the generated methods of a dataclass at their first call.

    Python compiles up to six methods for each of several hundred classes at every start, and a command calls few
    of them. This replaces a private function of `dataclasses`, in versions of Python that only get security fixes.
    """
    compile_method: Callable[..., Method] = vars(dataclasses)["_create_fn"]

    def create_method(name: str, *source: Any, **scope: Any) -> Method:
        if name == "__init__":  # libraries read its signature
            return compile_method(name, *source, **scope)
        compiled: Method | None = None

        def call_method(*arguments: Any) -> Any:
            nonlocal compiled
            compiled = compiled or compile_method(name, *source, **scope)
            return compiled(*arguments)

        call_method.__name__ = name
        return call_method

    vars(dataclasses)["_create_fn"] = create_method
