"""The previous release runs on a real cluster, and is upgraded in the middle of its operations."""

import json
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from deploy.lab.lab import wreck
from tests.support.e2e.inventory_edits import write_fields
from tests.support.e2e.labs import run_lab
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.shop_namespace import kubectl
from tests.support.repository import ROOT
from tests.support.waiting import wait_until
from worker.state.daemon_notes import read_follower_states

pytestmark = [pytest.mark.lab, pytest.mark.long]

RELEASE_COMMIT = "c3aa5555"  # 0.5.0
PAUSE_FILE, TOOL = "/run/pause-staging", "/usr/local/bin/etcdutl"
PAUSING_TOOL = f"""#!/bin/sh
case "$2 $*" in restore*--bump*) [ -e {TOOL}.paused ] || touch {TOOL}.paused {PAUSE_FILE};; esac
while [ -e {PAUSE_FILE} ]; do sleep 0.2; done
exec {TOOL}.real "$@"
"""
WAIT_S = 120
STILL_RUNNING = 8


@dataclass
class ReleasedCli(QuorateCli):
    program: Path

    def run(self, *words, timeout_s=420):
        argv = [self.program, "--config", self.config, *words]
        return subprocess.run(argv, capture_output=True, text=True, check=False, timeout=timeout_s, cwd="/")

    def begin(self, *words):
        """Start an operation, and return its id while it runs."""
        return self.json(*words, "--confirm", self.cluster, "--wait-timeout", "1s", exit_code=STILL_RUNNING)[
            "operation"
        ]


@pytest.fixture(scope="module")
def released_program(tmp_path_factory):
    folder = tmp_path_factory.mktemp("released")
    sources = subprocess.run(["git", "archive", RELEASE_COMMIT], cwd=ROOT, capture_output=True, check=False)
    if sources.returncode:
        pytest.skip("this clone lacks the history")
    subprocess.run(["tar", "x"], input=sources.stdout, cwd=folder, check=True)
    python = shutil.which("python3.11") or pytest.skip("the release is tested with Python 3.11, which is missing")
    subprocess.run([python, "-m", "venv", ".venv"], cwd=folder, check=True)
    subprocess.run([".venv/bin/pip", "install", "--quiet", ".[server]"], cwd=folder, check=True)
    return folder / ".venv/bin/quorate"


@pytest.fixture(scope="module")
def present() -> Iterator[QuorateCli]:
    for lab in run_lab("up", members=3, control_plane="systemd"):
        cli = QuorateCli(lab, Path(lab.config))
        fields = {"backup": {"continuous": {"every": "1s"}}, "kubernetes": {"undelete": "exact"}}
        write_fields(cli, {"clusters": {lab.name: fields}})
        yield cli


@pytest.fixture
def released(present, released_program) -> Iterator[ReleasedCli]:
    cli = ReleasedCli(present.lab, present.config, released_program)
    try:
        cli.up()
        yield cli
    finally:
        present.down()


def write_logged(cli, namespace, name):
    """Create a ConfigMap, and wait until the change log has it."""
    created = json.loads(kubectl(cli, "create", "configmap", name, "-n", namespace, "-o", "json"))
    revision = int(created["metadata"]["resourceVersion"])
    wait_until(
        lambda: any(
            each.has_backup and each.stored_revision >= revision for each in read_follower_states(cli.state).values()
        ),
        WAIT_S,
        0.2,
    )


def list_config_maps(cli, namespace):
    return set(kubectl(cli, "get", "configmaps", "-n", namespace, "-o", "jsonpath={.items[*].metadata.name}").split())


def is_waiting_for_deletion(cli, operation):
    progress = cli.run("watch", operation, "--wait-timeout", "3s")
    assert progress.returncode == STILL_RUNNING, progress.stdout + progress.stderr
    return "Wait until the deletion has ended" in progress.stdout + progress.stderr


def find_awaited_digest(cli):
    operations = cli.json("operations", "ls")["operations"]
    return next((each["approval"]["digest"] for each in operations if each.get("approval")), "")


def switch_daemon(old, new):
    assert old.run("down").returncode == 0
    new.up()


def test_running_undelete_ends_after_the_upgrade(released, present):
    kubectl(released, "create", "namespace", "blog")
    kubectl(released, "create", "secret", "generic", "slow", "-n", "blog")
    kubectl(
        released, "patch", "secret/slow", "-n", "blog", "-p", '{"metadata": {"finalizers": ["example.com/slow"]}}'
    )
    write_logged(released, "blog", "posts")
    kubectl(released, "delete", "namespace", "blog", "--wait=false")
    wait_until(lambda: not list_config_maps(released, "blog"), WAIT_S, 0.5)
    write_logged(released, "default", "after-the-deletion")
    operation = released.begin("undelete", released.cluster, "--namespace", "blog")
    wait_until(lambda: is_waiting_for_deletion(released, operation), WAIT_S, 0.5)

    switch_daemon(released, present)
    kubectl(present, "patch", "secret/slow", "-n", "blog", "--type=merge", "-p", '{"metadata":{"finalizers":null}}')

    assert present.json("watch", operation)["outcome"] == "undeleted"
    assert "posts" in list_config_maps(present, "blog")
    assert present.json("audit", "verify", operation)["sealed"]
    assert run_on_node(present.lab, "systemctl is-active kube-controller-manager") == "active"


def test_running_restore_from_a_member_ends_after_the_upgrade(released, present):
    lab = released.lab
    write_logged(released, "default", "before-the-loss")
    run_on_node(lab, f"mv {TOOL} {TOOL}.real; echo '{PAUSING_TOOL}' >{TOOL}; chmod 755 {TOOL}")
    wreck(lab, "quorum-loss")
    operation = released.begin("restore", lab.name, "--from-member", lab.nodes[2].name)
    run_on_node(lab, f"timeout {WAIT_S} sh -c 'until [ -e {PAUSE_FILE} ]; do sleep 0.2; done'")

    switch_daemon(released, present)
    run_on_node(lab, f"rm {PAUSE_FILE}")

    assert present.json("watch", operation)["outcome"] == "restored"
    assert "before-the-loss" in list_config_maps(present, "default")
    assert present.json("audit", "verify", operation)["sealed"]
    write_logged(present, "default", "after-the-restore")
    run_on_node(lab, f"mv {TOOL}.real {TOOL}")


def test_waiting_restore_of_a_restored_cluster_is_approved_after_the_upgrade(released, present):
    """The release raises the revision of such a cluster further than this version would."""
    lab = released.lab
    source = ("--from-member", lab.nodes[2].name)
    wreck(lab, "quorum-loss")
    released.restore(*source)
    write_logged(released, "default", "between-the-losses")
    inventory = released.config.read_text()
    write_fields(released, {"clusters": {lab.name: {"approval": {"people": 2}}}})
    try:
        switch_daemon(released, released)
        wreck(lab, "quorum-loss")
        operation = released.begin("restore", lab.name, *source, "--as", "ada")
        wait_until(lambda: bool(find_awaited_digest(released)), WAIT_S, 0.5)
        digest = find_awaited_digest(released)

        switch_daemon(released, present)
        present.json("approve", operation, "--digest", digest, "--as", "kim")

        assert present.json("watch", operation)["outcome"] == "restored"
    finally:
        released.config.write_text(inventory)
        present.reload()
    assert "between-the-losses" in list_config_maps(present, "default")
