"""The program `quorate`. Only this module turns errors into messages and exit codes."""

import gc
import io
import logging
import os
import sys
import traceback
import warnings
from contextlib import suppress
from typing import TYPE_CHECKING

from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput, Detached, QuorateError, Unreachable

if TYPE_CHECKING:
    from worker.cli.common.context import CliContext

# pydantic asks every installed distribution whether it is a plugin. None is, and that costs a tenth of a command's
# start time.
os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")
# With this experiment grpc reads connections in threads of its own and hands every message over. Without it the
# waiting thread reads. A snapshot of 747 MiB then takes 1.5 s of processor time and 25,000 thread switches, instead
# of 2.6 s and 120,000.
os.environ.setdefault("GRPC_EXPERIMENTS", "-event_engine_client")
# grpc logs a line for each refused handshake, which would appear before our own error.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
# The authorities of K3s have the serial number 0. cryptography warns of that, and no user can change it.
warnings.filterwarnings("ignore", "Parsed a (negative )?serial number")

DEFECT_EXIT = 1
DETACHED_EXIT = 130
DAEMON_GC_OBJECTS = 50_000  # new objects between two garbage collections; Python's 700 would slow down the imports
COMMAND_GC_OBJECTS = 500_000  # more than the imports of any command create; none of those is garbage


def main() -> None:
    """Run the command, and exit without the interpreter's cleanup.

    The cleanup sometimes aborts if threads of grpc or Temporal are alive.
    """
    gc.set_threshold(DAEMON_GC_OBJECTS if "up" in sys.argv else COMMAND_GC_OBJECTS)
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")  # for an ASCII locale, as under some cron daemons
    code = run_command_line(sys.argv[1:])
    if {"temporalio", "grpc"} & set(sys.modules):
        logging.shutdown()
        with suppress(OSError, ValueError):
            sys.stdout.flush()
            sys.stderr.flush()
        os._exit(code)
    gc.freeze()  # the cleanup would search all objects for garbage
    sys.exit(code)


def run_command_line(words: list[str]) -> int:
    """Run the command and return its exit code.

    The codes are those of quorate/common/errors.py, 1 for a defect of Quorate, and 130 for an interrupt.
    """
    from worker.cli.common.context import CliContext

    cli = CliContext()
    try:
        if sys.platform != "linux":
            raise BadInput(
                "Quorate runs only on Linux. On this system, use its container image: docs/start/install.md"
            )
        return run_app(words, cli)
    except QuorateError as error:
        report_error(error, cli, json=wants_json(words))
        return error.exit_code
    except KeyboardInterrupt:
        return DETACHED_EXIT
    except BrokenPipeError:
        # The reader has closed the pipe, so no message can be delivered.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return DEFECT_EXIT
    except Exception as error:  # noqa: BLE001 - whatever else is raised is a defect, and said to be one
        if refusal := convert_temporal_refusal(error):
            report_error(refusal, cli, json=wants_json(words))
            return refusal.exit_code
        return report_defect(error, cli, json=wants_json(words))


def run_app(words: list[str], cli: CliContext) -> int:
    import typer

    from worker.cli.app import build_app
    from worker.cli.common.output import print_warning

    try:
        return int(build_app(words)(words, standalone_mode=False, obj=cli, prog_name="quorate") or 0)
    except typer.TyperException as error:
        context, message = getattr(error, "ctx", None), error.format_message()
        # A group that is given no command raises its help as the error.
        if context is None or message != context.get_help():
            raise BadInput(
                message, next=Advice(context.command_path if context else "quorate", ("--help",))
            ) from None
        if wants_json(words):
            raise BadInput("a command is missing", next=advise("--help")) from None
        print_warning(message)
        return BadInput.exit_code
    except typer.Abort:
        return DETACHED_EXIT


def wants_json(words: list[str]) -> bool:
    """Whether JSON output is requested. Works also if the command line itself is invalid."""
    text = " ".join(words)
    return any(form in f"{text} " for form in ("-o json ", "-ojson ", "--output json ", "--output=json "))


def report_error(error: QuorateError, cli: CliContext, *, json: bool) -> None:
    """Print the error: one JSON object for scripts; the message and the next command for people."""
    from worker.cli.common.output import print_json, print_warning
    from worker.cli.views.terminal import format_error_lines
    from worker.service.answer import build_error_answer

    if json:
        print_json({"error": build_error_answer(error).to_json(cli.format_advice)})
        return
    label = "" if isinstance(error, Detached) else "error: "
    print_warning(format_error_lines(str(error), cli.format_advice(error.advice), label=label))


def convert_temporal_refusal(error: Exception) -> Unreachable | None:
    """Return the server's refusal, which is no defect of Quorate. Most commands never load Temporal's client."""
    service = sys.modules.get("temporalio.service")
    if service is None or not isinstance(error, service.RPCError):
        return None
    return Unreachable(f"Temporal server: {error.message or error.status.name}", next=advise("doctor"))


def report_defect(error: Exception, cli: CliContext, *, json: bool) -> int:
    if os.environ.get("QUORATE_DEBUG") == "1":
        traceback.print_exception(error)
    message = f"internal error: {type(error).__name__}: {error}".splitlines()[0]
    advice = Advice("QUORATE_DEBUG=1 quorate …", comment="shows the stack trace; please report it")
    report_error(QuorateError(message, next=advice), cli, json=json)
    return DEFECT_EXIT


if __name__ == "__main__":
    main()
