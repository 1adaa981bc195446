"""Several inventories in one Temporal namespace, on the real server: nobody gets what is another's."""

from pathlib import Path

import pytest
from temporalio import workflow
from temporalio.client import Client

from quorate.common.errors import Busy, Refusal
from quorate.engine.temporal_names import (
    ServerNames,
    get_run_workflow_id,
    get_run_workflow_type,
    parse_schedule_cluster,
    parse_schedule_task,
)
from quorate.inventory.parser import parse_inventory
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.daemon.daemon_workers import wait_for_answer
from tests.support.daemon.temporal_worker import build_worker
from worker.daemon.temporal.namespace import build_worker_identity, claim_names
from worker.daemon.temporal.schedules import reconcile_schedules
from worker.inventory_file import Settings
from worker.runtime.namespace_ownership import SIGNING_KEY_FILE, prepare_ownership, read_ownership
from worker.runtime.operations_client import OperationsClient
from worker.service.schedules.schedule_status import read_schedule_status

PLAIN, NAMED = "quorate/demo/backup", "quorate.site-a/demo/backup"


@pytest.mark.parametrize(
    ("id_", "root", "runs"),
    [
        (PLAIN, "quorate", "quorate/demo/backup.due"),
        (NAMED, "quorate.site-a", "quorate.site-a/demo/backup.due"),
        ("quorate.eu.west/demo/drill/nightly", "quorate.eu.west", "quorate.eu.west/demo/drill.due/nightly"),
        ("quorate/demo/maintain", "quorate", "quorate/demo/maintain.due"),
    ],
)
def test_temporal_names_contain_inventory_id(id_: str, root: str, runs: str) -> None:
    names = ServerNames.of(id_)
    assert (names.steps_queue, names.streams_queue) == (f"{root}-steps", f"{root}-streams")
    assert names.schedule(parse_schedule_cluster(id_), parse_schedule_task(id_)) == id_
    assert names.owns_schedule(id_)
    assert get_run_workflow_id(id_) == runs
    assert get_run_workflow_type(id_) in runs


def test_temporal_names_without_id_equal_release_0_1_0() -> None:
    names = ServerNames()
    assert (names.steps_queue, names.streams_queue) == ("quorate-steps", "quorate-streams")
    assert names.workflow("demo", "op") == "quorate/demo/op"
    assert not names.owns_schedule(NAMED)
    assert not names.owns_schedule("their/own/backup")


def settings(
    root: Path, name: str = "", *, cluster: str = "demo", net: str = "127.0.0", shared: bool = True
) -> Settings:
    """Of an inventory in a directory of its own, as another machine would have it."""
    text = INVENTORY.format(state=root / "state", store=root / "store").replace("  demo:", f"  {cluster}:")
    text = text.replace("backup: {store: here}", "backup: {store: here, schedule: on}").replace("127.0.0", net)
    text += f"id: {name}\n" if name else ""
    text += "temporal: {address: 'temporal.example:7233'}\n" if shared else ""
    (root / "state").mkdir(parents=True, exist_ok=True)
    return Settings(root / "quorate.yaml", parse_inventory(text, "quorate.yaml"))


async def begin(found: Settings, client: Client) -> dict[str, str]:
    """As a daemon does."""
    await claim_names(found, OperationsClient(found, client), prepare_ownership(found))
    return await reconcile_schedules(found, client)


async def listed(client: Client) -> set[str]:
    return {each.id async for each in await client.list_schedules()}


@workflow.defn(name="held", sandboxed=False)
class Held:
    @workflow.run
    async def run(self) -> None:
        await workflow.wait_condition(lambda: False)


