"""Programs that the store keeps for a cluster: etcd, its restore tool and kube-apiserver.

A backup copies them from the cluster's images for the sandbox. `fetch-etcd` stores the etcd of a release, which a
node without its own gets too.

They run as root beside the Secrets of a backup. So each has a signed record, and every cluster has its own copies:
the nodes of one cluster cannot supply a program that reads the backup of another.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Literal

from pydantic import Field, ValidationError

from quorate.backup.catalogue import Manifest, NonNegativeCount, Sha256Hex, StoredModel, read_small_object
from quorate.backup.pod_sources import PodSource
from quorate.backup.restore_tools import list_object_sizes
from quorate.backup.signers import TrustedSigners, sign_line
from quorate.errors import Archived, Corrupt, Missing
from quorate.etcd.members import get_minor_version, parse_version
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from quorate.node.facts.stored_tool import StoredTool
from quorate.node.programs.restore_tool import RestoreTool, get_image_tool_version, parse_image_version
from quorate.node.tar_archive import PackedFile
from quorate.ports import KeySigner, ObjectStore
from quorate.remote.command import Node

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
