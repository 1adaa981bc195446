"""`python -m deploy.demo`; KEEP=1 leaves the lab and the daemon running, and CONSOLE=1 also opens the console."""

import os
import signal
import sys
from contextlib import suppress
from subprocess import TimeoutExpired
from typing import NoReturn

from docker.errors import DockerException

from deploy.demo.narration import StoryError, Teller
from deploy.demo.story import NAME, tell_story
from deploy.demo.workstation import get_workstation
from deploy.lab.https import NoAnswerError
from deploy.lab.lab import LabError, down, load_lab

INVENTORY = f".lab/{NAME}/home/quorate.yaml"


def main() -> int:
    """0 when every check holds, 1 when one does not, 130 when interrupted; cleans up in each case."""
    signal.signal(signal.SIGTERM, raise_interrupt)
    code, wants_console = 1, os.environ.get("CONSOLE", "") not in {"", "0"}
    try:
        remove_lab()
        teller = Teller()
        tell_story(teller)
        if wants_console:
            open_console(teller)
        code = 0
    except (StoryError, LabError, NoAnswerError, DockerException, TimeoutExpired) as error:
        print(f"\ndemo: FAILED: {error}", file=sys.stderr, flush=True)
    except KeyboardInterrupt:
        print("\ndemo: interrupted", file=sys.stderr, flush=True)
        code = 130
    finally:
        if os.environ.get("KEEP") or (wants_console and code == 0):
            print_kept_lab()
        else:
            remove_lab()
    return code


def open_console(teller: Teller) -> None:
    teller.begin_chapter(
        "The console", "The daemon shows the cluster, its backups and these operations in a browser."
    )
    get_workstation(load_lab(NAME)).show_command("quorate console --no-browser")
    print(f"\ndemo: for a new link, type:\n  .venv/bin/quorate --config {INVENTORY} console", flush=True)


def raise_interrupt(_signal: int, _frame: object) -> NoReturn:
    raise KeyboardInterrupt


def remove_lab() -> None:
    """Stop the daemon first: it works on the lab."""
    with suppress(LabError):  # half-made or not there: no daemon was started on it
        get_workstation(load_lab(NAME)).stop_daemon()
    down(NAME)


def print_kept_lab() -> None:
    print(f"\ndemo: the cluster and the daemon still run, and the inventory is {INVENTORY}. To end them, type:")
    print(f"  .venv/bin/quorate --config {INVENTORY} down && make lab-down LAB={NAME}", flush=True)


if __name__ == "__main__":
    sys.exit(main())
