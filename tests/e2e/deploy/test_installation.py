"""The README's first screen, typed on a fresh clone; and Quorate where there is no clone."""

import os
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import pytest

from deploy.lab.lab import Lab, wreck
from deploy.lab.load import encode_base64
from deploy.lab.ready import connect_etcd
from tests.support.e2e.new_machine import set_up_machine
from tests.support.repository import ROOT

PYTHON = ".venv/bin/python"


def read_first_screen() -> tuple[str, str]:
    """The README's commands that install Quorate, and those that run it."""
    block = re.search(r"```sh\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL)
    assert block is not None
    install, run = block[1].split("\n\n")
    return install, run


def type_in(folder: Path, *lines: str, environment: Mapping[str, str] = os.environ) -> str:
    """One after another, into one shell; it ends with the first that fails."""
    env = {name: value for name, value in environment.items() if name not in {"PYTHONPATH", "VIRTUAL_ENV"}}
    done = subprocess.run(
        ["bash", "-e"], input="\n".join(lines), cwd=folder, env=env, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def clone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Of what is committed, as whoever clones it gets it."""
    there = tmp_path_factory.mktemp("fresh") / "quorate"
    subprocess.run(["git", "clone", "--quiet", str(ROOT), str(there)], check=True)
    return there


@pytest.mark.lab
def test_readme_first_screen_installs_and_takes_first_backup(clone: Path, tmp_path: Path, alone_lab: Lab) -> None:
    """Whoever types it has pipx, reaches the node with ssh, and has the keys of a bucket."""
    install, run = read_first_screen()
    programs = tmp_path / "bin"
    type_in(
        clone,
        f"{sys.executable} -m venv {tmp_path}/pipx && PATH={tmp_path}/pipx/bin:$PATH && pip install --quiet pipx",
        f"export PIPX_HOME={tmp_path}/environments PIPX_BIN_DIR={programs} PIPX_MAN_DIR={programs}",
        install,
    )
    with set_up_machine(alone_lab, tmp_path / "home") as machine:
        output = type_in(
            machine.home,
            f"PATH={programs}:/usr/bin:/bin",
            run.replace("root@10.0.0.1", machine.node).replace("s3://backups/", f"s3://{alone_lab.s3.bucket}/"),
            environment=machine.environment | machine.aws_variables,
        )
    assert "The first backup of prod is verified" in output


@pytest.mark.lab
@pytest.mark.long
@pytest.mark.parametrize("form", ["wheel", "git"])
def test_quorate_installed_from_wheel_or_git_takes_and_restores_a_backup(
    clone: Path, tmp_path: Path, alone_lab: Lab, form: str
) -> None:
    requirement = {
        "wheel": f"$(ls {tmp_path}/dist/quorate-*.whl)[server]",
        "git": f"quorate[server] @ git+file://localhost{clone}",
    }[form]
    type_in(
        tmp_path,
        "python3.15 -m venv .venv",
        f"{PYTHON} -m pip wheel --quiet --no-deps --wheel-dir dist {clone}" if form == "wheel" else "",
        f'{PYTHON} -m pip install --quiet "{requirement}"',
    )
    key, url = {"key": encode_base64(form.encode())}, alone_lab.nodes[0].client_url
    connect_etcd(alone_lab, url).call("POST", "/v3/kv/put", key)
    with set_up_machine(alone_lab, tmp_path / "home") as machine:
        environment = machine.environment | machine.aws_variables | {"PATH": f"{tmp_path}/.venv/bin:/usr/bin:/bin"}
        init = f"quorate init {machine.node} --cluster prod --store s3://{alone_lab.s3.bucket}/{form}"
        type_in(machine.home, init, "quorate up --detach", environment=environment)
        wreck(alone_lab, "wipe", alone_lab.nodes[0].name)
        type_in(machine.home, "quorate restore prod --snapshot latest --confirm prod", environment=environment)
    assert connect_etcd(alone_lab, url).call("POST", "/v3/kv/range", key)["count"] == "1"
