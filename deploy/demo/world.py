"""What the demo does to the cluster and sees of it, past Quorate: as any client of etcd and Kubernetes."""

import hashlib
import json
import time
from base64 import b64decode
from typing import TYPE_CHECKING, Any

from deploy.demo.narration import StoryError
from deploy.lab.https import Caller, NoAnswerError
from deploy.lab.load import MAPS, NAMESPACE, encode_base64
from deploy.lab.ready import api_identity, etcd_identity

if TYPE_CHECKING:
    from deploy.lab.lab import Lab

LATE = "/quorate-story/late-"
LATE_END = "/quorate-story/late."  # "." comes right after "-"
LATE_KEYS = 5
DEPLOYMENTS = f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments"
REPLICA_SETS = f"/apis/apps/v1/namespaces/{NAMESPACE}/replicasets"
PATIENCE_S = 60
BLOG = "blog"
BLOG_PATH = f"/api/v1/namespaces/{BLOG}"
BLOG_OBJECTS: dict[str, dict[str, Any]] = {
    "secrets": {"stringData": {"password": "only in this Secret"}},
    "configmaps": {"data": {"title": "Our blog"}},
    "services": {"spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]}},
}


def connect_etcd(lab: Lab, member: int = 0) -> Caller:
    return Caller(lab.etcd.endpoints[member], etcd_identity(lab))


def connect_api(lab: Lab) -> Caller:
    return Caller(lab.nodes[0].api_url, api_identity(lab))


def read_revision(lab: Lab) -> int:
    """Return the highest revision of any member."""
    read = [
        connect_etcd(lab, at).call("POST", "/v3/kv/range", {"key": encode_base64(b"x")})
        for at in range(len(lab.nodes))
    ]
    return max(int(each["header"]["revision"]) for each in read)


def write_and_read(lab: Lab, member: int, key: str, value: str) -> str:
    """Write through one member, and return what a read through it answers."""
    caller = connect_etcd(lab, member)
    caller.call("POST", "/v3/kv/put", {"key": encode_base64(key.encode()), "value": encode_base64(value.encode())})
    answer = caller.call("POST", "/v3/kv/range", {"key": encode_base64(key.encode())})
    return b64decode(answer["kvs"][0]["value"]).decode()


def write_late(lab: Lab) -> None:
    """What nobody has a backup of."""
    for number in range(LATE_KEYS):
        write_and_read(lab, 0, f"{LATE}{number}", "written after the backup")
    connect_api(lab).call("POST", MAPS, {"metadata": {"name": "late"}, "data": {"written": "after the backup"}})


def count_late_writes(lab: Lab) -> tuple[int, int]:
    """How many keys and objects there are that were written after the backup."""
    asked = {"key": encode_base64(LATE.encode()), "range_end": encode_base64(LATE_END.encode()), "count_only": True}
    keys = int(connect_etcd(lab).call("POST", "/v3/kv/range", asked).get("count", 0))
    return keys, sum(name == "late" for name in (item["metadata"]["name"] for item in list_config_maps(lab)))


def list_config_maps(lab: Lab) -> list[dict[str, Any]]:
    items: list[dict[str, Any]] = connect_api(lab).call("GET", MAPS)["items"]
    return items


def hash_objects(lab: Lab) -> str:
    """Name, uid and content of every object of ours, as one number; uids tell a restored one from a new one."""
    ours = [
        item
        for item in (*list_config_maps(lab), *list_deployments(lab))
        if item["metadata"]["name"].startswith(("load-", "shop"))
    ]
    lines = sorted(
        json.dumps(
            [item["metadata"]["name"], item["metadata"]["uid"], item.get("data"), item.get("spec")], sort_keys=True
        )
        for item in ours
    )
    total = hashlib.sha256("\n".join(lines).encode()).hexdigest()
    return f"{len(lines)} objects {total[:16]}"


def list_deployments(lab: Lab) -> list[dict[str, Any]]:
    items: list[dict[str, Any]] = connect_api(lab).call("GET", DEPLOYMENTS)["items"]
    return items


def create_deployment(lab: Lab, name: str) -> str:
    """Create a Deployment; the ReplicaSet that the controller manager made of it."""
    labels = {"app": name}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "shop/web:1"}]}}
    spec = {"replicas": 2, "selector": {"matchLabels": labels}, "template": pod}
    connect_api(lab).call("POST", DEPLOYMENTS, {"metadata": {"name": name}, "spec": spec})
    return awaited_replica_set(lab, name)


def awaited_replica_set(lab: Lab, name: str) -> str:
    limit = time.monotonic() + PATIENCE_S
    while time.monotonic() < limit:
        for item in connect_api(lab).call("GET", REPLICA_SETS)["items"]:
            owners = [owner["name"] for owner in item["metadata"].get("ownerReferences", ())]
            if name in owners and item["status"].get("replicas") == 2:
                return f"{name} has a ReplicaSet with 2 pods"
        time.sleep(0.2)
    raise StoryError(f"the controller manager made no ReplicaSet of the Deployment {name} in {PATIENCE_S} s")


def create_blog(lab: Lab) -> None:
    api = connect_api(lab)
    api.call("POST", "/api/v1/namespaces", {"metadata": {"name": BLOG}})
    for plural, content in BLOG_OBJECTS.items():
        api.call("POST", f"{BLOG_PATH}/{plural}", {"metadata": {"name": BLOG}, **content})


def read_blog(lab: Lab) -> str:
    """Return a hash of the data and the ports of its objects."""
    items = [connect_api(lab).call("GET", f"{BLOG_PATH}/{plural}/{BLOG}") for plural in BLOG_OBJECTS]
    content = json.dumps([item.get("data") or item["spec"]["ports"] for item in items], sort_keys=True)
    return f"{len(items)} objects {hashlib.sha256(content.encode()).hexdigest()[:16]}"


def delete_blog(lab: Lab) -> None:
    """Delete the namespace, and wait until it is gone."""
    connect_api(lab).call("DELETE", BLOG_PATH)
    limit = time.monotonic() + PATIENCE_S
    while connect_api(lab).call("GET", BLOG_PATH, fine=(200, 404))["kind"] == "Namespace":
        if time.monotonic() > limit:
            raise StoryError(f"the namespace {BLOG} is still there after {PATIENCE_S} s")
        time.sleep(0.2)


def read_write_refusal(lab: Lab) -> str:
    """Return the error that a writing client gets; an accepted write fails the demo."""
    for at in range(len(lab.nodes)):
        caller = Caller(lab.etcd.endpoints[at], etcd_identity(lab), timeout_s=2)
        try:
            caller.call(
                "POST", "/v3/kv/put", {"key": encode_base64(b"/quorate-story/now"), "value": encode_base64(b"?")}
            )
        except NoAnswerError:
            continue
        return f"{lab.nodes[at].name} accepted it"
    return "refused by every member"
