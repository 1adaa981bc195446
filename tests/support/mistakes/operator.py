"""An operator that does harm if a Database comes back without its Secret, its claim or its status.

Like ECK, it can also delete each Secret whose Database its cache does not have yet.
"""

import secrets
import threading
from contextlib import contextmanager, suppress

from deploy.lab.https import NoAnswerError

POLL_S = 0.2


@contextmanager
def run_operator(api, namespace, *, deletes_orphans=False):
    """Yield the list of the restores that it has started."""
    stop, restores = threading.Event(), []
    databases = f"/apis/{namespace}.example.com/v1/namespaces/{namespace}/databases"

    def reconcile_all():
        listed = []
        while not stop.wait(POLL_S):
            with suppress(NoAnswerError):
                cached, listed = list_uids(listed), api.call("GET", databases)["items"]
                if deletes_orphans:
                    delete_orphans(api, namespace, cached)
                for each in (each for each in listed if each["metadata"]["uid"] in cached or not deletes_orphans):
                    create_missing_parts(api, each)
                    if not each.get("status"):
                        restores.append(secrets.token_hex(4))
                        restored = each | {"status": {"restoreId": restores[-1]}}
                        api.call("PUT", f"{databases}/{each['metadata']['name']}/status", restored)

    thread = threading.Thread(target=reconcile_all)
    thread.start()
    try:
        yield restores
    finally:
        stop.set()
        thread.join()


def list_uids(objects):
    return {each["metadata"]["uid"] for each in objects}


def delete_orphans(api, namespace, known_uids):
    path = f"/api/v1/namespaces/{namespace}/secrets"
    for each in api.call("GET", path)["items"]:
        owners = each["metadata"].get("ownerReferences", ())
        if any(owner["kind"] == "Database" and owner["uid"] not in known_uids for owner in owners):
            api.call("DELETE", f"{path}/{each['metadata']['name']}")


def create_missing_parts(api, database):
    name, namespace, uid = (database["metadata"][each] for each in ("name", "namespace", "uid"))
    owner = {"apiVersion": database["apiVersion"], "kind": "Database", "name": name, "uid": uid, "controller": True}
    claim = {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": namespace,
        "resources": {"requests": {"storage": "1Gi"}},
    }
    parts = {"secrets": {"stringData": {"password": secrets.token_hex(8)}}, "persistentvolumeclaims": {"spec": claim}}
    for resource, content in parts.items():
        path = f"/api/v1/namespaces/{namespace}/{resource}"
        if api.call("GET", f"{path}/{name}", fine=(200, 404))["kind"] == "Status":
            api.call("POST", path, {"metadata": {"name": name, "ownerReferences": [owner]}, **content})
