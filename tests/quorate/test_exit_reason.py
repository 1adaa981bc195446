"""The line that says why etcd ended is found among what else its journal has."""

import pytest

from quorate.node.supervision.log_errors import MESSAGE_LENGTH_MAX, find_exit_reason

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
