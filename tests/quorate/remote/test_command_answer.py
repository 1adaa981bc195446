"""What a remote command answers is told from what a login shell, a banner or sudo prints around it."""

import shlex
import subprocess

import pytest

from quorate.common.errors import CommandFailed
from quorate.node.facts import diagnostics
from quorate.node.facts.probe import Probe
from quorate.node.probe_script import build_probe_script
from quorate.remote.output import OutputMarkers

MARKS = OutputMarkers("quorate-0123")


def run_in_noisy_shell(line: str) -> tuple[int, str]:
    """As sshd runs it for an account whose .bashrc prints a line, begins another and prints one at the end."""
    noisy = f"trap 'echo bye' EXIT; echo Welcome; printf 'sudo: unable to resolve host a: '\n{line}"
    done = subprocess.run(["sh", "-c", noisy], capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize("message", ["one line\n", "no line feed", "", "two\n\nlines\n"])
def test_command_answer_excludes_shell_banner_output(message: str) -> None:
    _, output = run_in_noisy_shell(MARKS.enclose(f"printf %s '{message}'"))
    assert "Welcome" in output
    assert "bye" in output
    assert MARKS.find(output) == message


def test_command_answer_keeps_exit_code_and_stderr() -> None:
    exit_code, output = run_in_noisy_shell(MARKS.enclose("sh -c 'echo out; echo wrong >&2; exit 79'"))
    assert (exit_code, MARKS.find(output)) == (79, "out\nwrong\n")


def test_command_that_never_started_has_no_answer() -> None:
    assert MARKS.find("This account is currently not available.\n") is None


def test_long_answer_without_start_mark_is_read_to_its_end() -> None:
    assert MARKS.find(f"of it{MARKS.end}bye\n") == "of it"


@pytest.mark.parametrize("size_bytes", [1, 7, 1000])
@pytest.mark.parametrize("message", [b"", b"\x00\xff</quorate-" * 30])
def test_answer_stream_is_independent_of_piece_size(message: bytes, size_bytes: int) -> None:
    output = b"Welcome\n" + MARKS.begin.encode() + message + MARKS.end.encode() + b"bye\n"
    pieces = [output[at : at + size_bytes] for at in range(0, len(output), size_bytes)]
    assert b"".join(MARKS.filter(iter(pieces))) == message


def test_stream_without_answer_marks_is_an_error() -> None:
    with pytest.raises(CommandFailed, match="did not run the command"):
        list(MARKS.filter([b"This account is currently not available.\n"]))


def test_stream_without_its_end_marker_is_an_error() -> None:
    with pytest.raises(CommandFailed, match="cut short"):
        list(MARKS.filter([MARKS.begin.encode(), b"the first half"]))


def test_client_address_is_passed_through_sudo() -> None:
    look = build_probe_script(Probe(signs=diagnostics.DiagnosticsRequest("etcd.service", (2379,))))
    line = MARKS.enclose(shlex.join(("sh", "-c", look)))
    cleared = f"env -i PATH=/usr/bin:/bin sh -c {shlex.quote(f'{line}; true')}; true"
    environment = {"PATH": "/usr/bin:/bin", "SSH_CONNECTION": "192.0.2.7 50000 192.0.2.1 22"}
    done = subprocess.run(["sh", "-c", cleared], env=environment, capture_output=True, text=True, check=False)
    assert "us\t192.0.2.7\n" in (MARKS.find(done.stdout) or "")
