"""The container image, used as docs/reference/container.md says: it sets itself up, backs up and restores."""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.lab.deployment_images import make_quorate_image
from deploy.lab.lab import Lab, digest, load, wreck
from deploy.lab.spec import LABEL
from tests.support.deployment_tools import ACCOUNT_ID, make_account_directory, run_tool
from tests.support.e2e.drafted_inventory import host_key_fingerprints
from tests.support.e2e.labs import run_lab
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.skipif(os.geteuid() != 0, reason="needs chown")]
LOCKED_DOWN = ("--read-only", "--tmpfs", "/tmp", "--cap-drop", "ALL", "--security-opt", "no-new-privileges")


@pytest.fixture(scope="module")
def image() -> str:
    return make_quorate_image(print)


@pytest.fixture
def lab(image: str) -> Iterator[Lab]:
    yield from run_lab("img", members=1, etcd="3.6", control_plane="none")


def run_docker(*words: str, exit_codes: tuple[int, ...] = (0,)) -> str:
    return run_tool("docker", *words, exit_codes=exit_codes).stdout.strip()


def wait_until_healthy(container: str) -> None:
    def is_healthy() -> bool:
        state = json.loads(run_docker("inspect", "--format", "{{json .State}}", container))
        assert state["Running"], run_tool("docker", "logs", container).stderr
        return state["Health"]["Status"] == "healthy"

    wait_until(is_healthy, 240, 1)


def test_image_has_ssh_and_pages_but_no_root_and_no_development_tools(image: str) -> None:
    script = "id -u; command -v ssh; quorate page restore >/dev/null; ls /opt/quorate/bin"
    account, ssh, *programs = run_docker(
        "run", "--rm", "--network=none", "--entrypoint=sh", image, "-ec", script
    ).split()
    assert (account, ssh) == (str(ACCOUNT_ID), "/usr/bin/ssh")
    assert "temporal" in programs and not {"pytest", "mypy", "ruff"} & set(programs)


@pytest.mark.parametrize(("network", "is_private"), [("bridge", True), ("host", False)])
def test_only_a_container_with_its_own_network_counts_as_private(image: str, network: str, is_private: bool) -> None:
    script = "import pathlib, worker.runtime.server_access as a; print(a.needs_statement(pathlib.Path('state')))"
    options = (*LOCKED_DOWN, f"--network={network}", "--entrypoint=python")
    assert run_docker("run", "--rm", *options, image, "-c", script) == str(not is_private)


def test_image_backs_up_and_restores_a_lab(image: str, lab: Lab, tmp_path: Path) -> None:
    home = make_account_directory(tmp_path / "quorate", lab.folder / "ssh/id_ed25519")
    variables = {
        "AWS_ACCESS_KEY_ID": lab.s3.access_key,
        "AWS_SECRET_ACCESS_KEY": lab.s3.secret_key,
        "AWS_EC2_METADATA_DISABLED": "true",
        "QUORATE_NO_OTHER_USERS": "1",  # it uses the host's network
    }
    (tmp_path / "s3.env").write_text("".join(f"{name}={value}\n" for name, value in variables.items()))
    # The lab's S3 server listens only on the loopback address of this machine. The label lets the lab remove us.
    options = (*LOCKED_DOWN, "--network=host", f"--label={LABEL}={lab.name}", f"--env-file={tmp_path}/s3.env")
    options += (f"--volume={home}:/var/lib/quorate",)
    load(lab, 2)
    before = digest(lab)

    init = ("init", f"quorate@{lab.nodes[0].address}", "--cluster", "prod", "--identity", "id_ed25519")
    store = ("--store", f"s3://{lab.s3.bucket}/image", "--s3-endpoint", lab.s3.endpoint)
    run_docker("run", "--rm", *options, image, *init, *store, *host_key_fingerprints(lab), exit_codes=(0, 3))
    daemon = run_docker("run", "--detach", *options, image)
    wait_until_healthy(daemon)

    def list_backups() -> str:
        return run_docker("run", "--rm", *options, image, "snapshots", "ls", "prod")

    wait_until(lambda: "verified" in list_backups(), 240, 2)
    assert "FAIL" not in run_docker("exec", daemon, "quorate", "doctor", exit_codes=(0, 3))

    run_docker("stop", "--time=60", daemon)
    assert run_docker("inspect", "--format", "{{.State.ExitCode}}", daemon) == "0"
    assert not (home / "state/daemon.json").exists()

    wreck(lab, "wipe")
    daemon = run_docker("run", "--detach", *options, image)
    wait_until_healthy(daemon)
    restored = json.loads(run_docker("exec", daemon, "quorate", "restore", "prod", "--confirm", "prod", "-o", "json"))
    assert restored["outcome"] == "restored"
    assert digest(lab) == before
