"""The line that says why etcd ended is found among what else its journal has."""

import shlex
import subprocess
from pathlib import Path

import pytest

from quorate.common.errors import CommandFailed
from quorate.node.supervision.log_errors import MESSAGE_LENGTH_MAX, find_exit_reason, quote_log
from quorate.node.supervision.process_kind import build_tail_command
from tests.support.etcd.etcd_processes import prepare_etcd

TWICE = (
    '{"level":"fatal","ts":"2026-12-18T18:28:48.511067Z","caller":"flags/flag.go:86","msg":"conflicting environment '
    'variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag))",'
    '"environment-variable":"ETCD_NAME","stacktrace":"go.etcd.io/etcd/pkg/v3/flags.verifyEnv\\n\\tgo.etcd.io/et'
)
RESULT = "etcd.service: Failed with result 'exit-code'."
ERROR = '{"level":"error","msg":"failed to listen","error":"listen tcp 10.0.0.1:2379: bind: \\"x\\" cannot"}'


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ((), ""),
        ((RESULT,), ""),
        ((TWICE, RESULT), "disable flag)): ETCD_NAME"),
        ((TWICE, ERROR, RESULT), "disable flag)): ETCD_NAME"),
        ((RESULT, ERROR), 'failed to listen: listen tcp 10.0.0.1:2379: bind: "x" cannot'),
        (("panic: runtime error", "cannot go on"), "panic: runtime error"),
    ],
)
def test_exit_reason_of_etcd_is_found_in_its_log(words: tuple[str, ...], message: str) -> None:
    assert find_exit_reason(words).endswith(message)
    assert bool(find_exit_reason(words)) == bool(message)


def test_exit_reason_of_etcd_is_shortened() -> None:
    assert len(find_exit_reason(("x" * 5000,))) == MESSAGE_LENGTH_MAX


@pytest.mark.server
def test_failed_start_on_a_full_disk_names_that_first_and_quotes_no_stack_trace(tmp_path: Path) -> None:
    member = prepare_etcd("3.6", tmp_path, ("a",), tls=False, data=None).first
    database = tmp_path / "a/member/snap/db"
    database.parent.mkdir(parents=True)
    database.symlink_to("/dev/full")
    log = subprocess.run(member.argv, capture_output=True, text=True, timeout=60, check=False).stderr
    restart = "etcd.service: Scheduled restart job, restart counter is at 1.\nStarting etcd.service - etcd..."
    member.log.write_text(f"{log}{RESULT}\nFailed to start etcd.service - etcd.\n{restart}\n")
    tail = subprocess.check_output(build_tail_command(shlex.join(("cat", str(member.log)))).argv, text=True)
    message = quote_log(CommandFailed("the start exited 1"), tail)
    assert message.splitlines()[:2] == [
        f"the last fatal message in the log is: failed to open database: write {database}: no space left on device",
        "the start exited 1",
    ]
    assert ("goroutine" in log, ".go:" in message, message.endswith(RESULT)) == (True, False, True)