@pytest.mark.server
class TestSharedNamespace:
    async def test_inventories_with_ids_have_separate_schedules(self, client: Client, tmp_path: Path) -> None:
        assert await begin(settings(tmp_path / "a", "site-a"), client) == {NAMED: "created"}
        await wait_for_answer(lambda: listed(client))
        assert await begin(settings(tmp_path / "b", "site-b", cluster="other"), client) == {
            "quorate.site-b/other/backup": "created"
        }
        assert await begin(settings(tmp_path / "c", net="10.0.0"), client) == {PLAIN: "created"}
        found = await read_schedule_status(client, NAMED)
        assert found
        assert not found.is_paused

    @pytest.mark.parametrize(("cluster", "net"), [("other", "127.0.0"), ("demo", "10.0.0")])
    async def test_second_inventory_without_id_is_refused(
        self, client: Client, tmp_path: Path, cluster: str, net: str
    ) -> None:
        await begin(settings(tmp_path / "a"), client)
        await wait_for_answer(lambda: listed(client))
        with pytest.raises(
            Refusal, match=rf"another inventory already uses .* it owns the schedule {PLAIN}"
        ) as caught:
            await begin(settings(tmp_path / "b", cluster=cluster, net=net), client)
        assert "after you added an `id`" in caught.value.next
        found = await read_schedule_status(client, PLAIN)
        assert found
        assert not found.is_paused
        assert await listed(client) == {PLAIN}

    async def test_same_inventory_on_other_machine_takes_over_schedules(self, client: Client, tmp_path: Path) -> None:
        await begin(settings(tmp_path / "a"), client)
        await wait_for_answer(lambda: listed(client))
        assert await begin(settings(tmp_path / "b"), client) == {PLAIN: "changed"}


@pytest.mark.server
class TestNewId:
    @pytest.mark.parametrize("shared", [True, False])
    async def test_new_inventory_id_keeps_schedules_and_their_pause(
        self, client: Client, tmp_path: Path, shared: bool
    ) -> None:
        await begin(settings(tmp_path, shared=shared), client)
        await client.get_schedule_handle(PLAIN).pause(note="paused by kim: CHG-7")
        await wait_for_answer(lambda: listed(client))
        named = settings(tmp_path, "site-a", shared=shared)
        assert read_ownership(named).names == ServerNames()  # as the daemon has it that runs
        assert await begin(named, client) == {NAMED: "kept"}
        found = await read_schedule_status(client, NAMED)
        assert found
        assert (found.is_paused, found.note) == (True, "paused by kim: CHG-7")
        assert await read_schedule_status(client, PLAIN) is None
        assert read_ownership(named).names == ServerNames("site-a")

    async def test_new_inventory_id_is_refused_during_open_operation(self, client: Client, tmp_path: Path) -> None:
        before = settings(tmp_path, shared=False)
        await begin(before, client)
        await client.start_workflow(
            "held", id="quorate/demo/op", task_queue="quorate-steps", memo={"operation": "restore-1"}
        )
        named = settings(tmp_path, "site-a", shared=False)
        with pytest.raises(Busy, match="restore-1 could not continue with another `id`") as caught:
            await begin(named, client)
        assert caught.value.next.endswith("# with no `id` in the file, until the operation has ended")
        assert read_ownership(named).names == ServerNames()

    def test_state_of_release_0_1_0_keeps_names_without_id(self, tmp_path: Path) -> None:
        """Its daemon has left a key, and operations that may be open."""
        named = settings(tmp_path, "site-a")
        (named.state / SIGNING_KEY_FILE).write_text("")
        assert prepare_ownership(named).names == ServerNames()

    def test_new_state_directory_uses_inventory_id(self, tmp_path: Path) -> None:
        named = settings(tmp_path, "site-a")
        assert prepare_ownership(named).names == ServerNames("site-a")
        assert prepare_ownership(named) == read_ownership(named)


@pytest.mark.server
class TestPollers:
    """The last of this file: the server remembers them for minutes."""

    async def test_second_daemon_is_recognized_by_its_nodes(self, client: Client, tmp_path: Path) -> None:
        """No schedule tells of it."""
        first = settings(tmp_path / "a")
        ours = prepare_ownership(first)
        second, same = settings(tmp_path / "b", net="10.0.0"), settings(tmp_path / "c")
        identity, operations = build_worker_identity(first, ours), OperationsClient(second, client)

        async def polls() -> bool:
            """Daemons of other tests are remembered for minutes."""
            return identity in await operations.list_pollers(ours.names)

        async with build_worker(client, task_queue="quorate-steps", workflows=[Held], identity=identity):
            await wait_for_answer(polls)
            with pytest.raises(Refusal, match=r"its daemon is \d+@"):
                await claim_names(second, operations, prepare_ownership(second))
            await claim_names(same, OperationsClient(same, client), prepare_ownership(same))
