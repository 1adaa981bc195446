"""Logs stay small: they rotate, and a repeated defect is logged once."""

import logging
from pathlib import Path

from worker.daemon.process.logging_setup import REPEAT_S, RepeatedTraceFilter, rotate_logs


def test_log_that_a_process_appends_to_rotates_and_keeps_three_old_files(tmp_path: Path) -> None:
    with (tmp_path / "daemon.log").open("ab", buffering=0) as log:
        for number in range(5):
            log.write(f"line {number}\n".encode())
            rotate_logs(tmp_path, max_bytes=4)
        log.write(b"new\n")
        rotate_logs(tmp_path, max_bytes=4)
    assert {each.name: each.read_text() for each in tmp_path.iterdir()} == {
        "daemon.log": "new\n",
        "daemon.log.1": "line 4\n",
        "daemon.log.2": "line 3\n",
        "daemon.log.3": "line 2\n",
    }


def build_defect_record(message: str) -> logging.LogRecord:
    try:
        int(message)
    except ValueError as error:
        return logging.makeLogRecord({"exc_info": (ValueError, error, error.__traceback__)})
    raise AssertionError(message)


def test_repeated_defect_is_logged_once_an_hour_and_other_lines_always() -> None:
    clock = [0.0]
    passes = RepeatedTraceFilter(lambda: clock[0])
    other_defect = logging.makeLogRecord({"msg": {"exception": 'Traceback:\n  File "x.py", line 1\nOSError'}})
    plain = logging.makeLogRecord({"msg": "ready"})
    records = (build_defect_record("a"), build_defect_record("b"), other_defect, other_defect, plain, plain)
    assert [passes(each) for each in records] == [True, False, True, False, True, True]
    clock[0] = REPEAT_S
    assert passes(build_defect_record("c"))
