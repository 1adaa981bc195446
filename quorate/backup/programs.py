"""The programs that the store keeps for a cluster: etcd, its restore tool and kube-apiserver."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Annotated, Literal

from pydantic import Field, ValidationError

from quorate.backup.catalogue import Manifest, NonNegativeCount, Sha256Hex, StoredModel, read_small_object
from quorate.backup.request import PodSource
from quorate.backup.signers import TrustedSigners, sign_line
from quorate.common.errors import Archived, Corrupt, Missing, NoAnswer
from quorate.etcd.members import get_minor_version, parse_version
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from quorate.node.programs.restore_tool import RestoreTool, get_image_tool_version, parse_image_version
from quorate.node.tar_archive import PackedFile
from quorate.ports import KeySigner, ObjectStore
from quorate.remote.command import Node

# Programs from the cluster's images or from a release, for the sandbox and for nodes.
#
# A backup copies them from the cluster's images for the sandbox. `fetch-etcd` stores the etcd of a release, which a
# node without its own gets too.
#
# They run as root beside the Secrets of a backup. So each has a signed record, and every cluster has its own copies:
# the nodes of one cluster cannot supply a program that reads the backup of another.

ETCD, RESTORE_TOOL, API_SERVER = ETCD_PROGRAM, "restore tool", API_SERVER_PROGRAM  # the kinds of programs
PROGRAM_NAMESPACE = "quorate-program"
RECORD_SUFFIX = ".signed"
_IMAGE_LINE = re.compile(rb"""\bimage"?: *["']?([^\s"']*kube-apiserver[^\s"']*)""")


@dataclass(frozen=True, slots=True)
class ImageProgram:
    """A program in an image that a node has. `version` is that of the image's tag.

    For the etcd of a release, `image` is the archive, and `node` one of that architecture.
    """

    node: Node
    image: str
    program: str
    version: str
    architecture: str


class ProgramRecord(StoredModel):
    """The record of one stored program. `stored_*` describe the object, `sha256` and `size_bytes` the program."""

    format: Literal["quorate/program/v1"] = "quorate/program/v1"
    key: str
    program: Annotated[str, Field(pattern=r"^(etcd|etcdutl|etcdctl|kube-apiserver)$")]
    version: Annotated[str, Field(pattern=r"^\d+\.\d+\.\d+$")]
    architecture: Annotated[str, Field(pattern=r"^[a-z0-9_]+$")]
    size_bytes: NonNegativeCount
    sha256: Sha256Hex
    stored_bytes: NonNegativeCount
    stored_sha256: Sha256Hex
    image: str
    node: str
    operation: str
    created_at: datetime

    @property
    def stored(self) -> StoredTool:
        return StoredTool(self.key, self.program, self.version, self.size_bytes, self.sha256, self.stored_sha256)

    def sign(self, signing: KeySigner) -> bytes:
        return sign_line(self.encode(), PROGRAM_NAMESPACE, signing)


@dataclass(frozen=True, slots=True)
class WantedProgram:
    """A kind of program for one architecture, in any of the `minors`. Without minors every version fits."""

    kind: str
    architecture: str
    minors: tuple[str, ...] = ()

    def fits(self, found: ImageProgram | ProgramRecord) -> bool:
        return (
            get_program_kind(found.program) == self.kind
            and found.architecture == self.architecture
            and (not self.minors or get_minor_version(found.version) in self.minors)
        )

    def __str__(self) -> str:
        name = "restore tool of etcd" if self.kind == RESTORE_TOOL else self.kind
        return " ".join(filter(None, (name, " or ".join(self.minors), f"for {self.architecture}")))


def get_program_kind(program: str) -> str:
    return program if program in {ETCD, API_SERVER} else RESTORE_TOOL


def list_image_programs(source: PodSource, seen: NodeState) -> tuple[ImageProgram, ...]:
    """List the programs in the pod's image; none if containerd lacks the image, or its name has no version."""
    manifest = seen.units.get(source.manifest, UnitState(source.manifest)).manifest
    image = manifest.image if manifest else ""
    version = parse_image_version(image)
    if not version or image not in seen.images or not re.fullmatch(r"[a-z0-9_]+", seen.architecture):
        return ()
    programs = [source.role]
    if source.role == ETCD and get_image_tool_version(image):
        programs.append(RestoreTool("", version, image).program)
    return tuple(ImageProgram(source.node, image, each, version, seen.architecture) for each in programs)


def format_programs_prefix(cluster: str) -> str:
    return f"{cluster}/programs/"


def format_program_prefix(cluster: str, found: ImageProgram) -> str:
    """Return the prefix of the program's objects and records. Each attempt to store it adds a name of its own."""
    return f"{format_programs_prefix(cluster)}{found.version}-{found.architecture}/{found.program}."


