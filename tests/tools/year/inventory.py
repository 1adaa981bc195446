"""Reads and edits a lab's inventory, as its owner does with an editor."""

from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

import yaml

from deploy.lab.quorate_yaml import build_authority_entry, build_member_entry, edit_cluster

if TYPE_CHECKING:
    from collections.abc import Sequence

    from deploy.lab.spec import Lab, Node


def list_member_names(lab: Lab) -> tuple[str, ...]:
    cluster = yaml.safe_load(Path(lab.config).read_text())["clusters"][lab.name]
    return tuple(each["name"] for each in cluster["members"])


def complete_inventory(lab: Lab, *, continuous: bool) -> None:
    """Add what the steps need: a schedule, the API servers on other machines, and an authority to sign with."""
    with edit_cluster(lab) as cluster:
        cluster["backup"].update(every="1d", schedule={"cron": format_distant_cron(0)})
        if continuous:
            cluster["backup"]["continuous"] = True
        cluster["objectives"]["rpo"] = "2d"
        if lab.virtual_ip:
            cluster["backup"]["bundle"] = {"ca_keys": True}
        if lab.outside:
            cluster["kubernetes"]["api_servers"] = [
                {"name": each.name, "host": each.address, "unit": "kube-apiserver.service"} for each in lab.outside
            ]
        if lab.spec.control_plane == "systemd":
            cluster["etcd"]["authority"] = build_authority_entry(lab.spec)


def format_distant_cron(minute: int) -> str:
    """Format a daily time that is half a day away, so that only `schedule run-now` starts a run."""
    return f"{minute % 60} {(datetime.now(UTC).hour + 12) % 24} * * *"


def add_members(lab: Lab, nodes: Sequence[Node]) -> None:
    with edit_cluster(lab) as cluster:
        cluster["members"] += map(build_member_entry, nodes)
        if "control_plane" in cluster:
            cluster["kubernetes"]["api_urls"] += [each.api_url for each in nodes]
