"""Give Quorate's readers endless or oversized input, in a process with little memory.

`python -m tests.support.cli.oversized_inputs FOLDER` prints what each reader has answered, as JSON.
"""

import gzip
import io
import json
import resource
import socket
import struct
import sys
import tarfile
import threading
import zipfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from hashlib import sha256
from itertools import chain, repeat
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import urllib3

from activities.adapters.etcd import unary_connection as http2
from activities.adapters.etcd.connection import ANSWER_BYTES_MAX
from activities.adapters.etcd.metrics import EtcdMetrics
from activities.adapters.http import HttpWebhooks
from activities.adapters.kube_api import KubeApi
from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.local.release_files import LocalReleases
from activities.adapters.stores.directory_store import DirectoryStore
from activities.backup.member_stream import read_disks
from activities.cluster.bundle_reader import read_verified_bundle
from activities.cluster.snapshot_files import decompress_file, open_local_file
from activities.streams.codecs import compress_zstd
from quorate.backup.catalogue import ManifestBundle
from quorate.backup.snapshot_file import FileLocation
from quorate.common.errors import QuorateError
from quorate.engine.operation_records import load_lineages
from quorate.engine.record_files import list_record_files
from quorate.etcd.members import EtcdTarget
from quorate.kubernetes.stored_objects import RECORD_BYTES_MAX, decode_stored_object
from tests.support.backup.backup_steps import AGE_CIPHER
from tests.support.etcd.etcd_processes import ETCD_CLIENTS
from worker.cli.common.approval_signature import read_signature
from worker.service.kit import KIT_CONTENTS_FILE, open_kit

MEMORY_BYTES = 1536 << 20  # it includes the stacks of all threads
HUGE_BYTES = 4 << 30
MIB = bytes(1 << 20)
OK = b"HTTP/1.1 200 OK\r\n"


@contextmanager
def serve_once(answer: Iterable[bytes]) -> Iterator[str]:
    """Answer one request on loopback with these bytes, and return the URL."""

    def send_answer() -> None:
        with suppress(OSError), server.accept()[0] as connection:
            connection.recv(65536)
            for chunk in answer:
                connection.sendall(chunk)

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=send_answer, daemon=True).start()
        yield f"http://127.0.0.1:{server.getsockname()[1]}"


def build_endless_answer() -> Iterable[bytes]:
    return chain([OK + b"\r\n"], repeat(MIB))


def make_sparse_file(path: Path, start: bytes = b"", end: bytes = b"") -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("wb") as file:
        file.write(start)
        file.truncate(HUGE_BYTES - 1)
        file.seek(0, io.SEEK_END)
        file.write(end)
    return path


def read_etcd_answer(_: Path) -> object:
    def announce_answer() -> None:
        with suppress(OSError), server.accept()[0] as connection:
            connection.sendall(http2.encode_frame(http2.SETTINGS))
            while (request := connection.recv(65536)) and b"Range" not in request:
                pass
            headers = http2.encode_headers({":status": "200", "content-type": "application/grpc"})
            connection.sendall(http2.encode_frame(http2.HEADERS, headers, flags=http2.END_HEADERS, stream=1))
            size = http2.MESSAGE_HEADER.pack(0, ANSWER_BYTES_MAX + 1)
            connection.sendall(http2.encode_frame(http2.DATA, size, stream=1))
            while connection.recv(65536):
                pass

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=announce_answer, daemon=True).start()
        with ETCD_CLIENTS.at(EtcdTarget("a", f"http://127.0.0.1:{server.getsockname()[1]}")) as etcd:
            return etcd.read("a")


def read_metrics_for_backup(answer: Iterable[bytes]) -> object:
    with serve_once(answer) as url:
        return read_disks(EtcdMetrics(LocalSecrets({})), (EtcdTarget("a", url),))["a"]


def read_nodes(answer: Iterable[bytes]) -> object:
    with serve_once(answer) as url:
        return KubeApi(url, urllib3.PoolManager(retries=False), url).nodes()


def call_webhook(_: Path) -> object:
    with serve_once(build_endless_answer()) as url:
        HttpWebhooks().call("a webhook", url)
    return "delivered"


def read_lineages(folder: Path) -> object:
    make_sparse_file(folder / "prod/operations/restore-prod-20260301T130311Z/outcome.json")
    damaged = list[str]()
    return load_lineages(DirectoryStore(str(folder)), "prod", damaged.append), damaged


