"""The daemon follows edits of its inventory; broken files and weakening edits stay out."""

import asyncio
import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from quorate.common.errors import BadInput
from quorate.restore.former_members import RemovedMember
from tests.support.daemon.edited_inventory import KIM, OTHER_RECIPIENT, RECIPIENT, format_inventory
from tests.support.rolling.rolling_states import entry, url
from tests.support.waiting import wait_until
from worker.cli.common.context import CliContext
from worker.daemon import inventory_reload
from worker.daemon.inventory_reload import QUIET_POLLS, InventoryInForce, InventoryWatch
from worker.daemon.process.task_threads import ThreadPerTask
from worker.daemon.temporal.registry import WORKFLOWS
from worker.inventory_file import load_settings
from worker.runtime.daemon_status import lock_state_directory
from worker.runtime.inventory_status import (
    HISTORY_FILE,
    ReloadRequest,
    find_inventory_findings,
    read_inventory_status,
    write_reload_request,
)
from worker.state.removed_members import NOTE_FILE, NOTES_ADAPTER, RemovedMemberNotes
from workflows.admission import HoldsRequest


@dataclass
class WatchedFile:
    path: Path
    state: Path

    def __post_init__(self) -> None:
        self.write()
        self.start()

    def start(self) -> None:
        self.inventory = InventoryInForce(load_settings(self.path))
        self.watch = InventoryWatch(self.inventory)

    def write(self, top: dict[str, Any] | None = None, **cluster: Any) -> None:
        self.path.write_text(format_inventory({"state_dir": str(self.state), **(top or {})}, **cluster))

    async def settle(self) -> None:
        for _ in range(QUIET_POLLS + 1):
            await self.watch.poll()

    @property
    def is_in_force(self) -> bool:
        return self.inventory.settings.inventory == load_settings(self.path).inventory

    def read_history(self) -> list[tuple[str, str]]:
        records = map(json.loads, (self.state / HISTORY_FILE).read_text().splitlines())
        return [(each["cause"], each["outcome"]) for each in records]

    def find_problems(self) -> list[str]:
        with lock_state_directory(self.inventory.settings):
            return [each.evidence for each in find_inventory_findings(self.inventory.settings)]


@pytest.fixture
def file(tmp_path: Path) -> WatchedFile:
    (tmp_path / "state").mkdir()
    return WatchedFile(tmp_path / "quorate.yaml", tmp_path / "state")


@pytest.mark.parametrize(
    "edit",
    [
        {"members": [*map(entry, "abcd")]},
        {"backup": {"schedule": "on"}},
        {"backup": {"retention": {"daily": 8}}},
        {"backup": {"retention": None}},
        {"backup": {"recipients": [OTHER_RECIPIENT, RECIPIENT]}},
        {"approval": {"approvers": [{**KIM, "name": "lee"}]}},
        {"approval": {"expires": "10m"}},
        {"name": "other"},
    ],
)
async def test_edit_that_weakens_nothing_is_applied_and_recorded(file: WatchedFile, edit: dict[str, Any]) -> None:
    file.write(**edit)
    await file.settle()
    assert (file.is_in_force, file.read_history(), file.find_problems()) == (True, [("edit", "applied")], [])


@pytest.mark.parametrize(
    ("edit", "field"),
    [
        ({"backup": {"retention": {"daily": 30, "monthly": 1}}}, "demo.backup.retention"),
        ({"backup": {"retention": {"min_verified": 1}}}, "demo.backup.retention"),
        ({"backup": {"recipients": [OTHER_RECIPIENT]}}, "demo.backup.recipients"),
        ({"approval": {"people": 1}}, "demo.approval"),
        ({"approval": {"expires": "30d"}}, "demo.approval"),
        ({"approval": {"approvers": []}}, "demo.approval"),
        ({"approval": {"approvers": ["kim"]}}, "demo.approval"),
        ({"top": {"records": {"keep_routine": "90d"}}}, "records.keep_routine"),
    ],
)
async def test_weakening_edit_waits_for_a_person(file: WatchedFile, edit: dict[str, Any], field: str) -> None:
    file.write(**edit)
    await file.settle()
    file.inventory.reload("request")
    (problem,) = file.find_problems()
    assert (file.is_in_force, field in problem) == (False, True)
    write_reload_request(file.state, ReloadRequest("1", "ann"))
    await file.settle()
    assert (file.is_in_force, file.find_problems()) == (True, [])
    assert file.read_history() == [("edit", "waiting"), ("quorate reload", "applied")]


