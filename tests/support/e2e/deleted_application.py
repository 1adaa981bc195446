"""An application with everything that makes an undelete hard, beside the objects of `shop_namespace`."""

import base64
import gzip
import json
from typing import Any

from tests.support.e2e.api_servers import (
    ENCRYPTION_FILE,
    OLD_KEY,
    UNIT_FILE,
    restart_api_servers,
    run_on_all_nodes,
    write_encryption_keys,
)
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.shop_namespace import create_shop, get_object, kubectl
from tests.support.waiting import wait_until

RELEASE = base64.b64encode(gzip.compress(b'{"name": "cache", "version": 1}', mtime=0)).decode()
VOLUME = """
apiVersion: v1
kind: PersistentVolume
metadata: {name: db-NUMBER}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: db
  persistentVolumeReclaimPolicy: Retain
  hostPath: {path: /srv/db-NUMBER}
"""
APPLICATION = f"""
apiVersion: v1
kind: ServiceAccount
metadata: {{name: default, namespace: shop}}
imagePullSecrets: [{{name: registry}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: db, namespace: shop}}
spec:
  replicas: 2
  podManagementPolicy: Parallel
  selector: {{matchLabels: {{app: db}}}}
  template:
    metadata: {{labels: {{app: db}}}}
    spec: {{containers: [{{name: db, image: "example.com/db:1"}}]}}
  volumeClaimTemplates:
    - metadata: {{name: data}}
      spec: {{accessModes: [ReadWriteOnce], storageClassName: db, resources: {{requests: {{storage: 1Gi}}}}}}
---
apiVersion: v1
kind: Secret
type: helm.sh/release.v1
metadata:
  name: sh.helm.release.v1.cache.v1
  namespace: shop
  labels: {{owner: helm, name: cache, status: deployed, version: "1"}}
stringData: {{release: "{RELEASE}"}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{name: reader, namespace: shop}}
rules: [{{apiGroups: [""], resources: [configmaps], verbs: [get]}}]
"""
CHART = """
apiVersion: v1
kind: ConfigMap
metadata:
  name: cache
  namespace: shop
  labels: {app.kubernetes.io/managed-by: Helm}
  annotations: {meta.helm.sh/release-name: cache, meta.helm.sh/release-namespace: shop}
data: {size: small, colour: red}
"""
APPLY_CHART = ("apply", "--server-side", "--field-manager=helm", "-f", "-")
OWNED_NAMES = ("widget/part", "secret/generated")


def encrypt_secrets(quorate: QuorateCli) -> None:
    write_encryption_keys(quorate, OLD_KEY)
    flag = f"--encryption-provider-config={ENCRYPTION_FILE}"
    run_on_all_nodes(quorate, rf"sed -i 's|--allow-privileged=true|& \\\n    {flag}|' {UNIT_FILE}")
    restart_api_servers(quorate)


def create_application(quorate: QuorateCli) -> None:
    create_shop(quorate)
    volumes = (VOLUME.replace("NUMBER", str(number)) for number in range(2))
    kubectl(quorate, "apply", "-f", "-", text="---".join((*volumes, APPLICATION)))
    kubectl(quorate, *APPLY_CHART, text=CHART)
    uid = get_object(quorate, "widget/blue")["metadata"]["uid"]
    owner = {"apiVersion": "example.com/v1", "kind": "Widget", "name": "blue", "uid": uid}
    part = {"name": "part", "namespace": "shop", "ownerReferences": [owner]}
    generated = {"name": "generated", "namespace": "shop", "ownerReferences": [{**owner, "controller": True}]}
    for each in (
        {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": part},
        {"apiVersion": "v1", "kind": "Secret", "metadata": generated, "stringData": {"password": "plugh"}},
    ):
        kubectl(quorate, "create", "-f", "-", text=json.dumps(each))
    wait_until(lambda: len(read_bound_volumes(quorate)) == 3, deadline_s=120, poll_s=0.5)


def read_bound_volumes(quorate: QuorateCli) -> dict[str, str]:
    """Return the volume of each bound claim."""
    claims: list[Any] = json.loads(kubectl(quorate, "get", "pvc", "-n", "shop", "-o", "json"))["items"]
    bound = (each for each in claims if each["status"]["phase"] == "Bound")
    return {each["metadata"]["name"]: each["spec"]["volumeName"] for each in bound}
