"""An archive of etcd is used only with a checksum that does not come from its mirror."""

import platform

import pytest

from quorate.common.errors import BadInput, Corrupt, Unreachable
from quorate.etcd import published_release
from quorate.etcd.published_release import PublishedArchive, ReleaseSource
from quorate.remote.command import Ticket
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.etcd.etcd_mirror import serve_etcd_release
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring
from worker.service.setup.etcd_fetch import FetchedRelease, ReleaseFetch


@pytest.fixture
def published(tmp_path, monkeypatch):
    with serve_etcd_release(tmp_path / "published", "3.6.7", programs=()) as server:
        monkeypatch.setattr(published_release, "PUBLISHED_URL", server.url)
        yield server


@pytest.fixture
def fetch(tmp_path, capsys, published):
    wiring = Wiring(load_settings(InProcessCli(tmp_path, capsys).config), chain="cli")

    def fetch_archive(*source):
        release = ReleaseFetch(
            wiring, ReleaseSource(*source), Ticket("fetch-1", 1, 1, "fetch"), FetchedRelease.build_empty(archives=[])
        )
        release.copy_archive(PublishedArchive("3.6.7-k3s1", platform.machine()), tmp_path / "copy")
        assert (tmp_path / "copy").read_bytes() == published.archive.read_bytes()

    return fetch_archive


def test_archive_is_compared_with_the_published_checksums(fetch, published):
    fetch()
    assert published.requested == ["SHA256SUMS", published.archive.name]


def test_mirror_is_never_asked_for_the_checksum(fetch, tmp_path):
    with serve_etcd_release(tmp_path / "mirror", "3.6.7", programs=()) as mirror:
        mirror.archive.write_bytes(b"something else")
        with pytest.raises(Corrupt, match="it was not used"):
            fetch(mirror.url)
    assert mirror.requested == [mirror.archive.name]


def test_file_with_a_given_checksum_needs_no_network(fetch, published):
    fetch(str(published.archive), (published.sha256.upper(),))
    assert published.requested == []


def test_missing_checksums_name_the_option(fetch, published):
    published.archive.with_name("SHA256SUMS").unlink()
    with pytest.raises(Unreachable, match=r"answered 404.*--etcd-sha256"):
        fetch(str(published.archive))


@pytest.mark.parametrize("source", [("ftp://mirror",), ("https://kim:secret@mirror",), ("", ("abc",)), ("/absent",)])
def test_bad_source_is_refused(fetch, source):
    with pytest.raises(BadInput, match="--etcd-"):
        fetch(*source)