def read_program_records(store: ObjectStore, cluster: str, signers: TrustedSigners) -> Iterator[ProgramRecord]:
    """Yield the complete programs of a cluster that a trusted key has signed."""
    sizes = list_object_sizes(store, format_programs_prefix(cluster))
    for key in (each for each in sizes if each.endswith(RECORD_SUFFIX)):
        try:
            document = read_small_object(store, key)
            if signers.find_document_problem(key, document, PROGRAM_NAMESPACE):
                continue
            record = ProgramRecord.model_validate_json(document.partition(b"\n")[0])
        except Archived, Corrupt, Missing, ValidationError:
            continue
        if sizes.get(record.key) == record.stored_bytes:  # the listing has no object of another cluster
            yield record


def choose_program(records: Iterable[ProgramRecord], wanted: WantedProgram, backup: Manifest) -> ProgramRecord | None:
    """Choose the last fitting program that was stored until the backup ended, else the first one after it."""
    fitting = sorted(filter(wanted.fits, records), key=lambda each: each.created_at)
    until = [each for each in fitting if each.created_at <= backup.created_at or each.operation == backup.operation]
    return until[-1] if until else next(iter(fitting), None)


def choose_stored_etcd(records: Iterable[ProgramRecord], version: str, architecture: str) -> StoredTool | None:
    """Choose an etcd of that minor version for a node: one of exactly that version, else the newest."""
    fitting = filter(WantedProgram(ETCD, architecture, (get_minor_version(version),)).fits, records)
    ranked = sorted(fitting, key=lambda each: (each.version == version, parse_version(each.version), each.key))
    return ranked[-1].stored if ranked else None


def list_api_server_minors(bundle: Iterable[PackedFile]) -> tuple[str, ...]:
    """List the minor versions in the bundle's manifests of API servers. During an upgrade there are two."""
    manifests = (each.data for each in bundle if each.data and each.path.endswith((".yaml", ".yml", ".json")))
    images = (image.decode(errors="replace") for text in manifests for image in _IMAGE_LINE.findall(text))
    return tuple(sorted({get_minor_version(version) for image in images if (version := parse_image_version(image))}))


# Restore tools that backups keep in the store, for nodes that have none.
# A tool runs as root, so its manifest is signed. The signed copy is an object of its own: every machine can add one,
# and earlier versions still read the plain manifest.

TOOLS_PREFIX = "tools"
_VERSION, _ARCHITECTURE = r"\d+\.\d+\.\d+", r"[a-z0-9_]+"
TOOL_NAMESPACE = "quorate-tool"
# Exact, because the backups of a cluster named `tools` lie under the same prefix.
_TOOL_NAME = rf"{TOOLS_PREFIX}/{_VERSION}-{_ARCHITECTURE}/(?:etcdutl|etcdctl)"
MANIFEST_KEY = re.compile(rf"{_TOOL_NAME}\.json")
SIGNED_KEY = re.compile(rf"(?P<name>{_TOOL_NAME})\.[^/]+\.signed")


@dataclass(frozen=True, slots=True)
class NodeTool:
    """A restore tool on a node, with its own version and the node's architecture from `uname -m`."""

    node: str
    path: str
    version: str
    architecture: str

    @property
    def program(self) -> Literal["etcdutl", "etcdctl"]:
        return "etcdctl" if RestoreTool(self.path, self.version).program == "etcdctl" else "etcdutl"

    @property
    def name(self) -> str:
        return f"{TOOLS_PREFIX}/{self.version}-{self.architecture}/{self.program}"


class ToolManifest(StoredModel):
    """The manifest of one program. `stored_*` describe the object, `sha256` and `size_bytes` the program itself."""

    format: Literal["quorate/tool/v1"] = "quorate/tool/v1"
    key: str
    program: Literal["etcdutl", "etcdctl"]
    version: Annotated[str, Field(pattern=rf"^{_VERSION}$")]
    architecture: Annotated[str, Field(pattern=rf"^{_ARCHITECTURE}$")]
    size_bytes: NonNegativeCount
    sha256: Sha256Hex
    stored_bytes: NonNegativeCount
    stored_sha256: Sha256Hex
    cluster: str
    node: str
    path: str
    operation: str
    created_at: datetime

    @property
    def manifest_key(self) -> str:
        return f"{TOOLS_PREFIX}/{self.version}-{self.architecture}/{self.program}.json"

    @property
    def signed_key(self) -> str:
        """The key of the signed copy. It has the operation's id, so that nobody can take it in advance."""
        return f"{self.manifest_key.removesuffix('.json')}.{self.operation}.signed"

    @property
    def stored(self) -> StoredTool:
        return StoredTool(self.key, self.program, self.version, self.size_bytes, self.sha256, self.stored_sha256)

    def avoid_keys(self, taken: Collection[str]) -> ToolManifest:
        """Return the manifest of the same program under the first name that is not taken."""
        stem, tool, number = self.key.removesuffix(".zst"), self, 1
        while tool.key in taken:
            number += 1
            tool = self.model_copy(update={"key": f"{stem}.{number}.zst", "operation": f"{self.operation}.{number}"})
        return tool

    def sign(self, signing: KeySigner) -> bytes:
        return sign_line(self.encode(), TOOL_NAMESPACE, signing)


