"""A deleted application comes back into a serving cluster, and nothing that exists is overwritten."""

import json
import subprocess
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import yaml

from quorate.common.operation_ids import parse_operation_time
from tests.support.cli.fast_command import QUORATE
from tests.support.e2e.deleted_application import (
    APPLY_CHART,
    CHART,
    OWNED_NAMES,
    create_application,
    encrypt_secrets,
    read_bound_volumes,
)
from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.lab_histories import record_history
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.shop_namespace import OBJECT_NAMES, PASSWORD, get_object, kubectl
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
NAMES = (*OBJECT_NAMES, *OWNED_NAMES, "statefulset/db", "secret/sh.helm.release.v1.cache.v1", "configmap/cache")
SHOP = ("--namespace", "shop")


@pytest.fixture(scope="module")
def shop() -> Iterator[QuorateCli]:
    """One member with a control plane and a sandbox, the application, and a backup of it."""
    for lab in run_lab("ud", members=1, etcd="3.6", control_plane="systemd", sandbox=True):
        for quorate in run_daemon(lab):
            encrypt_secrets(quorate)
            create_application(quorate)
            quorate.backup()
            yield quorate


def undelete(quorate: QuorateCli, *words: str, exit_code: int = 0) -> dict[str, Any]:
    return quorate.json("undelete", quorate.cluster, *words, "--confirm", quorate.cluster, exit_code=exit_code)


def start_undelete(quorate: QuorateCli, *words: str) -> subprocess.Popen[str]:
    argv = [str(QUORATE), "--config", str(quorate.config), "undelete", quorate.cluster, *words]
    return subprocess.Popen([*argv, "--confirm", quorate.cluster, "-o", "json"], stdout=subprocess.PIPE, text=True)


def list_operations(quorate: QuorateCli) -> set[str]:
    return {path.parent.name for path in quorate.state.glob("operations/undelete-*/plan.json")}


def list_readings(quorate: QuorateCli, operation: str) -> list[Path]:
    """List the outcome of each start of the sandbox for an undelete."""
    return [path for path in quorate.state.glob("operations/browse-*/outcome.json") if operation in path.read_text()]


def read_content(quorate: QuorateCli) -> dict[str, Any]:
    """Return what the team has written into each object."""
    items = json.loads(kubectl(quorate, "get", *NAMES, *SHOP, "-o", "json"))["items"]
    for each in items:
        for address in ("clusterIP", "clusterIPs"):
            each.get("spec", {}).pop(address, None)
    return {
        name: (each.get("spec"), each.get("data"), each.get("type"), each["metadata"].get("labels"))
        for name, each in zip(NAMES, items, strict=True)
    }


def assert_owners_are_mapped(quorate: QuorateCli) -> None:
    uid = get_object(quorate, "widget/blue")["metadata"]["uid"]
    owners = [get_object(quorate, name)["metadata"]["ownerReferences"] for name in OWNED_NAMES]
    assert [[each["uid"] for each in listed] for listed in owners] == [[uid], [uid]]


