"""A Temporal server that is not ours: its address, its namespace, TLS with certificates on both sides."""

import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from temporalio.api.operatorservice.v1 import ListSearchAttributesRequest
from temporalio.api.workflowservice.v1 import DescribeNamespaceRequest
from temporalio.client import Client

from deploy.lab.pki import create_authority
from deploy.lab.process import poll_until
from tests.support.daemon.temporal_cloud import run_temporal_cloud
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import run_etcd
from tests.support.tls_proxy import run_tls_proxy
from worker.runtime.temporal_server import SEARCH_ATTRIBUTES, find_free_port, is_port_open

pytestmark = pytest.mark.server
NAMESPACE = "quorate"


@dataclass(frozen=True)
class Remote:
    """A dev server that somebody else runs, behind TLS."""

    binary: Path
    port: int
    front: int
    pki: Path

    @property
    def settings(self) -> dict[str, Any]:
        files = {key: f"file:{self.pki / name}" for key, name in TLS.items()}
        return {"address": f"127.0.0.1:{self.front}", "namespace": NAMESPACE, "tls": files}

    def operator(self, *words: str) -> None:
        argv = [str(self.binary), "operator", *words, "--address", f"127.0.0.1:{self.port}"]
        subprocess.run([*argv, "--namespace", NAMESPACE], check=True, capture_output=True, timeout=30)

    async def client(self) -> Client:
        return await Client.connect(f"127.0.0.1:{self.port}", namespace=NAMESPACE)

    async def described(self) -> tuple[str, set[str]]:
        """What of it Quorate could have changed: how long runs are kept, which attributes there are."""
        client = await self.client()
        kept = await client.workflow_service.describe_namespace(DescribeNamespaceRequest(namespace=NAMESPACE))
        attributes = await client.operator_service.list_search_attributes(
            ListSearchAttributesRequest(namespace=NAMESPACE)
        )
        return str(kept.config), set(attributes.custom_attributes)

    async def runs(self) -> list[str]:
        """Beside the one that says which daemon is active."""
        client = await self.client()
        return [each.id async for each in client.list_workflows("WorkflowType != 'active-daemon'")]


TLS = {"ca": "ca.crt", "cert": "client.crt", "key": "client.key"}


@pytest.fixture(scope="module")
def remote(temporal_binary: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Remote]:
    pki, port = tmp_path_factory.mktemp("pki"), find_free_port()
    ca = create_authority("temporal-ca")
    ca.pair.write(pki, "ca")
    ca.sign("server", hosts=("127.0.0.1",)).write(pki, "server")
    ca.sign("client").write(pki, "client")
    create_authority("other-ca").pair.write(pki, "other")
    argv = [str(temporal_binary), "server", "start-dev", "--headless", "--port", str(port), "--namespace", NAMESPACE]
    with subprocess.Popen([*argv, "--log-level", "error"], stdout=subprocess.DEVNULL) as server:
        try:
            assert poll_until(lambda: is_port_open(port), 120)
            with run_tls_proxy(port, pki) as front:
                yield Remote(temporal_binary, port, front, pki)
        finally:
            server.terminate()


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with run_etcd("3.6", tmp_path_factory.mktemp("etcd")) as cluster:
        yield cluster.first.target.url


@pytest.fixture
def quorate(remote: Remote, etcd: str, tmp_path: Path) -> Iterator[QuorateCli]:
    made = install_for_one_member(tmp_path / "demo", etcd, remote.settings)
    yield made
    made.down()


def log(product: QuorateCli) -> str:
    return (product.state / "daemon.log").read_text()


async def test_backup_leaves_remote_temporal_server_unchanged(remote: Remote, quorate: QuorateCli) -> None:
    before = await remote.described()
    alone = quorate.json("backup", "demo", exit_code=6)
    assert (alone["error"]["kind"], await remote.runs()) == ("no-daemon", [])
    assert "no daemon is connected to Temporal at 127.0.0.1:" in quorate.run().stdout
    quorate.up()
    assert quorate.backup()["outcome"] == "verified"
    assert "keeps closed runs shorter than advised" in log(quorate)
    assert all(name in log(quorate) for name in SEARCH_ATTRIBUTES)
    assert await remote.described() == before
    assert not (quorate.state / "temporal.json").exists()
    quorate.down()
    assert len(await remote.runs()) == 1


