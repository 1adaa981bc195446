"""The volumes that are tied to Nodes of a lost site, and the commands that move one."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

NODE_KEYS = ("kubernetes.io/hostname", "metadata.name")
# The Node of a volume cannot be edited, and deleting its claim would give an empty one.
MOVE_COMMANDS = (
    """kubectl patch pv VOLUME -p '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}'""",
    """kubectl get pv VOLUME -o json > VOLUME.json""",
    """sed -i 's/"OLD_NODE"/"NEW_NODE"/' VOLUME.json""",
    "kubectl delete pv VOLUME --wait=false",
    """kubectl patch pv VOLUME --type=merge -p '{"metadata":{"finalizers":null}}'""",
    "kubectl create -f VOLUME.json",
)


def describe_tied_volumes(
    volumes: Iterable[Mapping[str, Any]], *, known_nodes: Collection[str], new_nodes: Collection[str]
) -> Iterator[str]:
    """Describe the PersistentVolumes on the disks of the old site. A new machine may have the name of an old one."""
    by_nodes: dict[tuple[str, ...], list[str]] = {}
    for volume in volumes:
        if nodes := list_volume_nodes(volume["spec"], known_nodes):
            by_nodes.setdefault(nodes, []).append(describe_volume(volume))
    to_move = [nodes for nodes in by_nodes if set(nodes).isdisjoint(new_nodes)]
    for nodes, descriptions in sorted(by_nodes.items()):
        yield f"volumes that are tied to {', '.join(nodes)}: {'; '.join(descriptions)}" + (
            "" if nodes in to_move else "; a new machine has that name, so put their data on it before the thaw"
        )
    if to_move:
        yield (
            "if such a Node is lost, put the data of each volume at the same path on a new Node, keep the claim, and "
            f"run: `{' && '.join(MOVE_COMMANDS)}`; the volume then has the policy Retain"
        )


def describe_volume(volume: Mapping[str, Any]) -> str:
    spec = volume["spec"]
    claim, disk = spec.get("claimRef"), spec.get("local") or spec.get("hostPath")
    owner = f" of {claim['namespace']}/{claim['name']}" if claim else ""
    return f"{volume['metadata']['name']}{owner}" + (f" in {disk['path']}" if disk else "")


def list_volume_nodes(spec: Mapping[str, Any], known_nodes: Collection[str]) -> tuple[str, ...]:
    """List the Nodes in a volume's affinity. A CSI driver for local disks names them under a label of its own."""
    terms = spec.get("nodeAffinity", {}).get("required", {}).get("nodeSelectorTerms", ())
    rules = (rule for term in terms for kind in ("matchExpressions", "matchFields") for rule in term.get(kind, ()))
    pairs = ((rule["key"], name) for rule in rules if rule["operator"] == "In" for name in rule["values"])
    return tuple(sorted({name for key, name in pairs if key in NODE_KEYS or name in known_nodes}))
