"""An undelete and a restore of a moment that a released version has left open end on real nodes."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from shutil import copy, copytree, rmtree

import pytest
import yaml

from deploy.lab.lab import Lab, LabSpec, down, up
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.shop_namespace import kubectl
from tests.support.released.sample_files import (
    BLOG,
    HOMES,
    SHOP_LAB,
    SHOP_VERSIONS,
    unpack_running_home,
)
from tests.support.released.sample_nodes import put_node_files

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module", params=SHOP_VERSIONS)
def version(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def lab(version: str) -> Iterator[Lab]:
    """A new lab for each version. It has the name of then, so its nodes get the same names and addresses."""
    try:
        yield up(LabSpec("shop", **SHOP_LAB), print)
    finally:
        down("shop", print)


@contextmanager
def run_daemon_in(home: Path, lab: Lab) -> Iterator[QuorateCli]:
    """Run the daemon with the inventory of then, and with the logins of this lab."""
    for name in ("ssh", "pki"):
        copytree(lab.folder / name, home / name)
    copy(lab.folder / "admin.kubeconfig", home)
    config = home / "quorate.yaml"
    then, now = (yaml.safe_load(path.read_text()) for path in (config, Path(lab.config)))
    assert then["clusters"]["shop"]["members"] == now["clusters"]["shop"]["members"], "another lab has the subnet"
    del then["console"]  # its port is fixed
    config.write_text(yaml.safe_dump(then | {"temporal": now["temporal"]}))
    quorate = QuorateCli(lab, config)
    try:
        quorate.up()
        yield quorate
    finally:
        quorate.down()


def read_texts(quorate: QuorateCli) -> dict[str, str]:
    items = json.loads(kubectl(quorate, "get", "configmaps", "-n", "blog", "-o", "json"))["items"]
    return {each["metadata"]["name"]: each["data"]["text"] for each in items if "text" in each["data"]}


def test_held_undelete_creates_its_objects_from_the_change_log(version: str, lab: Lab) -> None:
    with unpack_running_home(version, "shop", "undelete") as home, run_daemon_in(home, lab) as quorate:
        (record,) = quorate.state.glob("operations/undelete-*")
        assert read_texts(quorate) == {}
        quorate.json("retry", record.name)
        assert (quorate.json("watch", record.name)["outcome"], read_texts(quorate)) == ("undeleted", BLOG)
        assert quorate.json("audit", "verify", record.name)["sealed"]


def test_restore_of_a_moment_is_adopted_and_stages_the_folded_snapshot_of_then(version: str, lab: Lab) -> None:
    with unpack_running_home(version, "shop", "restore") as home:
        rmtree(home / "state")  # only the store and the node are left
        (home / "folded").rename(home / "store/shop/folded")
        put_node_files(lab, version, "moment", {HOMES["shop"]: str(home)})
        with run_daemon_in(home, lab) as quorate:
            operation = quorate.json("adopt", "shop", exit_code=10)["operation"]
            quorate.json("retry", operation)
            assert quorate.json("watch", operation)["outcome"] == "restored"
            assert read_texts(quorate) == BLOG | {"kept": "written before the moment"}
        assert list(home.glob("store/shop/folded/*/*")) == []
