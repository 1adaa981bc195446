"""Advice is printed as one line that a shell accepts, and that line survives a payload or a stored file."""

import shlex

import pytest
from hypothesis import example, given, seed
from hypothesis import strategies as st

from quorate.common.advice import DECISION_FLAGS, NO_ADVICE, PROGRAM, Advice, advise, decode_advice
from worker.cli.views.terminal import format_next

PIECES = (
    "quorate",
    "quorate ",
    " ",
    "  # ",
    ": ",
    ": quorate ",
    "inspect",
    "'",
    '"',
    "\\",
    "…",
    "a b",
    "\n",
    "--config",
)
LINES = st.lists(st.sampled_from(PIECES) | st.text(max_size=3), max_size=12).map("".join)
WATCH = advise("watch", "restore-1", comment="after an abort", then=advise("adopt", "demo"))


@seed(1)
@given(LINES)
@example("quorate inspect demo  # ")
@example("quorate inspect 'demo'  # : quorate adopt demo")
@example("quorate backup demo --accept 'one  # two'")
def test_any_line_is_the_same_after_decoding_and_formatting(line: str) -> None:
    assert str(decode_advice(line)) == line


@seed(1)
@given(st.lists(LINES, max_size=4))
def test_shell_reads_each_argument_as_one_word(arguments: list[str]) -> None:
    line = str(advise("inspect", *arguments, comment="it's a comment"))
    assert shlex.split(line, comments=True) == [PROGRAM, "inspect", *arguments]


def test_placeholders_in_the_command_are_not_quoted() -> None:
    assert str(advise("init …", "--etcd", "my etcd")) == "quorate init … --etcd 'my etcd'"


def test_decoded_advice_has_its_arguments_comment_and_second_command() -> None:
    assert decode_advice("quorate watch restore-1  # after an abort: quorate adopt demo") == WATCH


def test_empty_line_is_no_advice() -> None:
    assert decode_advice("") == NO_ADVICE
    assert not NO_ADVICE
    assert NO_ADVICE.format_line(config="lab.yaml", timeout_s=30) == ""


@pytest.mark.parametrize(
    ("advice", "line"),
    [
        (advise("inspect", "demo"), "quorate --config 'my lab.yaml' --timeout 30s inspect demo"),
        (advise("--timeout 60s inspect", "demo"), "quorate --config 'my lab.yaml' --timeout 60s inspect demo"),
        (advise("--config other.yaml inspect"), "quorate --config other.yaml inspect"),
        (Advice("ssh-add -l", comment="lists the keys"), "ssh-add -l  # lists the keys"),
    ],
)
def test_only_commands_of_quorate_get_the_root_options_that_they_lack(advice: Advice, line: str) -> None:
    assert advice.format_line(config="my lab.yaml", timeout_s=30) == line


def test_second_command_names_the_inventory_too() -> None:
    assert WATCH.format_line(config="lab.yaml") == (
        "quorate --config lab.yaml watch restore-1  # after an abort: quorate --config lab.yaml adopt demo"
    )


def test_next_line_has_no_comment_that_would_swallow_a_flag():
    advice = advise("backup", "prod", "--accept", "a  # b", comment="why")
    assert format_next(str(advice)) == "next: quorate backup prod --accept 'a  # b'\n      # why"


@pytest.mark.parametrize("flag", DECISION_FLAGS)
def test_command_that_needs_a_decision_is_no_next_line(flag):
    command, meaning = format_next(str(advise("restore", "prod", flag, "x"))).splitlines()
    assert command == f"your decision: quorate restore prod {flag} x"
    assert flag in meaning
