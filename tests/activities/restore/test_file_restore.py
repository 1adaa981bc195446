"""The plan of a restore from a snapshot file, before and after the import of the file."""

import gzip
import hashlib
import io
import json
import os
import zipfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import zstandard

from activities.backup.snapshot_import import SnapshotImport
from activities.cluster.snapshot_files import SnapshotFiles, check_snapshot_file
from activities.cluster.survey import ignore_message
from activities.engine.services import track_nothing
from quorate.admission.requests import admit_request
from quorate.backup.catalogue import UNKNOWN_CLUSTER_ID, Manifest, load_manifests
from quorate.backup.request import BackupRequest
from quorate.backup.snapshot_file import FileLocation, SnapshotFile
from quorate.backup_runbooks.backup import ImportedSnapshot
from quorate.common.errors import BadInput, Corrupt, Refusal
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.etcd.database.records import encode_key_value, encode_record_name
from quorate.etcd.database.tree_writer import OTHER_BUCKETS, PAGE_BYTES, SnapshotWriter, build_bucket_content
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.surveyed_cluster import SurveyedCluster
from tests.support.node.local_node import LocalNodes
from worker.service.backup.file_names import resolve_snapshot_option
from worker.service.operations.requests import approve_shown_plan

STRANGER = {"id": 0xABC, "name": "other", "peerURLs": ["https://10.9.9.9:2380"]}


def build_snapshot(*members: dict[str, object], revision: int = 7, version: bytes = b"3.6.0") -> bytes:
    buckets = {name: build_bucket_content({}) for name in OTHER_BUCKETS}
    record = encode_key_value(b"key", revision, revision, 1, 0, os.urandom(9000))
    buckets[b"key"] = build_bucket_content({encode_record_name(revision): record})
    buckets[b"cluster"] = build_bucket_content({b"clusterVersion": version} if version else {})
    buckets[b"members"] = build_bucket_content({b"%x" % each["id"]: json.dumps(each).encode() for each in members})
    return b"".join(SnapshotWriter(PAGE_BYTES, buckets).write_chunks())


OWN = build_snapshot(STRANGER | {"name": "a"})


def pack_zip(data: bytes) -> bytes:
    whole = io.BytesIO()
    with zipfile.ZipFile(whole, "w", zipfile.ZIP_DEFLATED) as file:
        file.writestr("backup/", b"")
        file.writestr("backup/snapshot.db", data)
        file.writestr("__MACOSX/backup/._snapshot.db", b"attributes")
    return whole.getvalue()


class FileRestore:
    """An in-memory cluster, and a file that its user names."""

    def __init__(self, root: Path) -> None:
        self.cluster, self.path, self.inventory = SurveyedCluster(root), root / "snapshot.db", inventory(root)
        self.files, self.settings = SnapshotFiles(LocalNodes(), root), self.inventory.clusters["demo"]
        self.cluster.backup_run.cluster.silent.add("other")  # nothing answers at the address of the stranger

    def request(self, *overrides: str) -> OperationRequest[RestoreOptions]:
        options, store = RestoreOptions(snapshot=str(self.path)), self.inventory.stores["here"]
        operation = "restore-01MBBQ3EZS6548B97TFPF141NQ"
        return OperationRequest(
            operation, "demo", self.settings, store, "ann", options, ("quorum-healthy", *overrides)
        )

    def plan(self, data: bytes, *overrides: str) -> Plan:
        self.path.write_bytes(data)
        return replace(self.cluster.surveyor(), files=self.files).plan(self.request(*overrides))

    def check(self, member: str) -> SnapshotFile:
        location = FileLocation(str(self.path), member)
        with self.files.open_snapshot(location, "demo", self.settings, ignore_message) as opened:
            return check_snapshot_file(opened, ignore_message)

    def store(self, file: SnapshotFile, **fields: Any) -> Manifest:
        request = BackupRequest("import-1", "demo", (), self.inventory.stores["here"], "ann", **fields)
        origin = ImportedSnapshot(file, UNKNOWN_CLUSTER_ID, file.version)
        with self.files.open_snapshot(file.location, "demo", self.settings, ignore_message) as opened:
            return SnapshotImport(self.cluster.backup_run.snapshots).store(
                request, opened, origin, ignore_message, track_nothing
            )

    def plan_as_daemon(self, shown: Plan, backup: Manifest) -> Plan:
        self.path.unlink()
        request = replace(self.request(), options=RestoreOptions(snapshot=backup.id))
        return self.cluster.surveyor().plan(approve_shown_plan(request, shown))


