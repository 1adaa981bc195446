"""What others have saved becomes a backup when it is whole, and is refused by name when it is not."""

import bz2
import gzip
import io
import lzma
import zipfile
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest
import zstandard

from activities.cluster.snapshot_files import decompress_file, open_local_file
from quorate.backup.catalogue import SnapshotSource, find_newest_backup, parse_manifest
from quorate.backup.snapshot_file import FileLocation
from quorate.cluster.history import ClusterHistory, MemberData
from quorate.common.errors import BadInput, Corrupt
from tests.support.backup.backup_steps import dump_snapshot, filled_cluster
from tests.support.backup.manifests import prod_manifest
from tests.support.cli.in_process_cli import InProcessCli

pytestmark = pytest.mark.slow

SNAPSHOT = dump_snapshot(filled_cluster())
WHOSE = ("--cluster-id", "abc123", "--etcd-version", "3.6.14")


def zipped(data: bytes) -> bytes:
    whole = io.BytesIO()
    with zipfile.ZipFile(whole, "w", zipfile.ZIP_DEFLATED) as file:
        file.writestr("etcd-snapshot-server-1", data)
    return whole.getvalue()


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Iterator[InProcessCli]:
    return InProcessCli(tmp_path, capsys)


def lay(cli: InProcessCli, data: bytes) -> str:
    file = cli.root / "snapshot.db"
    file.write_bytes(data)
    return str(file)


def stored(cli: InProcessCli) -> list[str]:
    return [path.name for path in (cli.root / "store").rglob("*") if path.is_file()]


@pytest.mark.parametrize(
    "packed", [bytes, zstandard.compress, gzip.compress, zipped], ids=["plain", "zstd", "gzip", "zip of k3s"]
)
def test_import_of_sound_snapshot_creates_degraded_backup_with_actor(
    cli: InProcessCli, packed: Callable[[bytes], bytes]
) -> None:
    file = lay(cli, packed(SNAPSHOT))
    code, output = cli.json(
        "snapshots", "import", file, "demo", *WHOSE, "--at", "2026-11-20T08:00:00Z", "--as", "ada"
    )
    assert (code, output["outcome"], output["size_bytes"]) == (3, "degraded", len(SNAPSHOT))
    assert output["snapshot"].startswith("demo/20261120T080000Z-")
    assert "imported by ada" in output["findings"][0]
    shown = cli.json("snapshots", "show", output["snapshot"])[1]
    assert (shown["cluster_id"], shown["source"]["name"], shown["keys"]["/registry/"]) == ("abc123", "imported", 40)
    assert shown["content"]["records"] > 0
    assert cli.json("snapshots", "verify", output["snapshot"])[0] == 0
    out = cli.root / "again.db"
    assert cli("snapshots", "pull", output["snapshot"], str(out))[0] == 0
    assert out.read_bytes() == SNAPSHOT
    assert cli.json("audit", "show", output["operation"])[0] == 0


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (SNAPSHOT[:-32], "no checksum at its end, like a copy of member/snap/db"),
        (SNAPSHOT[:-1] + bytes([SNAPSHOT[-1] ^ 1]), "its trailer says"),
        (SNAPSHOT[: len(SNAPSHOT) // 2 // 512 * 512 + 32], "it is cut short"),
        (b"", "the snapshot is empty"),
        (b"apiVersion: v1 and not a database at all" * 300, "this is not a bbolt file"),
        (gzip.compress(SNAPSHOT)[:-400], "cannot be decompressed"),
        (gzip.compress(SNAPSHOT)[:10] + b"\xff" + gzip.compress(SNAPSHOT)[11:], "cannot be decompressed"),
    ],
    ids=["no trailer", "flipped", "cut short", "empty", "something else", "packed and cut short", "changed"],
)
def test_import_of_damaged_snapshot_stores_nothing(cli: InProcessCli, data: bytes, message: str) -> None:
    file = lay(cli, data)
    code, answer = cli.json("snapshots", "import", file, "demo", *WHOSE)
    assert (code, answer["error"]["kind"]) == (7, "corrupt")
    assert message in answer["error"]["message"]
    assert file in answer["error"]["message"]
    assert stored(cli) == []


@pytest.mark.parametrize("packed", [zstandard.compress, gzip.compress, zipped], ids=["zstd", "gzip", "zip"])
def test_changed_byte_of_an_archive_is_no_internal_error(tmp_path: Path, packed: Callable[[bytes], bytes]) -> None:
    """Headers are at both ends. A change of a time or a name there harms nothing."""
    whole, file, refused = packed(SNAPSHOT), tmp_path / "snapshot", 0
    for at in (*range(4, 100), *range(len(whole) - 100, len(whole))):
        for mask in (0x01, 0x80):
            file.write_bytes(whole[:at] + bytes([whole[at] ^ mask]) + whole[at + 1 :])
            try:
                with open_local_file(FileLocation(str(file))) as opened:
                    b"".join(decompress_file(opened) or ())
            except Corrupt, BadInput:
                refused += 1
    assert refused > 0


