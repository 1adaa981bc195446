"""A newcomer with a dead cluster types `init` and `restore` on a terminal, in an empty directory."""

import shlex
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from deploy.lab.binaries import ETCD
from deploy.lab.k3s_files import ROOT
from deploy.lab.k3s_program import ETCD_VERSION
from deploy.lab.lab import wreck
from tests.support.cli.terminal_session import run_on_terminal
from tests.support.e2e.k3s_lab import run_k3s_lab
from tests.support.e2e.lab_secrets import create_secret, read_secret
from tests.support.e2e.labs import run_lab
from tests.support.e2e.new_machine import set_up_machine
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.etcd.etcd_mirror import serve_etcd_release
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
FIRST_ANSWERS = [("Store:", ""), ("Name of the cluster", "prod")]


def type_command(machine, words, answers, *, exit_code):
    code, screen = run_on_terminal(
        words, answers, machine.home, {**machine.environment, "NO_COLOR": "1"}, timeout_s=600
    )
    print(screen)  # noqa: T201 - a failed test shows the whole session
    assert code == exit_code
    return screen


def wipe_all_members(lab):
    for node in lab.nodes:
        wreck(lab, "wipe", node.name)


def test_dead_kubeadm_cluster_is_restored_from_a_file_of_etcdctl(tmp_path: Path) -> None:
    with (
        contextmanager(run_lab)("two", control_plane="static-pods") as lab,
        set_up_machine(lab, tmp_path / "home") as machine,
    ):
        create_secret(lab, "in-the-file", "kept")
        access = (f"--endpoints={lab.nodes[0].client_url}", f"--cacert={lab.etcd.ca}", f"--cert={lab.etcd.cert}")
        save = (f"--key={lab.etcd.key}", "snapshot", "save", machine.home / "snapshot.db")
        subprocess.run([ETCD["3.6"].path("etcdctl"), *access, *save], check=True, capture_output=True)
        wipe_all_members(lab)

        type_command(machine, ["init", machine.node], FIRST_ANSWERS, exit_code=3)
        restore = ["restore", "prod", "--snapshot", "./snapshot.db"]
        type_command(machine, restore, [("Type its name", "prod")], exit_code=0)
        assert [read_secret(lab, node, "in-the-file") for node in lab.nodes] == ["kept"] * 3


def test_init_notices_an_etcd_that_the_kubelet_has_started_anew(tmp_path: Path) -> None:
    with (
        contextmanager(run_lab)("new", control_plane="static-pods", members=1) as lab,
        set_up_machine(lab, tmp_path / "home") as machine,
    ):
        run_on_node(lab, "rm -rf /var/lib/etcd/member; crictl ps -q --name '^etcd$' | xargs crictl rm -f")
        is_serving = "test -d /var/lib/etcd/member/wal && ss -Hltn 'sport = 2379' | grep . || true"
        wait_until(lambda: run_on_node(lab, is_serving), deadline_s=120, poll_s=1)
        screen = type_command(machine, ["init", machine.node], FIRST_ANSWERS, exit_code=3)
        assert "no Nodes" in " ".join(screen.split())
        assert "next: quorate restore prod --snapshot FILE" in screen


def test_dead_k3s_cluster_is_restored_from_the_snapshot_that_init_finds(tmp_path: Path) -> None:
    with (
        contextmanager(run_k3s_lab)("two") as lab,
        serve_etcd_release(tmp_path, ETCD_VERSION) as mirror,
        set_up_machine(lab, tmp_path / "home") as machine,
    ):
        create_secret(lab, "in-the-file", "kept")
        run_on_node(lab, "k3s etcd-snapshot save --etcd-snapshot-compress")
        path = run_on_node(lab, f"ls {ROOT}/server/db/snapshots/*.zip")
        # A release of K3s unpacks its program there, and the lab's is not packed.
        run_on_node(lab, f"mkdir -p {ROOT}/data/current/bin && ln -s /opt/k3s/k3s {ROOT}/data/current/bin/k3s")
        wipe_all_members(lab)

        # K3s has no etcdutl, and the lab cannot reach the place from which `init` offers to download it.
        init = ["init", machine.node, *mirror.options.split()]
        others = ("all other members", " ".join(node.address for node in lab.nodes[1:]))
        screen = type_command(machine, init, [*FIRST_ANSWERS, others], exit_code=3)
        restore = shlex.split(screen.rpartition("next: quorate ")[2], comments=True)
        assert restore == ["restore", "prod", "--snapshot", f"{lab.nodes[0].name}:{path}"]
        type_command(machine, restore, [("Type its name", "prod")], exit_code=0)
        assert [read_secret(lab, node, "in-the-file") for node in lab.nodes] == ["kept"] * 3
