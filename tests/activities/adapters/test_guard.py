"""The guard is shell, so it is run by a real shell."""

import fcntl
import subprocess
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from activities.restore.node_activities import LAST_TURN
from quorate.common.errors import Busy, Superseded, Unreachable
from quorate.node.data.free_space import build_receive_command
from quorate.remote import guard
from quorate.remote.command import Command, Ticket
from quorate.restore.adopt import parse_claim
from tests.support.waiting import wait_until


def ran(home: Path, ticket: Ticket, how: str, command: Command) -> tuple[int, str]:
    line = guard.build_guarded_command(str(home), ticket, how, command)
    done = subprocess.run(["sh", "-c", line], capture_output=True, text=True, timeout=20, check=False)
    return done.returncode, done.stdout


def ticket(turn: int = 1, attempt: int = 1, operation: str = "op") -> Ticket:
    return Ticket(operation, turn, attempt, "swap")


def look(home: Path, *order: int, operation: str = "op") -> tuple[int, str]:
    return ran(home, ticket(*order, operation=operation), "look", Command(("echo", "seen")))


def act(home: Path, *order: int, operation: str = "op") -> tuple[int, str]:
    return ran(home, ticket(*order, operation=operation), "do", Command(("echo", "acted")))


def test_look_claims_free_node_and_raises_claim(tmp_path: Path) -> None:
    for order in ((1, 1), (1, 2), (2, 1)):
        assert look(tmp_path, *order) == (0, "seen\n")
        assert (tmp_path / "claim").read_text() == f"op {order[0]} {order[1]} swap\n"


DAMAGED_CLAIMS = ["", "\n", "\0" * 40, "restore-1", "restore-1 7", "restore-1 x 1 swap\n"]


def is_claimed_for_scripts(home: Path) -> bool:
    return not subprocess.run(["sh", "-c", guard.format_claim_test(f"{home}/claim")], check=False).returncode


@pytest.mark.parametrize("text", DAMAGED_CLAIMS)
def test_every_reader_takes_a_damaged_claim_for_none(tmp_path: Path, text: str) -> None:
    (tmp_path / "claim").write_text(text)
    assert (guard.parse_claim_holder(text), parse_claim(text), is_claimed_for_scripts(tmp_path)) == ("", None, False)
    assert act(tmp_path, 1, 1) == (79, "quorate-guard: fell claim\n")
    assert look(tmp_path, 1, 1) == (0, "seen\n")
    whole = (tmp_path / "claim").read_text()
    assert (guard.parse_claim_holder(whole), is_claimed_for_scripts(tmp_path)) == ("op", True)


def test_operation_whose_released_claim_is_damaged_does_not_claim_the_node_again(tmp_path: Path) -> None:
    (tmp_path / "op").mkdir()
    (tmp_path / "op/released").touch()
    assert (look(tmp_path, 3, 1)[0], act(tmp_path, 3, 1)[0], (tmp_path / "claim").exists()) == (0, 79, False)


@pytest.mark.parametrize(
    ("finished", "step", "holder"),
    [
        ("old", "unbar nodes.unbar", "op"),
        ("another", "unbar nodes.unbar", "old"),
        ("old", "admit nodes.admit", "old"),
    ],
)
def test_look_releases_only_the_last_claim_of_the_finished_operation(tmp_path, finished, step, holder) -> None:
    (tmp_path / "claim").write_text(f"old 7 1 {step}\n")
    assert guard.is_claim_at_end(f"old 7 1 {step}") == ("unbar" in step)
    refused = look(tmp_path, 1, 1)
    assert guard.find_other_holder(refused[1], refused[0]) == "old"
    line = guard.build_guarded_command(str(tmp_path), ticket(), "look", Command(("true",)), finished)
    subprocess.run(["sh", "-c", line], capture_output=True, check=False)
    assert guard.parse_claim_holder((tmp_path / "claim").read_text()) == holder
    assert (tmp_path / "old/released").exists() == (holder == "op")


@pytest.mark.parametrize("void", ["", "old 7 1 unbar"])
@pytest.mark.parametrize("is_taken", [False, True])
def test_advised_removal_of_a_void_claim_spares_a_new_one(tmp_path: Path, void: str, is_taken: bool) -> None:
    (tmp_path / "claim").write_text("new 1 1 claim\n" if is_taken else void)
    subprocess.run(["sh", "-c", guard.format_void_claim_removal(f"{tmp_path}/claim", void)], check=True)
    assert (tmp_path / "claim").exists() == is_taken


def test_guard_runs_no_command_on_unclaimed_node(tmp_path: Path) -> None:
    exit_code, output = act(tmp_path, 1, 1)
    assert (exit_code, output) == (79, "quorate-guard: fell claim\n")
    assert guard.parse_guard_refusal(output, "a") is None


@pytest.mark.parametrize(("first", "late"), [((2, 1), (1, 3)), ((1, 2), (1, 1)), ((10, 1), (9, 1))])
def test_guard_refuses_older_attempt(tmp_path: Path, first: tuple[int, int], late: tuple[int, int]) -> None:
    look(tmp_path, *first)
    for exit_code, output in (look(tmp_path, *late), act(tmp_path, *late)):
        assert guard.is_guard_refusal(output, exit_code)
        assert isinstance(guard.parse_guard_refusal(output, "a"), Superseded)


