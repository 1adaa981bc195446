"""A stand-in on loopback for the server of etcd's releases. Its archive has the lab's build of etcd."""

import hashlib
import platform
import tarfile
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from http.server import SimpleHTTPRequestHandler
from pathlib import Path

from deploy.lab.binaries import ETCD
from quorate.etcd.published_release import PublishedArchive
from tests.support.http_server import serve_http


@dataclass
class EtcdMirror:
    archive: Path
    sha256: str
    url: str = ""
    requested: list[str] = field(default_factory=list)

    @property
    def options(self):
        return f"--etcd-release {self.url} --etcd-sha256 {self.sha256}"


@contextmanager
def serve_etcd_release(folder: Path, version: str, programs=("etcd", "etcdutl")):
    published = PublishedArchive(version, platform.machine())
    path = folder / published.tag / published.name
    path.parent.mkdir(parents=True)
    with tarfile.open(path, "w:gz", compresslevel=1) as archive:
        for name in programs:
            archive.add(ETCD["3.6"].path(name), f"{published.name.removesuffix('.tar.gz')}/{name}")
    mirror = EtcdMirror(path, hashlib.sha256(path.read_bytes()).hexdigest())
    path.with_name("SHA256SUMS").write_text(f"{'0' * 64}  other.zip\n{mirror.sha256}  {path.name}\n")

    class Handler(SimpleHTTPRequestHandler):
        def log_message(self, *_):
            mirror.requested.append(Path(self.path).name)

    with serve_http(partial(Handler, directory=folder)) as mirror.url:
        yield mirror
