"""A restore of K3s refuses before anything stops if a server would not start, and sets differing keys aside."""

import hashlib
import io
import json
import tarfile
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
import zstandard
from temporalio.testing import ActivityEnvironment

from activities.restore.bootstrap_activities import BootstrapActivities
from quorate.common.errors import CommandFailed, Refusal
from quorate.engine.approved_plan import BundleRef
from quorate.engine.plan import Plan
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES, list_bootstrap_paths
from quorate.node.leftovers import LeftoverRemoval, build_kept_pair_listing, parse_kept_pairs
from quorate.node.supervision.distribution_unit import K3sUnit
from quorate.restore.distributions import TOKEN_STEP, add_bootstrap_steps
from quorate.restore.runbook import RESTORE_STEPS
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.demo_plans import plan, snapshot_ref
from tests.support.journal import MemoryJournal
from tests.support.k3s_data import LocalServer, build_snapshot, seal_bootstrap
from tests.support.node.local_node import LocalNodes, look_here
from tests.support.services import memory_services

OPERATION = "restore-01JABCDEFGHJKMNPQRSTVWXYZ0"
PASSWORD = "throwaway-password"
FILES = {"ServerCA": b"authority", "EncryptionConfig": b"first key", "EncryptionHash": b"start"}


@dataclass
class LocalRestore:
    """The steps for the servers, on one server whose files equal FILES."""

    server: LocalServer
    nodes: LocalNodes = field(default_factory=LocalNodes)
    journal: MemoryJournal = field(default_factory=MemoryJournal)
    writes: list[tuple[bytes, bytes | None]] = field(default_factory=lambda: [seal_bootstrap(PASSWORD, FILES)])
    overrides: tuple[str, ...] = ()

    def write_key_file(self, name: str, content: bytes) -> Path:
        return self.server.write_file(f"data/server/{BOOTSTRAP_FILES[name]}", content)

    def read_key_files(self) -> dict[str, bytes]:
        return {path.name: path.read_bytes() for path in self.server.server_dir.rglob("*") if path.is_file()}

    def build_plan(self, stored: bytes) -> Plan:
        whole = plan(OPERATION, "a")
        (share,) = whole.chosen.shares
        share = replace(
            share,
            node=replace(share.node, lock_dir=str(self.server.root / "lock")),
            etcd=K3sUnit("etcd", "k3s.service", (2379,), 1.0),
            data_dir=f"{self.server.server_dir}/db/etcd",
        )
        steps = add_bootstrap_steps(RESTORE_STEPS, self.overrides)
        return replace(
            whole, chosen=replace(whole.chosen, shares=(share,), steps=steps, snapshot=snapshot_ref(stored))
        )

    def run_step(self, key: str, *, undo: bool = False) -> None:
        stored, store = zstandard.compress(build_snapshot(self.writes)), MemoryStore()
        planned = self.build_plan(stored)
        store.put(planned.snapshot.key, [stored], lambda _: None)
        services = memory_services(lambda _: self.journal, hosts=self.nodes, stores=MemoryStores(store))
        steps = BootstrapActivities(replace(services, fold_directory=self.server.root / "state"))
        renames = steps.put_files_back if undo else steps.set_files_aside
        (task,) = planned.build_step_inputs(planned.get_step(key), 1, "ann")
        ActivityEnvironment().run(steps.check_start if key == "bootstrap" else renames, task)


