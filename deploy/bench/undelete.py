"""A deleted namespace: from `quorate undelete` to its objects in the serving cluster."""

from __future__ import annotations

import statistics
import time
from typing import TYPE_CHECKING

from deploy.bench.extract import KINDS, NAMESPACE, OBJECTS, create_namespace
from deploy.bench.follower_site import wait_for_chains
from deploy.bench.own_lab import own_lab
from deploy.bench.rows import Row
from deploy.lab.errors import LabError
from deploy.lab.https import Caller
from deploy.lab.lab import LabSpec, load
from deploy.lab.process import poll_until
from deploy.lab.quorate_yaml import edit_cluster
from deploy.lab.ready import api_identity

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.bench.sizes import Sizes
    from deploy.lab.lab import Lab
    from deploy.lab.process import Say

UNDELETED_S = 60.0
DELETION_S = 180


def measure_undelete(say: Say, sizes: Sizes) -> Iterator[Row]:
    """The namespace is newer than the backup, so each round folds a moment. The sandbox is on a member."""
    rounds = []
    with own_lab(LabSpec("bench-undelete", control_plane="systemd"), say) as (lab, quorate, _):
        load(lab, sizes.mib)
        with edit_cluster(lab) as cluster:
            cluster["backup"]["continuous"] = True
        quorate.read("up", "--detach")
        wait_for_chains(lab.folder / "state", 1)
        create_namespace(lab)
        for _round in range(sizes.times):
            delete_namespace(lab)
            began = time.monotonic()
            quorate.read("undelete", lab.name, "--namespace", NAMESPACE, "--on-member", "--confirm", lab.name)
            rounds.append(time.monotonic() - began)
            require_all_objects(lab)
            say(f"bench: undelete {rounds[-1]:.1f} s")
    what = f"`undelete` of {OBJECTS} objects, the whole command"
    yield Row(what, UNDELETED_S, " s", statistics.median(rounds), f"{sizes.mib} MiB of database")


def delete_namespace(lab: Lab) -> None:
    api, path = Caller(lab.api_nodes[0].api_url, api_identity(lab)), f"/api/v1/namespaces/{NAMESPACE}"
    api.call("DELETE", path)
    if not poll_until(lambda: api.call("GET", path, fine=(200, 404))["kind"] == "Status", DELETION_S):
        raise LabError(f"the namespace {NAMESPACE} is still there {DELETION_S} s after its deletion")


def require_all_objects(lab: Lab) -> None:
    api = Caller(lab.api_nodes[0].api_url, api_identity(lab))
    names = [each["metadata"]["name"] for path, _ in KINDS.values() for each in api.call("GET", path)["items"]]
    if (found := sum(name.startswith("each-") for name in names)) != OBJECTS:
        raise LabError(f"{found} of {OBJECTS} objects came back")
