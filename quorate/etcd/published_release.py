"""The archives that the etcd project publishes, and where Quorate gets one."""

import re
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.common.errors import BadInput, Corrupt

PUBLISHED_URL = "https://github.com/etcd-io/etcd/releases/download"
GO_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}  # the others have the name that `uname -m` prints


@dataclass(frozen=True, slots=True)
class ReleaseSource:
    """A mirror or a file, and the checksums that a person has given. Each is the project's own if it is empty."""

    location: str = ""
    checksums: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        for each in self.checksums:
            if not re.fullmatch(r"[0-9a-fA-F]{64}", each):
                raise BadInput(f"--etcd-sha256 {each!r} is not a SHA-256: expected 64 hexadecimal digits")
        if "://" in self.location and not re.fullmatch(r"https?://[\w.:\[\]-]+(/[^\s?#]*)?", self.location):
            raise BadInput("--etcd-release takes a file, or an http(s) URL without a password and without a query")


@dataclass(frozen=True, slots=True)
class PublishedArchive:
    version: str
    architecture: str  # as `uname -m` prints it

    @property
    def tag(self) -> str:
        """The tag of the release, without an ending that a distribution has added."""
        return f"v{re.split(r'[-+]', self.version)[0]}"

    @property
    def name(self) -> str:
        return f"etcd-{self.tag}-linux-{GO_ARCHITECTURES.get(self.architecture, self.architecture)}.tar.gz"

    @property
    def checksums_url(self) -> str:
        """Never a URL of a mirror, which could change the archive and its checksum together."""
        return f"{PUBLISHED_URL}/{self.tag}/SHA256SUMS"

    def find_location(self, source: ReleaseSource) -> str:
        """Return the URL or the path of the archive. A mirror has a directory for each tag."""
        location = source.location or PUBLISHED_URL
        is_archive = "://" not in location or urlsplit(location).path.endswith(".tar.gz")
        return location if is_archive else f"{location.rstrip('/')}/{self.tag}/{self.name}"

    def find_checksum(self, listing: str) -> str:
        if found := re.search(rf"(?m)^([0-9a-f]{{64}}) [ *](\./)?{re.escape(self.name)}\s*$", listing):
            return found[1]
        raise Corrupt(f"{self.checksums_url} has no checksum of {self.name}")
