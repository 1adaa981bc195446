"""Samples of the released versions, each in its folder under tests/released."""

import gzip
import io
import json
import sqlite3
import tarfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest

from quorate.engine.operation_records import get_type_adapter
from quorate.engine.plan import Plan
from tests.support.repository import ROOT

# How `record_release.py` has recorded them. Paths and ports are as long as those that take their place.
HOMES = {
    "alone": "/tmp/quorate-one",
    "demo": "/tmp/quorate-two",
    "prod": "/tmp/quorate-lab",
    "logged": "/tmp/quorate-log",
    "shop": "/tmp/quorate-k8s",
    "no-ssh": "/tmp/quorate-url",
    "first": "/tmp/quorate-1st",
}  # by cluster, where all of ours was
PORT = "23799"  # of the only member of `alone`, `logged` and `no-ssh`
KEY = "/sample"  # every backup holds it
TLS = {"cacert": "ca.crt", "cert": "server.crt", "key": "server.key"}
SHOP_LAB = {"members": 1, "control_plane": "systemd", "sandbox": True}
BLOG = {"first": "written after the backup", "second": "also only in the change log"}  # deleted ConfigMaps of `shop`
FENCED_CONFIG_MAP = "fenced"  # also in the namespace `blog`
OWN_CHECK = "orders"  # in the drill of `first`
RELEASED = ROOT / "tests/released"
VERSIONS = sorted(path.name for path in RELEASED.iterdir() if (path / "schemas.json").exists())
PROMISED_VERSIONS = [version for version in VERSIONS if (RELEASED / version / "promised.json").exists()]
# Of each version the clusters whose commands were recorded.
SAMPLES = [
    (version, name)
    for version in VERSIONS
    for name in HOMES
    if (RELEASED / version / f"answers-{name}.json.gz").exists()
]
LOG_VERSIONS = [version for version, cluster in SAMPLES if cluster == "logged"]
SHOP_VERSIONS = [version for version, cluster in SAMPLES if cluster == "shop"]
FIRST_MEMBER_VERSIONS = [version for version, cluster in SAMPLES if cluster == "first"]
FENCE_VERSIONS = [version for version in VERSIONS if (RELEASED / version / "shop-fenced.tar.xz").exists()]
# Of releases, and what was recorded since.
HISTORIES = [*sorted(RELEASED.glob("*/histories/*/*.json.gz")), *sorted(RELEASED.glob("../histories/*/*.json*"))]


def mark_middle_versions(cases: Sequence[Any], get_kind: Callable[[Any], object] = lambda _: "") -> list[Any]:
    """Mark each case `long`, except for the oldest and the newest of its kind. `cases` are in the order of release.

    So a further release adds no time to `make test`.
    """
    newest, oldest = ({get_kind(case): case for case in order} for order in (cases, reversed(cases)))
    ends = [*oldest.values(), *newest.values()]
    return [pytest.param(case, marks=() if case in ends else pytest.mark.long) for case in cases]


def read_json(path: Path) -> str:
    return (gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes()).decode()


def sample(version: str, name: str) -> Any:
    (path,) = (RELEASED / version).glob(f"{name}.json*")
    return json.loads(read_json(path))


def unpack_home(version: str, cluster: str, folder: Path, when: str = "") -> Path:
    """Everything that the released version had on its own machine, with an inventory that says where it is now."""
    with tarfile.open(RELEASED / version / f"{cluster}{when and '-'}{when}.tar.xz") as tar:
        tar.extractall(folder, filter="tar")
    config = folder / "quorate.yaml"
    config.write_text(config.read_text().replace(HOMES[cluster], str(folder)))
    return folder


@contextmanager
def unpack_running_home(version: str, cluster: str, when: str = "") -> Iterator[Path]:
    """Unpack a home whose operations and schedules go on: Temporal's database also says where it is now.

    The digest of a plan covers its paths, so the digests in the database change with them.
    """
    with TemporaryDirectory(dir="/tmp") as folder:  # as long as the path that it replaces
        home = unpack_home(version, cluster, Path(folder), when)
        changes = {HOMES[cluster]: folder}
        for text in map(Path.read_text, home.glob("state/operations/*/plan.json")):
            changes[compute_digest(text)] = compute_digest(text.replace(HOMES[cluster], folder))
        for database in home.glob("state/temporal-*.db"):
            rewrite_database(database, changes)
        yield home


def compute_digest(plan: str) -> str:
    return get_type_adapter(Plan).validate_json(plan).chosen.digest()


def unpack_nodes(version: str, when: str) -> dict[str, bytes]:
    """What the released version had on each node of its lab, as a tar, by the name of the node."""
    with tarfile.open(RELEASED / version / f"nodes-{when}.tar.gz") as tar:
        names = [name for name in tar.getnames() if name.endswith(".tar.gz")]
        files = {name.removesuffix(".tar.gz"): tar.extractfile(name) for name in names}
        return {name: gzip.decompress(file.read()) for name, file in files.items() if file}


def kept_data(version: str, when: str) -> dict[str, list[str]]:
    """Where operations had kept data on each node of `prod`, by the name of the node."""
    with tarfile.open(RELEASED / version / f"nodes-{when}.tar.gz") as tar:
        names = [name for name in tar.getnames() if name.endswith(".names")]
        texts = {name: tar.extractfile(name) for name in names}
        lines = {name: file.read().decode().split() for name, file in texts.items() if file}
    return {
        name.removesuffix(".names"): [each for each in paths if ".before-" in each] for name, paths in lines.items()
    }


def rewrite_tar(data: bytes, changes: dict[str, str]) -> bytes:
    """The same files with other words in their paths and texts."""
    whole = io.BytesIO()
    with tarfile.open(fileobj=io.BytesIO(data)) as old, tarfile.open(fileobj=whole, mode="w") as new:
        for info in old:
            file = old.extractfile(info) if info.isfile() else None
            text = replaced(file.read(), changes) if file else b""
            info.name = replaced(info.name.encode(), changes).decode()
            info.size = len(text)
            new.addfile(info, io.BytesIO(text))
    return whole.getvalue()


def rewrite_database(path: Path, changes: dict[str, str]) -> None:
    """In every value of an SQLite database; texts of equal length, for some values count their bytes."""
    assert all(len(old) == len(new) for old, new in changes.items()), changes

    def changed(value: Any) -> Any:
        if isinstance(value, bytes):
            return replaced(value, changes)
        return replaced(value.encode(), changes).decode() if isinstance(value, str) else value

    with sqlite3.connect(path) as database:
        database.create_function("changed", 1, changed)
        tables = database.execute("SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite_%'")
        for (table,) in tables.fetchall():
            columns = [row[1] for row in database.execute(f"PRAGMA table_info({table})")]
            database.execute(f"UPDATE {table} SET {', '.join(f'{name} = changed({name})' for name in columns)}")
    database.close()


def replaced(data: bytes, changes: dict[str, str]) -> bytes:
    for old, new in changes.items():
        data = data.replace(old.encode(), new.encode())
    return data
