"""An inventory with `defaults`, and with a file for each cluster."""

from pathlib import Path
from typing import Any

import yaml

from tests.support.daemon.edited_inventory import PROTECTED_CLUSTER, format_inventory, merge_fields


def build_members(cluster: str) -> list[dict[str, Any]]:
    hosts = {name: f"{name}.{cluster}.invalid" for name in "abc"}
    return [
        {"name": name, "host": host, "peer_urls": [f"https://{host}:2380"], "client_urls": [f"https://{host}:2379"]}
        for name, host in hosts.items()
    ]


def write_main_file(folder: Path, include: Any = ("clusters/*.yaml",), **defaults: Any) -> Path:
    """Write a main file without clusters. Its defaults have every protection."""
    fields = yaml.safe_load(format_inventory({"state_dir": str(folder / "state")}))
    shared = {name: value for name, value in PROTECTED_CLUSTER.items() if name != "members"}
    del fields["clusters"]
    path = folder / "quorate.yaml"
    path.write_text(yaml.safe_dump(fields | {"include": include, "defaults": merge_fields(shared, defaults)}))
    return path


def write_cluster_file(folder: Path, name: str, below: str = "clusters", **settings: Any) -> Path:
    path = folder / below / f"{name}.yaml"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(yaml.safe_dump({"clusters": {name: {"members": build_members(name), **settings}}}))
    return path


def format_place(path: Path, text: str) -> str:
    """Return `FILE:LINE` of the first line that has the text."""
    return f"{path}:{next(number for number, line in enumerate(path.read_text().splitlines(), 1) if text in line)}"
