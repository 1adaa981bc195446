"""Restore tools that backups keep in the store, for nodes that have none.

A tool runs as root, so its manifest is signed. The signed copy is an object of its own: every machine can add one,
and earlier versions still read the plain manifest.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Annotated, Literal

from pydantic import Field, ValidationError

from quorate.backup.catalogue import NonNegativeCount, Sha256Hex, StoredModel, read_small_object
from quorate.backup.signers import TrustedSigners, sign_line
from quorate.errors import Archived, Corrupt, Missing, NoAnswer
from quorate.etcd.members import get_minor_version
from quorate.node.facts.probe import NodeState
from quorate.node.facts.stored_tool import StoredTool
from quorate.node.programs.restore_tool import RestoreTool
from quorate.ports import KeySigner, ObjectStore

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