@pytest.fixture
def restore(tmp_path: Path) -> FileRestore:
    return FileRestore(tmp_path)


def test_plan_takes_its_facts_from_the_file_and_stores_nothing(restore: FileRestore) -> None:
    before = restore.cluster.store.ls("")
    plan = restore.plan(OWN)
    snapshot = plan.chosen.snapshot
    assert (snapshot.id, snapshot.revision, snapshot.etcd_version) == (str(restore.path), 7, "3.6")
    assert (snapshot.sha256, snapshot.cluster_id) == (hashlib.sha256(OWN).hexdigest(), UNKNOWN_CLUSTER_ID)
    assert (plan.refusals, restore.cluster.store.ls("")) == ((), before)


def test_loss_of_a_file_and_of_its_import_has_no_time(restore: FileRestore) -> None:
    of_file = restore.plan(OWN)
    of_import = restore.cluster.plan(snapshot=restore.store(restore.check("")).id)
    for plan in (of_file, of_import):
        assert (plan.write_loss.estimate, plan.snapshot.is_time_guessed) == (None, True)
        assert plan.losses[0] == "every write after revision 7, whose time is unknown"


def test_digest_covers_the_content_of_the_file_and_not_its_time(restore: FileRestore) -> None:
    first = restore.plan(OWN).chosen.digest()
    assert restore.plan(OWN).chosen.digest() == first
    assert restore.plan(build_snapshot(STRANGER | {"name": "a"})).chosen.digest() != first


def test_daemon_makes_the_approved_plan_from_the_import_alone(restore: FileRestore) -> None:
    shown = restore.plan(OWN)
    backup = restore.store(shown.chosen.file)
    again = restore.plan_as_daemon(shown, backup)
    assert (again.chosen.digest(), again.refusals) == (shown.chosen.digest(), ())
    assert (again.snapshot.id, again.snapshot.key) == (backup.id, backup.key)


def test_daemon_refuses_another_backup_in_place_of_the_file(restore: FileRestore) -> None:
    (other,) = load_manifests(restore.cluster.store, "demo")
    with pytest.raises(Corrupt, match="is not the snapshot that was read"):
        restore.plan_as_daemon(restore.plan(OWN), other)


def test_daemon_refuses_an_import_with_other_members_than_were_shown(restore: FileRestore) -> None:
    own = restore.plan(OWN).chosen.file
    shown = restore.plan(build_snapshot(STRANGER))
    backup = restore.store(shown.chosen.file)
    shown = replace(shown, chosen=replace(shown.chosen, file=replace(shown.chosen.file, members=own.members)))
    with pytest.raises(Corrupt, match="is not the snapshot that was read"):
        restore.plan_as_daemon(shown, backup)


def test_daemon_reads_no_file_that_a_request_names(restore: FileRestore) -> None:
    restore.path.write_bytes(OWN)
    with pytest.raises(Refusal, match="reads no snapshot file"):
        admit_request(restore.request(), restore.inventory)
    with pytest.raises(BadInput, match="only the command"):
        restore.cluster.surveyor().plan(restore.request())


def test_file_that_changes_during_its_import_is_not_stored(restore: FileRestore) -> None:
    file = restore.plan(OWN).chosen.file
    restore.path.write_bytes(build_snapshot(STRANGER))
    with pytest.raises(Corrupt, match="has changed"):
        restore.store(file)
    assert restore.cluster.store.ls(f"demo/{UNKNOWN_CLUSTER_ID}/") == ()


@pytest.mark.parametrize(
    ("members", "gates"),
    [
        ((STRANGER,), ["foreign-file"]),
        ((), ["foreign-file"]),
        ((STRANGER, STRANGER | {"id": 5, "name": "b"}), []),
        ((STRANGER | {"peerURLs": ["https://127.0.0.3:1"]},), []),
    ],
    ids=["nothing shared", "no members", "a name", "a peer URL"],
)
def test_file_needs_a_member_of_the_cluster(restore: FileRestore, members: tuple, gates: list[str]) -> None:
    data = build_snapshot(*members)
    assert [each.id for each in restore.plan(data).refusals] == gates
    assert restore.plan(data, "foreign-file").refusals == ()


