"""The lines of the manual for pipx and uv, typed in a clone: install, back up, upgrade and remove."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.e2e.quorate_cli import install_for_one_member
from tests.support.etcd.etcd_processes import EtcdCluster
from tests.support.repository import ROOT

pytestmark = [pytest.mark.server, pytest.mark.long]
PAGES = "".join((ROOT / "docs" / page).read_text() for page in ("start/install.md", "reference/upgrading.md"))


def find_line(beginning: str) -> str:
    found = re.search(rf"(?:^|`)({re.escape(beginning)}[^`\n]*)", PAGES, re.MULTILINE)
    assert found, beginning
    return found[1]


@pytest.mark.parametrize(("installer", "upgrade_flag"), [("pipx", "--force"), ("uv tool", "--reinstall")])
def test_installer_gives_a_quorate_that_finds_its_server(
    installer: str, upgrade_flag: str, tmp_path: Path, etcd: EtcdCluster
) -> None:
    config = install_for_one_member(tmp_path / "prod", etcd.first.target.url, {}).config
    programs = tmp_path / "bin"
    environment = {
        **{name: value for name, value in os.environ.items() if name not in {"PYTHONPATH", "VIRTUAL_ENV"}},
        **dict.fromkeys(("PIPX_BIN_DIR", "UV_TOOL_BIN_DIR", "PIPX_MAN_DIR"), str(programs)),
        **dict.fromkeys(("PIPX_HOME", "UV_TOOL_DIR"), str(tmp_path / "environments")),
        "PATH": f"{programs}:{tmp_path}/installer/bin:/usr/bin:/bin:{sys.base_prefix}/bin",
        "QUORATE_CONFIG": str(config),
        "UV_PYTHON_DOWNLOADS": "never",
    }
    lines = (
        f"{sys.executable} -m venv installer",
        f"pip install --quiet {installer.split(maxsplit=1)[0]}",
        f"git clone --quiet {ROOT} clone",
        "cd clone",
        find_line(f"{installer} install '"),
        "trap 'quorate down' EXIT",
        "quorate up --detach",
        f"readlink /proc/$(grep -oP '\"pid\": \\K\\d+' {config.parent}/state/temporal.json)/exe",
        "quorate backup prod",
        "quorate down",
        "echo 'A line of the next version.' >> runbooks/guides/remove.md",
        find_line(f"{installer} install {upgrade_flag}"),
        "quorate page remove",
        "trap - EXIT",
        find_line(f"{installer} uninstall"),
    )
    done = subprocess.run(
        ["bash", "-ec", "\n".join(lines)], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search(rf"^{re.escape(str(tmp_path))}/environments/.*/temporal$", done.stdout, re.MULTILINE)
    assert "verified" in done.stdout
    assert "A line of the next version." in done.stdout
    assert not (programs / "quorate").exists()
