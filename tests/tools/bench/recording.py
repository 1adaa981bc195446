"""Records of measurements in results/, from which `python -m docs.tools.tables` makes the tables of the manual.

Each command has one file, with a list of records. A new record with figures replaces the earlier ones. If a run of
its version has failed, all records of that version stay, so that its runs and its failures add up.
The files of `make demo` and of the test commands are written by hand, from the output of `time`.
"""

import argparse
import hashlib
import json
import os
import re
import tomllib
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path

from pydantic import TypeAdapter

from tests.tools.bench.command import get_measured_tree
from tests.tools.bench.rows import Row

RESULTS = Path(__file__).with_name("results")
NAME_MAX = 100  # the sequence of a year is longer than a file name may be


@dataclass(frozen=True, slots=True)
class Hardware:
    processor: str
    cores: int
    memory_gib: int


@dataclass(frozen=True, slots=True)
class Record:
    command: str
    version: str
    hardware: Hardware
    runs: int  # rounds; a command that ends with an error counts as one failed run
    failures: int
    rows: tuple[Row, ...] = ()  # none if the command ended with an error
    note: str = ""


@dataclass(slots=True)
class Outcome:
    """What a measurement has found so far."""

    runs: int = 0
    failures: int = 0
    rows: list[Row] = field(default_factory=list)


@contextmanager
def record_outcome(tool: str, options: Sequence[str], *, enabled: bool, folder: Path = RESULTS) -> Iterator[Outcome]:
    """Record what the block puts into the outcome. After an interruption, record it only if it has a failure."""
    outcome, ending = Outcome(), ""
    try:
        yield outcome
    except KeyboardInterrupt:
        ending = "The command was interrupted."
        raise
    except Exception as error:
        outcome.runs, outcome.failures = outcome.runs + 1, outcome.failures + 1
        ending = f"The command ended with {type(error).__name__}."
        raise
    finally:
        if enabled and (outcome.failures or not ending):
            command = " ".join((f"python -m tests.tools.{tool}", *options))
            rows = () if ending else tuple(outcome.rows)
            record = Record(command, read_version(), read_hardware(), outcome.runs, outcome.failures, rows, ending)
            add_record(folder / f"{name_result(tool, options)}.json", record)


def name_result(tool: str, options: Sequence[str]) -> str:
    """Name the file of a command. The benchmark's number of rounds is not part of the name."""
    words = (tool, *(each for each in options if not each.startswith("--times ")))
    name = re.sub(r"[^a-z0-9]+", "-", " ".join(words))
    return name if len(name) <= NAME_MAX else f"{name[:NAME_MAX]}-{hashlib.sha256(name.encode()).hexdigest()[:8]}"


def list_options(parser: argparse.ArgumentParser, asked: argparse.Namespace, ignored: Collection[str]) -> list[str]:
    """List the options that differ from their defaults, each with its value, in the order of the parser."""
    options = []
    for name, value in vars(asked).items():
        if name not in ignored and value != parser.get_default(name):
            flag = name.replace("_", "-")
            options.append(
                f"--{flag}" if value is True else f"--no-{flag}" if value is False else f"--{flag} {value}"
            )
    return options


def add_record(path: Path, record: Record) -> None:
    earlier = read_records(path) if path.exists() else []
    if record.rows:
        same = [each for each in earlier if each.version == record.version]
        earlier = same if any(each.failures for each in (*same, record)) else []
    write_records(path, [*earlier, record])


def read_records(path: Path) -> list[Record]:
    return TypeAdapter(list[Record]).validate_python(json.loads(path.read_text()))


def write_records(path: Path, records: Sequence[Record]) -> None:
    path.write_text(json.dumps([asdict(each) for each in records], indent=2) + "\n")


def read_version() -> str:
    return str(tomllib.loads((get_measured_tree() / "pyproject.toml").read_text())["project"]["version"])


def read_hardware() -> Hardware:
    model = re.search(r"^model name\s*: (.+)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    memory_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return Hardware(model[1] if model else "unknown processor", os.cpu_count() or 1, round(memory_bytes / 1024**3))