def list_record(folder: Path) -> object:
    make_sparse_file(folder / "record/audit/a.jsonl")
    return list_record_files(DirectoryStore(str(folder)), "record/")


def read_release(folder: Path, *entries: tuple[bytes, int]) -> object:
    """Read an archive whose entries have these types and claim these sizes."""
    headers = b""
    for kind, size_bytes in entries:
        entry = tarfile.TarInfo("etcd-v3/etcd")
        entry.type, entry.size = kind, size_bytes
        headers += entry.tobuf(tarfile.GNU_FORMAT)
    return LocalReleases().list_programs(str(make_sparse_file(folder / "etcd.tar", headers)))


def read_zipped_snapshot(path: Path) -> object:
    with open_local_file(FileLocation(str(path))) as file:
        return sum(map(len, decompress_file(file) or ()))


def read_zip_with_huge_index(folder: Path) -> object:
    end = struct.pack("<4s4H2LH", b"PK\5\6", 0, 0, 1, 1, HUGE_BYTES - 5, 4, 0)
    return read_zipped_snapshot(make_sparse_file(folder / "a.zip", b"PK\3\4PK\1\2", end))


def read_zip_with_bzip2(folder: Path) -> object:
    with zipfile.ZipFile(folder / "a.zip", "w", zipfile.ZIP_BZIP2) as archive:
        archive.writestr("snapshot", MIB)
    return read_zipped_snapshot(folder / "a.zip")


def read_kit(folder: Path) -> object:
    with zipfile.ZipFile(folder / "kit.zip", "w") as archive:
        archive.writestr(KIT_CONTENTS_FILE, b"{}")
        archive.getinfo(KIT_CONTENTS_FILE).file_size = HUGE_BYTES
    return open_kit(folder / "kit.zip")


def read_bundle(folder: Path) -> object:
    store, stored = DirectoryStore(str(folder)), b"".join(compress_zstd(repeat(MIB, 600)))
    store.put("bundle", [stored], lambda _: None)
    wanted = SimpleNamespace(key="bundle", stored_sha256=sha256(stored).hexdigest(), sha256="")
    return sum(map(len, read_verified_bundle(store, AGE_CIPHER, cast("ManifestBundle", wanted), (), ())))


def read_standard_input(_: Path) -> object:
    with Path("/dev/zero").open() as sys.stdin:
        return read_signature(Path("-"))


def decode_records(_: Path) -> object:
    values = (b"k8s\0" + b"\xff" * (10 << 20), b"[" * (10 << 20), b"[" + b"[]," * RECORD_BYTES_MAX + b"[]]")
    return list(map(decode_stored_object, values))


READERS: dict[str, Callable[[Path], object]] = {
    "etcd": read_etcd_answer,
    "metrics": lambda _: read_metrics_for_backup(build_endless_answer()),
    "compressed metrics": lambda _: read_metrics_for_backup(
        chain([OK + b"Content-Encoding: gzip\r\n\r\n"], repeat(gzip.compress(MIB)))
    ),
    "API server": lambda _: read_nodes(build_endless_answer()),
    "announced answer": lambda _: read_nodes([OK + b"Content-Length: %d\r\n\r\n" % HUGE_BYTES]),
    "nested answer": lambda _: read_nodes([OK + b"\r\n" + b'{"a":' * 100_000]),
    "webhook": call_webhook,
    "outcome": read_lineages,
    "record": list_record,
    "program": lambda folder: read_release(folder, (tarfile.REGTYPE, HUGE_BYTES // 2)),
    "header": lambda folder: read_release(folder, (tarfile.XHDTYPE, HUGE_BYTES // 2)),
    "entries": lambda folder: read_release(folder, *[(tarfile.DIRTYPE, 0)] * 3000),
    "directory": lambda folder: LocalReleases().list_programs(str(make_sparse_file(folder / "etcd").parent)),
    "zip index": read_zip_with_huge_index,
    "zip method": read_zip_with_bzip2,
    "kit": read_kit,
    "bundle": read_bundle,
    "signature": read_standard_input,
    "records": decode_records,
}


def describe_answer(read: Callable[[Path], object], folder: Path) -> str:
    folder.mkdir()
    try:
        return f"returned: {read(folder)}"
    except QuorateError as error:
        return f"{error.kind}: {error}"


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
    json.dump({name: describe_answer(read, Path(sys.argv[1], name)) for name, read in READERS.items()}, sys.stdout)
