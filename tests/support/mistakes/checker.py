"""Dump the objects of an application through the API, and compare two dumps. It uses no code of Quorate."""

from collections import Counter

PASSING_RESOURCES = {"endpoints", "endpointslices", "events", "leases"}
# Kubernetes creates these anew, with another uid.
RENEWED = ("service/", "configmap/kube-root-ca.crt")
ROLLOUT_ANNOTATION = "deployment.kubernetes.io/revision"


def list_collections(api, namespace):
    """List the paths of all kinds in the namespace, and of the application's objects outside of it."""
    groups = (f"/apis/{each['preferredVersion']['groupVersion']}" for each in api.call("GET", "/apis")["groups"])
    paths = [
        f"{root}/namespaces/{namespace}/{each['name']}"
        for root in ("/api/v1", *(each for each in groups if ".example.com" not in each or f"/{namespace}." in each))
        for each in api.call("GET", root)["resources"]
        if each["namespaced"] and "list" in each["verbs"] and each["name"] not in PASSING_RESOURCES
    ]
    outside = {
        "/api/v1/namespaces": namespace,
        "/api/v1/persistentvolumes": namespace,
        "/apis/rbac.authorization.k8s.io/v1/clusterroles": namespace,
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions": f"databases.{namespace}.example.com",
    }
    return [*paths, *(f"{path}?fieldSelector=metadata.name%3D{name}" for path, name in outside.items())]


def dump_objects(api, collections):
    """Return the fields of each object by `KIND/NAME`. Pods are counted by their owner."""
    dump, pods = {}, Counter()
    for listing in (api.call("GET", path, fine=(200, 404)) for path in collections):
        for each in listing.get("items", ()) if isinstance(listing, dict) else ():
            kind, metadata = listing["kind"].removesuffix("List").lower(), each["metadata"]
            if kind == "pod":
                pods[metadata.get("generateName")] += "deletionTimestamp" not in metadata
            else:
                dump[f"{kind}/{metadata['name']}"] = dict(list_fields(kind, each))
    return dump | {f"pod/{name}": {"count": count} for name, count in pods.items() if count}


def list_fields(kind, each):
    metadata, status = each.pop("metadata"), each.pop("status", {})
    for name in ("uid", "labels", "annotations", "ownerReferences", "finalizers", "deletionTimestamp"):
        if name != "uid" or not f"{kind}/{metadata['name']}".startswith(RENEWED):
            yield from flatten(metadata.get(name), f"metadata.{name}")
    yield from flatten(status if kind == "database" else status.get("phase"), "status")
    for name, value in each.items():
        yield from flatten(value, name)


def flatten(value, path):
    if isinstance(value, dict):
        for name, each in value.items():
            if not name.startswith((ROLLOUT_ANNOTATION, "resourceVersion")):
                yield from flatten(each, f"{path}.{name}")
    elif isinstance(value, list):
        for number, each in enumerate(value):
            yield from flatten(each, f"{path}[{number}]")
    elif value is not None:
        yield path, value


def compare_dumps(before, after):
    """Return the pairs of an object and a field that differs."""
    return {(name, "missing") for name in before.keys() - after.keys()} | {
        (name, path)
        for name in before.keys() & after.keys()
        for path in before[name].keys() | after[name].keys()
        if before[name].get(path) != after[name].get(path)
    }