@pytest.fixture
def restore(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LocalRestore:
    restore = LocalRestore(LocalServer(tmp_path))
    restore.server.write_unit(f"--token {PASSWORD}")
    (tmp_path / "lock/demo" / OPERATION).mkdir(parents=True)
    for name, content in FILES.items():
        restore.write_key_file(name, content)
    monkeypatch.setenv("PATH", restore.server.search_path)
    return restore


def test_check_comes_before_any_stop_and_renames_before_the_start() -> None:
    keys = [step.key for step in add_bootstrap_steps(RESTORE_STEPS, ())]
    assert keys.index("bootstrap") < keys.index("fence-api") < keys.index("set-aside") < keys.index("start")


def test_token_of_before_a_rotation_is_refused_even_with_an_override(restore: LocalRestore) -> None:
    restore.writes += [seal_bootstrap("rotated", FILES), (restore.writes[0][0], None)]
    restore.overrides = ("token-differs",)
    with pytest.raises(Refusal, match=r"token-differs: .* another token .* arguments of its unit") as refusal:
        restore.run_step("bootstrap")
    assert restore.nodes.ran == []
    assert PASSWORD not in str(refusal.value)


def test_old_token_is_laid_without_the_store(restore: LocalRestore) -> None:
    restore.server.write_file("bin/daemon-reload", "")
    restore.server.write_unit(f"--token-file {restore.server.write_file('token', 'rotated')}")
    token_file = f"{restore.server.server_dir}/token"
    bundle = build_bundle(PASSWORD)
    stored, store = zstandard.compress(build_snapshot(restore.writes)), MemoryStore()
    packed = zstandard.compress(bundle)
    reference = BundleRef("bundle.tar.zst", hashlib.sha256(bundle).hexdigest(), hashlib.sha256(packed).hexdigest())
    planned = restore.build_plan(stored)
    planned = replace(planned, chosen=replace(planned.chosen, bundle=reference))
    store.put(planned.snapshot.key, [stored], lambda _: None)
    store.put(reference.key, [packed], lambda _: None)

    def build_steps(store: MemoryStore) -> BootstrapActivities:
        services = memory_services(lambda _: restore.journal, hosts=restore.nodes, stores=MemoryStores(store))
        return BootstrapActivities(replace(services, fold_directory=restore.server.root / "state"))

    ActivityEnvironment().run(
        build_steps(store).check_start, *planned.build_step_inputs(planned.get_step("bootstrap"), 1, "ann")
    )
    ActivityEnvironment().run(build_steps(MemoryStore()).lay_token, *planned.build_step_inputs(TOKEN_STEP, 2, "ann"))
    assert Path(token_file).read_text() == f"{PASSWORD}\n"
    assert PASSWORD not in "".join(restore.journal.acts)


def build_bundle(token: str) -> bytes:
    member = {"name": "a", "host": "10.0.0.1", "peer_urls": ["https://a:2380"], "client_urls": ["https://a:2379"]}
    cluster = {
        "distribution": "k3s",
        "ssh": {"user": "root", "identity": "agent", "known_hosts": "/known_hosts"},
        "etcd": {"data_dir": "/var/lib/rancher/k3s/server/db/etcd"},
        "members": [member],
        "backup": {"store": "here"},
    }
    files = {
        "quorate.yaml": json.dumps({"clusters": {"demo": cluster}}),
        "a/node.json": json.dumps({"flags": {}, "programs": {}, "units": {}, "users": [], "groups": []}),
        "a/rootfs/var/lib/rancher/k3s/server/token": token,
    }
    with io.BytesIO() as packed:
        with tarfile.open(fileobj=packed, mode="w") as archive:
            for name, text in files.items():
                entry = tarfile.TarInfo(name)
                entry.size = len(text)
                archive.addfile(entry, io.BytesIO(text.encode()))
        return packed.getvalue()


def test_audit_trail_has_no_token_and_no_hash_of_a_key(restore: LocalRestore) -> None:
    restore.write_key_file("EncryptionConfig", b"second key")
    restore.run_step("bootstrap")
    restore.run_step("set-aside")
    trail = "\n".join(restore.journal.acts)
    assert f"encryption-config.json.before-{OPERATION}" in trail
    assert PASSWORD not in trail
    assert hashlib.sha256(b"first key").hexdigest() not in trail


def test_rotated_keys_are_set_aside_and_a_rollback_brings_them_back(restore: LocalRestore) -> None:
    restore.write_key_file("EncryptionConfig", b"second key")
    before = restore.read_key_files()
    restore.run_step("bootstrap")
    restore.run_step("set-aside")
    kept = {f"encryption-config.json.before-{OPERATION}": b"second key"}
    assert restore.read_key_files() == {"server-ca.crt": b"authority", "encryption-state.json": b"start", **kept}
    restore.write_key_file("EncryptionConfig", b"first key")  # as the server does at its start
    restore.run_step("set-aside")
    assert kept.items() <= restore.read_key_files().items()
    for _ in range(2):
        restore.run_step("set-aside", undo=True)
        assert restore.read_key_files() == before


def test_undo_after_half_of_the_renames_brings_all_files_back(restore: LocalRestore) -> None:
    restore.write_key_file("EncryptionConfig", b"second key")
    restore.write_key_file("EncryptionHash", b"finished")
    before = restore.read_key_files()
    restore.run_step("bootstrap")
    restore.nodes.breaks = "encryption-state.json"
    with pytest.raises(CommandFailed):
        restore.run_step("set-aside")
    assert restore.read_key_files() != before
    restore.run_step("set-aside", undo=True)
    assert restore.read_key_files() == before


def test_another_authority_needs_an_override_and_tidy_then_removes_the_kept_file(restore: LocalRestore) -> None:
    path = restore.write_key_file("ServerCA", b"newer authority")
    with pytest.raises(Refusal, match=r"authority-differs: .*tls/server-ca\.crt"):
        restore.run_step("bootstrap")
    restore.overrides = ("authority-differs",)
    restore.run_step("bootstrap")
    restore.run_step("set-aside")
    listing = build_kept_pair_listing(list_bootstrap_paths(f"{restore.server.server_dir}/db/etcd"))
    (kept,) = parse_kept_pairs("a", restore.server.run_command(listing).decode())
    assert (kept.path, kept.operation) == (f"{path}.before-{OPERATION}", OPERATION)
    removal = LeftoverRemoval((), (kept.path,))
    assert f"rm -rf {kept.path}" in str(removal.remove(look_here(removal.look()), 0)[0])  # type: ignore[index]