def test_guard_refuses_other_operation_and_names_owner(tmp_path: Path) -> None:
    look(tmp_path, 1, 1)
    _, output = look(tmp_path, 9, 9, operation="other")
    error = guard.parse_guard_refusal(output, "a")
    assert isinstance(error, Busy)
    assert "operation op" in str(error)


def test_inherited_claim_refuses_late_attempts_of_former_operation(
    tmp_path: Path,
) -> None:
    """As `nodes.inherit` does it: under a ticket of the operation that was aborted, above all of its turns."""
    look(tmp_path, 7, 2)
    (tmp_path / "op").mkdir()
    look(tmp_path, LAST_TURN, 1)
    release = Command(("mv", "-T", str(tmp_path / "claim"), str(tmp_path / "op" / "released")))
    assert ran(tmp_path, ticket(LAST_TURN), "do", release)[0] == 0
    assert look(tmp_path, 1, 1, operation="next") == (0, "seen\n")
    for exit_code, output in (look(tmp_path, 8, 1), act(tmp_path, 8, 1)):
        assert guard.is_guard_refusal(output, exit_code)
        assert isinstance(guard.parse_guard_refusal(output, "a"), Busy)
    assert act(tmp_path, 1, 1, operation="next") == (0, "acted\n")


def test_guard_runs_no_command_after_release(tmp_path: Path) -> None:
    look(tmp_path, 3, 1)
    (tmp_path / "op").mkdir()
    (tmp_path / "claim").rename(tmp_path / "op" / "released")
    assert isinstance(guard.parse_guard_refusal(look(tmp_path, 2, 9)[1], "a"), Superseded)
    assert look(tmp_path, 3, 2) == (0, "seen\n")
    assert act(tmp_path, 3, 2)[1] == "quorate-guard: fell claim\n"
    assert not (tmp_path / "claim").exists()


def test_guard_runs_no_command_after_failed_precondition(tmp_path: Path) -> None:
    look(tmp_path, 1, 1)
    for path in (str(tmp_path / "nowhere"), f"!{tmp_path}"):
        exit_code, output = ran(tmp_path, ticket(), "do", Command(("touch", f"{tmp_path}/ran"), given=(path,)))
        assert (exit_code, output) == (79, f"quorate-guard: fell {path}\n")
    assert not (tmp_path / "ran").exists()


@pytest.mark.server  # slow: it waits for a lock
def test_guard_refuses_next_command_while_one_runs(tmp_path: Path) -> None:
    look(tmp_path, 1, 1)
    line = guard.build_guarded_command(str(tmp_path), ticket(), "do", Command(("sh", "-c", "echo on; exec sleep 30")))
    with subprocess.Popen(["sh", "-c", line], stdout=subprocess.PIPE, text=True) as running:
        assert running.stdout is not None
        assert running.stdout.readline() == "on\n"
        error = guard.parse_guard_refusal(look(tmp_path, 2, 1)[1], "a")
        running.kill()
    assert isinstance(error, Unreachable)  # asked again until the step's budget is spent
    assert error.retryable


def sending(home: Path, target: Path, *order: int) -> subprocess.Popen[str]:
    """As an attempt that has begun to receive; its input stays open."""
    receive = Command(build_receive_command(str(target), str(home), 0, ("cat",)))
    line = guard.build_guarded_command(str(home), ticket(*order), "send", receive)
    return subprocess.Popen(["sh", "-c", line], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def test_unfinished_upload_does_not_block_guard_and_is_removed(tmp_path: Path) -> None:
    look(tmp_path, 1, 1)
    target = tmp_path / "arriving" / "1-1"
    with sending(tmp_path, target, 1, 1) as running:
        wait_until(target.exists, 60)
        look(tmp_path, 2, 1)
        assert ran(tmp_path, ticket(2), "do", Command(("rm", "-r", str(target.parent))))[0] == 0
        running.communicate("late")
    assert not target.parent.exists()


def test_upload_after_undo_leaves_no_file(tmp_path: Path) -> None:
    """The undo waits for nobody: whoever was on his way to the lock finds the claim raised."""
    look(tmp_path, 1, 1)
    target = tmp_path / "arriving" / "1-1"
    with (tmp_path / "lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with sending(tmp_path, target, 1, 1) as running:
            assert running.poll() is None
            (tmp_path / "claim").write_text("op 2 1 undo\n")
            fcntl.flock(lock, fcntl.LOCK_UN)
            output, _ = running.communicate("late")
    assert isinstance(guard.parse_guard_refusal(output, "a"), Superseded)
    assert not target.parent.exists()


def test_guard_passes_on_exit_code_of_command(tmp_path: Path) -> None:
    look(tmp_path, 1, 1)
    exit_code, output = ran(tmp_path, ticket(), "do", Command(("sh", "-c", "echo no; exit 79")))
    assert (exit_code, guard.is_guard_refusal(output, exit_code)) == (79, False)


@given(word=st.text(st.characters(exclude_categories=["Cs"], exclude_characters="\0"), max_size=40))
def test_guard_keeps_words_of_command_intact(word: str) -> None:
    line = guard.build_guarded_command("/tmp", ticket(), "do", Command(("printf", "%s", word)))
    import shlex

    assert shlex.split(line)[-1] == word
