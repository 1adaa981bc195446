"""`make demo`, the README's way to try Quorate without a cluster."""

import os
import subprocess
import sys

import pytest

from deploy.lab.spec import HOME
from tests.support.repository import ROOT

pytestmark = pytest.mark.lab


def test_demo_undeletes_a_namespace_restores_the_control_plane_and_cleans_up(monkeypatch):
    """The demo compares the cluster before and after with a plain client, and fails at the first difference."""
    for name in ("CONSOLE", "KEEP"):
        monkeypatch.delenv(name, raising=False)
    lab = f"demo{os.getpid()}"
    monkeypatch.setenv("QUORATE_DEMO_LAB", lab)
    done = subprocess.run(
        [sys.executable, "-m", "deploy.demo"], cwd=ROOT, capture_output=True, text=True, timeout=1200, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "checks hold" in done.stdout
    assert not (HOME / lab).exists()
