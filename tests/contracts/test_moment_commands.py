"""The commands and steps that turn a moment into a snapshot, with a backup and writes of real etcd."""

import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random

import pytest
from temporalio.testing import ActivityEnvironment

from activities.adapters.stores.directory_store import DirectoryStore
from activities.continuous.moment_search import read_moment_survey
from activities.restore.source_snapshot import MomentActivities
from activities.streams.codecs import decompress_zstd
from quorate.backup.catalogue import Manifest, load_backup_index
from quorate.common.errors import Corrupt, Denied
from quorate.common.times import format_utc_time
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.moment_choice import MomentChoice
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import TakenSnapshot
from quorate.restore.moments import FOLD_STEP
from quorate.restore.runbook import plan_restore
from tests.fakes.store import MemoryStore
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.backup_steps import AGE_CIPHER, BackupRun
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.backup.signing import install_signing_key
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.clock import ManualClock
from tests.support.cluster.stopped_clusters import CLUSTER_DOWN
from tests.support.continuous.change_log import build_change_log, write_log
from tests.support.etcd.etcd_processes import ETCD_CLIENTS, make_programs, run_etcd, run_restored_etcd
from tests.support.etcd.journaled_writer import Gateway, JournaledWriter
from tests.support.restore.restore_request import restore_request
from tests.support.state_changes import change_state

pytestmark = pytest.mark.server


@dataclass(frozen=True)
class LoggedCluster:
    """A store with one encrypted backup and 30 revisions after it, one a second."""

    objects: dict[str, bytes]
    backup: Manifest
    key: AgeKeyFile
    writer: JournaledWriter


def build_transaction(writer: JournaledWriter, revision: int, at: float) -> Transaction:
    before, after = writer.states[revision - 1], writer.states[revision]
    puts = (
        Change(key, value, created, version, lease)
        for key, (value, created, modified, version, lease) in after.items()
        if modified == revision
    )
    return Transaction(revision, (*puts, *(Change(key) for key in before if key not in after)), at - 0.5, at)


@pytest.fixture(scope="module")
def logged(tmp_path_factory: pytest.TempPathFactory) -> LoggedCluster:
    root, store = tmp_path_factory.mktemp("logged"), MemoryStore()
    key = AgeKeyFile(root)
    with run_etcd("3.6", root / "etcd") as cluster:
        writer = JournaledWriter(Gateway(cluster.first.target.url), Random(1))
        writer.put_keys(50)
        run = BackupRun(
            ETCD_CLIENTS,
            store,
            (cluster.first.target,),
            name="demo",
            clock=ManualClock(BACKUP_TIME.timestamp()),
            recipients=(key.recipient,),
            identities=(key.reference,),
        )
        run.carry_out()
        writer.write_at_random(30)
    backup = run.manifest()
    start = int(backup.created_at.timestamp()) - backup.revision
    transactions = [build_transaction(writer, each, start + each) for each in range(3, writer.revision + 1)]
    write_log(build_change_log(store, key=key), backup, transactions, per_segment=10)
    return LoggedCluster(store.objects, backup, key, writer)


@pytest.fixture
def cli(logged: LoggedCluster, tmp_path: Path, capsys: Capture) -> InProcessCli:
    cli = InProcessCli(tmp_path, capsys)
    install_signing_key(tmp_path / "state")
    keys = f"store: here, recipients: [{logged.key.recipient}], identities: ['{logged.key.reference}']"
    cli.config.write_text(cli.config.read_text().replace("store: here", keys))
    for key, data in logged.objects.items():
        (tmp_path / "store" / key).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "store" / key).write_bytes(data)
    return cli


def list_stored_files(cli: InProcessCli) -> list[Path]:
    return sorted((cli.root / "store").rglob("*"))


def test_pulled_moment_is_restored_by_etcd_and_the_store_is_only_read(
    cli: InProcessCli, logged: LoggedCluster
) -> None:
    before, file = list_stored_files(cli), cli.root / "moment.db"
    code, pulled = cli.json("snapshots", "pull", "demo", "--revision", "17", str(file))
    assert (code, pulled["revision"], pulled["moment"]["backup"]) == (0, 17, logged.backup.id)
    assert pulled["sha256"] == hashlib.sha256(file.read_bytes()).hexdigest()
    assert list_stored_files(cli) == before
    with run_restored_etcd("3.6", file, cli.root) as etcd:
        assert (etcd.linearizable_revision(), etcd.count("", 17)) == (17, len(logged.writer.states[17]))


