"""A batch is shell, so it is run by a real shell."""

import subprocess
import time
from pathlib import Path

import pytest

from quorate.common.converge import ActRun
from quorate.common.errors import CommandFailed
from quorate.remote import guard
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_rename_command


def ran(*acts: Command, look: str = "echo seen") -> tuple[tuple[ActRun, ...], str]:
    stdin = "".join(act.stdin for act in acts).encode()
    done = subprocess.run(
        ["sh", "-c", guard.build_batch_script(acts, look)], input=stdin, capture_output=True, check=True
    )
    return guard.parse_batch_output(acts, done.stdout.decode(), time.time())


def touch(path: Path, *given: str) -> Command:
    return Command(("touch", str(path)), given=given)


def test_batch_reports_exit_code_and_output_per_command() -> None:
    found, looked = ran(Command(("echo", "one\ntwo")), Command(("sh", "-c", "echo no >&2; exit 7")))
    assert [(each.exit, each.tail) for each in found] == [(0, "one\ntwo"), (7, "no")]
    assert looked == "seen\n"


def test_batch_stops_after_failed_command(tmp_path: Path) -> None:
    found, _ = ran(Command(("false",)), touch(tmp_path / "a"))
    assert [each.exit for each in found] == [1]
    assert not (tmp_path / "a").exists()


@pytest.mark.parametrize("given", ["{}/nowhere", "!{}", "!{}/link"])
def test_batch_stops_at_failed_precondition(tmp_path: Path, given: str) -> None:
    (tmp_path / "link").symlink_to("nowhere")
    found, looked = ran(touch(tmp_path / "a"), touch(tmp_path / "b", given.format(tmp_path)), touch(tmp_path / "c"))
    assert [each.exit for each in found] == [0, None]
    assert sorted(path.name for path in tmp_path.iterdir()) == ["a", "link"]
    assert looked == "seen\n"


def test_batch_checks_precondition_after_preceding_commands(tmp_path: Path) -> None:
    a, b = str(tmp_path / "a"), str(tmp_path / "b")
    found, _ = ran(touch(tmp_path / "a"), build_rename_command(a, b), build_rename_command(a, b))
    assert [each.exit for each in found] == [0, 0, None]


def test_batch_commands_have_separate_stdin() -> None:
    found, _ = ran(Command(("cat",), stdin="é1"), Command(("cat",)), Command(("cat",), stdin="two\n"))
    assert [each.tail for each in found] == ["é1", "", "two"]


def test_batch_times_are_ordered_and_from_the_node() -> None:
    first, second = ran(Command(("sleep", "0.1")), Command(("true",)))[0]
    assert 0.08 <= first.duration_s < 5
    assert second.started >= first.started + first.duration_s - 0.02


def test_truncated_batch_output_is_refused() -> None:
    with pytest.raises(CommandFailed, match="before the state of the node"):
        guard.parse_batch_output((Command(("true",)),), "began\t1.0\n", 0.0)
