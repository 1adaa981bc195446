"""Pods of a former version. Their controller would create them from its newest one, so they come back themselves."""

from collections.abc import Iterable

from quorate.kubernetes.kinds import KubeObject, get_annotations, get_controller, get_group_kind, get_labels
from quorate.kubernetes.skipped_objects import REPLICA_SET

REVISION_LABEL, ROLLOUT_ANNOTATION = "controller-revision-hash", "deployment.kubernetes.io/revision"
CONTROLLER_REVISION = ("apps", "ControllerRevision")


def get_pod_version(pod: KubeObject) -> str:
    """Return the version of a pod of a StatefulSet or a DaemonSet; "" for any other object."""
    return str(get_labels(pod).get(REVISION_LABEL, "")) if get_group_kind(pod) == ("", "Pod") else ""


def find_former_versions(objects: Iterable[KubeObject]) -> set[str]:
    """Find the uids of the pods, and of the ReplicaSets with pods, that lack their workload's newest version."""
    owned = [(each, owner["uid"]) for each in objects if (owner := get_controller(each))]
    history = [pair for pair in owned if get_group_kind(pair[0]) in {CONTROLLER_REVISION, REPLICA_SET}]
    newest = {uid: each for each, uid in sorted(history, key=lambda pair: get_rollout_number(pair[0]))}
    return {each["metadata"]["uid"] for each, uid in owned if uid in newest and is_older(each, newest[uid])}


def is_older(each: KubeObject, newest: KubeObject) -> bool:
    if get_group_kind(each) == REPLICA_SET:
        return each is not newest and bool(each["spec"].get("replicas"))
    # The pod of a StatefulSet has the name of its revision, and that of a DaemonSet has the hash.
    return get_pod_version(each) not in {"", newest["metadata"]["name"], get_labels(newest).get(REVISION_LABEL)}


def get_rollout_number(each: KubeObject) -> int:
    number = str(each.get("revision") or get_annotations(each).get(ROLLOUT_ANNOTATION, ""))
    return int(number) if number.isdecimal() else 0
