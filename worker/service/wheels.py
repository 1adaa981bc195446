"""Build wheels from the installed files of Quorate and its libraries, so that no package registry is needed."""

import base64
import hashlib
import io
import re
import sysconfig
import zipfile
from collections.abc import Iterable, Iterator
from importlib import metadata
from pathlib import Path
from typing import TYPE_CHECKING

import worker
from quorate.common.advice import advise
from quorate.common.errors import BadInput, Corrupt
from worker.scenarios import list_shipped_scenarios

if TYPE_CHECKING:
    pass


OWN_PACKAGE = "quorate"
PACKAGES = ("quorate", "activities", "workflows", "worker")
DATA_FOLDERS = ("quorate/report/templates", "worker/console/static", "worker/console/templates")
PACKAGE_NAME = re.compile(r"^[A-Za-z0-9._-]+")
WRITTEN_BY_PIP = {"INSTALLER", "REQUESTED", "direct_url.json", "RECORD", "uv_cache.json"}
ZIP_EPOCH = (1980, 1, 1, 0, 0, 0)  # a fixed time: equal contents give equal bytes
WHEEL_METADATA = "Wheel-Version: 1.0\nGenerator: quorate\nRoot-Is-Purelib: true\nTag: py3-none-any\n"


def describe_python() -> str:
    """Name the Python version and the platform of the wheels."""
    return f"Python {sysconfig.get_python_version()} on {sysconfig.get_platform()}"


def build_wheels(extra_packages: Iterable[str] = ()) -> dict[str, bytes]:
    """Build wheels of Quorate, of these packages and of all that they require, by file name."""
    distributions: dict[str, metadata.Distribution] = {}
    for package in (OWN_PACKAGE, *extra_packages):
        find_requirements(package, distributions)
    wheels = dict(build_wheel(each) for name, each in sorted(distributions.items()) if name != OWN_PACKAGE)
    own_distribution = metadata.distribution(OWN_PACKAGE)
    return {
        **wheels,
        f"{OWN_PACKAGE}-{own_distribution.version}-py3-none-any.whl": pack_wheel(
            own_distribution, WHEEL_METADATA, read_own_files()
        ),
    }


def find_requirements(name: str, distributions: dict[str, metadata.Distribution]) -> dict[str, metadata.Distribution]:
    """Return all required distributions. One that is not installed is excluded here by its marker."""
    try:
        distribution = metadata.distribution(name)
    except metadata.PackageNotFoundError:
        return distributions
    distributions[normalize_package_name(name)] = distribution
    for requirement in distribution.requires or ():
        name_match = PACKAGE_NAME.match(requirement)
        if (
            name_match
            and normalize_package_name(name_match[0]) not in distributions
            and "extra ==" not in requirement.partition(";")[2]
        ):
            find_requirements(name_match[0], distributions)
    return distributions


def normalize_package_name(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def build_wheel(distribution: metadata.Distribution) -> tuple[str, bytes]:
    wheel_metadata = distribution.read_text("WHEEL") or ""
    tags = [line.partition(": ")[2].split("-") for line in wheel_metadata.splitlines() if line.startswith("Tag: ")]
    if not tags:
        raise BadInput(f"{distribution.name} was not installed from a wheel and cannot be packed")
    tag = "-".join(".".join(sorted({each[position] for each in tags})) for position in range(3))
    name = f"{re.sub('[-_.]+', '_', distribution.name)}-{distribution.version}-{tag}.whl"
    return name, pack_wheel(distribution, wheel_metadata, dict(read_installed_files(distribution)))


def read_installed_files(distribution: metadata.Distribution) -> Iterator[tuple[str, bytes]]:
    """Read every file of the distribution's RECORD. Corrupt if one has changed since its installation.

    Scripts are outside the package and left out: pip creates those of entry points again.
    """
    for each in distribution.files or ():
        if each.hash and ".." not in each.parts and not each.is_absolute() and each.suffix != ".pyc":
            data = Path(str(each.locate())).read_bytes()
            if hash_data(data, each.hash.mode) != each.hash.value:
                raise Corrupt(
                    f"{each} of {distribution.name} was changed after the installation",
                    next=advise("--version", comment="after you reinstalled this version"),
                )
            yield each.as_posix(), data


def read_own_files() -> dict[str, bytes]:
    """Read Quorate's own files, also if it runs from its sources."""
    root = Path(worker.__file__).parent.parent
    paths = {path.relative_to(root).as_posix(): path for name in PACKAGES for path in (root / name).rglob("*.py")}
    for folder in DATA_FOLDERS:
        paths |= {path.relative_to(root).as_posix(): path for path in (root / folder).iterdir()}
    paths |= {f"worker/pages/{name}": path for name, path in list_pages().items()}
    paths |= {f"worker/pages/drills/{path.name}": path for path in list_shipped_scenarios().values()}
    return {name: path.read_bytes() for name, path in paths.items()}


def list_pages() -> dict[str, Path]:
    """List the runbooks, either beside the sources or in the installed package."""
    package = Path(worker.__file__).parent
    for root in (package / "pages", package.parent / "runbooks"):
        if pages := {path.relative_to(root).as_posix(): path for path in sorted(root.rglob("*.md"))}:
            return pages
    raise BadInput("the runbooks are not installed with this Quorate: no kit was written")


def pack_wheel(distribution: metadata.Distribution, wheel_metadata: str, files: dict[str, bytes]) -> bytes:
    folder = f"{re.sub('[-_.]+', '_', distribution.name)}-{distribution.version}.dist-info"
    entries = {name: data for name, data in files.items() if ".dist-info/" not in name}
    entries |= {
        f"{folder}/{name.partition('.dist-info/')[2]}": data
        for name, data in files.items()
        if ".dist-info/" in name and name.rpartition("/")[2] not in WRITTEN_BY_PIP
    }
    for name in ("METADATA", "entry_points.txt"):
        if text := distribution.read_text(name):
            entries[f"{folder}/{name}"] = text.encode()
    entries[f"{folder}/WHEEL"] = wheel_metadata.encode()
    lines = [f"{name},sha256={hash_data(data)},{len(data)}" for name, data in sorted(entries.items())]
    entries[f"{folder}/RECORD"] = "\n".join([*lines, f"{folder}/RECORD,,", ""]).encode()
    return zip_files(entries)


def zip_files(files: dict[str, bytes], compression: int = zipfile.ZIP_STORED) -> bytes:
    """Zip files so that equal files give equal bytes. Wheels are stored without compression: zlib versions differ."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for name, data in sorted(files.items()):
            entry = zipfile.ZipInfo(name, ZIP_EPOCH)
            entry.compress_type, entry.external_attr, entry.create_system = compression, 0o644 << 16, 3
            archive.writestr(entry, data, compresslevel=1)
    return buffer.getvalue()


def hash_data(data: bytes, mode: str = "sha256") -> str:
    return base64.urlsafe_b64encode(hashlib.new(mode, data).digest()).rstrip(b"=").decode()
