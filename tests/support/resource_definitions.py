"""Definitions of custom resources."""

from quorate.kubernetes.kinds import KubeObject


def resource_definition(kind: str) -> KubeObject:
    plural = f"{kind.lower()}s"
    versions = [{"name": "v2", "served": True, "storage": False}, {"name": "v1", "served": True, "storage": True}]
    spec = {"group": "example.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.example.com", "uid": plural},
        "spec": {**spec, "versions": versions},
    }