def test_shared_member_id_tells_the_cluster_id(restore: FileRestore) -> None:
    (backup,) = load_manifests(restore.cluster.store, "demo")
    plan = restore.plan(build_snapshot(STRANGER | {"id": int(backup.members[0].id, 16)}))
    assert (plan.refusals, plan.chosen.snapshot.cluster_id) == ((), backup.cluster_id)


@pytest.mark.parametrize(("version", "gates"), [(b"3.4.0", ["version"]), (b"", [])])
def test_version_in_the_file_is_compared_with_the_tool(restore: FileRestore, version: bytes, gates: list) -> None:
    plan = restore.plan(build_snapshot(STRANGER | {"name": "a"}, version=version))
    assert [each.id for each in plan.refusals] == gates


@pytest.mark.parametrize("member", ["", "a"], ids=["here", "on a node"])
@pytest.mark.parametrize("pack", [bytes, gzip.compress, zstandard.compress, pack_zip])
def test_every_form_gives_the_same_snapshot_and_is_refused_if_cut(
    restore: FileRestore, pack: Callable[[bytes], bytes], member: str
) -> None:
    restore.path.write_bytes(pack(OWN))
    assert restore.check(member).sha256 == hashlib.sha256(OWN).hexdigest()
    restore.path.write_bytes(pack(OWN)[:-2000])
    with pytest.raises(Corrupt, match="cut short|cannot be decompressed"):
        restore.check(member)


def test_damaged_page_is_found_although_the_checksum_is_right(restore: FileRestore) -> None:
    database = OWN[:-32].replace(b'"peerURLs"', bytes(10))
    with pytest.raises(Corrupt, match="member list"):
        restore.plan(database + hashlib.sha256(database).digest())


@pytest.mark.parametrize("member", ["", "a"], ids=["here", "on a node"])
def test_missing_file_and_folder_are_bad_input(restore: FileRestore, member: str) -> None:
    with pytest.raises(BadInput, match="does not exist"):
        restore.check(member)
    restore.path.mkdir()
    with pytest.raises(BadInput, match="is not a file"):
        restore.check(member)


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("latest", "latest"),
        ("old/latest", "old/latest"),
        ("demo/20261121T104500Z-42", "demo/20261121T104500Z-42"),
        ("demo/mistyped", "demo/mistyped"),
        ("./latest", "{here}/latest"),
        ("nightly", "{here}/nightly"),
        ("missing.db", "{here}/missing.db"),
        ("b:/backup/a b.db", "b:/backup/a b.db"),
        ("127.0.0.2:/backup/s.db", "b:/backup/s.db"),
        ("etcd-10:45.db", "{here}/etcd-10:45.db"),
    ],
)
def test_id_keeps_its_meaning_beside_a_file_of_that_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, typed: str, meant: str
) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("latest", "nightly"):
        (tmp_path / name).touch()
    assert resolve_snapshot_option(typed, inventory(tmp_path).clusters["demo"]) == meant.format(here=tmp_path)


@pytest.mark.parametrize(("typed", "message"), [("x:/s.db", "no member 'x'"), ("a:s.db", "whole path")])
def test_file_on_a_node_needs_a_member_and_a_whole_path(tmp_path: Path, typed: str, message: str) -> None:
    with pytest.raises(BadInput, match=message):
        resolve_snapshot_option(typed, inventory(tmp_path).clusters["demo"])


def test_unencrypted_import_without_consent_is_refused_unless_a_restore_needs_it(restore: FileRestore) -> None:
    file = restore.plan(OWN).chosen.file
    assert file
    restore.cluster.store.remove_many([each.key for each in restore.cluster.store.ls("")])
    with pytest.raises(Refusal, match="does not allow unencrypted backups"):
        restore.store(file, is_encryption_undecided=True)
    assert not restore.cluster.store.ls("")
    assert restore.store(file, is_encryption_undecided=True, is_required=True).counts
