"""A restore from a store in Azurite, on a lab of one member."""

from contextlib import contextmanager
from pathlib import Path

import pytest

from deploy.lab.lab import Lab, wreck
from tests.support.azurite import ACCOUNT, CONTAINER, run_azurite
from tests.support.e2e.etcd_keys import get_key, put_key
from tests.support.e2e.inventory_edits import write_fields
from tests.support.e2e.labs import run_daemon
from tests.support.e2e.quorate_cli import QuorateCli

pytestmark = [pytest.mark.lab, pytest.mark.long]


def test_wiped_member_is_restored_from_azure(alone_lab: Lab, tmp_path: Path) -> None:
    with run_azurite(tmp_path) as azurite:
        (tmp_path / "sas").write_text(azurite.make_sas())
        place = {"account": ACCOUNT, "container": CONTAINER, "prefix": "lab", "endpoint": azurite.endpoint}
        store = {"azure": {**place, "ca": azurite.ca, "sas": f"file:{tmp_path}/sas"}}
        fields = {"stores": {"blobs": store}, "clusters": {alone_lab.name: {"backup": {"store": "blobs"}}}}
        quorate = QuorateCli(alone_lab, Path(alone_lab.config))
        write_fields(quorate, fields)
        with contextmanager(run_daemon)(alone_lab):
            put_key(quorate, "/older")
            snapshot = quorate.backup()["snapshot"]
            put_key(quorate, "/younger")
            wreck(alone_lab, "wipe")
            result = quorate.restore()
        stored = [each.key for each in azurite.open_store("lab").ls("")]
    assert (result["outcome"], result["snapshot"]) == ("restored", snapshot)
    assert (get_key(quorate, "/older"), get_key(quorate, "/younger")) == ("x", "")
    assert any(key.endswith("/manifest.json") for key in stored)
    assert any(result["operation"] in key for key in stored)
