"""Give each simulated cluster a first backup, as a copy of a real one. Taking a thousand would last too long."""

from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

from quorate.backup.catalogue import Manifest, select_manifests
from quorate.backup.signatures import sign_manifest
from quorate.backup.store_listing import list_cluster_objects
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

WRITERS = 4


def copy_first_backup(config: Path, source: str, targets: Iterable[str]) -> None:
    wiring = Wiring(load_settings(config), chain="bench")
    store = wiring.stores.at(wiring.settings.get_store(source))
    (listed,) = select_manifests(list_cluster_objects(store, source))
    original = Manifest.model_validate_json(b"".join(store.get(listed.key)))
    snapshot = tuple(store.get(original.key))

    def copy_backup(target: str) -> None:
        names = {name: target + getattr(original, name).removeprefix(source) for name in ("cluster", "id", "key")}
        manifest = sign_manifest(
            original.model_copy(update=names | {"bundle": None, "signature": ""}), wiring.signing_key
        )
        store.put(manifest.key, snapshot, lambda _: None)
        store.put(manifest.manifest_key, (manifest.encode(),), lambda _: None)

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(copy_backup, targets))
