"""Restore a moment of the change log, on real nodes and with the commands that people type."""

import itertools
import json
import threading
import time
from base64 import b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest
import urllib3

from deploy.lab.lab import Lab, wreck
from tests.support.e2e.backup_policy import change_backup_policy, find_stored_objects
from tests.support.e2e.drills import list_failed_checks
from tests.support.e2e.etcd_keys import etcdctl_argv, get_key, put_key
from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.labs import run_daemon
from tests.support.e2e.next_commands import type_command
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
HEALTHY = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
LOSS_MAX_S = 2.0


@pytest.fixture(scope="module")
def followed(bare_lab: Lab) -> Iterator[QuorateCli]:
    change_backup_policy(bare_lab, continuous={"every": "1s"})
    yield from run_daemon(bare_lab)


def run_etcdctl(quorate: QuorateCli, *words: str) -> str:
    return run_on_node(quorate.lab, " ".join(etcdctl_argv(*words)))


def read_revision(quorate: QuorateCli) -> int:
    return int(json.loads(run_etcdctl(quorate, "get", "/none", "-w", "json"))["header"]["revision"])


def wait_for_log(quorate: QuorateCli) -> int:
    """Write a key, wait until its moment can be restored, and return its revision."""
    put_key(quorate, "/followed")
    revision = read_revision(quorate)
    verify = ("snapshots", "verify", quorate.cluster, "--revision", str(revision))
    wait_until(lambda: quorate.run(*verify).returncode == 0, poll_s=1)
    return revision


@contextmanager
def write_numbered_keys(lab: Lab) -> Iterator[dict[str, float]]:
    """Write new keys through all members, and yield when each was acknowledged."""
    acknowledged_at: dict[str, float] = {}
    stop = threading.Event()
    pool = urllib3.PoolManager(ca_certs=lab.etcd.ca, cert_file=lab.etcd.cert, key_file=lab.etcd.key, retries=False)

    def write_keys() -> None:
        for number, url in enumerate(itertools.cycle(lab.etcd.endpoints)):
            if stop.wait(0.005):
                return
            key = f"/load/{number}"
            body = json.dumps({"key": b64encode(key.encode()).decode(), "value": b64encode(bytes(1000)).decode()})
            with suppress(urllib3.exceptions.HTTPError):
                if pool.request("POST", f"{url}/v3/kv/put", body=body, timeout=1).status == 200:
                    acknowledged_at[key] = time.monotonic()

    writer = threading.Thread(target=write_keys)
    writer.start()
    try:
        yield acknowledged_at
    finally:
        stop.set()
        writer.join()


def test_all_members_destroyed_under_load_lose_at_most_two_seconds(followed: QuorateCli) -> None:
    lab = followed.lab
    wait_for_log(followed)
    with write_numbered_keys(lab) as acknowledged_at:
        wait_until(lambda: len(acknowledged_at) >= 1000)
        with ThreadPoolExecutor(len(lab.nodes)) as pool:
            list(pool.map(lambda node: wreck(lab, "wipe", node.name), lab.nodes))

    plan = followed.json("plan", "restore", followed.cluster)
    assert any("`--at latest` would save" in each for each in plan["losses"])
    assert plan["ways"][0]["command"].endswith(f"restore {followed.cluster} --at latest")
    result = followed.restore("--at", "latest")

    assert (result["outcome"], result["moment"]["revision"]) == ("restored", result["revision"])
    restored = set(run_etcdctl(followed, "get", "/load/", "--prefix", "--keys-only").split())
    lost_at = [at for key, at in acknowledged_at.items() if key not in restored]
    last_at = max(acknowledged_at.values())
    loss_s = last_at - min(lost_at, default=last_at)
    assert loss_s <= LOSS_MAX_S, f"{len(lost_at)} of {len(acknowledged_at)} acknowledged writes are lost"
    assert find_stored_objects(lab, "folded/*/*snapshot.db*") == set()
    assert followed.run("audit", "verify", result["operation"]).returncode == 0


def test_moment_before_a_mass_deletion_is_offered_and_restored(followed: QuorateCli) -> None:
    for number in range(5):
        put_key(followed, f"/before/{number}")
    before = wait_for_log(followed)
    run_etcdctl(followed, "del", "/", "--prefix")
    wait_for_log(followed)

    refused = followed.restore("--at", "latest", *HEALTHY, exit_code=4)
    assert [gate["id"] for gate in refused["refusals"]] == ["suspect"]
    assert f"--revision {before}" in refused["error"]["next"]
    result = followed.restore("--revision", str(before), *HEALTHY)

    assert (result["outcome"], result["revision"]) == ("restored", before)
    assert get_key(followed, "/before/4") == "x"
    assert read_revision(followed) > before + 2
    report = followed.run("report", result["operation"], "--format", "md").stdout
    assert f"revision {before}, written" in report


def test_overview_of_a_dead_cluster_advises_the_moment_before_a_mass_deletion(followed: QuorateCli) -> None:
    put_key(followed, "/before/wipe")
    before = wait_for_log(followed)
    run_etcdctl(followed, "del", "/", "--prefix")
    wait_for_log(followed)
    for node in followed.lab.nodes:
        wreck(followed.lab, "wipe", node.name)

    advice = type_command(followed, "quorate").next
    assert advice.endswith(f"--revision {before}")
    assert type_command(followed, f"{advice} --confirm {followed.cluster}").exit_code == 0
    assert get_key(followed, "/before/wipe") == "x"


def test_quorum_loss_drill_restores_the_newest_moment_and_reports_its_loss(followed: QuorateCli) -> None:
    objectives = {"rto": "15m", "rpo": "30m"}
    with temporary_cluster_fields(followed, drills="allowed", environment="staging", objectives=objectives):
        revision = wait_for_log(followed)
        result = followed.json("drill", "start", "quorum-loss", followed.cluster, "--confirm", followed.cluster)
    assert list_failed_checks(result) == []
    (operation,) = result["operations"]
    assert followed.json("operations", "show", operation)["outcome"]["moment"]["revision"] >= revision
    assert 0 <= result["lost"]["least_s"] <= min(2, result["lost"]["most_s"])


def test_moment_is_proved_in_the_sandbox(followed: QuorateCli) -> None:
    wait_for_log(followed)
    revision = wait_for_log(followed)
    proof = followed.json(
        "snapshots", "verify", followed.cluster, "--revision", str(revision), "--restore", "--on-member"
    )
    assert proof["outcome"] == "proved"
    assert str(revision) in proof["facts"]["moment"]