@pytest.mark.parametrize(("daily", "is_applied"), [(7, True), (6, False)])
async def test_whole_file_does_not_wait_for_the_retentions_that_a_half_saved_one_lacked(
    file: WatchedFile, daily: int, is_applied: bool
) -> None:
    records = {"records": {"keep_routine": "90d"}}
    file.write(records)
    file.start()
    file.write(backup={"retention": None})
    await file.settle()
    file.write(records, backup={"retention": {"daily": daily}})
    await file.settle()
    assert file.is_in_force is is_applied


async def test_retention_waits_after_a_person_has_confirmed_to_keep_all_backups(file: WatchedFile) -> None:
    file.write(backup={"retention": None})
    await file.settle()
    file.inventory.reload("quorate reload", confirmed=True)
    file.write()
    await file.settle()
    assert not file.is_in_force
    file.watch.note_signal()
    await file.settle()
    assert (file.is_in_force, file.read_history()[-1]) == (True, ("SIGHUP", "applied"))


async def test_cluster_that_was_missing_for_a_moment_does_not_return_with_weaker_rules(file: WatchedFile) -> None:
    file.write(name="other")
    await file.settle()
    file.write(approval={"people": 1})
    await file.settle()
    assert list(file.inventory.settings.inventory.clusters) == ["other"]


async def test_request_from_before_the_start_confirms_no_later_edit(file: WatchedFile) -> None:
    write_reload_request(file.state, ReloadRequest("1", "ann"))
    file.start()
    file.write(approval={"people": 1})
    await file.settle()
    assert not file.is_in_force


@pytest.mark.parametrize("content", [b"", b"clusters: [", b"\xff\x00\xfe", None])
async def test_broken_or_missing_file_leaves_the_old_inventory_with_a_finding(
    file: WatchedFile, content: bytes | None
) -> None:
    before = file.inventory.settings
    if content is None:
        file.path.unlink()
    else:
        file.path.write_bytes(content)
    await file.settle()
    file.inventory.reload("request")
    (problem,) = file.find_problems()
    assert (file.inventory.settings, "keeps the previous inventory" in problem) == (before, True)
    file.write()
    await file.settle()
    assert (file.find_problems(), file.read_history()) == ([], [("edit", "broken"), ("edit", "unchanged")])


async def test_error_about_broken_file_says_whether_its_daemon_goes_on(file: WatchedFile) -> None:
    def read_error(path: Path) -> str:
        with pytest.raises(BadInput) as raised:
            CliContext(config=path).read_settings()
        return str(raised.value)

    broken, copy = f"state_dir: {file.state}\nclusters: [", file.path.with_name("copy.yaml")
    file.path.write_text(broken)
    copy.write_text(broken)
    await file.settle()
    with lock_state_directory(file.inventory.settings):
        assert "keeps its previous inventory" in read_error(file.path)
        assert "daemon" not in read_error(copy).replace(str(copy), "")
    assert "daemon" not in read_error(file.path).replace(str(file.path), "")


async def test_edit_that_the_daemon_fails_to_follow_is_a_finding_until_it_succeeds(file: WatchedFile) -> None:
    errors: list[Exception] = []

    async def apply() -> None:
        if errors:
            raise errors[0]

    async with file.watch.keep_applied(apply):
        errors.append(OverflowError("too large"))
        file.write(lock_dir="/elsewhere")
        with pytest.raises(OverflowError):
            await file.settle()
        (problem,) = file.find_problems()
        assert "too large" in problem
        errors.clear()
        await file.watch.poll()
        assert file.find_problems() == []


async def leave_out_removed_member(file: WatchedFile) -> RemovedMemberNotes:
    """Note `c` as removed, and put a file without it in force."""
    notes = {"demo": (RemovedMember("c", (url("c", 2380),), "scale-1", 0.0),)}
    (file.state / NOTE_FILE).write_bytes(NOTES_ADAPTER.dump_json(notes))
    await file.settle()
    file.write(members=[*map(entry, "ab")])
    await file.settle()
    assert file.is_in_force
    return RemovedMemberNotes(file.state)


