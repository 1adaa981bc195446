"""Cut, empty and foreign text gives every parser of a node's output a value or an error about that node."""

import importlib
import inspect
import random
import re

import pytest

from quorate.common.errors import CommandFailed, QuorateError
from quorate.node.facts.probe import UnitState, parse_probe_output
from tests.support.repository import ROOT

PACKAGES = ("node/**", "sandbox", "remote", "distributions", "database", "backup")
# A parser takes the output under one of these names, or the function that runs a command.
PARSER = re.compile(
    r"^def ([a-z]\w+)\([^)]*\b(?:(?:printed|output|said|listing|answer): (?:str|bytes)|read: ReadOutput)",
    re.MULTILINE,
)
PARSERS = [
    getattr(importlib.import_module(".".join(path.relative_to(ROOT).with_suffix("").parts)), name)
    for package in PACKAGES
    for path in sorted(ROOT.glob(f"quorate/{package}/*.py"))
    for name in PARSER.findall(path.read_text())
]
FOREIGN = (
    "",
    "1798000000.%N",
    "-1",
    "0",
    "7",
    "nan",
    "inf",
    "1,5",
    "a:b",
    "/",
    "{}",
    "[1]",
    "null",
    "e30=",
    "Größe",
    "\0",
)
SEPARATORS = ("\t", "\t", "\t", " ", "=", "\x1f", "\0")
OTHER_ARGUMENTS = {"UnitState": UnitState("etcd.service"), "int": 79, "float": 0.0, "tuple": ()}
REAL_OUTPUT = "".join(path.read_text() for path in sorted((ROOT / "tests/quorate/samples/k3s-unit").iterdir()))


def draw_outputs(parser):
    """Yield rows that begin with the words which the parser's module knows, and pieces of a real answer."""
    chance, source = random.Random(parser.__name__), inspect.getsource(inspect.getmodule(parser))
    words = re.findall(r'"([\w :/.-]{2,24})"', source) or ["x"]
    yield from FOREIGN
    for _ in range(100):
        rows = ([chance.choice(words), *chance.choices(FOREIGN, k=chance.randrange(9))] for _ in range(6))
        yield (text := "\n".join(chance.choice(SEPARATORS).join(row) for row in rows))
        yield text[: chance.randrange(len(text))]
    for _ in range(10):
        yield REAL_OUTPUT[: chance.randrange(len(REAL_OUTPUT))]


def build_argument(parameter, output):
    if parameter.name == "read":
        return lambda _command: output.encode("latin-1", "replace")
    if parameter.name in {"printed", "output", "said", "listing", "answer"}:
        return output.encode("latin-1", "replace") if parameter.annotation is bytes else output
    return OTHER_ARGUMENTS.get(getattr(parameter.annotation, "__name__", ""), "k3s")


@pytest.mark.parametrize("parser", PARSERS, ids=lambda each: each.__name__)
def test_no_output_gives_an_internal_error(parser):
    parameters, exit_codes = inspect.signature(parser).parameters.values(), set()
    for output in draw_outputs(parser):
        try:
            parser(*(build_argument(each, output) for each in parameters))
        except QuorateError as error:
            exit_codes.add(error.exit_code)
    assert QuorateError.exit_code not in exit_codes


def test_date_of_busybox_is_named():
    assert parse_probe_output in PARSERS
    with pytest.raises(CommandFailed, match=r"cannot be parsed .*%N"):
        parse_probe_output("now\t1798000000.%N\n")
