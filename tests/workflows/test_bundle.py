"""What a snapshot does not hold is beside it: encrypted, proved, copied, and nowhere else."""

import asyncio
import json
import subprocess
import threading
import time
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest
from pydantic import TypeAdapter
from pyrage import x25519
from temporalio import activity
from temporalio.client import WorkflowFailureError
from temporalio.exceptions import ApplicationError, CancelledError
from temporalio.testing import WorkflowEnvironment

from activities.adapters.crypto.x509 import X509Reader
from activities.adapters.stores.directory_store import DirectoryStore
from activities.backup.snapshot_copy import copy_snapshot
from activities.cluster.bundle_reader import bundle_defect, read_bundle
from quorate.backup.bundle import (
    NodeFile,
    StoredBundle,
    assume_usual_processes,
    build_file_listing_command,
    build_unit_query,
    collect_program_flags,
    group_paths_by_node,
    is_bundle_path,
    parse_file_listing,
    select_files_by_size,
)
from quorate.backup.catalogue import Manifest, parse_manifest
from quorate.backup.request import NO_RECIPIENTS, BundleRequest, build_backup_request, dump_cluster_inventory
from quorate.backup_runbooks.backup import BackupProgress, BackupResult, BackupStepInput, ReadBackResult
from quorate.common.errors import BadInput, Corrupt, Denied
from quorate.inventory.backup_policy import UNENCRYPTED_CONSENT
from quorate.inventory.parser import parse_inventory as parsed
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import NodeProcess, NodePrograms
from quorate.node.tar_archive import build_tar_command, unpack_tar
from tests.fakes.machine import Unit
from tests.fakes.store import MemoryStore
from tests.support.backup.backup_steps import AGE_CIPHER, BackupRun, seal_record
from tests.support.backup.backup_with_bundle import (
    BUNDLE_REQUEST,
    ENCRYPTION_KEY,
    ETCD_CA,
    NODE_FILES,
    OTHER_CA,
    SERVER_PAIR,
    BundleBackup,
    machines_with_files,
    run_bundle_backup,
    snapshot_steps,
    unpack_bundle,
)
from tests.support.backup.signing import install_signing_key
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.cluster.demo_cluster import INVENTORY
from workflows.backup import Backup

pytestmark = pytest.mark.slow


@pytest.fixture
def key() -> x25519.Identity:
    return x25519.Identity.generate()


def test_flags_of_other_units_are_not_attributed_to_etcd() -> None:
    units = {
        "etcd.service": UnitState("etcd.service", argv=("etcd", "--name=a")),
        "kube-apiserver.service": UnitState("kube-apiserver.service", argv=("kube-apiserver", "--secure-port=6443")),
    }
    assert collect_program_flags(NodeState(units=units), "etcd.service") == {"etcd": {"name": "a"}}


def test_joining_etcd_of_a_restore_is_no_unit_of_the_bundle() -> None:
    joining = NodeProcess("etcd", 7, "/", "0::/system.slice/quorate-join-restore-1.service", ("etcd", "--name=b"))
    seen = assume_usual_processes(NodeState(programs=NodePrograms((joining,))))
    assert build_unit_query(BUNDLE_REQUEST, seen).argv[-2:] == ("--", "etcd.service")


