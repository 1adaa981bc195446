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


def describe_tied_volumes(volumes: Iterable[Mapping[str, Any]], new_nodes: Collection[str]) -> Iterator[str]:
    """Describe the PersistentVolumes that only Nodes of the old site can use."""
    by_node: dict[str, list[str]] = {}
    for volume in volumes:
        spec = volume["spec"]
        if (nodes := list_volume_nodes(spec)) and nodes.isdisjoint(new_nodes):
            claim, disk = spec.get("claimRef"), spec.get("local") or spec.get("hostPath")
            description = volume["metadata"]["name"] + (f" of {claim['namespace']}/{claim['name']}" if claim else "")
            by_node.setdefault(", ".join(sorted(nodes)), []).append(
                description + (f" in {disk['path']}" if disk else "")
            )
    for node, descriptions in sorted(by_node.items()):
        yield f"volumes that are tied to {node}: {'; '.join(descriptions)}"
    if by_node:
        yield (
            "if such a Node is lost, put the data of each volume at the same path on a new Node, keep the claim, and "
            f"run: `{' && '.join(MOVE_COMMANDS)}`"
        )


def list_volume_nodes(spec: Mapping[str, Any]) -> set[str]:
    terms = spec.get("nodeAffinity", {}).get("required", {}).get("nodeSelectorTerms", ())
    rules = (rule for term in terms for kind in ("matchExpressions", "matchFields") for rule in term.get(kind, ()))
    return {
        name for rule in rules if rule["key"] in NODE_KEYS and rule["operator"] == "In" for name in rule["values"]
    }
