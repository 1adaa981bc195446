"""Build wheels from the installed files of Quorate and its libraries, so that no package registry is needed."""

import base64
import hashlib
import io
import re
import sysconfig
import zipfile
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path

import worker
from quorate.errors import BadInput, Corrupt
from worker.scenarios import list_shipped_scenarios

OWN_PACKAGE = "quorate"
PACKAGES = ("quorate", "activities", "workflows", "worker")
NAME = re.compile(r"^[A-Za-z0-9._-]+")
WRITTEN_BY_PIP = {"INSTALLER", "REQUESTED", "direct_url.json", "RECORD", "uv_cache.json"}
ZIP_EPOCH = (1980, 1, 1, 0, 0, 0)  # a fixed time: equal contents give equal bytes
WHEEL_METADATA = "Wheel-Version: 1.0\nGenerator: quorate\nRoot-Is-Purelib: true\nTag: py3-none-any\n"


def describe_python() -> str:
    """Name the Python version and the platform of the wheels."""
    return f"Python {sysconfig.get_python_version()} on {sysconfig.get_platform()}"


def build_wheels() -> dict[str, bytes]:
    """Build wheels of Quorate and of all that it requires, by file name."""
    found = dict(
        build_wheel(each) for name, each in sorted(find_requirements(OWN_PACKAGE, {}).items()) if name != OWN_PACKAGE
    )
    own = metadata.distribution(OWN_PACKAGE)
    return {
        **found,
        f"{OWN_PACKAGE}-{own.version}-py3-none-any.whl": pack_wheel(own, WHEEL_METADATA, read_own_files()),
    }


def find_requirements(name: str, known: dict[str, metadata.Distribution]) -> dict[str, metadata.Distribution]:
    """Return all required distributions. One that is not installed is excluded here by its marker."""
    try:
        found = metadata.distribution(name)
    except metadata.PackageNotFoundError:
        return known
    known[normalize_package_name(name)] = found
    for required in found.requires or ():
        wanted = NAME.match(required)
        if wanted and normalize_package_name(wanted[0]) not in known and "extra ==" not in required.partition(";")[2]:
            find_requirements(wanted[0], known)
    return known


def normalize_package_name(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def build_wheel(found: metadata.Distribution) -> tuple[str, bytes]:
    said = found.read_text("WHEEL") or ""
    tags = [line.partition(": ")[2].split("-") for line in said.splitlines() if line.startswith("Tag: ")]
    if not tags:
        raise BadInput(f"{found.name} was not installed from a wheel and cannot be packed")
    tag = "-".join(".".join(sorted({each[at] for each in tags})) for at in range(3))
    name = f"{re.sub('[-_.]+', '_', found.name)}-{found.version}-{tag}.whl"
    return name, pack_wheel(found, said, dict(read_installed_files(found)))


def read_installed_files(found: metadata.Distribution) -> Iterator[tuple[str, bytes]]:
    """Read every file of the distribution's RECORD. Corrupt if one has changed since its installation.

    Scripts are outside the package and left out: pip creates those of entry points again.
    """
    for each in found.files or ():
        if each.hash and ".." not in each.parts and not each.is_absolute() and each.suffix != ".pyc":
            data = Path(str(each.locate())).read_bytes()
            if hash_data(data, each.hash.mode) != each.hash.value:
                raise Corrupt(
                    f"{each} of {found.name} was changed after the installation",
                    next="quorate --version  # after you reinstalled this version",
                )
            yield each.as_posix(), data


def read_own_files() -> dict[str, bytes]:
    """Read Quorate's own files, also if it runs from its sources."""
    root = Path(worker.__file__).parent.parent
    found = {path.relative_to(root).as_posix(): path for name in PACKAGES for path in (root / name).rglob("*.py")}
    found |= {f"worker/pages/{name}": path for name, path in list_pages().items()}
    found |= {f"worker/pages/drills/{path.name}": path for path in list_shipped_scenarios().values()}
    return {name: path.read_bytes() for name, path in found.items()}


def list_pages() -> dict[str, Path]:
    """List the runbooks, either beside the sources or in the installed package."""
    here = Path(worker.__file__).parent
    for root in (here / "pages", here.parent / "runbooks"):
        if found := {path.relative_to(root).as_posix(): path for path in sorted(root.rglob("*.md"))}:
            return found
    raise BadInput("the runbooks are not installed with this Quorate: no kit was written")


def pack_wheel(found: metadata.Distribution, said: str, files: dict[str, bytes]) -> bytes:
    folder = f"{re.sub('[-_.]+', '_', found.name)}-{found.version}.dist-info"
    inside = {name: data for name, data in files.items() if ".dist-info/" not in name}
    inside |= {
        f"{folder}/{name.partition('.dist-info/')[2]}": data
        for name, data in files.items()
        if ".dist-info/" in name and name.rpartition("/")[2] not in WRITTEN_BY_PIP
    }
    for name in ("METADATA", "entry_points.txt"):
        if text := found.read_text(name):
            inside[f"{folder}/{name}"] = text.encode()
    inside[f"{folder}/WHEEL"] = said.encode()
    lines = [f"{name},sha256={hash_data(data)},{len(data)}" for name, data in sorted(inside.items())]
    inside[f"{folder}/RECORD"] = "\n".join([*lines, f"{folder}/RECORD,,", ""]).encode()
    return zip_files(inside)


def zip_files(files: dict[str, bytes], compression: int = zipfile.ZIP_STORED) -> bytes:
    """Zip files so that equal files give equal bytes. Wheels are stored without compression: zlib versions differ."""
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w") as archive:
        for name, data in sorted(files.items()):
            entry = zipfile.ZipInfo(name, ZIP_EPOCH)
            entry.compress_type, entry.external_attr, entry.create_system = compression, 0o644 << 16, 3
            archive.writestr(entry, data, compresslevel=1)
    return out.getvalue()


def hash_data(data: bytes, mode: str = "sha256") -> str:
    return base64.urlsafe_b64encode(hashlib.new(mode, data).digest()).rstrip(b"=").decode()
