"""The quick tests and the journey on systemd, with Python 3.14 and the newest libraries that Quorate allows."""

import os
import subprocess

import pytest

from deploy.lab.conda import install_conda_packages
from tests.support.repository import ROOT

pytestmark = [pytest.mark.lab, pytest.mark.long]
QUICK = ("-n", "2", "--dist", "worksteal", "-m", "not lab and not server and not slow and not long", "tests")
JOURNEY = ("-m", "not long", "tests/journeys/test_systemd.py")


def run_in(folder, *argv):
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "PYTEST_"))}
    done = subprocess.run(argv, cwd=folder, env=kept, capture_output=True, text=True, check=False)
    assert done.returncode == 0, (done.stdout + done.stderr)[-20000:]


@pytest.fixture(scope="module")
def clone(tmp_path_factory):
    folder = tmp_path_factory.mktemp("newest")
    run_in(folder, "git", "clone", "--quiet", ROOT, ".")
    run_in(folder, install_conda_packages("python", ("python=3.14",), print) / "bin/python", "-m", "venv", ".venv")
    run_in(folder, ".venv/bin/pip", "install", "--quiet", "--no-compile", "-e", ".[server,azure]", "--group", "dev")
    return folder


@pytest.mark.parametrize("selection", [QUICK, JOURNEY], ids=["quick", "journey"])
def test_tests_pass_on_the_newest_python(clone, selection):
    run_in(clone, ".venv/bin/pytest", "-q", "--tb=short", *selection)
