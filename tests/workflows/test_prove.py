"""A proof by a restore ends with an empty sandbox, and marks nothing that was not seen twice."""

import asyncio
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from temporalio.client import WorkflowFailureError, WorkflowHandle
from temporalio.exceptions import ApplicationError
from temporalio.testing import ActivityEnvironment, WorkflowEnvironment

from activities.drill.sandbox_restore import SandboxActivities
from quorate.backup.catalogue import BackupIndex, load_backup_index
from quorate.backup.marks import Mark, MarkKind, write_mark
from quorate.common.errors import Busy, CommandFailed, Corrupt, Refusal, Unreachable
from quorate.continuous.changes import Moment
from quorate.drill.prove import (
    ApiServerResult,
    BackupComparison,
    ProofBackup,
    ProveResult,
    ProveStepInput,
    RestoredBackup,
    build_prove_result,
    choose_proof_backup,
    is_proof_due,
)
from quorate.drill.sandbox.etcd_server import describe_proof_facts
from quorate.drill.verdict import check_moment_served
from tests.fakes.machine import FakeHosts, Machine
from tests.fakes.store import MemoryStore
from tests.support.backup.manifests import BACKUP_TIME, prod_manifest
from tests.support.backup.signing import SIGNING_KEY
from tests.support.drill.prove_workflow import (
    API_SERVER_REQUEST,
    PROVE_REQUEST,
    SANDBOX_NODE,
    SNAPSHOT_ID,
    ProveActivities,
)
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services
from workflows.prove import Prove

MOMENT = Moment("prod/20261120T104500Z-90", "chain", 140, "hash", 1.0, 2.0)


def stock(*restored: int, backups: int = 2) -> BackupIndex:
    """Backups a minute apart; those of these numbers were proved two days later."""
    store = MemoryStore()
    for number in range(backups):
        each = prod_manifest(minutes=number)
        store.objects[each.key], store.objects[each.manifest_key] = b"compressed", each.encode()
        if number in restored:
            write_mark(
                store,
                Mark(each.directory, MarkKind.RESTORED, BACKUP_TIME + timedelta(days=2), "ada", "prove-0"),
                SIGNING_KEY,
            )
    return load_backup_index(store, "prod")


class TestDue:
    @pytest.mark.parametrize(("days", "is_due"), [(2.5, False), (3.1, True)])
    def test_proof_is_due_after_configured_time(self, days: float, is_due: bool) -> None:
        assert is_proof_due(stock(0), 86400, BACKUP_TIME + timedelta(days=days)) is is_due

    def test_proof_is_due_without_earlier_proof_or_limit(self) -> None:
        assert is_proof_due(stock(), 86400, datetime(2026, 11, 22, tzinfo=UTC))
        assert is_proof_due(stock(0), 0, BACKUP_TIME + timedelta(days=2))

    def test_proof_of_backup_without_digest_and_hash_is_refused(self) -> None:
        index = stock()
        bare = tuple(each.model_copy(update={"content": None, "hash_kv": None}) for each in index.manifests)
        with pytest.raises(Refusal, match="neither a content digest nor a HashKV"):
            choose_proof_backup(replace(index, manifests=bare), PROVE_REQUEST, ())


def test_sandbox_leftovers_degrade_proof_but_keep_it_valid() -> None:
    task = ProveStepInput(PROVE_REQUEST, "mark", 7, ProofBackup(SNAPSHOT_ID), RestoredBackup("/etcdutl", 10))
    assert build_prove_result(task, SNAPSHOT_ID).outcome == "proved"
    left = build_prove_result(replace(task, left="remove it: ssh …"), SNAPSHOT_ID)
    assert (left.outcome, left.findings) == ("degraded", ("remove it: ssh …",))
    wrong = build_prove_result(replace(task, differs="another digest", left="remove it: ssh …"), "")
    assert (wrong.outcome, len(wrong.findings)) == ("unsound", 2)
    assert wrong.findings[0] == f"{SNAPSHOT_ID} is quarantined: another digest; none counts"


