"""Configure logs: JSON for machines, a readable form on a terminal."""

import logging
import sys
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import structlog
from temporalio.exceptions import ApplicationError
from temporalio.runtime import LoggingConfig, Runtime, TelemetryConfig

from quorate.text.control_characters import show_invisible, show_on_one_line

REPEAT_S = 3600.0
SHARED_PROCESSORS: list[Any] = [
    structlog.contextvars.merge_contextvars,
    structlog.stdlib.add_log_level,
    structlog.stdlib.add_logger_name,
    structlog.processors.TimeStamper(fmt="iso", utc=True),
    structlog.processors.StackInfoRenderer(),
    structlog.processors.format_exc_info,
]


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
