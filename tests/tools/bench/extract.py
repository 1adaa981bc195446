"""One namespace out of a backup: from the command to its manifests."""

import time
from typing import TYPE_CHECKING, Any

from deploy.lab.errors import LabError
from deploy.lab.https import Caller
from deploy.lab.lab import LabSpec, load_records
from deploy.lab.ready import api_identity
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.rows import Row
from tests.tools.bench.step_times import describe_step_times

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say

EXTRACTED_S = 60.0
NAMESPACE, OBJECTS = "bench-shop", 100
LABELS = {"app": "web"}
KINDS: dict[str, tuple[str, dict[str, Any]]] = {  # each with its path in the API, and what is in an object
    "ConfigMap": (f"/api/v1/namespaces/{NAMESPACE}/configmaps", {"data": {"currency": "EUR"}}),
    "Secret": (f"/api/v1/namespaces/{NAMESPACE}/secrets", {"stringData": {"password": "of the bench"}}),
    "Service": (f"/api/v1/namespaces/{NAMESPACE}/services", {"spec": {"selector": LABELS, "ports": [{"port": 80}]}}),
    "Deployment": (
        f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments",
        {
            "spec": {
                "selector": {"matchLabels": LABELS},
                "template": {
                    "metadata": {"labels": LABELS},
                    "spec": {"containers": [{"name": "web", "image": "example.com/web:1"}]},
                },
            }
        },
    ),
}


def measure_extract(say: Say, records: int) -> Iterator[Row]:
    """Measure with an API server in the sandbox, on a database of that size."""
    spec = LabSpec("bench-extract", members=1, control_plane="systemd", sandbox=True)
    with own_lab(spec, say) as (lab, quorate, folder):
        load_records(lab, records)
        create_namespace(lab)
        quorate.read("up", "--detach")
        quorate.read("backup", lab.name)
        began = time.monotonic()
        result = quorate.read(
            "snapshots", "extract", f"{lab.name}/latest", "--namespace", NAMESPACE, "--to", str(folder / NAMESPACE)
        )
        took_s = time.monotonic() - began
        if (found := sum(result["objects"].get(kind, 0) for kind in KINDS)) != OBJECTS:
            raise LabError(f"{found} of {OBJECTS} objects were extracted")
        say(f"bench: {result['objects']} extracted; {describe_step_times(lab, result['operation'])}")
    what = f"a namespace of {OBJECTS} objects: from the command to its manifests"
    yield Row(what, EXTRACTED_S, " s", took_s, f"{records:,} records")


def create_namespace(lab: Lab) -> None:
    caller = Caller(lab.api_nodes[0].api_url, api_identity(lab))
    caller.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
    for path, content in KINDS.values():
        for number in range(OBJECTS // len(KINDS)):
            caller.call("POST", path, {"metadata": {"name": f"each-{number:02}"}, **content})