async def test_workflow_runs_carry_search_attributes_of_remote_server(remote: Remote, quorate: QuorateCli) -> None:
    for name in SEARCH_ATTRIBUTES[:2]:
        remote.operator("search-attribute", "create", "--name", name, "--type", "Keyword")
    try:
        quorate.up()
        operation = quorate.backup()["operation"]
        client = await remote.client()
        seen = await client.get_workflow_handle("quorate/demo/backup").describe()
        carried = {pair.key.name: pair.value for pair in seen.typed_search_attributes}
        assert [carried.get(name) for name in SEARCH_ATTRIBUTES] == ["demo", "backup", None]
        assert (await seen.memo())["operation"] == operation
        assert f"'missing': ['{SEARCH_ATTRIBUTES[2]}']" in log(quorate).replace('"', "'")
    finally:
        for name in SEARCH_ATTRIBUTES[:2]:
            remote.operator("search-attribute", "remove", "--name", name, "--yes")


@pytest.mark.long
@pytest.mark.parametrize(
    ("wrong", "message", "following"),
    [
        ({"tls": {"ca": "other.crt"}}, "not signed by temporal.tls.ca", "up --detach"),
        ({"tls": {"cert": None, "key": None}}, "may require another client certificate", "up --detach"),
        ({"namespace": "nosuch"}, "has no namespace nosuch", "temporal operator namespace create"),
        ({"address": None}, "no server listens there", "up --detach"),
    ],
    ids=["a wrong CA", "no client certificate", "no such namespace", "nobody there"],
)
async def test_wrong_remote_temporal_settings_end_each_command_with_the_cause(
    remote: Remote, etcd: str, tmp_path: Path, wrong: dict[str, Any], message: str, following: str
) -> None:
    before = await remote.runs()
    quorate = install_for_one_member(tmp_path / "demo", etcd, spoilt(remote, wrong))
    for words, exit_code in ((("backup", "demo"), 6), (("up", "--detach"), 6), (("doctor",), 6)):
        done = quorate.json(*words, exit_code=exit_code)
        errors = [done["error"]] if "error" in done else [each for each in done["checks"] if each["id"] == "temporal"]
        assert message in str(errors)
        assert following in str(errors)
    assert "was not running" in quorate.run("down").stdout
    assert "Traceback" not in log(quorate)
    assert await remote.runs() == before


def spoilt(remote: Remote, wrong: dict[str, Any]) -> dict[str, Any]:
    settings = {**remote.settings, **{key: value for key, value in wrong.items() if key != "tls"}}
    if "address" in wrong:
        settings["address"] = f"127.0.0.1:{find_free_port()}"
    if "tls" in wrong:
        files = {key: value and f"file:{remote.pki / value}" for key, value in wrong["tls"].items()}
        settings["tls"] = {**remote.settings["tls"], **files}
    return settings


@pytest.mark.long
async def test_api_key_works_with_temporal_cloud(remote: Remote, etcd: str, tmp_path: Path) -> None:
    """As Temporal Cloud is; what its namespace has of attributes is told all the same."""
    (tmp_path / "key").write_text("tmprl-1\n")
    (tmp_path / "old").write_text("tmprl-0\n")
    with run_temporal_cloud(remote.port, remote.pki, "tmprl-1") as port:
        there = {"address": f"127.0.0.1:{port}", "namespace": NAMESPACE, "tls": {"ca": f"file:{remote.pki}/ca.crt"}}
        quorate = install_for_one_member(tmp_path / "demo", etcd, {**there, "api_key": f"file:{tmp_path}/key"})
        try:
            quorate.up()
            assert quorate.backup()["outcome"] == "verified"
            assert "Traceback" not in log(quorate)
        finally:
            quorate.down()
        wrong = {"old": {"api_key": f"file:{tmp_path}/old"}, "none": {}}
        said = {"old": "refuses temporal.api_key", "none": "without an API key"}
        for name, key in wrong.items():
            refused = install_for_one_member(tmp_path / f"{name}-key", etcd, {**there, **key}).json(
                "up", "--detach", exit_code=6
            )
            assert said[name] in refused["error"]["message"]
