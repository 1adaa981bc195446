"""The undeletes and the restores that a released version has left open, and their approvals by passkey."""

import asyncio
import io
import json
import tarfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from temporalio import activity
from temporalio.common import RawValue
from temporalio.testing import WorkflowEnvironment

from activities.engine.approvals import DecisionActivities
from activities.engine.registration import collect_activities
from activities.streams.codecs import decompress_zstd
from activities.undelete.admission_fence import find_fence_revision, remove_fence_records
from quorate.common.converge import Receipt
from quorate.common.errors import NotApproved
from quorate.common.ssh_signatures import format_fingerprint, parse_signature
from quorate.engine.approval import APPROVAL_NAMESPACE, check_passkey_origin
from quorate.engine.operation import Hold, HoldResolution, OperationResult
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.plan import HoldChoice, Plan
from quorate.engine.undeletion import UndeletedObjects
from quorate.restore.adopt import PLAN_FILE, TAKEN_FILE, NodeTraces, find_adoption_point, parse_claim
from quorate.runbooks.row import Lock
from quorate.undelete.runbook import COMPARE_STEP, CREATE_STEP, UndeleteStepInput, encode_undeleted_objects
from tests.support.cli.in_process_cli import Capture
from tests.support.console.passkeys import read_auditor_commands, run_shell
from tests.support.daemon.queues import NAMES, STEPS_QUEUE
from tests.support.daemon.temporal_worker import build_worker
from tests.support.etcd.etcd_processes import run_restored_etcd
from tests.support.released.released_cli import ReleasedCli
from tests.support.released.released_log import serve_snapshot
from tests.support.released.sample_files import (
    BLOG,
    FENCE_VERSIONS,
    FENCED_CONFIG_MAP,
    FIRST_MEMBER_VERSIONS,
    OWN_CHECK,
    SHOP_VERSIONS,
    mark_middle_versions,
    sample,
    unpack_home,
    unpack_nodes,
    unpack_running_home,
)
from worker.daemon.temporal.registry import WORKFLOWS
from worker.runtime.temporal_connection import DATA_CONVERTER
from worker.service.records.signed_approvals import RecordedApproval
from workflows.admission import AdmissionInterceptor

pytestmark = pytest.mark.slow

CONFIG_MAPS = b"/registry/configmaps/blog/"