def test_verify_names_the_moment_of_a_time_and_of_latest(cli: InProcessCli, logged: LoggedCluster) -> None:
    at = format_utc_time(logged.backup.created_at.timestamp() + 5)
    code, out, _ = cli("snapshots", "verify", "demo", "--at", at)
    assert (code, f"revision {logged.backup.revision + 5}, written at" in out) == (0, True)
    assert cli.json("snapshots", "verify", "demo/latest", "--at", "latest")[1]["revision"] == logged.writer.revision


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("snapshots", "verify", "demo", "--revision", "999"), "the change log ends with revision 32"),
        (("snapshots", "verify", "demo", "--at", "2001-01-01 00:00"), "does not reach back that far"),
        (("snapshots", "verify", "demo", "--at", "latest", "--all"), "not for one moment"),
        (("plan", "restore", "demo", "--at", "latest", "--from-member", "a"), "a restore has one source"),
        (("restore", "demo", "--at", "2999-01-01 00:00"), "is in the future"),
    ],
)
def test_moment_that_cannot_be_meant_is_bad_input(cli: InProcessCli, words: tuple[str, ...], message: str) -> None:
    code, _, error = cli(*words)
    assert (code, message in " ".join(error.split())) == (2, True), error


def test_damaged_segment_is_an_error_and_writes_no_file(cli: InProcessCli, logged: LoggedCluster) -> None:
    first_segment = build_change_log(MemoryStore(objects=dict(logged.objects))).read_index().chains[0].segments[0]
    path = cli.root / "store" / first_segment.key
    path.write_bytes(path.read_bytes()[:-1] + bytes([path.read_bytes()[-1] ^ 1]))
    code, _, error = cli("snapshots", "pull", "demo", "--revision", "30", str(cli.root / "moment.db"))
    assert (code, "gap" in error) == (7, True), error
    assert not (cli.root / "moment.db").exists()


@pytest.mark.parametrize("command", ["snapshots pull demo FILE", "snapshots verify demo", "plan restore demo"])
@pytest.mark.parametrize("choice", ["--at latest", "--revision 25"])
def test_damage_before_the_moment_is_named_and_the_next_command_takes_the_moment_before_it(
    cli: InProcessCli, command: str, choice: str
) -> None:
    damaged = sorted((cli.root / "store").rglob("*.seg"))[1]
    damaged.write_bytes(damaged.read_bytes()[:-1])
    words = command.replace("FILE", str(cli.root / "moment.db")).split()
    code, failed = cli.json(*words, *choice.split())
    assert (code, damaged.name in failed["error"]["message"]) == (7, True)
    _, _, _, *offered = shlex.split(failed["error"]["next"], comments=True)
    assert offered == [*words, "--output", "json", "--revision", "12"]
    assert json.loads(cli(*offered)[1])["moment"]["revision"] == 12


def test_pull_inside_a_gap_offers_the_same_command_for_the_moment_before_it(
    cli: InProcessCli, logged: LoggedCluster
) -> None:
    sorted((cli.root / "store").rglob("*.seg"))[1].unlink()
    at, file = format_utc_time(logged.backup.created_at.timestamp() + 15), cli.root / "moment.db"
    code, _, error = cli("snapshots", "pull", "demo", "--at", at, str(file))
    assert (code, f"snapshots pull demo {file} --revision 12\n" in error) == (2, True), error


def test_plan_of_latest_and_of_its_printed_command_have_one_digest(cli: InProcessCli, logged: LoggedCluster) -> None:
    _, latest = cli.json("plan", "restore", "demo", "--at", "latest")
    _, named = cli.json("plan", "restore", "demo", "--snapshot", logged.backup.id, "--revision", "32")
    assert (latest["moment"]["revision"], latest["digest"]) == (32, named["digest"])
    _, out, _ = cli("plan", "restore", "demo", "--revision", "20", "--verbose")
    assert "moment   revision 20, written at" in out
    assert "the first writes that are lost" in out