def parse_tool_manifest(text: bytes, key: str) -> ToolManifest:
    """Parse a manifest; raise Corrupt unless it is exactly what Quorate would have written at that key."""
    try:
        tool = ToolManifest.model_validate_json(text)
    except ValidationError as error:
        raise Corrupt(
            f"{key} is not the description of a restore tool: {error.errors(include_url=False)[0]['msg']}"
        ) from error
    beside = tool.key.startswith(f"{key.removesuffix('.json')}.")
    if tool.manifest_key != key or not beside or tool.encode() != text:
        raise Corrupt(f"{key} was changed after it was written")
    return tool


def list_node_tools(path: str, nodes: Mapping[str, NodeState | NoAnswer]) -> tuple[NodeTool, ...]:
    """List the tools of the nodes that answered; values that cannot be part of a key are skipped."""
    there = (
        NodeTool(name, path, node.tools.get(path, ""), node.architecture)
        for name, node in nodes.items()
        if isinstance(node, NodeState)
    )
    return tuple(
        each
        for each in there
        if re.fullmatch(_VERSION, each.version) and re.fullmatch(_ARCHITECTURE, each.architecture)
    )


def select_missing_tools(offered: Iterable[NodeTool], running: str, keys: Iterable[str]) -> tuple[NodeTool, ...]:
    """Select one tool per architecture, of the running minor version, that has no manifest among `keys`."""
    keys = tuple(keys)
    wanted = {
        each.architecture: each for each in offered if get_minor_version(each.version) == get_minor_version(running)
    }
    return tuple(each for each in wanted.values() if not find_tool_key(keys, running, each.architecture))


def find_tool_key(keys: Iterable[str], version: str, architecture: str) -> str:
    """Find the manifest of a tool by minor version and architecture; "" if there is none."""
    known = re.compile(
        rf"{TOOLS_PREFIX}/{re.escape(get_minor_version(version))}\.\d+-{re.escape(architecture)}/(etcdutl|etcdctl)\.json"
    )
    return next((key for key in keys if known.fullmatch(key)), "")


def find_undescribed_tool(keys: Iterable[str], offer: NodeTool) -> str:
    """Find the newest object of a program that has no signed manifest; "" if there is none.

    An earlier version or another machine has stored it, or an upload has died.
    """
    beside = (key for key in keys if key.startswith(f"{offer.name}.") and key.endswith(".zst"))
    return max(beside, default="")


def read_signed_tools(
    store: ObjectStore, sizes: Mapping[str, int], signers: TrustedSigners
) -> Iterator[ToolManifest]:
    """Yield the complete tools of a listing that a trusted key has signed. `sizes` is the listing, by key."""
    for match in filter(None, map(SIGNED_KEY.fullmatch, sizes)):
        try:
            document = read_small_object(store, match.string)
            if signers.find_document_problem(match.string, document, TOOL_NAMESPACE):
                continue
            tool = parse_tool_manifest(document.partition(b"\n")[0] + b"\n", f"{match['name']}.json")
        except Archived, Corrupt, Missing:
            continue
        if sizes.get(tool.key) == tool.stored_bytes:
            yield tool


def list_object_sizes(store: ObjectStore, prefix: str) -> dict[str, int]:
    """List the objects that can be read. An archived program counts as missing, so a backup stores it again."""
    return {each.key: each.size_bytes for each in store.ls(prefix) if not each.is_archived}


def choose_stored_tool(
    store: ObjectStore, version: str, architecture: str, signers: TrustedSigners
) -> StoredTool | None:
    """Choose a signed tool for a minor version and architecture. Otherwise return one that says it is unsigned."""
    sizes = list_object_sizes(store, format_tools_prefix(version))
    for tool in read_signed_tools(store, sizes, signers):
        if tool.architecture == architecture:
            return tool.stored
    if (plain := find_stored_tool(store, version, architecture)) is None:
        return None
    origin = f"it claims to be {plain.path} of {plain.node} in {plain.cluster}, with SHA-256 {plain.sha256}"
    return replace(
        plain.stored, unsigned=f"neither this machine nor a key in `trust` has signed {plain.key}; {origin}"
    )


def find_stored_tool(store: ObjectStore, version: str, architecture: str) -> ToolManifest | None:
    """Read the plain manifest of a tool, which proves no origin; None if there is none.

    Raise Corrupt if its size is wrong. An archived tool counts as none.
    """
    listing = store.ls(format_tools_prefix(version))
    sizes = {each.key: each.size_bytes for each in listing if not each.is_archived}
    if not (key := find_tool_key(sizes, version, architecture)):
        return None
    tool = parse_tool_manifest(read_small_object(store, key), key)
    if any(each.key == tool.key and each.is_archived for each in listing):
        return None
    if (found := sizes.get(tool.key)) != tool.stored_bytes:
        raise Corrupt(f"{tool.key} should have {tool.stored_bytes} bytes, found {found or 'nothing'}")
    return tool


def format_tools_prefix(version: str) -> str:
    """Return the prefix of all tools of a minor version."""
    return f"{TOOLS_PREFIX}/{get_minor_version(version)}."