@pytest.fixture(scope="module", params=mark_middle_versions(SHOP_VERSIONS))
def version(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def cli(version: str, tmp_path: Path, capsys: Capture) -> ReleasedCli:
    """The home in which the first undelete has ended, and the restore is open."""
    return ReleasedCli(unpack_home(version, "shop", tmp_path / "home", "restore"), capsys)


def find_operation(version: str, runbook: str) -> str:
    """Return the first one of this runbook."""
    answers = sample(version, "answers-shop")
    return next(each["answer"]["operation"] for each in answers if each["command"][0] == runbook)


def read_plan(home: Path, operation: str) -> Plan:
    return get_type_adapter(Plan).validate_json((home / "state/operations" / operation / PLAN_FILE).read_bytes())


def read_config_maps(snapshot: Path, folder: Path) -> tuple[int, dict[str, bytes]]:
    """Return the revision of a snapshot, and the stored ConfigMaps of the namespace `blog` by name."""
    with serve_snapshot(snapshot, folder) as etcd:
        revision, records = etcd.read_records()
    values = {key.removeprefix(CONFIG_MAPS): each[0] for key, each in records.items() if key.startswith(CONFIG_MAPS)}
    return revision, {name.decode(): value for name, value in values.items() if name != b"kube-root-ca.crt"}


def read_audit_lines(record: Path) -> Iterator[str]:
    return (line for path in sorted(record.glob("audit/*.jsonl")) for line in path.read_text().splitlines())


@pytest.mark.parametrize("runbook", ["undelete", "restore"])
def test_passkey_approval_is_good_for_quorate_and_for_openssh(cli: ReleasedCli, version: str, runbook: str) -> None:
    operation, wiring = find_operation(version, runbook), cli.build_wiring()
    record, digest = cli.home / "state/operations" / operation, read_plan(cli.home, operation).chosen.digest()
    (line,) = (each for each in read_audit_lines(record) if '"signed_approval":' in each)
    approval = get_type_adapter(RecordedApproval).validate_json(line)
    message, signature = approval.signed_approval.message, parse_signature(approval.signed_approval.signature)
    (kim,) = wiring.settings.get_cluster("shop").approval.signers
    assert (approval.login, signature.key, signature.namespace) == ("passkey", kim.key, APPROVAL_NAMESPACE)
    assert f"operation {operation}\ndigest {digest}\n" in message

    check_passkey_origin(signature, wiring.settings.console_url)
    wiring.signatures.prove(signature, message.encode())
    with pytest.raises(NotApproved):
        wiring.signatures.prove(signature, message.replace(digest, "0" * 64).encode())

    check = run_shell(read_auditor_commands(), record)
    assert f"signature for kim with ECDSA-SK key {format_fingerprint(kim.key)}" in check.stdout, check
    assert run_shell(approval.verify_command, record).returncode == 0
    assert run_shell(f"sed -i s/shop/prod/ message; {approval.verify_command}", record).returncode == 255


def test_undelete_that_has_ended_keeps_its_answers_and_its_sealed_reports(cli: ReleasedCli, version: str) -> None:
    operation = find_operation(version, "undelete")
    answers = {" ".join(each["command"][:2]): each for each in sample(version, "answers-shop")}
    assert cli.repeat_command(answers["audit verify"])["sealed"]
    cli.repeat_command(answers["audit show"])
    cli.repeat_command(answers["operations show"])
    assert {each["name"] for each in cli.repeat_command(answers[f"watch {operation}"])["created"]} >= set(BLOG)
    assert "kim (console, passkey)" in cli.run("audit", "show", operation)
    assert "approved by kim with the key SHA256:" in cli.run("report", operation, "-f", "md")
    for form in ("html", "md", "json"):
        assert cli.json("report", "verify", str(cli.home / f"report.{form}"))["vouched"] == "own"


@pytest.mark.server
def test_claim_of_a_node_leads_to_the_folded_snapshot_in_the_store(
    cli: ReleasedCli, version: str, tmp_path: Path
) -> None:
    operation, wiring = find_operation(version, "restore"), cli.build_wiring()
    with tarfile.open(fileobj=io.BytesIO(unpack_nodes(version, "moment")["shop-1"])) as tar:
        claim, plan, taken = (
            tar.extractfile(f"var/lib/quorate/shop/{name}").read().decode()
            for name in ("claim", f"{operation}/{PLAN_FILE}", f"{operation}/{TAKEN_FILE}")
        )
    found = find_adoption_point(NodeTraces({"shop-1": parse_claim(claim)}, plan, taken), "shop")
    assert (found.step, found.plan.chosen.digest()) == ("stage", read_plan(cli.home, operation).chosen.digest())

    (cli.home / "folded").rename(cli.home / "store/shop/folded")
    stored = wiring.stores.at(wiring.settings.get_store("shop")).get(found.plan.snapshot.key)
    compressed = wiring.cipher.decrypted(stored, wiring.settings.get_cluster("shop").backup.identities, "")
    (tmp_path / "folded.db").write_bytes(b"".join(decompress_zstd(compressed, "")))
    revision, config_maps = read_config_maps(tmp_path / "folded.db", tmp_path)
    assert (revision, set(config_maps)) == (found.plan.chosen.moment.moment.revision, {*BLOG, "kept"})
    assert b"written before the moment" in config_maps["kept"]


async def retry_held_operation(cli: ReleasedCli, temporal_binary: Path) -> tuple[Hold, OperationResult, dict]:
    """Continue the operation in Temporal's database of then. Each step that needs a lab succeeds at once.

    Return the hold, the result, and the inputs of those steps by their verb.
    """
    inputs = {}

    @activity.defn(dynamic=True)
    async def answer_step(arguments: Sequence[RawValue]) -> Any:
        verb, (payload,) = activity.info().activity_type, (each.payload for each in arguments)
        inputs[verb] = payload.data
        if verb in {CREATE_STEP.verb, COMPARE_STEP.verb}:
            planned = get_type_adapter(UndeleteStepInput).validate_json(payload.data).undeletion
            return Receipt(facts=encode_undeleted_objects(UndeletedObjects(planned.namespace, planned.creates)))
        return {}

    wiring = cli.build_wiring()
    real = collect_activities(wiring.record_writer, DecisionActivities(wiring.services.journals))
    (database,) = cli.home.glob("state/temporal-*.db")
    server = await WorkflowEnvironment.start_local(
        dev_server_existing_path=str(temporal_binary),
        dev_server_database_filename=str(database),
        data_converter=DATA_CONVERTER,
    )
    with ThreadPoolExecutor(4) as pool:
        async with (
            server,
            asyncio.timeout(120),
            build_worker(
                server.client,
                task_queue=STEPS_QUEUE,
                workflows=WORKFLOWS,
                activities=[*real, answer_step],
                activity_executor=pool,
                max_concurrent_activities=4,
                interceptors=[AdmissionInterceptor()],
                debug_mode=True,  # a busy machine is no deadlock
            ),
        ):
            handle = server.client.get_workflow_handle(
                NAMES.workflow(*wiring.settings.inventory.clusters, Lock.NODES), result_type=OperationResult
            )
            hold = await (await handle.describe()).memo_value("hold", type_hint=Hold)
            await handle.execute_update("resolve", HoldResolution(hold.number, HoldChoice.RETRY, "lee"))
            return hold, await handle.result(), inputs


@pytest.mark.server
@pytest.mark.long
async def test_open_undelete_goes_on_with_a_moment_that_has_its_objects(
    version: str, temporal_binary: Path, tmp_path: Path, capsys: Capture
) -> None:
    with unpack_running_home(version, "shop", "undelete") as home:
        cli = ReleasedCli(home, capsys)
        hold, result, inputs = await retry_held_operation(cli, temporal_binary)
        assert (hold.step, result.operation, result.outcome) == (
            "create",
            find_operation(version, "undelete"),
            "undeleted",
        )
        assert {each.name for each in result.undeleted.created} == {"blog", "slow", *BLOG}
        assert (await asyncio.to_thread(cli.json, "audit", "verify", result.operation))["sealed"]

        moment = json.loads(inputs[CREATE_STEP.verb])["undeletion"]["moment"]
        pull = ("snapshots", "pull", "shop", "--revision", str(moment["revision"]), str(tmp_path / "moment.db"))
        assert (await asyncio.to_thread(cli.json, *pull))["moment"]["chain_hash"] == moment["chain_hash"]
    _, config_maps = read_config_maps(tmp_path / "moment.db", tmp_path)
    assert {name: BLOG[name].encode() in value for name, value in config_maps.items()} == dict.fromkeys(BLOG, True)


@pytest.mark.server
async def test_open_restore_of_a_moment_goes_on_and_verifies_the_revision_of_the_moment(
    version: str, temporal_binary: Path, capsys: Capture
) -> None:
    with unpack_running_home(version, "shop", "restore") as home:
        cli, operation = ReleasedCli(home, capsys), find_operation(version, "restore")
        hold, result, inputs = await retry_held_operation(cli, temporal_binary)
        assert (hold.step, result.operation, result.outcome) == ("start", operation, "restored")
        assert result.revision == read_plan(home, operation).chosen.moment.moment.revision
        expected = json.loads(inputs["members.verify"])["snapshot"]
        assert (expected["revision"], expected["key"].split("/")[1:3]) == (result.revision, ["folded", operation])
        assert any(each.startswith("approved by kim with the key") for each in result.decisions)
        assert (await asyncio.to_thread(cli.json, "audit", "verify", operation))["sealed"]


@pytest.mark.server
@pytest.mark.parametrize("fence_version", mark_middle_versions(FENCE_VERSIONS))
async def test_open_fenced_undelete_goes_on_and_its_fence_is_lifted(
    fence_version: str, temporal_binary: Path, tmp_path: Path, capsys: Capture
) -> None:
    with unpack_running_home(fence_version, "shop", "fenced") as home:
        cli = ReleasedCli(home, capsys)
        hold, result, inputs = await retry_held_operation(cli, temporal_binary)
        assert (hold.step, result.outcome, list(inputs)) == ("lift", "undeleted", ["fence.lift", "exact.compare"])
        assert [each.name for each in result.undeleted.created] == [FENCED_CONFIG_MAP]
        assert (await asyncio.to_thread(cli.json, "audit", "verify", result.operation))["sealed"]

        with run_restored_etcd("3.6", home / "fenced.db", tmp_path) as etcd:
            key = CONFIG_MAPS + FENCED_CONFIG_MAP.encode()
            assert 0 < find_fence_revision(etcd) < etcd.read_records([key])[key].create_revision
            remove_fence_records(etcd)
            assert etcd.count("/registry/validatingadmissionpolic") == 0


@pytest.mark.parametrize("first_version", mark_middle_versions(FIRST_MEMBER_VERSIONS))
class TestOneMemberFirst:
    def test_drill_keeps_its_answers_and_the_check_of_the_user(self, first_version, tmp_path, capsys) -> None:
        cli = ReleasedCli(unpack_home(first_version, "first", tmp_path / "home", "joining"), capsys)
        answers = {" ".join(each["command"][:2]): each for each in sample(first_version, "answers-first")}
        operation = answers["drill start"]["answer"]["operation"]
        assert cli.repeat_command(answers["audit verify"])["sealed"]
        cli.repeat_command(answers["operations show"])
        assert (
            cli.repeat_command(answers[f"watch {operation}"])["checks"] == answers["drill start"]["answer"]["checks"]
        )
        assert OWN_CHECK in cli.run("report", operation, "-f", "junit")
        assert "3 open orders" in cli.run("report", operation, "-f", "md")
        for form in ("html", "md", "json"):
            assert cli.json("report", "verify", str(cli.home / f"report.{form}"))["vouched"] == "own"

    def test_claims_of_the_nodes_lead_to_the_join(self, first_version) -> None:
        claims = {}
        for name, files in unpack_nodes(first_version, "joining").items():
            with tarfile.open(fileobj=io.BytesIO(files)) as tar:
                claims[name] = claim = parse_claim(tar.extractfile("var/lib/quorate/first/claim").read().decode())
                plan = tar.extractfile(f"var/lib/quorate/first/{claim.operation}/{PLAN_FILE}").read().decode()
        assert find_adoption_point(NodeTraces(claims, plan), "first").step == "join:first-2"

    @pytest.mark.server
    async def test_open_restore_lets_the_last_member_join(self, first_version, temporal_binary, capsys) -> None:
        with unpack_running_home(first_version, "first", "joining") as home:
            cli = ReleasedCli(home, capsys)
            hold, result, _ = await retry_held_operation(cli, temporal_binary)
            assert (hold.step, result.outcome, result.left_out) == ("join:first-2", "restored", ())
            assert "promote:first-2" in {each.id for each in result.steps if each.state == "done"}
            assert (await asyncio.to_thread(cli.json, "audit", "verify", result.operation))["sealed"]
