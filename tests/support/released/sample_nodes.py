"""Put the files that a released version had on its nodes onto the nodes of a lab."""

import io
import json
import tarfile

from deploy.lab.lab import Lab
from deploy.lab.wreck import get_container, run_checked
from tests.support.released.sample_files import rewrite_tar, unpack_nodes

LIVE = "/var/lib/etcd/default"


def put_node_files(lab: Lab, version: str, when: str, changes: dict[str, str]) -> None:
    """A plan knows each data directory by its inode, so the newest plan gets the inodes of this lab."""
    files = list(unpack_nodes(version, when).values())
    inodes = {
        f'"data_inode":"{old}"': f'"data_inode":"{run_checked(lab, node, "stat", "-c", "%i", LIVE).strip()}"'
        for old, node in zip(list_planned_inodes(files[0]), lab.nodes, strict=False)
    }
    for node, each in zip(lab.nodes, files, strict=True):
        get_container(lab, node).put_archive("/", rewrite_tar(each, changes | inodes))


def list_planned_inodes(files: bytes) -> list[str]:
    with tarfile.open(fileobj=io.BytesIO(files)) as tar:
        plans = [name for name in tar.getnames() if name.endswith("/plan.json")]
        newest = tar.extractfile(max(plans, key=lambda name: name.rpartition("-")[2]))
        assert newest
        return [each["data_inode"] for each in json.load(newest)["chosen"]["shares"] if "data_inode" in each]
