"""Objects are read out of a backup in the sandbox: who read them is on record, and nothing of it is left there."""

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.lab.lab import Lab
from tests.support.cli.fast_command import QUORATE
from tests.support.drill.sandbox import left_in_sandbox
from tests.support.e2e.backup_policy import change_backup_policy
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.shop_namespace import KUBECTL, PASSWORD, create_shop, get_object, kubectl
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def shop_lab() -> Iterator[Lab]:
    """One member with a control plane, and a machine that is nobody's."""
    yield from run_lab("x", members=1, etcd="3.6", control_plane="systemd", sandbox=True)


@pytest.fixture(scope="module")
def shop(shop_lab: Lab) -> Iterator[QuorateCli]:
    """With a namespace in which something runs, and a backup of it."""
    change_backup_policy(shop_lab, continuous={"every": "1s"})
    for quorate in run_daemon(shop_lab):
        create_shop(quorate)
        take_backup(quorate)
        yield quorate


def take_backup(quorate: QuorateCli) -> None:
    """Try until it works: the daemon takes a first backup by itself, and refuses a second one meanwhile."""
    wait_until(lambda: quorate.run("backup", quorate.cluster).returncode == 0, poll_s=1)


def extracting(quorate: QuorateCli, to: Path) -> subprocess.Popen[str]:
    argv = [str(QUORATE), "--config", str(quorate.config), "snapshots", "extract", f"{quorate.cluster}/latest"]
    return subprocess.Popen(
        [*argv, "-n", "shop", "--to", str(to)], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )


def serving(quorate: QuorateCli) -> bool:
    return any("--etcd-servers" in line for line in left_in_sandbox(quorate.lab))


def test_extract_records_who_read_which_secret_without_value(shop: QuorateCli, tmp_path: Path) -> None:
    words = ("snapshots", "extract", f"{shop.cluster}/latest", "-n", "shop", "secret/db", "--as", "ann")
    result = shop.json(*words, "--to", str(tmp_path / "shop"))
    assert sorted(path.name for path in (tmp_path / "shop").iterdir()) == ["2-secrets.yaml", "4-metadata.sh"]
    taken = [each for each in shop.trail(result["operation"]) if "secret/shop/db" in each.get("argv", ())]
    assert [each["actor"] for each in taken] == ["ann"]
    assert shop.run("audit", "verify", result["operation"]).returncode == 0
    written = (tmp_path / "shop" / "2-secrets.yaml").read_text()
    value = written.partition("password: ")[2].splitlines()[0].strip('"')
    record = b"".join(path.read_bytes() for path in shop.state.rglob("*") if path.is_file())
    assert [each for each in (value, PASSWORD) if each.encode() in record] == []


def test_extract_gets_an_object_that_only_the_change_log_has(
    shop: QuorateCli, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    kubectl(shop, "create", "configmap", "brief", "-n", "shop", "--from-literal=word=kept")
    revision = get_object(shop, "configmap/brief")["metadata"]["resourceVersion"]
    kubectl(shop, "delete", "configmap", "brief", "-n", "shop")
    verify = ("snapshots", "verify", shop.cluster, "--revision", str(int(revision) + 1))
    wait_until(lambda: shop.run(*verify).returncode == 0, poll_s=1)
    words = ("snapshots", "extract", f"{shop.cluster}/latest", "-n", "shop", "configmap/brief")
    too_late = shop.json(*words, "--at", "latest", "--to", str(tmp_path / "brief"), exit_code=2)
    assert f"changes {shop.cluster}" in too_late["error"]["next"]
    done = shop.run(*words, "--revision", revision, "--to", str(tmp_path / "brief"))
    assert done.returncode == 0, done.stderr
    assert f"at revision {revision}" in done.stdout

    monkeypatch.setenv("PATH", f"{KUBECTL.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("KUBECONFIG", str(shop.lab.kubeconfig))
    subprocess.run(["sh", "-c", done.stdout.splitlines()[-1].removeprefix("next: ")], check=True)
    assert get_object(shop, "configmap/brief")["data"] == {"word": "kept"}


def test_kubectl_reads_backup_and_cannot_write(shop: QuorateCli, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", f"{KUBECTL.parent}:{os.environ['PATH']}")
    empty = left_in_sandbox(shop.lab)
    script = "kubectl get configmap,secret -n shop -o name; kubectl delete configmap prices -n shop"
    done = shop.run("snapshots", "browse", f"{shop.cluster}/latest", "--", "sh", "-c", script)
    assert done.returncode == 1
    assert {"configmap/prices", "secret/db"} <= set(done.stdout.split())
    assert "a backup is read-only" in done.stderr
    assert left_in_sandbox(shop.lab) == empty


def test_browse_without_command_opens_shell(shop: QuorateCli, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", f"{KUBECTL.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("SHELL", "/bin/sh")
    command = f"{QUORATE} --config {shop.config} snapshots browse {shop.cluster}/latest"
    typed = "kubectl get configmap -n shop -o name\nexit 7\n"
    done = subprocess.run(
        ["script", "-qec", command, "/dev/null"], input=typed, capture_output=True, text=True, check=False
    )
    assert (done.returncode, "configmap/prices" in done.stdout) == (7, True), done.stdout


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGHUP])
def test_interrupted_extract_leaves_sandbox_empty(shop: QuorateCli, tmp_path: Path, number: int) -> None:
    empty = left_in_sandbox(shop.lab)
    with extracting(shop, tmp_path / "shop") as running:
        wait_until(lambda: serving(shop))
        running.send_signal(number)
        running.communicate(timeout=120)
    assert running.returncode == 130
    assert left_in_sandbox(shop.lab) == empty
    assert not (tmp_path / "shop").exists()


def test_sandbox_removes_everything_after_killed_extract(shop: QuorateCli, tmp_path: Path) -> None:
    empty = left_in_sandbox(shop.lab)
    with extracting(shop, tmp_path / "shop") as running:
        wait_until(lambda: serving(shop))
        running.kill()
    wait_until(lambda: left_in_sandbox(shop.lab) == empty, deadline_s=300, poll_s=5)
    assert shop.json("snapshots", "extract", f"{shop.cluster}/latest", "-n", "shop", "--to", str(tmp_path / "shop"))
