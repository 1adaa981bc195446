"""An operator that does harm if a Database comes back without its Secret, its claim or its status."""

import secrets
import threading
from contextlib import contextmanager, suppress

from deploy.lab.https import NoAnswerError

POLL_S = 0.2


@contextmanager
def run_operator(api, namespace):
    """Yield the list of the restores that it has started."""
    stop, restores = threading.Event(), []
    databases = f"/apis/{namespace}.example.com/v1/namespaces/{namespace}/databases"

    def reconcile_all():
        while not stop.wait(POLL_S):
            with suppress(NoAnswerError):
                for each in api.call("GET", databases)["items"]:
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