def test_deleted_namespace_comes_back_from_newest_backup_that_has_it(shop: QuorateCli) -> None:
    content, volumes = read_content(shop), read_bound_volumes(shop)
    having = shop.backup()["snapshot"]
    kubectl(shop, "delete", "namespace", "shop")
    shop.run("backup", shop.cluster)
    shown = shop.run("undelete", shop.cluster, *SHOP, "--dry-run", "--verbose")
    print(shown.stdout, shown.stderr)  # noqa: T201 - a failed test shows the plan
    assert f"persistentvolumeclaim/data-db-0, with its volume {volumes['data-db-0']}" in shown.stdout
    assert "shop" not in kubectl(shop, "get", "namespaces")

    result = undelete(shop, *SHOP)
    assert (result["outcome"], result["snapshot"], result["failed"]) == ("undeleted", having, [])
    record_history(shop, "undelete", "undeleted")
    assert read_content(shop) == content
    wait_until(lambda: read_bound_volumes(shop) == volumes, deadline_s=120, poll_s=0.5)
    assert_owners_are_mapped(shop)
    assert get_object(shop, "serviceaccount/default")["imagePullSecrets"] == [{"name": "registry"}]
    kubectl(shop, *APPLY_CHART, text=CHART.replace("size: small, colour: red", "size: large"))
    assert get_object(shop, "configmap/cache")["data"] == {"size": "large"}

    operation = result["operation"]
    (reading,) = list_readings(shop, operation)
    assert result["duration_s"] >= reading.stat().st_mtime - parse_operation_time(reading.parent.name)
    assert list(shop.state.glob("*.age")) == []
    assert ["create", "secret/db", *SHOP] in [each.get("argv") for each in shop.trail(operation)]
    assert shop.run("audit", "verify", operation).returncode == 0
    report = shop.run("report", operation)
    assert report.returncode == 0
    stored = b"".join(path.read_bytes() for path in shop.state.rglob("*") if path.is_file())
    values = (PASSWORD, content["secret/db"][1]["password"], "example.com/db:1")
    assert [each for each in values if each.encode() in stored] == []

    again = undelete(shop, *SHOP, exit_code=3)
    assert [each["subject"] for each in again["lost"]] == ["configmap/cache"]
    assert again["outcome"] == "unchanged"
    assert again["created"] == again["findings"] == again["decisions"] == again["where"] == []
    assert get_object(shop, "configmap/cache")["data"] == {"size": "large"}


def test_single_object_waits_for_second_person(shop: QuorateCli) -> None:
    kubectl(shop, "delete", "deployment/web", "configmap/prices", *SHOP)
    earlier = list_operations(shop)
    with (
        temporary_cluster_fields(shop, approval={"people": 2}),
        start_undelete(shop, *SHOP, "deploy/web", "--as", "ann") as running,
    ):
        wait_until(lambda: bool(list_operations(shop) - earlier) or running.poll() is not None, deadline_s=300)
        (operation,) = list_operations(shop) - earlier
        assert "web" not in kubectl(shop, "get", "deployments", *SHOP)
        approve = ("approve", operation, "--digest", shop.json("operations", "show", operation)["digest"])
        wait_until(lambda: shop.run(*approve, "--as", "kim").returncode == 0, deadline_s=60, poll_s=1)
        result = json.loads(running.communicate(timeout=300)[0])
    assert [each["name"] for each in result["created"]] == ["web"]
    assert len(list_readings(shop, operation)) == 1
    assert "prices" not in kubectl(shop, "get", "configmaps", *SHOP)
    kubectl(shop, "create", "configmap", "prices", *SHOP)


def test_definition_comes_back_with_its_objects(shop: QuorateCli) -> None:
    shop.backup()
    kubectl(shop, "delete", "crd/widgets.example.com")
    kubectl(shop, "delete", "secret/generated", *SHOP, "--ignore-not-found")
    result = undelete(shop, "--cluster-scoped", "crd/widgets.example.com")
    assert [each["name"] for each in result["created"]] == ["widgets.example.com", "generated", "part", "blue"]
    assert get_object(shop, "widget/blue")["spec"] == {"colour": "blue"}


