"""Decide which volume a PersistentVolumeClaim gets when it is created again."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from quorate.kubernetes.kinds import KubeObject, get_annotations, get_group_kind
from quorate.kubernetes.object_cleanup import clean_object, drop_fields

CLAIM = ("", "PersistentVolumeClaim")
STATEFUL_SET = ("apps", "StatefulSet")
BOUND_BY_CONTROLLER = "pv.kubernetes.io/bound-by-controller"  # on a claim: Kubernetes has chosen `volumeName`
CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"  # it takes precedence over `storageClassName`


@dataclass(frozen=True, slots=True)
class RetainedVolume:
    """A PersistentVolume that outlives its claim. It remembers the uid of the old claim, and binds to no new one."""

    name: str
    namespace: str
    claim: str
    manifest: KubeObject  # reserved for the new claim; needed only if the PersistentVolume was deleted too

    @property
    def release_patch(self) -> list[dict[str, Any]]:
        """The JSON patch that reserves the volume for the new claim, so that no other claim can take it.

        It fails unless the volume is released from a claim of this name. A bound claim would lose its volume.
        """
        return [
            {"op": "test", "path": "/status/phase", "value": "Released"},
            {"op": "test", "path": "/spec/claimRef/namespace", "value": self.namespace},
            {"op": "test", "path": "/spec/claimRef/name", "value": self.claim},
            {"op": "remove", "path": "/spec/claimRef/uid"},
        ]


@dataclass(frozen=True, slots=True)
class BoundClaim:
    """A claim that had a volume. Only the present state of that volume says whether the claim can get it again."""

    manifest: KubeObject  # with the name of the volume, whatever its reclaim policy was
    was_retained: bool
    remark: str  # the sentence of `choose_volume`, which knows only the backup

    @property
    def volume(self) -> str:
        return str(self.manifest["spec"]["volumeName"])


@dataclass(frozen=True, slots=True)
class UnselectedClaim:
    """A claim of a StatefulSet that is created again without it."""

    name: str
    namespace: str
    stateful_set: str


def is_claim_of(claim: str, workload: KubeObject) -> bool:
    """Tell whether the workload is a StatefulSet that creates a claim of this name if the claim is missing."""
    if get_group_kind(workload) != STATEFUL_SET:
        return False
    templates = workload["spec"].get("volumeClaimTemplates") or ()
    prefixes = (f"{each['metadata'].get('name')}-{workload['metadata']['name']}-" for each in templates)
    return any(re.fullmatch(f"{re.escape(prefix)}[0-9]+", claim) for prefix in prefixes)


def find_retained_volume(claim: KubeObject, volumes: Mapping[str, KubeObject]) -> RetainedVolume | None:
    """Return the volume of a claim, if it was bound to this claim and its reclaim policy is `Retain`."""
    volume = volumes.get(claim["spec"].get("volumeName", ""))
    if volume is None or volume["spec"].get("persistentVolumeReclaimPolicy") != "Retain":
        return None
    namespace, name = claim["metadata"]["namespace"], claim["metadata"]["name"]
    reference = volume["spec"].get("claimRef") or {}
    if (reference.get("namespace"), reference.get("name")) != (namespace, name):
        return None
    manifest = clean_object({"apiVersion": "v1", "kind": "PersistentVolume", **volume})
    return RetainedVolume(volume["metadata"]["name"], namespace, name, manifest)


def choose_volume(manifest: KubeObject, volumes: Mapping[str, KubeObject]) -> tuple[KubeObject, str]:
    """Return the claim with the `volumeName` that it needs, and a sentence about its data; "" if it had none.

    The rest of the `spec` stays, also `dataSource`. It is immutable, so the next apply would fail on a difference.
    """
    name = manifest["spec"].get("volumeName")
    if not name:
        return manifest, ""
    if find_retained_volume(manifest, volumes):
        return manifest, f"it gets its retained volume {name} again, after that volume is released"
    policy = volumes.get(name, {}).get("spec", {}).get("persistentVolumeReclaimPolicy")
    fate = f"its volume {name} had the reclaim policy {policy}" if policy else f"the backup has no volume {name}"
    claim, consequence = give_up_volume(manifest)
    loss = "" if "volumeName" in claim["spec"] else "its data does not come back, because "
    return claim, f"{loss}{fate}; {consequence}"


def list_bound_claims(claims: Iterable[KubeObject], volumes: Mapping[str, KubeObject]) -> Iterator[BoundClaim]:
    for manifest in map(clean_object, claims):
        if remark := choose_volume(manifest, volumes)[1]:
            yield BoundClaim(manifest, find_retained_volume(manifest, volumes) is not None, remark)


def give_up_volume(manifest: KubeObject) -> tuple[KubeObject, str]:
    """Return a claim that cannot have its former volume, and what it gets instead.

    A name that a person wrote stays. Without it the claim could take a free volume with the data of somebody else.
    """
    annotations = get_annotations(manifest)
    if BOUND_BY_CONTROLLER not in annotations:
        return manifest, "the claim asks for that volume by name, and waits until it exists and is free"
    metadata = drop_fields(manifest["metadata"], {"annotations"})
    if kept := drop_fields(annotations, {BOUND_BY_CONTROLLER}):
        metadata["annotations"] = kept
    unbound = {**manifest, "metadata": metadata, "spec": drop_fields(manifest["spec"], {"volumeName"})}
    return unbound, describe_new_volume(unbound)


def describe_new_volume(claim: KubeObject) -> str:
    spec = claim["spec"]
    if not get_annotations(claim).get(CLASS_ANNOTATION, spec.get("storageClassName")) or spec.get("selector"):
        return "the claim takes any free volume that fits, or waits for one"
    if source := spec.get("dataSourceRef") or spec.get("dataSource"):
        return f"a new volume is filled from {source['kind']}/{source['name']}, and the claim waits if that is gone"
    return "the claim gets an empty volume, or waits for one if its class has no provisioner"
