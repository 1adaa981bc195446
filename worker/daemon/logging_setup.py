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
class RepeatedDefects:
    """A filter that lets the same stack trace pass once an hour."""

    now: Callable[[], float] = time.monotonic
    logged: dict[str, float] = field(default_factory=dict)  # time by stack

    def __call__(self, record: logging.LogRecord) -> bool:
        if not (stack := get_stack(record)):
            return True
        now = self.now()
        recent = {known: at for known, at in self.logged.items() if now - at < REPEAT_S}
        self.logged = {stack: now, **recent}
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
    terminal = sys.stderr.isatty()
    last: list[Any] = (
        [show_controls, structlog.dev.ConsoleRenderer()] if terminal else [structlog.processors.JSONRenderer()]
    )
    formatter = structlog.stdlib.ProcessorFormatter(
        foreign_pre_chain=SHARED_PROCESSORS,
        processors=[structlog.stdlib.ProcessorFormatter.remove_processors_meta, *last],
    )
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(formatter)
    handler.addFilter(RepeatedDefects())
    root = logging.getLogger()
    root.handlers, root.level = [handler], logging.INFO
    logging.getLogger("temporalio.activity").addFilter(is_unforeseen)
    logging.getLogger("botocore").setLevel(logging.WARNING)
    structlog.configure(
        processors=[*SHARED_PROCESSORS, structlog.stdlib.ProcessorFormatter.wrap_for_formatter],
        logger_factory=structlog.stdlib.LoggerFactory(),
        wrapper_class=structlog.stdlib.BoundLogger,
        cache_logger_on_first_use=True,
    )


def show_controls(_logger: object, _level: str, event: dict[str, Any]) -> dict[str, Any]:
    """Keep control characters in messages and values from the terminal. Only stack traces keep their lines."""
    return {
        name: (show_invisible if name in {"exception", "stack"} else show_on_one_line)(value)
        if isinstance(value, str)
        else value
        for name, value in event.items()
    }


def configure_temporal_logging() -> None:
    """Log Temporal's messages, except for the one that prints the address of our server on every start."""
    usual = LoggingConfig.default.filter
    known = usual if isinstance(usual, str) else usual.formatted()
    logging_config = LoggingConfig(filter=f"{known},temporal_sdk_bridge::client=ERROR")
    Runtime.set_default(Runtime(telemetry=TelemetryConfig(logging=logging_config)), error_if_already_set=False)


def is_unforeseen(record: logging.LogRecord) -> bool:
    """Whether the record is an unexpected error.

    Quorate's own errors are already logged in one line, and their stack traces add nothing.
    """
    error = record.exc_info[1] if record.exc_info else None
    return not isinstance(error, ApplicationError)