def test_import_without_reachable_member_calls_unknown_what_the_file_does_not_tell(cli: InProcessCli) -> None:
    code, answer = cli.json("snapshots", "import", lay(cli, SNAPSHOT), "demo")
    assert code == 3
    assert answer["findings"][0].endswith("unknown: its time, its cluster id, its version of etcd")
    assert cli.json("snapshots", "verify", answer["snapshot"])[0] == 0


def test_second_import_of_one_file_gets_an_id_of_its_own(cli: InProcessCli) -> None:
    file = lay(cli, SNAPSHOT)
    first, second = (cli.json("snapshots", "import", file, "demo", *WHOSE)[1] for _ in range(2))
    assert (first["outcome"], second["outcome"]) == ("degraded", "degraded")
    assert first["snapshot"] != second["snapshot"]


@pytest.mark.parametrize(("words", "complete_at"), [((), 0), (("--at", "2026-01-01T00:00:00Z"), 1767225600)])
def test_only_a_stated_time_bounds_the_loss(cli: InProcessCli, words: tuple[str, ...], complete_at: int) -> None:
    cli("snapshots", "import", lay(cli, SNAPSHOT), "demo", *WHOSE, *words)
    path = next((cli.root / "store").rglob("manifest.json"))
    made = parse_manifest(path.read_bytes(), str(path.relative_to(cli.root / "store")))
    assert made.complete_at == complete_at


@pytest.mark.parametrize(
    "words",
    [
        ("--at", "yesterday"),
        ("--at", "2199-01-01T00:00:00Z"),
        ("--cluster-id", "not hex"),
        ("--etcd-version", "banana"),
    ],
)
def test_import_with_invalid_options_stores_nothing(cli: InProcessCli, words: tuple[str, str]) -> None:
    file = lay(cli, SNAPSHOT)
    code, answer = cli.json("snapshots", "import", file, "demo", *WHOSE, *words)
    assert (code, words[0] in answer["error"]["message"]) == (2, True)
    assert stored(cli) == []


def test_import_of_missing_file_is_refused(cli: InProcessCli) -> None:
    assert cli("snapshots", "import", str(cli.root / "nosuch"), "demo", *WHOSE)[0] == 2


def test_import_of_older_snapshot_does_not_become_latest(cli: InProcessCli) -> None:
    kept = cli.keep_snapshot()
    file = lay(cli, SNAPSHOT)
    cli("snapshots", "import", file, "demo", *WHOSE, "--at", "2026-01-01T00:00:00Z")
    assert cli.json("snapshots", "show", "demo/latest")[1]["id"] == kept


def test_import_without_time_uses_file_time(cli: InProcessCli) -> None:
    file = lay(cli, SNAPSHOT)
    written = datetime.fromtimestamp(Path(file).stat().st_mtime, UTC)
    assert f"demo/{written:%Y%m%dT%H%M%SZ}-" in cli.json("snapshots", "import", file, "demo", *WHOSE)[1]["snapshot"]


def test_import_writes_signed_manifest(cli: InProcessCli) -> None:
    cli("snapshots", "import", lay(cli, SNAPSHOT), "demo", *WHOSE)
    path = next((cli.root / "store").rglob("manifest.json"))
    made = parse_manifest(path.read_bytes(), str(path.relative_to(cli.root / "store")))
    assert (made.version, made.signature != "") == ("3.6.14", True)


@pytest.mark.parametrize(
    ("data", "advice"),
    [
        (b"age-encryption.org/v1\n" + SNAPSHOT, "decrypt it first"),
        (lzma.compress(SNAPSHOT), "xz: decompress it first"),
        (bz2.compress(SNAPSHOT), "bzip2: decompress it first"),
        (gzip.compress(bytes(257) + b"ustar" + bytes(250) + SNAPSHOT), "extract the snapshot first"),
    ],
    ids=["age", "xz", "bzip2", "tar.gz"],
)
def test_whole_file_in_another_form_is_not_called_damaged(cli, data, advice):
    code, output = cli.json("snapshots", "import", lay(cli, data), "demo", *WHOSE)
    assert (code, stored(cli)) == (2, [])
    assert advice in output["error"]["message"]


@pytest.mark.parametrize("minutes", [-600, 600])
def test_import_neither_outranks_a_verified_backup_nor_proves_an_impostor(minutes):
    own, source = prod_manifest(revision=25), SnapshotSource(name="imported", id="0", version="3.6.14")
    imported = prod_manifest(minutes, revision=501).model_copy(update={"source": source})
    assert (find_newest_backup([own, imported], ()), find_newest_backup([imported], ())) == (own, imported)
    assert not ClusterHistory((own, imported), (own,)).newcomer(MemberData("a", own.cluster_id, 26, 2, 40))
