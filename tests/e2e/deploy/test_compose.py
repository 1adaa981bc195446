"""deploy/compose, used as docs/reference/compose.md says, with stand-ins for PostgreSQL and Temporal."""

import json
import os
import secrets
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from deploy.lab.deployment_images import make_compose_images
from deploy.lab.lab import Lab, wreck
from deploy.lab.machine import network_name
from tests.support.deployment_tools import COMPOSE_FILE, make_account_directory, run_tool
from tests.support.e2e.drafted_inventory import host_key_fingerprints
from tests.support.e2e.labs import run_lab
from tests.support.waiting import wait_until
from worker.runtime.temporal_server import find_free_port

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.skipif(os.geteuid() != 0, reason="needs chown")]


@dataclass(frozen=True)
class ComposeProject:
    name: str
    override: Path
    env: dict[str, str]

    def run(self, *words: str, exit_codes: tuple[int, ...] = (0,)) -> subprocess.CompletedProcess[str]:
        files = ("--file", COMPOSE_FILE, "--file", self.override)
        return run_tool("docker-compose", "-p", self.name, *files, *words, env=self.env, exit_codes=exit_codes)

    def run_quorate(self, service: str, *words: str) -> str:
        return self.run("exec", "-T", service, "quorate", *words).stdout

    def ask_readiness(self, service: str) -> str:
        url = f"http://127.0.0.1:{self.env[f'{service.upper()}_METRICS_PORT']}/readyz"
        try:
            with urllib.request.urlopen(url, timeout=10) as answer:
                return answer.read().decode().strip()
        except urllib.error.HTTPError as error:
            return error.read().decode().strip()
        except OSError as error:
            return str(error)


@pytest.fixture(scope="module")
def images() -> dict[str, str]:
    return make_compose_images(print)


@pytest.fixture
def lab(images: dict[str, str]) -> Iterator[Lab]:
    yield from run_lab("cmp", members=1, etcd="3.6", control_plane="none")


@pytest.fixture
def project(images: dict[str, str], lab: Lab, tmp_path: Path) -> Iterator[ComposeProject]:
    """Docker separates networks, so the daemons use the lab's network in place of their default one."""
    override = tmp_path / "lab.yaml"
    override.write_text(yaml.safe_dump({"networks": {"default": {"name": network_name(lab.name), "external": True}}}))
    variables = {
        "POSTGRES_PASSWORD": secrets.token_hex(24),
        "QUORATE_CONFIG_DIR": str(make_account_directory(tmp_path / "config", lab.folder / "ssh/id_ed25519")),
        "DAEMON_METRICS_PORT": str(find_free_port()),
        "STANDBY_METRICS_PORT": str(find_free_port()),
    }
    project = ComposeProject(f"quorate-{lab.name}", override, images | variables)
    yield project
    sys.stdout.write(project.run("logs", "--tail", "10").stdout)  # shown if the test has failed
    project.run("down", "--volumes", "--timeout", "1")


def test_compose_takes_backups_and_standby_takes_over(project: ComposeProject, lab: Lab) -> None:
    init = (f"quorate@{lab.nodes[0].address}", "--cluster", "prod", "--identity", "/etc/quorate/id_ed25519")
    store = ("--store", "/var/backups/quorate")
    project.run("run", "--rm", "-T", "init", *init, *store, *host_key_fingerprints(lab), exit_codes=(0, 3))
    project.run("up", "--detach", "--wait")
    wait_until(lambda: "verified" in project.run_quorate("daemon", "snapshots", "ls", "prod"), 180, 2)
    wait_until(lambda: project.ask_readiness("daemon") == "ok", 60, 1)
    assert "on standby" in project.ask_readiness("standby")
    assert "temporal lacks" not in project.run("logs", "daemon").stdout

    health = ("temporal", "operator", "cluster", "health", "--address", "passthrough:///temporal:7233")
    authority = ("--tls-server-name", "temporal", "--tls-ca-path", "/etc/temporal-tls/ca.crt")
    pair = ("--tls-cert-path", "/etc/temporal-tls/temporal.crt", "--tls-key-path", "/etc/temporal-tls/temporal.key")
    assert "SERVING" in project.run("exec", "-T", "daemon", *health, *authority, *pair).stdout
    assert "SERVING" not in project.run("exec", "-T", "daemon", *health, *authority, exit_codes=(1,)).stdout

    project.run("kill", "daemon")
    wait_until(lambda: project.ask_readiness("standby") == "ok", 120, 1)
    backup = json.loads(project.run_quorate("standby", "backup", "prod", "-o", "json"))
    assert backup["outcome"] == "verified"

    # A second `up` repeats the set-up on what exists. The standby's backup counts, so it is the one to restore.
    project.run("up", "--detach", "--wait")
    assert "on standby" in project.ask_readiness("daemon")
    wreck(lab, "wipe")
    restored = json.loads(project.run_quorate("daemon", "restore", "prod", "--confirm", "prod", "-o", "json"))
    assert (restored["outcome"], restored["snapshot"]) == ("restored", backup["snapshot"])
