"""A real daemon follows a real Kubernetes: the deletion is found, the loss is shown, and the log is proved."""

import json
import time
from pathlib import Path

import pytest
import yaml

from quorate.common.operation_ids import format_operation_id
from quorate.engine.undeletion import UndeleteChoice
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import run_etcd
from tests.support.monitoring.daemon_metrics import parse_metrics, scrape
from tests.support.node.control_plane_processes import ControlPlane, run_control_plane
from tests.support.waiting import wait_until
from worker.cli.common.local_progress import LocalProgress
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring
from worker.service.undelete.undelete import SourceSearch
from worker.state.daemon_notes import read_follower_states
from worker.state.state_files import read_json_object

pytestmark = [pytest.mark.server, pytest.mark.long]
APPLICATION = """set -e
kubectl create namespace shop
kubectl -n shop create deployment web --image=web --replicas=2
kubectl -n shop expose deployment web --port=80
kubectl -n shop create secret generic token --from-literal=password=hunter2
"""


def install(home: Path, etcd_url: str) -> QuorateCli:
    product, key = install_for_one_member(home / "demo", etcd_url, {}), AgeKeyFile(home)
    inventory = yaml.safe_load(product.config.read_text()) | {"metrics": {"listen": "127.0.0.1:0"}}
    backup = {"continuous": "on", "recipients": [key.recipient], "identities": [key.reference], "bundle": "off"}
    inventory["clusters"]["demo"]["backup"].update(backup)
    product.config.write_text(yaml.safe_dump(inventory))
    return product


def wait_for_log(product: QuorateCli, plane: ControlPlane, name: str) -> None:
    """Write an object, and wait until the log in the store has it and can be restored."""
    created = json.loads(plane.check_shell(f"kubectl create configmap {name} -o json"))
    revision = int(created["metadata"]["resourceVersion"])
    wait_until(
        lambda: any(
            each.has_backup and each.stored_revision >= revision
            for each in read_follower_states(product.state).values()
        ),
        poll_s=0.2,
    )


def test_deleted_namespace_is_found_from_its_mark_and_the_next_backup_proves_the_log(tmp_path: Path) -> None:
    with run_control_plane(tmp_path) as plane:
        product = install(tmp_path, plane.etcd_url)
        try:
            product.up()
            wait_for_log(product, plane, "first")
            plane.check_shell(APPLICATION)
            answer = plane.check_shell("kubectl delete --raw /api/v1/namespaces/shop")
            marked = int(json.loads(answer)["metadata"]["resourceVersion"])
            plane.check_shell("kubectl wait --for=delete namespace/shop --timeout=200s")
            backup = product.backup()["snapshot"]
            wait_for_log(product, plane, "last")

            verification = product.json("snapshots", "verify", "demo")
            assert (verification["outcome"], verification["log_proved"]) == ("sound", [backup])
            health = json.loads(product.run("inspect", "demo", "-o", "json").stdout)
            assert health["rpo_now"]["most_s"] <= health["change_log"]["behind_s"] + 0.001
            assert not [each for each in health["findings"] if each["id"].startswith("log-")]
            url = f"http://{read_json_object(product.state / 'daemon.json')['metrics']}/metrics"
            complete = ("quorate_log_complete_timestamp_seconds", (("cluster", "demo"),))
            wait_until(lambda: parse_metrics(scrape(url))[complete] > 0, poll_s=1.0)
        finally:
            product.down()

    (burst,) = (each for each in product.json("changes", "demo")["bursts"] if each["next"])
    assert (burst["action"], burst["first_revision"], burst["finished"]) == ("namespace-deleted", marked, True)
    assert burst["next"].endswith(f"undelete demo --namespace shop --deletion {burst['first_revision']}")
    assert {"deployments", "services", "secrets"} <= {each["group"] for each in burst["counts"]}
    assert "hunter2" not in product.run("changes", "demo").stdout
    search = SourceSearch(Wiring(load_settings(product.config), "test"), "demo", "", LocalProgress("", {}, ""))
    for choice in (UndeleteChoice("shop"), UndeleteChoice("shop", ("deploy/web",))):
        assert next(search.iterate_sources(choice, None)).moment.revision == marked - 1


def test_daemon_without_schedule_starts_a_verification_after_a_day(tmp_path: Path) -> None:
    with run_etcd("3.6", tmp_path / "etcd") as etcd:
        product = install(tmp_path, etcd.first.target.url)
        records = product.state / "operations"
        old_backup = records / format_operation_id("backup", int(time.time() - 2 * 86400) * 1000, 1)
        try:
            product.up()
            product.backup()
            product.down()
            old_backup.mkdir()
            (old_backup / "cluster").write_text("demo")
            (old_backup / "outcome.json").write_text('{"outcome": "verified"}')
            product.up()
            wait_until(lambda: any(records.glob("verify-*/outcome.json")), deadline_s=240, poll_s=0.5)
        finally:
            product.down()
    assert json.loads(next(records.glob("verify-*/outcome.json")).read_text())["outcome"] == "sound"