@pytest.mark.long
def test_runbook_makes_the_snapshot_of_a_moment_with_the_offline_kit(
    cli: InProcessCli, logged: LoggedCluster
) -> None:
    """The commands are those of the kit's README and of its runbook. `HOSTS` is empty, so nothing is copied."""
    home = cli.root / "kit"
    assert cli("kit", "export", str(cli.root / "kit.zip"))[0] == 3  # the store has no restore tool
    shutil.unpack_archive(cli.root / "kit.zip", home)
    shutil.rmtree(cli.root / "state")
    installation = (home / "README.md").read_text().partition("## 2. Install")[2].split("\n\n")[1]
    section = (home / "runbooks/variants/restore-sources.md").read_text().partition("## With the offline kit")[2]
    commands = section.partition("```sh\n")[2].partition("```")[0].replace("CLUSTER", "demo")
    path = os.pathsep.join((str(make_programs("3.6")), str(Path(sys.executable).resolve().parent), os.defpath))
    environment = {"PATH": path, "HOME": str(cli.root), "HOSTS": "", "PIP_DISABLE_PIP_VERSION_CHECK": "1"}
    done = subprocess.run(
        ["sh", "-euc", f"{installation}\n{commands}"],
        cwd=home,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    revision = logged.writer.revision
    assert f"The moment is revision {revision}," in done.stdout
    assert re.search(rf"\| +{revision} \|", done.stdout), done.stdout
    with run_restored_etcd("3.6", home / "snapshot.db", cli.root) as etcd:
        assert etcd.count("", revision) == len(logged.writer.states[revision])


def build_fold_input(logged: LoggedCluster, store: MemoryStore) -> ClusterStepInput:
    log = build_change_log(store, key=logged.key)
    survey = read_moment_survey(log, log.resolve_moment(MomentChoice(revision=20), (logged.backup,)), 50)
    plan = plan_restore(restore_request(Path("/srv")), change_state(CLUSTER_DOWN, moment_survey=survey))
    (task,) = plan.build_step_inputs(FOLD_STEP, 2, "ann")
    assert isinstance(task, ClusterStepInput)
    return replace(task, snapshot=replace(task.snapshot, identities=(logged.key.reference,)))


def test_folded_snapshot_is_encrypted_is_no_backup_and_is_removed(logged: LoggedCluster) -> None:
    store = MemoryStore(objects=dict(logged.objects))
    steps, task = MomentActivities(BackupRun(store=store).services), build_fold_input(logged, store)
    snapshot = TakenSnapshot.read([ActivityEnvironment().run(steps.fold_moment, task)]).snapshot
    clear = b"".join(decompress_zstd(AGE_CIPHER.decrypted(store.get(snapshot.key), snapshot.identities, ""), ""))
    assert (snapshot.sha256, snapshot.db_sha256) == (hashlib.sha256(clear).hexdigest(), clear[-32:].hex())
    assert snapshot.keys[""] == len(logged.writer.states[20])
    index = load_backup_index(store, "demo")
    assert (index.manifests, index.damaged, index.strays) == ((logged.backup,), {}, {})
    assert ActivityEnvironment().run(steps.discard_folds, task).facts == {}
    assert store.objects == logged.objects


def test_store_that_forbids_removal_only_causes_a_finding(logged: LoggedCluster) -> None:
    class KeepingStore(MemoryStore):
        def remove(self, key: str) -> None:
            raise Denied(f"{key} is locked")

    store = KeepingStore(objects={**logged.objects, "demo/folded/restore-0/old": b"x"})
    steps = MomentActivities(BackupRun(store=store).services)
    assert (
        "is locked" in ActivityEnvironment().run(steps.discard_folds, build_fold_input(logged, store)).facts["left"]
    )


def test_fold_refuses_a_log_with_another_hash_than_the_approved_one(logged: LoggedCluster) -> None:
    store = MemoryStore(objects=dict(logged.objects))
    task = build_fold_input(logged, store)
    assert task.moment
    task = replace(task, moment=replace(task.moment, moment=replace(task.moment.moment, chain_hash="0" * 64)))
    with pytest.raises(Corrupt, match="has changed"):
        ActivityEnvironment().run(MomentActivities(BackupRun(store=store).services).fold_moment, task)
    assert store.objects == logged.objects


def test_moment_with_records_that_are_not_understood_is_listed_and_pulled(
    cli: InProcessCli, logged: LoggedCluster
) -> None:
    records = {
        b"/registry/pods/a/p": b'{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p","namespace":"a","uid":"p"}}',
        b"/registry/secrets/a/\xff": b"k8s\0\x0a\x7f",
    }
    store, revision = DirectoryStore(str(cli.root / "store")), logged.backup.revision + 1
    store.remove_many([key for key in logged.objects if "_log/" in key])
    changes = tuple(Change(key, value, revision, 1) for key, value in records.items())
    at = logged.backup.created_at.timestamp() + 1
    write_log(build_change_log(store, key=logged.key), logged.backup, [Transaction(revision, changes, at - 0.5, at)])
    code, listed = cli.json("changes", "demo", "--since", format_utc_time(at - 60))
    assert (code, sum(each["keys"] for each in listed["bursts"])) == (0, 2)
    code, pulled = cli.json("snapshots", "pull", "demo", "--at", "latest", str(file := cli.root / "moment.db"))
    assert (code, pulled["revision"]) == (0, revision)
    with run_restored_etcd("3.6", file, cli.root) as etcd:
        assert {key: each.value for key, each in etcd.read_records(records).items()} == records