class TestBundleCollection:
    def test_bundle_contains_files_named_by_units_and_flags_of_every_node(self) -> None:
        bundle_backup = BundleBackup()
        kept = bundle_backup.published()
        files = bundle_backup.opened(kept)
        for name in "abc":
            for path in set(NODE_FILES) - {"/etc/etcd/root.pem", "/etc/kubernetes/pki/ca.key", "/etc/passwd-"}:
                assert files[f"{name}/rootfs{path}"].decode() == NODE_FILES[path]
            about = json.loads(files[f"{name}/node.json"])
            assert about["flags"]["etcd"]["data-dir"] == "/var/lib/etcd/default"
            assert about["users"] == ["etcd:x:999:998::/:/sbin/nologin"]
            assert about["files"]["/etc/etcd/server.key"]["mode"] == "600"
            assert "/var/lib/etcd/default" in about["files"]
        assert files["quorate.yaml"] == b"apiVersion: quorate/v1\n"
        assert (kept.outcome, kept.findings, bundle_backup.result.notes) == ("degraded", kept.findings, ())
        assert kept.bundle
        assert group_paths_by_node(kept.bundle.files)["b"] == tuple(
            sorted(set(NODE_FILES) - {"/etc/etcd/root.pem", "/etc/kubernetes/pki/ca.key", "/etc/passwd-"})
        )

    def test_bundle_has_a_parked_manifest_under_its_usual_name_and_no_fence(self) -> None:
        manifest, machines = "/etc/kubernetes/manifests/etcd.yaml", machines_with_files()
        machines["a"].files[manifest] = machines["b"].files["/etc/kubernetes/etcd.yaml.quorate-fenced"] = "kind: Pod"
        bundle_backup = BundleBackup(replace(BUNDLE_REQUEST, manifests=(manifest,)), machines=machines)
        files = bundle_backup.opened(bundle_backup.published())
        assert files[f"a/rootfs{manifest}"] == files[f"b/rootfs{manifest}"] == b"kind: Pod"
        assert f"pod 600 root:root {manifest}" in files["b/lay.sh"].decode()
        assert [path for path in files if "quorate-" in path] == []

    def test_bundle_has_the_files_that_the_flags_of_a_stopped_unit_name(self) -> None:
        machines, unit = machines_with_files(**{"opt/secrets.key": ENCRYPTION_KEY}), "kube-apiserver.service"
        argv = ("/usr/bin/kube-apiserver", "--encryption-provider-config=/opt/secrets.key")
        machines["b"].units[unit] = Unit(argv=argv, state="inactive")
        bundle_backup = BundleBackup(replace(BUNDLE_REQUEST, units=("etcd.service", unit)), machines=machines)
        files = bundle_backup.opened(bundle_backup.published())
        assert files["b/rootfs/opt/secrets.key"].decode() == ENCRYPTION_KEY
        assert json.loads(files["b/node.json"])["programs"]["kube-apiserver"] == argv[0]

    def test_bundle_excludes_authority_keys_under_any_name(self) -> None:
        bundle_backup = BundleBackup()
        files = bundle_backup.opened(bundle_backup.published())
        for pair in (ETCD_CA.pair, OTHER_CA.pair):
            assert pair.key not in b"".join(files.values())
        assert SERVER_PAIR.key in files.values()

    def test_bundle_includes_authority_keys_on_request(self) -> None:
        bundle_backup = BundleBackup(replace(BUNDLE_REQUEST, ca_keys=True))
        files = bundle_backup.opened(bundle_backup.published())
        assert {ETCD_CA.pair.key, OTHER_CA.pair.key} <= set(files.values())

    def test_bundle_files_are_recorded_without_content(self) -> None:
        bundle_backup = BundleBackup()
        bundle_backup.published()
        text = "".join((*bundle_backup.notes.acts, *bundle_backup.notes.kept))
        for secret in (ENCRYPTION_KEY, SERVER_PAIR.key.decode(), "of the scheduler"):
            assert secret not in text
        assert any("tar" in act and "etc/etcd/server.key" in act for act in bundle_backup.notes.acts)

    def test_bundle_lacks_unreachable_node_and_backup_is_degraded(self, tmp_path: Path, key) -> None:
        (tmp_path / "key").write_text(str(key))
        bundle_backup = BundleBackup(key=key, identities=(f"file:{tmp_path}/key",))
        bundle_backup.backup_run.machines["b"].away = True
        kept = bundle_backup.published()
        assert (kept.outcome, kept.findings) == ("degraded", ("the bundle has no files of b: b does not answer",))
        assert {name.partition("/")[0] for name in bundle_backup.opened(kept)} == {"a", "c", "quorate.yaml"}
        assert kept.counts

    def test_backup_without_reachable_nodes_has_no_bundle(self) -> None:
        bundle_backup = BundleBackup()
        for each in bundle_backup.backup_run.machines.values():
            each.away = True
        kept = bundle_backup.published()
        assert kept.bundle is None
        assert "no bundle was stored: a: a does not answer; b: " in kept.findings[0]

    def test_refused_bundle_upload_keeps_snapshot(self) -> None:
        refusing = MemoryStore(refuses=lambda key, _: Denied("no room") if "bundle" in key else None)
        kept = BundleBackup(store=refusing).published()
        assert (kept.bundle, kept.findings[0]) == (None, "no bundle was stored: no room")

    def test_bundle_changed_by_store_is_not_in_manifest(self) -> None:
        store = MemoryStore(gives_back=lambda key, data: data[:-1] + b"?" if "bundle" in key else data)
        kept = BundleBackup(store=store).published()
        assert kept.bundle is None
        assert "returned other data" in kept.findings[0]

    def test_bundle_of_dead_attempt_is_not_reused(self) -> None:
        bundle_backup = BundleBackup()
        bundle_backup.backup_run.environment.info = replace(bundle_backup.backup_run.environment.info, attempt=2)
        kept = bundle_backup.published()
        assert kept.bundle and kept.bundle.key.endswith("/bundle-2.tar.zst.age")

    def test_too_large_file_is_left_out_of_bundle_with_finding(self) -> None:
        bundle_backup = BundleBackup(machines=machines_with_files(**{"etc/kubernetes/pki/image": "x" * (600 << 10)}))
        assert any(
            "lacks files of a that are too large: /etc/kubernetes/pki/image" in f
            for f in bundle_backup.published().findings
        )

    def test_bundle_is_locked_and_pruned_with_its_snapshot(self) -> None:
        bundle_backup = BundleBackup()
        kept = bundle_backup.published()
        assert kept.bundle
        assert kept.keys_stored == (kept.key, kept.bundle.key, kept.manifest_key)
        assert {each.rpartition("/")[0] for each in kept.keys_stored} == {kept.directory}  # which prune removes whole
        assert kept.held_bytes == kept.stored_bytes + kept.bundle.stored_bytes


