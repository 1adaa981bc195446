"""A deleted namespace: from `quorate undelete` to its objects in the serving cluster.

The lab has three nodes of kubeadm. The time until the API has the objects is measured while etcd still has the
revision, and after a compaction. The whole command also waits for the controllers, and compares. The log grows with
each round.
"""

import json
import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.demo.world import connect_api
from deploy.lab.errors import LabError
from deploy.lab.https import Caller
from deploy.lab.lab import LabSpec, load_records
from deploy.lab.load import encode_base64
from deploy.lab.process import poll_until
from deploy.lab.quorate_yaml import edit_cluster
from deploy.lab.ready import connect_etcd
from tests.tools.bench.command import Quorate
from tests.tools.bench.extract import KINDS, NAMESPACE, OBJECTS, create_namespace
from tests.tools.bench.follower_site import wait_for_chains
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.process_usage import list_descendants, read_usage
from tests.tools.bench.rows import Row

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say
    from tests.tools.bench.sizes import Sizes

READABLE_S, COMPACTED_READABLE_S = 8.0, 10.0
MANY_READABLE_S, MANY_MEMORY_MIB = 60.0, 400.0
MANY_OBJECTS, CREATORS = 10_000, 12
DELETION_S = 900
WRITTEN_RESOURCES = ("configmaps", "deployments", "secrets")


@dataclass(frozen=True, slots=True)
class Round:
    readable_s: float
    whole_s: float
    command_mib: float
    unequal: int  # written records that differ from those before the deletion


def measure_undelete(say: Say, sizes: Sizes, objects: int = OBJECTS) -> Iterator[Row]:
    """Measure while etcd still has the revision, and after a compaction, when Quorate has to fold it."""
    spec, is_many = LabSpec("bench-undelete", control_plane="static-pods", encrypts_secrets=True), objects > OBJECTS
    with own_lab(spec, say) as (lab, quorate, _):
        load_records(lab, sizes.records)
        with edit_cluster(lab) as cluster:
            cluster["backup"]["continuous"] = True
        quorate.read("up", "--detach")
        wait_for_chains(lab.folder / "state", 1)
        create_namespace(lab)
        with ThreadPoolExecutor(CREATORS) as pool:
            shares = (range(OBJECTS + first, objects, CREATORS) for first in range(CREATORS))
            list(pool.map(partial(create_config_maps, lab), shares))
        for is_compacted in (False, True):
            what, rounds = f"`undelete` of {objects} objects{', after a compaction' * is_compacted}", []
            for _round in range(sizes.times):
                rounds.append(measure_round(lab, quorate, objects, is_compacted=is_compacted))
                say(f"bench: {what}: {rounds[-1]}")
            readable_s = statistics.median(each.readable_s for each in rounds)
            target_s = MANY_READABLE_S if is_many else COMPACTED_READABLE_S if is_compacted else READABLE_S
            yield Row(f"{what}: until the API has them", target_s, " s", readable_s)
            yield Row("the whole command", None, " s", statistics.median(each.whole_s for each in rounds))
            command_mib = max(each.command_mib for each in rounds)
            yield Row("the command's memory, at most", MANY_MEMORY_MIB if is_many else None, " MiB", command_mib)
            yield Row("written records that differ", 0, "", sum(each.unequal for each in rounds))
        usage = read_usage(json.loads((lab.folder / "state/daemon.json").read_text())["pid"])
        yield Row("the daemon's memory, at most", MANY_MEMORY_MIB if is_many else None, " MiB", usage.peak_mib)


def create_config_maps(lab: Lab, numbers: range) -> None:
    api, (path, content) = connect_api(lab), KINDS["ConfigMap"]
    for number in numbers:
        api.call("POST", path, {"metadata": {"name": f"each-{number}"}, **content})


def measure_round(lab: Lab, quorate: Quorate, objects: int, *, is_compacted: bool) -> Round:
    api, path = connect_api(lab), f"/api/v1/namespaces/{NAMESPACE}"
    before = read_records(lab, int(api.call("DELETE", path)["metadata"]["resourceVersion"]) - 1)
    if not poll_until(lambda: api.call("GET", path, fine=(200, 404))["kind"] == "Status", DELETION_S, poll_s=0.5):
        raise LabError(f"the namespace {NAMESPACE} is still there {DELETION_S} s after its deletion")
    if is_compacted:
        etcd = connect_etcd(lab, lab.nodes[0].client_url)
        revision = etcd.call("POST", "/v3/maintenance/status", {})["header"]["revision"]
        etcd.call("POST", "/v3/kv/compaction", {"revision": int(revision) - 1})
    with ThreadPoolExecutor(1) as pool:
        began = time.monotonic()
        command = pool.submit(quorate.read, "undelete", lab.name, "-n", NAMESPACE, "--exact", "--confirm", lab.name)
        poll_until(lambda: command.done() or has_all_objects(api, objects), DELETION_S, poll_s=0.2)
        readable_s = time.monotonic() - began
        command_mib = read_command_peak_mib()
        command.result()
    whole_s = time.monotonic() - began
    if not has_all_objects(api, objects):
        raise LabError(f"not all of the {objects} objects came back")
    written = read_records(lab, max(int(each["create_revision"]) for each in read_records(lab, 0).values()))
    return Round(
        readable_s, whole_s, command_mib, sum(written[key]["value"] != each["value"] for key, each in before.items())
    )


def read_command_peak_mib() -> float:
    """Read the memory of the command, which still waits for its comparison."""
    children = list_descendants(os.getpid())
    return read_usage(
        *(pid for pid in children if b"\0undelete\0" in Path(f"/proc/{pid}/cmdline").read_bytes())
    ).peak_mib


def read_records(lab: Lab, revision: int) -> dict[str, dict[str, str]]:
    etcd, records = connect_etcd(lab, lab.nodes[0].client_url), dict[str, dict[str, str]]()
    for prefix in (f"/registry/{each}/{NAMESPACE}/each".encode() for each in WRITTEN_RESOURCES):
        request = {"key": encode_base64(prefix), "range_end": encode_base64(prefix + b"~"), "revision": revision}
        records |= {each["key"]: each for each in etcd.call("POST", "/v3/kv/range", request)["kvs"]}
    return records


def has_all_objects(api: Caller, objects: int) -> bool:
    """Ask for the Services first, which come last, so that the long lists are read only once."""

    def count_objects(kind: str) -> int:
        return sum(each["metadata"]["name"].startswith("each-") for each in api.call("GET", KINDS[kind][0])["items"])

    return count_objects("Service") == OBJECTS // len(KINDS) and sum(map(count_objects, KINDS)) == objects
