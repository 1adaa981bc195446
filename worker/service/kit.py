"""Collect, write, read and compare an offline kit."""

import hashlib
import io
import zipfile
import zlib
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

from activities.durable_files import create_file
from activities.path_checks import path_exists
from activities.streams.codecs import decompress_zstd
from activities.user_files import read_open_file, read_user_file
from activities.zip_files import IndexReader, open_zip
from quorate.backup.programs import (
    MANIFEST_KEY,
    TOOLS_PREFIX,
    ToolManifest,
    list_object_sizes,
    read_signed_tools,
)
from quorate.backup.recovery_kit import (
    KIT_CONTENTS_FILE,
    KIT_FILES_FOLDER,
    KIT_INVENTORY_FILE,
    KIT_README_FILE,
    KIT_RUNBOOKS_FOLDER,
    KIT_SERVER_FILE,
    KIT_TOOLS_FOLDER,
    KIT_WHEELS_FOLDER,
    CurrentKitState,
    Kit,
    KitFile,
    check_no_private_key,
    compare_kit,
    format_kit_readme,
    list_kit_files,
    list_secret_references,
    parse_kit,
)
from quorate.common.advice import advise
from quorate.common.errors import BadInput, Corrupt, Denied, NoDaemon, QuorateError
from quorate.common.input_files import describe_excess, join_chunks
from quorate.inventory.writer import dump_inventory
from worker.inventory_file import Settings
from worker.runtime.operations_client import get_version
from worker.runtime.store_wiring import AZURE_EXTRA, AZURE_PACKAGES, require_azure_extra
from worker.runtime.temporal_server import find_binary
from worker.service.wheels import build_wheels, describe_python, list_pages, zip_files

if TYPE_CHECKING:
    from quorate.ports import ObjectStore
    from worker.runtime.wiring import Wiring


KIT_FILE_BYTES_MAX = 1 << 30  # the largest is the Temporal server
EXPORT_ADVICE = advise("kit export", "FILE")


@dataclass(frozen=True, slots=True)
class ExportedKit:
    kit: Kit
    findings: tuple[str, ...]


def export_kit(wiring: Wiring, target: Path, now: datetime) -> ExportedKit:
    """Write a new kit; never overwrite a file. If a store is unavailable, the kit has no restore tools."""
    if path_exists(target):
        raise BadInput(f"{target} already exists: nothing was written")
    contents, findings = collect_local_files(wiring)
    for name in list_distinct_readers(wiring):
        try:
            signed_tools, unsigned_names = list_kept_tools(wiring, name)
            contents |= read_tools(wiring.joined_stores.at(wiring.settings.get_store(name)), signed_tools)
            findings += [
                f"{each} is left out: it is incomplete or has no trusted signature" for each in unsigned_names
            ]
        except QuorateError as error:
            findings.append(f"the tools in the store of {name} are missing: {error}")
    if not any(name.startswith(f"{KIT_TOOLS_FOLDER}/") for name in contents):
        findings.append("it contains no restore tool: the next backup copies one to the store")
    inventory = wiring.settings.inventory
    kit = Kit(
        made_at=now.replace(microsecond=0),
        version=get_version(),
        python=describe_python(),
        clusters=tuple(sorted(inventory.clusters)),
        bring=list_secret_references(inventory),
        contents={name: describe_content(data) for name, data in contents.items()},
    )
    readme = format_kit_readme(kit, target.name).encode()
    kit = kit.model_copy(update={"contents": {**kit.contents, KIT_README_FILE: describe_content(readme)}})
    write_kit(
        target,
        zip_files({**contents, KIT_README_FILE: readme, KIT_CONTENTS_FILE: kit.encode()}, zipfile.ZIP_DEFLATED),
    )
    return ExportedKit(kit, tuple(findings))


def collect_local_files(wiring: Wiring) -> tuple[dict[str, bytes], list[str]]:
    """Collect the files that are available on this machine."""
    inventory = read_whole_inventory(wiring.settings, wiring.read_own_key())
    contents = {KIT_INVENTORY_FILE: check_no_private_key(str(wiring.settings.path), inventory)}
    findings = []
    for path in list_kit_files(wiring.settings.inventory):
        try:
            contents[f"{KIT_FILES_FOLDER}{path}"] = check_no_private_key(path, read_user_file(Path(path)))
        except OSError as error:
            findings.append(f"{path} is not in the kit: {error.strerror}")
    uses_azure = any(store.extra == AZURE_EXTRA for store in wiring.settings.inventory.stores.values())
    try:
        if uses_azure:
            require_azure_extra()
    except Denied as error:
        findings.append(f"the kit cannot read a store in Azure: {error}")
    try:
        contents[KIT_SERVER_FILE] = find_binary(wiring.settings).read_bytes()
    except (NoDaemon, OSError) as error:
        findings.append(f"the kit has no Temporal server: {error}")
    wheels = build_wheels(AZURE_PACKAGES if uses_azure else ())
    contents |= {f"{KIT_WHEELS_FOLDER}/{name}": data for name, data in wheels.items()}
    contents |= {f"{KIT_RUNBOOKS_FOLDER}/{name}": path.read_bytes() for name, path in list_pages().items()}
    return contents, findings


def read_whole_inventory(settings: Settings, own_key: str) -> bytes:
    """Return the inventory as one file, since the paths of `include` do not exist on a blank machine.

    That machine has another key, so a cluster without `trust` gets the key of this one.
    """
    clusters = settings.inventory.clusters
    trusting = {
        name: each.model_copy(update={"trust": (own_key,)}) for name, each in clusters.items() if not each.trust
    }
    if not settings.include and not (trusting and own_key):
        return read_user_file(settings.path)
    whole = settings.inventory.model_copy(update={"clusters": {**clusters, **(trusting if own_key else {})}})
    comment = "# This is the whole inventory. Each cluster has its defaults, and `trust` has the keys that count.\n"
    return (comment + dump_inventory(whole)).encode()


