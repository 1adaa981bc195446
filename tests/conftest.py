"""The real Temporal dev server, one for all tests that need it."""

import gc
import os
import signal
from collections.abc import AsyncIterator, Generator, Iterator
from pathlib import Path

import hypothesis
import pytest
from temporalio.testing import WorkflowEnvironment

import worker.__main__  # noqa: F401 - the environment that a command has, before anybody loads grpc
from deploy.lab.binaries import TEMPORAL, make_recipe
from worker.runtime.server_access import STATEMENT_VARIABLE, can_be_private
from worker.runtime.temporal_connection import DATA_CONVERTER

# A failed assertion in a helper shows its values, too. By module: the plugin in `suite` is imported already.
HELPERS = [path for path in Path(__file__).with_name("support").glob("[!_]*") if path.name != "suite"]
pytest.register_assert_rewrite(*(f"tests.support.{path.stem}" for path in HELPERS))
# How long one example takes is the machine's affair.
hypothesis.settings.register_profile("unhurried", deadline=None)
hypothesis.settings.load_profile("unhurried")
YOUNG = 20_000  # objects, before somebody looks for garbage among them


def pytest_configure() -> None:
    """A shell's background job ignores Ctrl-C, and so would the commands that tests interrupt."""
    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture(scope="session", autouse=True)
def permit_open_server() -> None:
    """Let the daemons of the tests start on a machine that forbids namespaces."""
    if not can_be_private():
        os.environ[STATEMENT_VARIABLE] = "1"


@pytest.fixture(autouse=True)
def keep_umask() -> Iterator[None]:
    """A command that runs in this process changes the umask if its state directory is open to other accounts."""
    umask = os.umask(0o022)
    os.umask(umask)
    yield
    os.umask(umask)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--nights", type=int, default=3, help="how many drills are held one after another")


@pytest.fixture
def nights(request: pytest.FixtureRequest) -> int:
    return int(request.config.getoption("--nights"))


@pytest.fixture(scope="session")
def temporal_binary() -> Path:
    make_recipe(TEMPORAL, print)
    return TEMPORAL.path("temporal")


@pytest.fixture(scope="session")
async def temporal(temporal_binary: Path) -> AsyncIterator[WorkflowEnvironment]:
    environment = await WorkflowEnvironment.start_local(
        dev_server_existing_path=str(temporal_binary), data_converter=DATA_CONVERTER
    )
    async with environment:
        yield environment


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """What is loaded and collected stays to the end: looking for garbage in it takes a sixth of the fast tests."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(YOUNG)
        gc.enable()


@pytest.fixture(scope="session")
async def console_chromium():
    from playwright.async_api import async_playwright, expect

    from deploy.lab.chromium import make_chromium
    from tests.support.browser import TIMEOUT_MS

    expect.set_options(timeout=TIMEOUT_MS)
    options = make_chromium(print).build_launch_options()
    async with async_playwright() as playwright, await playwright.chromium.launch(**options) as chromium:
        yield chromium


@pytest.fixture
async def browser(console_chromium):
    """A Chromium for the console. A dialog, an error of a script or a request to another host fails the test."""
    from tests.support.browser import ConsoleBrowser

    browser = ConsoleBrowser(console_chromium)
    yield browser
    for context in browser.contexts:
        await context.close()
    assert browser.problems == []
