"""Every reader of a backup records the damage that it proves, and nothing else."""

import shutil
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from activities.cluster.bundle_reader import read_bundle
from activities.engine.store_wrappers import StoreWrapper
from activities.streams.pipeline import drain_stream
from activities.streams.snapshot_reader import read_snapshot
from quorate.backup.catalogue import ManifestBundle, load_manifests
from quorate.common.errors import Corrupt, Denied, Unreachable
from tests.fakes.store import MemoryStore
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.backup_steps import BackupRun, filled_cluster
from tests.support.backup.signing import install_signing_key
from tests.support.cli.in_process_cli import Capture, InProcessCli
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring


class StoredBackup:
    """One encrypted backup, in memory and in the directory of the store `here`."""

    def __init__(self, cli: InProcessCli) -> None:
        self.cli, self.key, self.memory = cli, AgeKeyFile(cli.root), MemoryStore()
        install_signing_key(cli.root / "state")
        keys = {"recipients": (self.key.recipient,), "identities": (self.key.reference,)}
        BackupRun(filled_cluster(), self.memory, name="demo", **keys).carry_out()
        (self.manifest,) = load_manifests(self.memory, "demo")
        policy = f'recipients: ["{self.key.recipient}"], identities: ["{self.key.reference}"], store: here'
        cli.config.write_text(cli.config.read_text().replace("store: here", policy))
        for key, data in self.memory.objects.items():
            (path := cli.root / "store" / key).parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data)

    def add_copy(self) -> None:
        shutil.copytree(self.cli.root / "store", self.cli.root / "second")
        text = self.cli.config.read_text().replace("store: here", "store: here, copies: [second]")
        self.cli.config.write_text(
            text.replace("stores:\n", f"stores:\n  second: {{directory: {self.cli.root}/second}}\n")
        )

    def damage(self, at: int = -1) -> None:
        path = self.cli.root / "store" / self.manifest.key
        path.write_bytes(flip_bit(path.read_bytes(), at))

    def pull(self) -> int:
        return self.cli("snapshots", "pull", "demo/latest", str(self.cli.root / "pulled.db"))[0]

    def list_marks(self, store: str = "store") -> list[str]:
        return sorted(path.name.partition("-")[2] for path in (self.cli.root / store).rglob("marks/*"))

    def open_store(self, adapter: object) -> StoreWrapper:
        wiring = Wiring(load_settings(self.cli.config), "daemon")
        stores = replace(wiring.stores, open_adapter=lambda _: adapter)
        return stores.at(wiring.settings.get_store("demo"))

    def read(self, adapter: object) -> None:
        wiring = Wiring(load_settings(self.cli.config), "daemon")
        drain_stream(read_snapshot(self.open_store(adapter), wiring.cipher, self.manifest, (self.key.reference,)))


@dataclass(frozen=True)
class BadNetwork(StoreWrapper):
    """Each download of a snapshot passes through the next of `faults`."""

    faults: Iterator[Callable[[bytes], bytes]]

    def get(self, key: str) -> Iterator[bytes]:
        data = b"".join(self.store.get(key))
        yield next(self.faults, bytes)(data) if "snapshot.db" in key else data


def flip_bit(data: bytes, at: int = -1) -> bytes:
    changed = bytearray(data)
    changed[at] ^= 1
    return bytes(changed)


def cut_connection(_data: bytes) -> bytes:
    raise Unreachable("the connection was lost")


@pytest.fixture
def backup(tmp_path: Path, capsys: Capture) -> StoredBackup:
    return StoredBackup(InProcessCli(tmp_path, capsys))


@pytest.mark.parametrize("at", [-1, 26], ids=["content", "header that looks like a wrong key"])
@pytest.mark.parametrize("command", ["pull", "keys test", "verify"])
def test_damaged_backup_is_no_longer_latest_after_a_command_has_read_it(backup: StoredBackup, command, at) -> None:
    backup.damage(at)
    words = {
        "pull": ("snapshots", "pull", "demo/latest", str(backup.cli.root / "pulled.db")),
        "keys test": ("keys", "test", "demo", "--identity", backup.key.reference.removeprefix("file:")),
        "verify": ("snapshots", "verify", "demo/latest"),
    }
    assert backup.cli(*words[command])[0] == 7
    assert backup.list_marks() == ["quarantined"]
    assert backup.cli("snapshots", "show", "demo/latest")[0] == 2


def test_wrong_key_marks_nothing(backup: StoredBackup) -> None:
    stranger = AgeKeyFile(backup.cli.root, "stranger.key")
    assert backup.cli("keys", "test", "demo", "--identity", str(backup.cli.root / stranger.name))[0] == 6
    assert backup.list_marks() == []


@pytest.mark.parametrize(
    "faults", [(flip_bit,), (flip_bit, cut_connection), (flip_bit, flip_bit, lambda data: flip_bit(data, -2))]
)
def test_damage_by_the_network_marks_nothing(backup: StoredBackup, faults) -> None:
    before = dict(backup.memory.objects)
    with pytest.raises(Corrupt):
        backup.read(BadNetwork(backup.memory, iter(faults)))
    assert backup.memory.objects == before


def test_read_only_store_leaves_the_damage_as_the_error(backup: StoredBackup) -> None:
    backup.memory.objects[backup.manifest.key] = flip_bit(backup.memory.objects[backup.manifest.key])
    backup.memory.refuses = lambda _key, _size_bytes: Denied("the store is read-only")
    with pytest.raises(Corrupt, match="has not taken the mark: the store is read-only"):
        backup.read(backup.memory)


def test_damaged_bundle_is_marked_without_a_quarantine(backup: StoredBackup) -> None:
    key, hashes = f"{backup.manifest.directory}/bundle.tar.zst.age", {"sha256": "0" * 64, "stored_sha256": "0" * 64}
    bundle = ManifestBundle(key=key, size_bytes=1, stored_bytes=1, files={}, **hashes)
    manifest = backup.manifest.model_copy(update={"bundle": bundle})
    backup.memory.objects |= {key: b"?", manifest.manifest_key: manifest.encode()}
    cipher = Wiring(load_settings(backup.cli.config), "daemon").cipher
    with pytest.raises(Corrupt):
        drain_stream(read_bundle(backup.open_store(backup.memory), cipher, manifest, (backup.key.reference,)))
    assert [each.rpartition("Z-")[2] for each in backup.memory.objects if "/marks/" in each] == ["bundle-damaged"]


def test_sound_copy_is_read_after_damage_in_the_first_store_also_after_a_verification(backup: StoredBackup) -> None:
    backup.add_copy()
    backup.damage()
    assert backup.pull() == 7
    assert backup.cli("snapshots", "verify", backup.manifest.id, "--store", "here")[0] == 7
    assert (backup.list_marks(), backup.list_marks("second")) == (["quarantined"], ["verified"])
    assert backup.pull() == 0


def test_backup_of_another_signer_is_pulled_but_not_called_sound(backup: StoredBackup) -> None:
    (backup.cli.root / "state" / "signing.key").unlink()
    code, output = backup.cli.json("snapshots", "verify", backup.manifest.id)
    assert (code, output["ok"], backup.list_marks()) == (4, False, [])
    assert backup.cli("snapshots", "pull", backup.manifest.id, str(backup.cli.root / "pulled.db"))[0] == 0
