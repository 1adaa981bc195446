"""Nodes that a released version has claimed, frozen and left are restored, thawed and tidied by the code of today."""

from collections.abc import Iterator
from pathlib import Path
from shutil import copy, copytree

import pytest
import yaml

from deploy.lab.lab import Lab
from deploy.lab.wreck import run_checked
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers
from tests.support.released.sample_files import (
    HOMES,
    KEY,
    TLS,
    VERSIONS,
    kept_data,
    unpack_home,
    unpack_nodes,
)
from tests.support.released.sample_nodes import LIVE, put_node_files

pytestmark = [pytest.mark.lab, pytest.mark.long]
OVERRIDE = ("--override-gate", "quorum-healthy", "--override-gate", "newcomer", "--reason", "a test")
# What a freeze has done when it is over: every unit is stopped, and barred by a mark.
FREEZE = """
rm /var/lib/quorate/prod/claim /var/lib/quorate/fence/*.nft
touch /var/lib/quorate/fence/etcd.service
systemctl daemon-reload
systemctl stop kube-apiserver kube-controller-manager kube-scheduler etcd
"""


@pytest.fixture(scope="module", params=VERSIONS)
def version(request: pytest.FixtureRequest) -> str:
    released: str = request.param
    return released


@pytest.fixture(scope="module")
def changes(version: str, whole_lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """What has another name on this lab than it had then."""
    folder = unpack_home(version, "prod", tmp_path_factory.mktemp("machine"))
    members = yaml.safe_load((folder / "quorate.yaml").read_text())["clusters"]["prod"]["members"]
    changed = {HOMES["prod"]: str(folder)}
    for old, new in zip(members, whole_lab.nodes, strict=True):
        changed |= {old["name"]: new.name, old["host"]: new.address}
    return changed


@pytest.fixture(scope="module")
def prod(whole_lab: Lab, changes: dict[str, str]) -> Iterator[QuorateCli]:
    """The lab as the cluster `prod` of then, with its backups and an empty state directory."""
    folder = Path(changes[HOMES["prod"]])
    for name in ("ssh", "pki"):
        copytree(whole_lab.folder / name, folder / name)
    copy(whole_lab.folder / "admin.kubeconfig", folder)  # the plan on the nodes names it
    then = yaml.safe_load((folder / "quorate.yaml").read_text())
    now = yaml.safe_load(Path(whole_lab.config).read_text())
    here = now["clusters"][whole_lab.name]
    cluster = then["clusters"]["prod"] | {"members": here["members"], "kubernetes": here["kubernetes"]}
    inventory = then | {"state_dir": str(folder / "new"), "temporal": now["temporal"], "clusters": {"prod": cluster}}
    config = folder / "quorate.yaml"
    config.write_text(yaml.safe_dump(inventory))
    product = QuorateCli(whole_lab, config)
    try:
        product.up()
        yield product
    finally:
        product.down()


def lay(product: QuorateCli, version: str, when: str, changes: dict[str, str]) -> None:
    """What the released version had on each node; the data that it had kept is a copy of today's."""
    put_node_files(product.lab, version, when, changes)
    kept = kept_data(version, when)
    for node, name in zip(product.lab.nodes, unpack_nodes(version, when), strict=True):
        for path in kept[name]:
            run_checked(product.lab, node, "cp", "-a", LIVE, path)


def read(product: QuorateCli, key: str) -> str:
    tls = [f"--{flag}=/etc/etcd/pki/{file}" for flag, file in TLS.items()]
    argv = ["etcdctl", "--endpoints=https://127.0.0.1:2379", *tls, "get", key, "--print-value-only"]
    return run_checked(product.lab, product.lab.nodes[0], *argv).strip()


def test_a_cluster_that_was_frozen_is_thawed(prod: QuorateCli, version: str, changes: dict[str, str]) -> None:
    lay(prod, version, "held", changes)
    for node in prod.lab.nodes:
        run_checked(prod.lab, node, "sh", "-ec", FREEZE)
    assert prod.json("thaw", "prod", "--confirm", "prod")["outcome"] == "thawed"
    assert [list_leftovers(prod, node) for node in prod.lab.nodes] == [[], [], []]
    assert read(prod, KEY) == ""


def test_a_claimed_restore_is_adopted_and_what_was_kept_is_restored_and_tidied(
    prod: QuorateCli, version: str, changes: dict[str, str]
) -> None:
    for node in prod.lab.nodes:
        run_checked(prod.lab, node, "sh", "-c", f"rm -rf /var/lib/quorate/prod {LIVE}.*")
    lay(prod, version, "staging", changes)
    held = prod.json("adopt", "prod", exit_code=10)
    operation = held["operation"]
    assert "adopted at step stage" in held["error"]["message"]
    prod.json("retry", operation)
    assert (prod.json("watch", operation)["outcome"], read(prod, KEY)) == ("restored", "there")

    back = prod.json("restore", "prod", "--from-kept", operation, "--confirm", "prod", *OVERRIDE)
    assert (back["outcome"], read(prod, KEY)) == ("restored", "")

    prod.json("backup", "prod")
    kept = {row["path"] for row in prod.json("tidy", "prod")["kept"]}
    assert kept >= {path for paths in kept_data(version, "staging").values() for path in paths}
    assert prod.json("tidy", "prod", "--older-than", "1s", "--confirm", "prod")["outcome"] == "tidied"
    assert prod.json("tidy", "prod")["kept"] == []