def test_undelete_waits_for_terminating_namespace_and_survives_killed_daemon(shop: QuorateCli) -> None:
    """Meanwhile another team has taken one volume and the node port."""
    volumes, having = read_bound_volumes(shop), min(each["snapshot"] for each in list_backups(shop))
    kubectl(shop, "create", "configmap", "slow", *SHOP)
    kubectl(shop, "patch", "configmap/slow", *SHOP, "-p", '{"metadata": {"finalizers": ["example.com/slow"]}}')
    kubectl(shop, "delete", "namespace", "shop", "--wait=false")
    wait_until(lambda: not kubectl(shop, "get", "pvc,service", *SHOP), deadline_s=120, poll_s=0.5)
    taken = {"spec": {"claimRef": {"namespace": "default", "name": "theirs", "uid": None}}}
    kubectl(shop, "patch", f"pv/{volumes['data-db-1']}", "--type=merge", "-p", json.dumps(taken))
    kubectl(shop, "create", "service", "nodeport", "theirs", "--tcp=80", "--node-port=30080")
    earlier = list_operations(shop)
    with start_undelete(shop, *SHOP, "--snapshot", having) as running:
        wait_until(lambda: bool(list_operations(shop) - earlier) or running.poll() is not None, deadline_s=300)
        (operation,) = list_operations(shop) - earlier
        kubectl(shop, "patch", "configmap/slow", *SHOP, "--type=merge", "-p", '{"metadata": {"finalizers": null}}')
        wait_until(lambda: any("secret/db" in each.get("argv", ()) for each in shop.trail(operation)), 120, 0.02)
        shop.kill("daemon")
        running.kill()
    shop.up()
    result = shop.json("watch", operation, exit_code=3)
    assert (result["outcome"], result["failed"]) == ("incomplete", [])
    lost = {each["subject"]: each["reason"] for each in result["lost"] if not each["fields"]}
    assert "belongs to the claim theirs" in lost["the data of persistentvolumeclaim/data-db-1"]
    assert "taken" in lost["service/web"]
    del volumes["data-db-1"]
    wait_until(lambda: read_bound_volumes(shop) == volumes, deadline_s=120, poll_s=0.5)
    assert_owners_are_mapped(shop)


def list_backups(quorate: QuorateCli) -> list[dict[str, Any]]:
    return list(quorate.json("snapshots", "ls", quorate.cluster)["snapshots"])


def test_change_log_gives_the_moment_before_the_deletion_or_the_chosen_one(shop: QuorateCli) -> None:
    backup = {**read_backup_policy(shop), "continuous": {"every": "1s"}}
    with temporary_cluster_fields(shop, backup=backup):
        wait_until(lambda: shop.run("changes", shop.cluster).returncode == 0, deadline_s=120, poll_s=1)
        wait_until(lambda: shop.run("backup", shop.cluster).returncode == 0, deadline_s=120, poll_s=1)
        kubectl(shop, "create", "namespace", "blog")
        drafts = {name: create_draft(shop, name) for name in ("first", "second")}
        kubectl(shop, "create", "configmap", "late", "--from-literal=written=after the backup", "-n", "blog")
        kubectl(shop, "delete", "namespace", "blog")
        wait_until(
            lambda: "deleted namespace blog" in shop.run("changes", shop.cluster).stdout, deadline_s=120, poll_s=1
        )
        result = undelete(shop, "--namespace", "blog")
        by_revision = undelete(shop, "--namespace", "blog", "--revision", str(drafts["first"][0]))
        by_time = undelete(shop, "--namespace", "blog", "--at", drafts["second"][1])
    assert ([each["name"] for each in by_revision["created"]], by_revision["revision"]) == (
        ["first"],
        drafts["first"][0],
    )
    assert [each["name"] for each in by_time["created"]] == ["second"]
    assert [len(list_readings(shop, each["operation"])) for each in (result, by_revision, by_time)] == [1, 1, 1]
    assert [each["name"] for each in result["created"]] == ["blog", "late"]
    assert "after the backup" in kubectl(shop, "get", "configmap/late", "-n", "blog", "-o", "json")


def create_draft(quorate: QuorateCli, name: str) -> tuple[int, str]:
    """Create a ConfigMap and delete it again. Return a revision and a time at which it existed."""
    created = json.loads(kubectl(quorate, "create", "configmap", name, "-n", "blog", "-o", "json"))
    changes = ("changes", quorate.cluster, "--namespace", "blog", "-o", "json")
    wait_until(lambda: f"configmaps/{name}" in quorate.run(*changes).stdout, deadline_s=120, poll_s=1)
    second = int(time.time()) + 1
    wait_until(lambda: time.time() > second + 1, poll_s=0.1)
    kubectl(quorate, "delete", "configmap", name, "-n", "blog")
    return int(created["metadata"]["resourceVersion"]), datetime.fromtimestamp(second, UTC).isoformat()


def read_backup_policy(quorate: QuorateCli) -> dict[str, Any]:
    return dict(yaml.safe_load(quorate.config.read_text())["clusters"][quorate.cluster]["backup"])
