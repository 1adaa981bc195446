"""The runbook `extract`: the files that bring the objects of a backup back, and the commands that apply them."""

import json
import shlex
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from quorate.common.advice import NO_ADVICE, Advice
from quorate.kubernetes.extracted_files import SERVER_SIDE_APPLY, build_metadata_script, dump_manifests
from quorate.kubernetes.kinds import KubeObject, get_annotations
from quorate.kubernetes.object_cleanup import LAST_APPLIED, drop_fields
from quorate.kubernetes.recreation import KIND_RANKS, SECRET, Recreation, get_creation_rank

EXTRACT_VERB = "extract"
NAMESPACE_FILE = "1-namespace.yaml"
SECRETS_FILE = "2-secrets.yaml"
METADATA_SCRIPT = "4-metadata.sh"
DEFINITIONS_FOLDER = "definitions"
VOLUMES_FOLDER = "volumes"
ANNOTATIONS_MAX_BYTES = 262_144  # of one object; a client-side apply stores a copy of the object in one of them
SPARE_BYTES = 4096  # for annotations that admission adds
GO_ESCAPES = str.maketrans({character: f"\\u{ord(character):04x}" for character in "<>&\u2028\u2029"})


@dataclass(frozen=True, slots=True)
class ApplyCommands:
    """The commands that bring the objects back. Each of `first` has a comment that says why it is needed."""

    first: tuple[Advice, ...] = ()
    apply: Advice = NO_ADVICE
    then: Advice = NO_ADVICE  # runs the script of the metadata


def build_files(recreation: Recreation) -> dict[str, str]:
    """Return the text of each file by its path.

    `kubectl apply -f DIRECTORY` reads the YAML files by name and skips folders. Definitions and volumes belong to
    the whole cluster, which usually still has them, so they are in folders.
    """
    manifests, secret_rank = [each.manifest for each in recreation.objects], KIND_RANKS[SECRET]
    manifests_by_path = {
        NAMESPACE_FILE: [each for each in manifests if get_creation_rank(each)[0] < secret_rank],
        SECRETS_FILE: [each for each in manifests if get_creation_rank(each)[0] == secret_rank],
        "3-objects.yaml": [each for each in manifests if get_creation_rank(each)[0] > secret_rank],
    }
    for folder, members in ((DEFINITIONS_FOLDER, recreation.definitions), (VOLUMES_FOLDER, recreation.volumes)):
        # `kubectl create` would fill the annotation with the whole object.
        manifests_by_path |= {f"{folder}/{each.name}.yaml": [drop_last_applied(each.manifest)] for each in members}
    files = {path: dump_manifests(objects) for path, objects in manifests_by_path.items() if objects}
    if manifests:
        files[METADATA_SCRIPT] = build_metadata_script(recreation.objects, secrets_file=SECRETS_FILE)
    return files


def advise_apply(recreation: Recreation, directory: Path) -> ApplyCommands:
    """Return the commands for the files of `build_files` in `directory`, in the order in which they have to run."""
    if not recreation.objects:
        return ApplyCommands()
    first = list[Advice]()
    if recreation.definitions:
        folder = shlex.quote(str(directory / DEFINITIONS_FOLDER))
        command = f"kubectl create -f {folder} && kubectl wait --for=condition=established -f {folder}"
        first.append(Advice(command, comment="only if the cluster has also lost the definitions of custom resources"))
    for volume in recreation.volumes:
        arguments = (volume.name, "--type=json", "-p", json.dumps(volume.release_patch, separators=(",", ":")))
        comment = f"reserves the volume for the claim {volume.claim}; skip it if that claim still exists"
        first.append(Advice("kubectl patch pv", arguments, comment))
    if any(each.is_default_account for each in recreation.objects):
        # A client-side apply looks first and creates then. It fails if Kubernetes creates the account in between.
        comment = "sets the service account default, which Kubernetes creates at the same time"
        first.append(Advice(f"kubectl {SERVER_SIDE_APPLY} -f", (str(directory / NAMESPACE_FILE),), comment))
    verb = SERVER_SIDE_APPLY if needs_server_side_apply(each.manifest for each in recreation.objects) else "apply"
    apply = Advice(f"kubectl {verb} -f", (str(directory),))
    return ApplyCommands(tuple(first), apply, Advice("sh", (str(directory / METADATA_SCRIPT),)))


def needs_server_side_apply(manifests: Iterable[KubeObject]) -> bool:
    """Whether an object is too large for a client-side apply.

    That is the better default: a server-side apply refuses a list that repeats a key, such as a variable in `env`.
    """
    for manifest in map(drop_last_applied, manifests):
        copy = json.dumps(manifest, ensure_ascii=False, separators=(",", ":")).translate(GO_ESCAPES)
        annotations = "".join(key + value for key, value in get_annotations(manifest).items())
        if len((copy + annotations).encode()) > ANNOTATIONS_MAX_BYTES - SPARE_BYTES:
            return True
    return False


def drop_last_applied(manifest: KubeObject) -> KubeObject:
    metadata = drop_fields(manifest["metadata"], {"annotations"})
    if annotations := drop_fields(get_annotations(manifest), {LAST_APPLIED}):
        metadata["annotations"] = annotations
    return {**manifest, "metadata": metadata}