class TestBundleSettings:
    def policy(self, root: Path, backup: str) -> BackupStepInput:
        text = INVENTORY.format(state=root / "state", store=root / "store").replace("{store: here}", backup)
        return BackupStepInput(build_backup_request(parsed(text, "quorate.yaml"), "demo", "backup-1", "ada"), "", 0)

    def test_backup_without_recipients_has_no_bundle_but_a_note(self, tmp_path: Path) -> None:
        wanted = self.policy(tmp_path, "{store: here}").request.bundle
        assert wanted and wanted.why_not == NO_RECIPIENTS
        bundle_backup = BundleBackup(BundleRequest(NO_RECIPIENTS), recipients=())
        task = bundle_backup.backup_run.read_back()
        task = replace(task, request=replace(task.request, bundle=wanted))
        result = bundle_backup.backup_run.publish(task)
        assert (result.outcome, result.notes) == ("verified", (NO_RECIPIENTS,))

    def test_unencrypted_bundle_needs_explicit_consent(self, tmp_path: Path) -> None:
        said = self.policy(
            tmp_path, f"{{store: here, bundle: {{unencrypted: {UNENCRYPTED_CONSENT}}}}}"
        ).request.bundle
        assert said and not said.why_not
        bundle_backup = BundleBackup(replace(said, inventory=""), recipients=())
        kept = bundle_backup.published()
        assert kept.bundle and kept.bundle.key.endswith("/bundle.tar.zst")
        assert bundle_backup.opened(kept)["a/rootfs/etc/etcd/server.key"] == SERVER_PAIR.key
        with pytest.raises(BadInput, match="unencrypted.*all to read"):
            self.policy(tmp_path, "{store: here, bundle: {unencrypted: yes}}")

    def test_bundle_is_on_with_recipients_and_can_be_disabled(self, tmp_path: Path) -> None:
        to = f"recipients: [{x25519.Identity.generate().to_public()}]"
        wanted = self.policy(tmp_path, f"{{store: here, {to}}}").request.bundle
        assert wanted and (wanted.why_not, wanted.has_default_ca_keys) == ("", True)
        assert wanted.units == ("etcd.service", "kubelet.service")
        assert self.policy(tmp_path, f"{{store: here, {to}, bundle: off}}").request.bundle is None
        with pytest.raises(BadInput, match="only without recipients"):
            self.policy(tmp_path, f"{{store: here, {to}, bundle: {{unencrypted: {UNENCRYPTED_CONSENT}}}}}")

    def test_bundle_contains_valid_inventory(self, tmp_path: Path) -> None:
        whole = parsed(INVENTORY.format(state=tmp_path / "state", store=tmp_path / "store"), "quorate.yaml")
        assert parsed(dump_cluster_inventory(whole, "demo", whole.cluster("demo")), "quorate.yaml") == whole

    def test_largest_bundle_step_payload_is_below_128_kib(self) -> None:
        files = {f"/etc/kubernetes/{'n' * 60}{number}": tuple("abcdefghi") for number in range(200)}
        task = replace(BundleBackup().bundled(), bundled=StoredBundle("k", 1, "0" * 64, 1, "0" * 64, files))
        assert len(TypeAdapter(BackupStepInput).dump_json(task)) < 128 << 10

    def test_bundle_excludes_runtime_files_and_those_of_quorate(self) -> None:
        assert not any(
            map(is_bundle_path, ("/run/x", "/proc/1", "relative", "/etc/x.d/00-quorate-fence.conf", "/a/../b"))
        )
        assert is_bundle_path("/etc/systemd/system/etcd.service.d/10-limits.conf")
        mine = ("lay-01M8N58ZW10TC3QFWM2V7S7MVJ", "drill-01M8N565H7DW4MEE0SBS0D6RVD")
        assert not any(is_bundle_path(f"/etc/kubernetes/pki/sa.key.quorate-{operation}") for operation in mine)

    def test_bundle_size_per_node_is_limited(self) -> None:
        files = tuple(NodeFile(f"/f{number:02}", "root", "root", 400 << 10) for number in range(20))
        fit, why = select_files_by_size(files)
        assert (len(fit), len(why)) == (10, 10)


