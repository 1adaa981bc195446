"""How far a log goes, told from its bytes; tests/contracts/test_etcd.py compares it with a real member."""

import subprocess

import pytest

from quorate.etcd.database.wal import LogPosition, build_log_ends_command, read_log_ends, read_log_position
from quorate.restore.undo import count_client_writes


def varint(value: int) -> bytes:
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*out, value])


def message(*numbers: tuple[int, int | bytes]) -> bytes:
    return b"".join(
        varint(field << 3 | 2) + varint(len(value)) + value
        if isinstance(value, bytes)
        else varint(field << 3) + varint(value)
        for field, value in numbers
    )


def framed(kind: int, data: bytes) -> bytes:
    body = message((1, kind), (2, 0xDEADBEEF), (3, data))
    padding = -len(body) % 8
    length = len(body) | (0x80 | padding) << 56 if padding else len(body)
    return length.to_bytes(8, "little") + body + bytes(padding)


OWNER = framed(1, message((1, 0xA1), (2, 0xC1)))


def state(term: int, commit: int) -> bytes:
    return framed(3, message((1, term), (2, 0xA1), (3, commit)))


def entry(term: int, index: int, data: bytes = b"x" * 300) -> bytes:
    return framed(2, message((1, 0), (2, term), (3, index), (4, data)))


LOG = OWNER + state(2, 7) + b"".join(entry(2, index) for index in range(8, 12)) + state(3, 9)


def test_write_ahead_log_gives_ids_term_and_index() -> None:
    assert read_log_position([LOG + bytes(4096)]) == LogPosition("c1", "a1", term=2, index=11, commit=9)
    assert read_log_position([LOG]).uncommitted == 2


def test_overwritten_log_entries_are_ignored() -> None:
    assert read_log_position([LOG + entry(3, 9)]).order == (3, 9)


def test_new_log_file_contains_previous_state() -> None:
    assert read_log_position([OWNER + state(4, 100)]) == LogPosition("c1", "a1", term=4, index=100, commit=100)


@pytest.mark.parametrize("size", [1, 7, 64, 1000])
def test_log_position_is_independent_of_piece_size(size: int) -> None:
    assert read_log_position(LOG[at : at + size] for at in range(0, len(LOG), size)) == read_log_position([LOG])


@pytest.mark.parametrize("lost", [1, 8, 100, len(entry(2, 9))])
def test_truncated_log_record_is_ignored(lost: int) -> None:
    whole = OWNER + state(2, 7) + entry(2, 8) + entry(2, 9)
    assert read_log_position([whole[:-lost]]).order == (2, 8)


def test_invalid_log_has_no_position() -> None:
    assert (
        read_log_position([]) == read_log_position([b"\xff" * 64]) == read_log_position([bytes(64)]) == LogPosition()
    )


LONG_LOG = OWNER + b"".join(entry(2, index, b"x" * 9001) + state(2, index - 1) for index in range(1, 200))
LOG_ENDS = {
    "short": (LOG, True),
    "long": (LONG_LOG, True),
    "zeros in a value": (LONG_LOG + entry(2, 200, bytes(1 << 20)) + entry(3, 201) + state(3, 201), True),
    "large last value": (LONG_LOG + entry(2, 200, b"x" * (1 << 20)) + state(2, 200), False),
    "records in a value": (LONG_LOG + entry(2, 200, (entry(9, 9) + state(9, 9) + b"x") * 8), False),
    "torn": (LONG_LOG + bytes(512) + entry(2, 300), False),
    "empty": (b"", False),
}


@pytest.mark.parametrize(("log", "is_enough"), LOG_ENDS.values(), ids=LOG_ENDS)
def test_ends_of_a_log_give_its_true_position_or_none(tmp_path, log, is_enough):
    (tmp_path / "0-0.wal").write_bytes(LOG + entry(7, 7))
    (tmp_path / "1-9.wal").write_bytes(log.ljust(4_000_000, b"\0"))
    output = subprocess.check_output(build_log_ends_command(str(tmp_path)).argv)
    assert len(output) < 600_000
    assert read_log_ends(output) == (read_log_position([log]) if is_enough else None)


@pytest.mark.parametrize(
    ("request_fields", "writes"),
    [
        pytest.param(((4, message((1, b"/app/a"), (2, b"x"))),), 1, id="put"),
        pytest.param(((5, message((1, b"/app/a"))),), 1, id="delete"),
        pytest.param(((6, b""),), 1, id="transaction"),
        pytest.param(((1100, message((1, b"ann"))),), 1, id="new user"),
        pytest.param(((2, b"PUT"), (3, b"/1/app"), (4, b"x")), 1, id="put through the v2 API"),
        pytest.param(((2, b"PUT"), (3, b"/0/version"), (4, b"3.5.0"), (6, b"")), 0, id="version of the cluster"),
        pytest.param(((4, message((1, b"quorate/canary/restore-1"))),), 0, id="canary"),
        pytest.param(((9, message((1, 7))),), 0, id="end of a lease"),
        pytest.param(((1012, message((1, b"root"))),), 0, id="login"),
    ],
)
def test_only_requests_of_clients_count_as_writes_in_restored_data(request_fields, writes: int) -> None:
    assert count_client_writes([OWNER + entry(2, 8, message((1, 99), *request_fields)) + state(2, 7)]) == writes
