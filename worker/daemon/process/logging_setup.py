"""Configure logs: JSON for machines, a readable form on a terminal. Keep their files small."""

import logging
import os
import shutil
import sys
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import structlog
from temporalio.exceptions import ApplicationError
from temporalio.runtime import LoggingConfig, Runtime, TelemetryConfig

from activities.path_checks import path_exists
from quorate.common.control_characters import show_invisible, show_on_one_line

REPEAT_S = 3600.0
SHARED_PROCESSORS: list[Any] = [
    structlog.contextvars.merge_contextvars,
    structlog.stdlib.add_log_level,
    structlog.stdlib.add_logger_name,
    structlog.processors.TimeStamper(fmt="iso", utc=True),
    structlog.processors.StackInfoRenderer(),
    structlog.processors.format_exc_info,
]
LOG_FILES = ("daemon.log", "temporal.log")  # relative to the state directory
LOG_MAX_BYTES = 10 << 20
OLD_LOGS = 3


@dataclass(slots=True)
class RepeatedTraceFilter:
    """A filter that lets the same stack trace pass once an hour."""

    clock: Callable[[], float] = time.monotonic
    logged_at: dict[str, float] = field(default_factory=dict)  # by stack trace

    def __call__(self, record: logging.LogRecord) -> bool:
        if not (stack := get_stack(record)):
            return True
        now = self.clock()
        recent = {logged_stack: at for logged_stack, at in self.logged_at.items() if now - at < REPEAT_S}
        self.logged_at = {stack: now, **recent}
        return stack not in recent


def get_stack(record: logging.LogRecord) -> str:
    """Return the frames of the record's stack trace, without the error's message, which may differ each time."""
    if isinstance(record.msg, dict):  # of structlog, which has formatted it
        text = str(record.msg.get("exception", ""))
    else:
        text = "".join(traceback.format_tb(record.exc_info[2])) if record.exc_info else ""
    return "\n".join(line for line in text.splitlines() if line.lstrip().startswith("File "))


def configure_logging() -> None:
    """Send all logs, also those of libraries, to standard error through structlog."""
    is_terminal = sys.stderr.isatty()
    renderers: list[Any] = (
        [escape_control_characters, structlog.dev.ConsoleRenderer()]
        if is_terminal
        else [structlog.processors.JSONRenderer()]
    )
    formatter = structlog.stdlib.ProcessorFormatter(
        foreign_pre_chain=SHARED_PROCESSORS,
        processors=[structlog.stdlib.ProcessorFormatter.remove_processors_meta, *renderers],
    )
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(formatter)
    handler.addFilter(RepeatedTraceFilter())
    root = logging.getLogger()
    root.handlers, root.level = [handler], logging.INFO
    logging.getLogger("temporalio.activity").addFilter(is_unexpected_error)
    logging.getLogger("botocore").setLevel(logging.WARNING)
    structlog.configure(
        processors=[*SHARED_PROCESSORS, structlog.stdlib.ProcessorFormatter.wrap_for_formatter],
        logger_factory=structlog.stdlib.LoggerFactory(),
        wrapper_class=structlog.stdlib.BoundLogger,
        cache_logger_on_first_use=True,
    )


def escape_control_characters(_logger: object, _level: str, event: dict[str, Any]) -> dict[str, Any]:
    """Keep control characters in messages and values from the terminal. Only stack traces keep their lines."""
    return {
        name: (show_invisible if name in {"exception", "stack"} else show_on_one_line)(value)
        if isinstance(value, str)
        else value
        for name, value in event.items()
    }


def configure_temporal_logging() -> None:
    """Log Temporal's messages, except for the one that prints the server's address at every start."""
    default_filter = LoggingConfig.default.filter
    filter_text = default_filter if isinstance(default_filter, str) else default_filter.formatted()
    logging_config = LoggingConfig(filter=f"{filter_text},temporal_sdk_bridge::client=ERROR")
    Runtime.set_default(Runtime(telemetry=TelemetryConfig(logging=logging_config)), error_if_already_set=False)


def is_unexpected_error(record: logging.LogRecord) -> bool:
    """Whether the record is an unexpected error.

    Quorate's own errors are already logged in one line, and their stack traces add nothing.
    """
    error = record.exc_info[1] if record.exc_info else None
    return not isinstance(error, ApplicationError)


def rotate_logs(state: Path, max_bytes: int = LOG_MAX_BYTES) -> None:
    for name in LOG_FILES:
        with suppress(OSError):  # there is no such log, or no space for its copy: the next turn tries again
            if (state / name).stat().st_size > max_bytes:
                rotate_log(state / name)


def rotate_log(path: Path) -> None:
    """Copy the log to `NAME.1` and empty it. It is not renamed, because other processes append to it."""
    old_copies = [path.with_name(f"{path.name}.{number}") for number in range(1, OLD_LOGS + 1)]
    temporary = path.with_name(f"{path.name}.part")
    try:
        shutil.copy(path, temporary)
        os.truncate(path, 0)
    except OSError:
        temporary.unlink(missing_ok=True)
        raise
    for source, target in reversed(tuple(zip((temporary, *old_copies), old_copies, strict=False))):
        if path_exists(source):
            source.replace(target)