class TestCommands:
    """On this machine, by its own find and tar."""

    def run(self, argv: tuple[str, ...]) -> bytes:
        return subprocess.run(argv, capture_output=True, check=True).stdout

    def test_bundle_commands_list_and_pack_existing_files(self, tmp_path: Path) -> None:
        tree = tmp_path / "pki"
        (tree / "deep").mkdir(parents=True)
        (tree / "deep" / "a.crt").write_text("a")
        (tmp_path / "real.key").write_text("secret")
        (tmp_path / "real.key").chmod(0o640)
        (tmp_path / "link.key").symlink_to("real.key")
        (tmp_path / "a.conf").write_text("c")
        wanted = (str(tmp_path / "link.key"), str(tmp_path / "missing"), str(tmp_path))  # the last is no file
        files, users, groups = parse_file_listing(
            self.run(build_file_listing_command(wanted, (str(tree),), str(tmp_path)).argv).decode()
        )
        names = [each.path.removeprefix(f"{tmp_path}/") for each in files]
        assert names == ["a.conf", "link.key", "pki/deep/a.crt"]
        assert users["root"].startswith("root:x:0:0:") and "root" in groups
        gone = str(tmp_path / "gone meanwhile")
        packed = unpack_tar(self.run(build_tar_command([*(each.path for each in files), gone], [str(tree)]).argv))
        found = {each.path: each for each in packed}
        assert found[str(tmp_path / "link.key")].data == b"secret"
        assert found[str(tmp_path / "link.key")].mode == 0o640
        assert found[str(tree)].data is None
        assert str(tmp_path / "real.key") not in found and gone not in found

    def test_authority_key_is_recognized_by_its_certificate(self) -> None:
        assert X509Reader().signs(ETCD_CA.pair.key, (SERVER_PAIR.cert, ETCD_CA.pair.cert))
        assert not X509Reader().signs(SERVER_PAIR.key, (SERVER_PAIR.cert, ETCD_CA.pair.cert))
        assert not X509Reader().signs(b"-----BEGIN PRIVATE KEY-----\nx", (ETCD_CA.pair.cert,))
        assert not X509Reader().signs(ETCD_CA.pair.key, (b"no certificate",))


