"""The JSON of `quorate config`."""

import json
import re
from typing import Any

from quorate.inventory.file_schema import build_schema
from quorate.inventory.models import Inventory
from worker.inventory_file import Settings

URL_PASSWORD = re.compile(r"(?<=://)[^/@\s]+@")


def validation_json(settings: Settings) -> dict[str, Any]:
    clusters = sorted(settings.inventory.clusters)
    return {"config": str(settings.path), "clusters": clusters, "warnings": settings.warnings}


def schema_json(*, included: bool = False) -> dict[str, Any]:
    return build_schema(included=included)


def inventory_json(inventory: Inventory) -> dict[str, Any]:
    """Return the inventory with its defaults. URLs lose their passwords; no other field can hold a secret."""
    data = inventory.model_dump(mode="json")
    for cluster in data["clusters"].values():
        if bundle := cluster["backup"].get("bundle"):
            bundle.setdefault("ca_keys", None)  # stored forms omit it, but scripts read it
    return dict(json.loads(URL_PASSWORD.sub("***@", json.dumps(data))))