def list_distinct_readers(wiring: Wiring) -> Iterable[str]:
    """Name one cluster for each combination of primary store and `trust`."""
    settings = wiring.settings
    return {
        (settings.get_store(name).place, each.trust): name for name, each in settings.inventory.clusters.items()
    }.values()


def list_kept_tools(wiring: Wiring, cluster: str) -> tuple[list[ToolManifest], list[str]]:
    """Return the signed tools in a cluster's store, and the names of the others. People run them as root."""
    store = wiring.joined_stores.at(wiring.settings.get_store(cluster))
    sizes = list_object_sizes(store, f"{TOOLS_PREFIX}/")
    signed_tools = {each.manifest_key: each for each in read_signed_tools(store, sizes, wiring.find_signers(cluster))}
    unsigned_names = [
        key.removesuffix(".json") for key in sizes if MANIFEST_KEY.fullmatch(key) and key not in signed_tools
    ]
    return list(signed_tools.values()), unsigned_names


def format_tool_path(tool: ToolManifest) -> str:
    return f"{KIT_TOOLS_FOLDER}/{tool.version}-{tool.architecture}/{tool.program}"


def read_tools(store: ObjectStore, tools: Iterable[ToolManifest]) -> dict[str, bytes]:
    programs = {}
    for tool in tools:
        data = join_chunks(decompress_zstd(store.get(tool.key), tool.key), KIT_FILE_BYTES_MAX, tool.key, Corrupt)
        if hashlib.sha256(data).hexdigest() != tool.sha256:
            raise Corrupt(f"{tool.key} is not the program that {tool.manifest_key} describes")
        programs[format_tool_path(tool)] = data
    return programs


def check_kit(wiring: Wiring, kit: Kit, now: datetime, older_than_s: float) -> list[str]:
    """Return the findings of a kit: its age, and how it differs from one that would be exported now."""
    return list(compare_kit(kit, read_current_contents(wiring, now), older_than_s))


def read_current_contents(wiring: Wiring, now: datetime) -> CurrentKitState:
    contents, _ = collect_local_files(wiring)
    tool_paths: frozenset[str] | None = frozenset()
    for name in list_distinct_readers(wiring):
        try:
            stored_paths = frozenset(map(format_tool_path, list_kept_tools(wiring, name)[0]))
            tool_paths = None if tool_paths is None else tool_paths | stored_paths
        except QuorateError:
            tool_paths = None
    return CurrentKitState(
        now,
        get_version(),
        describe_python(),
        {name: describe_content(data) for name, data in contents.items()},
        tool_paths,
    )


def open_kit(path: Path) -> Kit:
    """Read a kit. Corrupt unless every file matches the kit's list, and there are no others."""
    try:
        with IndexReader(io.FileIO(path)) as file, open_zip(file) as archive:
            kit = parse_kit(read_kit_file(archive, KIT_CONTENTS_FILE))
            return check_kit_contents(kit, archive, path)
    except FileNotFoundError as error:
        raise BadInput(f"{path} does not exist") from error
    except (OSError, KeyError, zipfile.BadZipFile, EOFError, ValueError, zlib.error) as error:
        raise Corrupt(f"{path} is not a kit: {error}", next=EXPORT_ADVICE) from error


def read_kit_settings(path: Path) -> tuple[Kit, dict[str, bytes]]:
    """Verify a kit. Return its list, and by name its inventory and the files that the inventory names."""
    kit = open_kit(path)
    if KIT_INVENTORY_FILE not in kit.contents:
        raise Corrupt(f"{path} has no {KIT_INVENTORY_FILE}", next=EXPORT_ADVICE)
    names = (KIT_INVENTORY_FILE, *(name for name in kit.contents if name.startswith(f"{KIT_FILES_FOLDER}/")))
    with zipfile.ZipFile(path) as archive:
        return kit, {name: read_kit_file(archive, name) for name in names}


def read_kit_file(archive: zipfile.ZipFile, name: str) -> bytes:
    """Read one file. ValueError if it is too large; the library yields no more than the size in the index."""
    if archive.getinfo(name).file_size > KIT_FILE_BYTES_MAX:
        raise ValueError(describe_excess(name, KIT_FILE_BYTES_MAX))
    with archive.open(name) as file:
        return read_open_file(file, name, KIT_FILE_BYTES_MAX)


def check_kit_contents(kit: Kit, archive: zipfile.ZipFile, path: Path) -> Kit:
    names = set(archive.namelist()) - {KIT_CONTENTS_FILE}
    changed_names = {
        name
        for name in names & kit.contents.keys()
        if describe_content(read_kit_file(archive, name)) != kit.contents[name]
    }
    if wrong_names := sorted(changed_names | (names ^ kit.contents.keys())):
        raise Corrupt(f"{path} was changed after it was written: {', '.join(wrong_names)}", next=EXPORT_ADVICE)
    return kit


def describe_content(data: bytes) -> KitFile:
    return KitFile(size_bytes=len(data), sha256=hashlib.sha256(data).hexdigest())


def write_kit(target: Path, data: bytes) -> None:
    """Write the file completely or not at all; never overwrite another."""
    try:
        create_file(target, data)
    except OSError as error:
        raise BadInput(f"{target}: {error.strerror}") from error