class TestStoredBundle:
    def test_backup_copy_includes_bundle(self, tmp_path: Path) -> None:
        bundle_backup, second = BundleBackup(), DirectoryStore(str(tmp_path))
        kept = bundle_backup.published()
        assert copy_snapshot(bundle_backup.store, second, kept, lambda _: None) == ()
        assert not bundle_defect(second, AGE_CIPHER, kept, ())

    def test_snapshot_is_copied_without_its_lost_bundle(self, tmp_path: Path) -> None:
        bundle_backup, second = BundleBackup(), DirectoryStore(str(tmp_path))
        kept = bundle_backup.published()
        assert kept.bundle
        bundle_backup.store.remove(kept.bundle.key)
        (why,) = copy_snapshot(bundle_backup.store, second, kept, lambda _: None)
        assert "its bundle was not copied (get " in why
        assert [each.key for each in second.ls("")] == [kept.manifest_key, kept.key]

    def test_bundle_hash_is_verified_with_and_without_identity(self, tmp_path: Path, key) -> None:
        (tmp_path / "key").write_text(str(key))
        bundle_backup = BundleBackup(key=key)
        kept, mine = bundle_backup.published(), (f"file:{tmp_path}/key",)
        assert kept.bundle and isinstance(bundle_backup.store, MemoryStore)
        assert (
            bundle_defect(bundle_backup.store, AGE_CIPHER, kept, ())
            == bundle_defect(bundle_backup.store, AGE_CIPHER, kept, mine)
            == ""
        )
        whole = bundle_backup.store.objects[kept.bundle.key]
        bundle_backup.store.objects[kept.bundle.key] = whole[:-1] + bytes([whole[-1] ^ 1])
        assert "its manifest says" in bundle_defect(bundle_backup.store, AGE_CIPHER, kept, ())
        assert bundle_defect(bundle_backup.store, AGE_CIPHER, kept, mine)
        with pytest.raises(Exception, match="was changed: it has sha256|cannot be"):
            b"".join(read_bundle(bundle_backup.store, AGE_CIPHER, kept, mine))
        assert bundle_backup.backup_run.manifest() == kept  # the snapshot is none the worse

    def test_manifest_without_bundle_has_no_bundle_field(self) -> None:
        before = BackupRun()
        before.carry_out()
        kept = before.manifest()
        assert b"bundle" not in kept.encode()
        assert parse_manifest(kept.encode(), kept.manifest_key) == kept

    def test_manifest_with_bundle_outside_its_directory_is_refused(self) -> None:
        kept = BundleBackup().published()
        data = kept.model_dump()
        data["bundle"]["key"] = "prod/another/bundle.tar.zst.age"
        with pytest.raises(ValueError, match="the bundle is not in the directory of the snapshot"):
            Manifest.model_validate(data)

    def test_bundles_of_unchanged_nodes_are_identical(self) -> None:
        one, two = BundleBackup().bundled().bundled, BundleBackup().bundled().bundled
        assert one and two and one.sha256 == two.sha256


class TestCommandLine:
    def test_bundle_is_shown_verified_and_pulled_by_commands(
        self, tmp_path: Path, capsys: pytest.CaptureFixture[str], key
    ) -> None:
        cli = InProcessCli(tmp_path, capsys)
        install_signing_key(tmp_path / "state")
        (tmp_path / "key").write_text(str(key))
        policy = f"{{store: here, recipients: [{key.to_public()}], identities: ['file:{tmp_path}/key']}}"
        cli.config.write_text(cli.config.read_text().replace("{store: here}", policy))
        store = DirectoryStore(str(tmp_path / "store"))
        kept = BundleBackup(key=key, store=store, name="demo", identities=(f"file:{tmp_path}/key",)).published()
        assert kept.bundle and kept.outcome == "verified"
        code, output, _ = cli("snapshots", "show", kept.id)
        assert (code, "of b, 8 files:" in output, "  /etc/etcd/server.key" in output, ENCRYPTION_KEY in output) == (
            0,
            True,
            True,
            False,
        )
        assert cli("snapshots", "verify", kept.id)[0] == 0
        out = tmp_path / "bundle.tar"
        code, fields = cli.json("snapshots", "pull", kept.id, "--bundle", str(out))
        assert (code, fields["bundle"], fields["file"]) == (0, str(out), None)
        assert out.stat().st_mode & 0o777 == 0o600
        assert unpack_bundle(out.read_bytes())["c/rootfs/etc/kubernetes/pki/enc.yaml"].decode() == ENCRYPTION_KEY
        assert cli("snapshots", "pull", kept.id)[0] == 2
        assert cli("snapshots", "pull", kept.id, "--bundle", str(out))[0] == 2  # never over another
        file = tmp_path / "store" / kept.bundle.key
        file.write_bytes(file.read_bytes()[:-1])
        code, _, err = cli("snapshots", "verify", kept.id)
        assert (code != 0, "is sound, but its bundle is not" in err) == (True, True)
        assert not cli.json("snapshots", "ls", "demo")[1]["snapshots"][0]["quarantined_at"]