async def test_half_saved_file_does_not_erase_the_note_of_a_removed_member(file: WatchedFile) -> None:
    notes = await leave_out_removed_member(file)
    file.path.write_text("clusters: [")
    file.watch.note_signal()
    await file.settle()
    file.write()
    await file.settle()
    assert [each.name for each in notes.read("demo")] == ["c"]


@pytest.mark.parametrize("cause", ["signal", "start", "time"])
async def test_removed_member_is_forgotten_when_its_absence_is_confirmed_or_has_lasted(
    file: WatchedFile, cause: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if cause == "time":
        monkeypatch.setattr(inventory_reload, "WHOLE_FILE_S", 0.0)
    notes = await leave_out_removed_member(file)
    if cause == "signal":
        file.watch.note_signal()
    elif cause == "start":
        file.start()
    await file.settle()
    assert notes.read("demo") == ()


def test_idle_watch_starts_no_thread_for_each_poll(file: WatchedFile, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inventory_reload, "POLL_S", 0.001)
    tasks = []

    class CountingThreads(ThreadPerTask):
        def submit(self, task):
            tasks.append(task)
            return super().submit(task)

    async def watch_idle_file() -> None:
        await file.settle()
        asyncio.get_running_loop().set_default_executor(CountingThreads("test"))
        async with file.watch.run_in_background():
            await asyncio.sleep(0.2)

    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        runner.run(watch_idle_file())
    assert len(tasks) <= 2  # the first poll, and the wait for work


@pytest.mark.parametrize(
    ("cause", "outcome"),
    [("edit", "waiting"), ("other thread", "waiting"), ("signal", "applied"), ("request", "applied")],
)
async def test_idle_watch_notices_every_cause_of_a_reload(
    file: WatchedFile, cause: str, outcome: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def wait_for_outcome(expected: str) -> None:
        await asyncio.to_thread(wait_until, lambda: read_inventory_status(file.state).outcome == expected, 10)

    monkeypatch.setattr(inventory_reload, "POLL_S", 0.01)
    await file.settle()
    async with file.watch.run_in_background():
        await asyncio.sleep(0.05)
        file.write(approval={"people": 1})
        if cause == "other thread":
            file.inventory.reload("request")
        await wait_for_outcome("waiting")
        if cause == "signal":
            file.watch.note_signal()
        elif cause == "request":
            write_reload_request(file.state, ReloadRequest("1", "ann"))
        await wait_for_outcome(outcome)


async def test_file_is_not_read_while_it_still_changes(file: WatchedFile) -> None:
    for count in range(2, 2 + 2 * QUIET_POLLS):
        file.write(members=[*map(entry, "abcdefg"[:count])], lock_dir="/elsewhere")
        await file.watch.poll()
        assert not file.is_in_force


async def test_other_temporal_server_needs_a_restart_and_the_rest_is_applied(file: WatchedFile) -> None:
    file.write({"temporal": {"address": "temporal:7233"}}, lock_dir="/elsewhere")
    await file.settle()
    in_force = file.inventory.settings.inventory
    assert (in_force.temporal.address, in_force.cluster("demo").lock_dir) == (None, "/elsewhere")
    assert file.find_problems() == ["the daemon applies the change of temporal only when it starts"]


async def test_link_that_is_pointed_at_another_file_is_followed(file: WatchedFile) -> None:
    file.path.symlink_to(file.path.rename(file.path.with_name("first.yaml")))
    file.start()
    file.path.unlink()
    file.path.symlink_to("second.yaml")
    file.write(lock_dir="/elsewhere")
    await file.settle()
    assert file.inventory.settings.get_cluster("demo").lock_dir == "/elsewhere"


def test_every_workflow_that_keeps_its_request_takes_the_admitted_one() -> None:
    keeping = [each for each in WORKFLOWS if hasattr(each.__init__, "__temporal_workflow_init")]
    assert keeping
    assert [each for each in keeping if not issubclass(each, HoldsRequest)] == []