def test_busy_sandbox_error_names_owner_and_release_command() -> None:
    """One that was terminated gives nothing back."""
    hosts = FakeHosts({"attic": Machine("attic", claim=("prove-0", 1, 1))})
    journal = MemoryJournal()
    work = SandboxActivities(memory_services(lambda _: journal, hosts=hosts))
    with pytest.raises(Busy, match="attic belongs to operation prove-0; if prove-0 was terminated") as caught:
        ActivityEnvironment().run(work.claim, ProveStepInput(PROVE_REQUEST, "claim", 2))
    command = str(caught.value).rpartition("release the sandbox: ")[2]
    assert command == replace(PROVE_REQUEST.trial, operation="prove-0").by_hand(SANDBOX_NODE)
    assert "rm -f /var/lib/quorate/sandbox/claim" in command


async def failed(handle: WorkflowHandle[Prove, ProveResult]) -> ApplicationError:
    with pytest.raises(WorkflowFailureError) as raised:
        await handle.result()
    assert isinstance(raised.value.cause, ApplicationError)
    return raised.value.cause


@pytest.mark.server
class TestWorkflow:
    async def test_matching_backup_is_proved_and_sandbox_cleared(self, temporal: WorkflowEnvironment) -> None:
        prove_steps = ProveActivities()
        async with prove_steps.run_workflow(temporal.client) as handle:
            ended = await handle.result()
        assert (ended.outcome, ended.restored_bytes, ended.facts) == ("proved", 10, {"content": "c", "hash": "1"})
        assert prove_steps.asked == ["choose", "claim", "restore", "read", "start", "remove", "mark"]
        assert '"outcome":"proved"' in prove_steps.sealed[0]

    @pytest.mark.parametrize("once", [BackupComparison("another digest"), Corrupt("no snapshot")])
    async def test_proof_with_one_difference_is_repeated_from_start(
        self, temporal: WorkflowEnvironment, once: Any
    ) -> None:
        prove_steps = ProveActivities({"restore" if isinstance(once, Corrupt) else "read": [once]})
        async with prove_steps.run_workflow(temporal.client) as handle:
            assert (await handle.result()).outcome == "proved"
        assert prove_steps.asked.count("restore") == 2
        assert prove_steps.asked.index("clear") < len(prove_steps.asked) - 1 - prove_steps.asked[::-1].index(
            "restore"
        )

    async def test_moment_is_restored_after_the_backup(self, temporal: WorkflowEnvironment) -> None:
        prove_steps = ProveActivities({"choose": [ProofBackup(SNAPSHOT_ID, "key", "sha", moment=MOMENT)]})
        async with prove_steps.run_workflow(temporal.client) as handle:
            ended = await handle.result()
        assert (ended.outcome, ended.facts["moment"]) == ("proved", "140")
        assert prove_steps.asked[5:] == ["clear", "choose", "restore", "start", "remove", "mark"]

    @pytest.mark.parametrize("is_log_damaged", [False, True])
    async def test_checks_of_a_drill_read_only_the_newest_moment(self, temporal, is_log_damaged) -> None:
        restores = [RestoredBackup(), Corrupt("a segment is damaged")] if is_log_damaged else []
        chosen = ProofBackup(SNAPSHOT_ID, "key", "sha", moment=MOMENT)
        prove_steps = ProveActivities({"choose": [chosen], "restore": restores})
        request = replace(PROVE_REQUEST, wants_newest_moment=True, checks=("orders",))
        async with prove_steps.run_workflow(temporal.client, request) as handle:
            ended = await handle.result()
        assert prove_steps.asked[7:-2] == (["restore"] if is_log_damaged else ["restore", "start", "check"])
        assert (ended.moment, len(ended.checks)) == ((None, 0) if is_log_damaged else (MOMENT, 1))
        assert [each.passed for each in check_moment_served(ended)] == [not is_log_damaged]

    async def test_objects_of_backup_and_moment_are_counted_apart(self, temporal: WorkflowEnvironment) -> None:
        counts = [ApiServerResult(facts={"secrets": each}) for each in "01"]
        prove_steps = ProveActivities(
            {"choose": [ProofBackup(SNAPSHOT_ID, "key", "sha", moment=MOMENT)], "ask": counts}
        )
        async with prove_steps.run_workflow(temporal.client, API_SERVER_REQUEST) as handle:
            lines = dict(describe_proof_facts((await handle.result()).facts))
        assert lines["objects"].endswith("0 secrets in the backup")
        assert lines["moment"].endswith("the API server read 1 secret")

    async def test_damaged_log_is_a_finding_and_quarantines_no_backup(self, temporal: WorkflowEnvironment) -> None:
        chosen = ProofBackup(SNAPSHOT_ID, "key", "sha", moment=MOMENT)
        prove_steps = ProveActivities({"choose": [chosen], "restore": [RestoredBackup(), Corrupt("120 is missing")]})
        async with prove_steps.run_workflow(temporal.client) as handle:
            ended = await handle.result()
        assert (ended.outcome, ended.snapshot, "moment" in ended.facts) == ("degraded", SNAPSHOT_ID, False)
        assert ended.findings[0].startswith("revision 140 of the change log could not be restored")

    async def test_backup_that_differs_twice_is_quarantined(self, temporal: WorkflowEnvironment) -> None:
        prove_steps = ProveActivities({"start": [BackupComparison("another hash"), BackupComparison("another hash")]})
        async with prove_steps.run_workflow(temporal.client) as handle:
            ended = await handle.result()
        assert ended.outcome == "unsound"
        assert ended.findings == (
            f"{SNAPSHOT_ID} is quarantined: another hash; the newest that counts is {SNAPSHOT_ID}",
        )
        assert prove_steps.asked[-2:] == ["remove", "mark"]

    async def test_proof_with_api_server_serves_backup_before_removal(self, temporal: WorkflowEnvironment) -> None:
        prove_steps = ProveActivities()
        async with prove_steps.run_workflow(temporal.client, API_SERVER_REQUEST) as handle:
            ended = await handle.result()
        assert prove_steps.asked == ["choose", "claim", "restore", "read", "start", "serve", "ask", "remove", "mark"]
        assert (ended.outcome, ended.unserved, ended.notes) == ("proved", "", ("the bundle has no files of sa.pub",))
        assert {"hash": "1", "readyz_s": "3.10", "namespaces": "4"}.items() <= ended.facts.items()

    @pytest.mark.parametrize("broken", [ApiServerResult("it is not ready"), Refusal("no such program")])
    async def test_failing_sandbox_api_server_is_a_finding_without_quarantine(
        self, temporal: WorkflowEnvironment, broken: Any
    ) -> None:
        prove_steps = ProveActivities({"serve": [broken]})
        async with prove_steps.run_workflow(temporal.client, API_SERVER_REQUEST) as handle:
            ended = await handle.result()
        why = broken.wrong if isinstance(broken, ApiServerResult) else str(broken)
        assert (ended.outcome, ended.unserved) == ("degraded", why)
        assert ended.findings == (f"no API server serves what was restored: {why}",)
        assert prove_steps.asked[-3:] == ["serve", "remove", "mark"]

    async def test_no_api_server_is_started_on_differing_backup(self, temporal: WorkflowEnvironment) -> None:
        prove_steps = ProveActivities({"start": [BackupComparison("another hash"), BackupComparison("another hash")]})
        async with prove_steps.run_workflow(temporal.client, API_SERVER_REQUEST) as handle:
            ended = await handle.result()
        assert (ended.outcome, ended.unserved, "serve" in prove_steps.asked) == ("unsound", None, False)

    async def test_cancel_during_api_server_start_clears_sandbox(self, temporal: WorkflowEnvironment) -> None:
        prove_steps = ProveActivities({"serve": ["for ever"]})
        async with prove_steps.run_workflow(temporal.client, API_SERVER_REQUEST) as handle:
            while "serve" not in prove_steps.asked:  # noqa: ASYNC110 - it is an activity of our own
                await asyncio.sleep(0.05)
            await handle.execute_update(Prove.cancel, args=["ada", "proxy"])
            assert "cancelled by ada" in (await failed(handle)).message
        assert (prove_steps.asked[-1], "mark" in prove_steps.asked) == ("remove", False)
        assert [(each.verb, each.actor, each.login) for each in prove_steps.decisions] == [("cancel", "ada", "proxy")]

    async def test_failed_proof_clears_sandbox_and_leaves_no_mark(self, temporal: WorkflowEnvironment) -> None:
        prove_steps = ProveActivities({"start": [Refusal("no etcd 3.6")]})
        async with prove_steps.run_workflow(temporal.client) as handle:
            error = await failed(handle)
        assert (error.type, error.message, prove_steps.asked[-1]) == ("refused", "no etcd 3.6", "remove")
        assert '"outcome":"failed"' in prove_steps.sealed[0]

    async def test_proof_result_names_removal_command_for_leftovers(self, temporal: WorkflowEnvironment) -> None:
        stuck = Refusal("a disk that is read-only")
        prove_steps = ProveActivities({"remove": [stuck]})
        async with prove_steps.run_workflow(temporal.client) as handle:
            ended = await handle.result()
        assert ended.outcome == "degraded"
        assert "remove them: ssh " in ended.findings[0]
        assert "quorate@10.9.9.9 sudo sh -c \"'systemctl stop quorate-sandbox-prove-1" in ended.findings[0]
        prove_steps = ProveActivities({"start": [CommandFailed("it does not run")] * 3, "remove": [stuck]})
        async with prove_steps.run_workflow(temporal.client) as handle:
            assert "; the files of prove-1 on attic could not be removed" in (await failed(handle)).message

    @pytest.mark.parametrize("by_temporal", [True, False])
    async def test_cancelled_proof_clears_sandbox_and_is_recorded(
        self, temporal: WorkflowEnvironment, by_temporal: bool
    ) -> None:
        prove_steps = ProveActivities({"restore": ["for ever"]})
        async with prove_steps.run_workflow(temporal.client) as handle:
            while "restore" not in prove_steps.asked:  # noqa: ASYNC110 - it is an activity of our own
                await asyncio.sleep(0.05)
            if by_temporal:
                await handle.cancel()
            else:
                await handle.execute_update(Prove.cancel, "ada")
            error = await failed(handle)
        assert f"cancelled by {'Temporal' if by_temporal else 'ada'}" in error.message
        assert (prove_steps.asked[-1], "mark" in prove_steps.asked) == ("remove", False)
        assert '"outcome":"failed"' in prove_steps.sealed[0]

    async def test_cancel_counts_even_if_proof_step_finished(self, temporal: WorkflowEnvironment) -> None:
        prove_steps, go_on = ProveActivities(), asyncio.Event()
        prove_steps.answers["restore"] = [go_on]
        async with prove_steps.run_workflow(temporal.client) as handle:
            while "restore" not in prove_steps.asked:  # noqa: ASYNC110 - it is an activity of our own
                await asyncio.sleep(0.05)
            await handle.execute_update(Prove.cancel, "ada")
            go_on.set()
            assert "cancelled by ada" in (await failed(handle)).message
        assert prove_steps.asked[-2:] == ["restore", "remove"]

    async def test_proof_without_due_backup_claims_no_sandbox(self, temporal: WorkflowEnvironment) -> None:
        prove_steps = ProveActivities({"choose": [ProofBackup(note="nothing was due")]})
        async with prove_steps.run_workflow(temporal.client) as handle:
            ended = await handle.result()
        assert (ended.outcome, ended.snapshot, ended.notes) == ("proved", "", ("nothing was due",))
        assert prove_steps.asked == ["choose"]

    async def test_proof_workflow_waits_for_busy_sandbox(
        self, temporal: WorkflowEnvironment, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr("quorate.drill.prove.SANDBOX_POLL_S", 0.1)
        prove_steps = ProveActivities(
            {"claim": [Busy("attic belongs to operation prove-0"), Unreachable("attic is away")]}
        )
        async with prove_steps.run_workflow(temporal.client) as handle:
            assert (await handle.result()).outcome == "proved"
        assert prove_steps.asked[:4] == ["choose", "claim", "claim", "claim"]