@pytest.mark.server
class TestWorkflow:
    async def taken(self, temporal: WorkflowEnvironment, bundle_backup: BundleBackup, *, broken: bool = False) -> Any:
        bundling = bundle_backup.bundling
        if broken:
            object.__setattr__(bundling, "services", None)  # whatever goes wrong in it
        async with run_bundle_backup(
            temporal.client, bundle_backup, (*snapshot_steps(bundle_backup), bundling.bundle)
        ) as handle:
            return await handle.result()

    async def test_bundle_is_stored_before_manifest(self, temporal: WorkflowEnvironment) -> None:
        bundle_backup = BundleBackup()
        await self.taken(temporal, bundle_backup)
        assert bundle_backup.backup_run.manifest().bundle
        puts = [
            act.split()[4].rpartition("/")[2]
            for act in bundle_backup.notes.acts
            if " store put " in act or "store put" in act
        ]
        assert puts == ["snapshot.db.zst.age", "bundle.tar.zst.age", "manifest.json"]

    async def test_bundle_that_fails_every_attempt_is_a_finding(self, temporal: WorkflowEnvironment) -> None:
        bundle_backup = BundleBackup()
        result = await self.taken(temporal, bundle_backup, broken=True)
        assert result.outcome == "degraded"
        assert result.findings[0].startswith("no bundle was stored: ")

    async def test_bundle_is_taken_while_snapshot_is_read_back(self, temporal: WorkflowEnvironment) -> None:
        beside = Beside()
        result = await beside.ended(temporal, BundleBackup())
        assert not isinstance(result, BaseException)
        assert beside.met
        assert beside.seen == BackupProgress("backup-1", "read-back", "Read it back and compare", 3)

    async def test_failed_read_back_cancels_bundle_and_publishes_nothing(self, temporal: WorkflowEnvironment) -> None:
        beside = Beside(fails=True)
        error = await beside.ended(temporal, BundleBackup())
        assert isinstance(error, WorkflowFailureError)
        assert isinstance(error.cause, ApplicationError)
        assert error.cause.type == "corrupt"
        assert beside.cancelled
        assert not beside.published


@dataclass
class Beside:
    """A read-back that waits until the bundle is begun, and a bundle that, where that fails, waits for its cancel."""

    fails: bool = False
    bundling: threading.Event = field(default_factory=threading.Event)
    looked: threading.Event = field(default_factory=threading.Event)
    met: bool = False
    cancelled: bool = False
    published: bool = False
    seen: BackupProgress | None = None

    async def ended(self, temporal: WorkflowEnvironment, bundle_backup: BundleBackup) -> Any:
        """The result, or why there is none."""
        snapshots = bundle_backup.backup_run.snapshots

        @activity.defn(name="snapshots.read_back", no_thread_cancel_exception=True)
        def read_back(task: BackupStepInput) -> ReadBackResult:
            self.met = self.bundling.wait(30)
            if self.fails:
                raise Corrupt("the store returned other data")
            self.looked.wait(30)
            return snapshots.read_back(task)

        @activity.defn(name="snapshots.bundle", no_thread_cancel_exception=True)
        def bundle(_: BackupStepInput) -> StoredBundle:
            self.bundling.set()
            limit = time.monotonic() + 30
            while self.fails and not activity.is_cancelled() and time.monotonic() < limit:
                activity.heartbeat()
                time.sleep(0.05)
            self.cancelled = activity.is_cancelled()
            if self.cancelled:
                raise CancelledError("cancelled")
            return StoredBundle()

        @activity.defn(name="snapshots.publish", no_thread_cancel_exception=True)
        def publish(task: BackupStepInput) -> BackupResult:
            self.published = True
            return snapshots.publish(task)

        steps = (snapshots.choose, snapshots.stream, read_back, bundle, publish, seal_record)
        async with run_bundle_backup(temporal.client, bundle_backup, steps) as handle:
            result = asyncio.ensure_future(handle.result())
            if not self.fails:
                assert await asyncio.to_thread(self.bundling.wait, 30)
                self.seen = await handle.query(Backup.progress)
                self.looked.set()
            await asyncio.wait([result])
            return result.exception() or result.result()
