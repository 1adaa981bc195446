"""The JSON of `quorate config show`."""

import json
import re
from typing import Any

from quorate.inventory.models import Inventory

URL_PASSWORD = re.compile(r"(?<=://)[^/@\s]+@")


def inventory_json(inventory: Inventory) -> dict[str, Any]:
    """Return the inventory with its defaults. URLs lose their passwords; no other field can hold a secret."""
    data = inventory.model_dump(mode="json")
    for cluster in data["clusters"].values():
        if bundle := cluster["backup"].get("bundle"):
            bundle.setdefault("ca_keys", None)  # stored forms omit it, but scripts read it
    return dict(json.loads(URL_PASSWORD.sub("***@", json.dumps(data))))
