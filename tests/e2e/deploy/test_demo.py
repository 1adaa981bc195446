"""`make demo`, the README's way to try Quorate without a cluster."""

import asyncio
import os
import re
import subprocess
import sys
from types import SimpleNamespace

import pytest

from deploy.lab.spec import HOME
from tests.support.repository import ROOT

pytestmark = pytest.mark.lab
LAB = f"demo{os.getpid()}"


def run_demo(**variables):
    """The demo compares the cluster before and after with a plain client, and fails at the first difference."""
    environment = {**os.environ, "CONSOLE": "", "KEEP": "", "QUORATE_DEMO_LAB": LAB, **variables}
    argv = [sys.executable, "-m", "deploy.demo"]
    done = subprocess.run(argv, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=1200, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "checks hold" in done.stdout
    return done.stdout


async def test_demo_undeletes_a_namespace_restores_the_control_plane_and_opens_the_console(browser):
    output = await asyncio.to_thread(run_demo, CONSOLE="1")
    try:
        link = re.search(r"(http://(?:localhost|127\.0\.0\.1):\d+)/\S+", output.partition("$ quorate console")[2])
        page = await browser.open_page(SimpleNamespace(url=link[1]), link[0], cookie="")
        await page.get_by_role("link", name=LAB, exact=True).first.wait_for()
    finally:
        ending = await asyncio.create_subprocess_shell(output.splitlines()[-1], cwd=ROOT)
        assert await ending.wait() == 0
    assert not (HOME / LAB).exists()


@pytest.mark.long
def test_demo_without_the_console_cleans_up():
    run_demo()
    assert not (HOME / LAB).exists()
