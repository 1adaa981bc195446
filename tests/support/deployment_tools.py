"""Run the programs that read the files of deploy/: docker, docker-compose, helm and actionlint."""

import os
import shutil
import subprocess
from collections.abc import Mapping
from functools import cache
from pathlib import Path

import pytest

from deploy.lab.conda import has_micromamba, install_conda_packages
from tests.support.repository import ROOT

CHART = ROOT / "deploy/helm/quorate"
COMPOSE_FILE = ROOT / "deploy/compose/compose.yaml"
WORKFLOW = ROOT / ".github/workflows/test.yml"
CONDA_PACKAGES = {"docker-compose": "docker-compose", "helm": "kubernetes-helm", "actionlint": "actionlint"}
ACCOUNT_ID = 10001  # of the image's account


@cache
def find_tool(name: str) -> str:
    """Return the program in PATH, else the one from conda-forge."""
    if found := shutil.which(name):
        return found
    if not has_micromamba():
        pytest.skip(f"neither {name} nor micromamba is installed")
    package = CONDA_PACKAGES[name]
    return str(install_conda_packages(package, [package], print) / "bin" / name)


def run_tool(
    name: str, *words: str | Path, env: Mapping[str, str] | None = None, exit_codes: tuple[int, ...] = (0,)
) -> subprocess.CompletedProcess[str]:
    """Run the program without a terminal, and assert that it ends with one of these codes."""
    done = subprocess.run(
        [find_tool(name), *words],
        env={**os.environ, **(env or {})},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=600,
        check=False,
    )
    assert done.returncode in exit_codes, f"{name} {words}: {done.returncode}\n{done.stdout}\n{done.stderr}"
    return done


def make_account_directory(path: Path, identity: Path) -> Path:
    """Make a directory of the image's account with an SSH key in it, as the documents do with `install`."""
    path.mkdir(mode=0o700)
    shutil.copy(identity, path / "id_ed25519")
    for each in (path / "id_ed25519", path):
        os.chown(each, ACCOUNT_ID, ACCOUNT_ID)
    return path
