"""The commands with a store in Azurite: `init`, the kit, and a daemon beside a real etcd."""

import json
import os
import re
import subprocess
import sys
import zipfile
from datetime import UTC, datetime
from importlib import metadata
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import pytest

from quorate.common.errors import BadInput, Denied
from quorate.inventory.stores import Store
from tests.support.azurite import ACCOUNT, CONTAINER, Azurite, confine_to_loopback
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.cli.fast_command import QUORATE
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.cli.pages import read_page
from tests.support.etcd.etcd_processes import run_etcd, run_restored_etcd
from tests.support.waiting import wait_until
from worker.runtime.temporal_server import find_free_port
from worker.service.doctor.check import WarningText
from worker.service.doctor.store import check_sas_end
from worker.service.setup.store import StoreFlags, build_store

pytestmark = pytest.mark.server

ADDRESS = f"azure://{ACCOUNT}/{CONTAINER}"
INVENTORY = """\
apiVersion: quorate/v1
state_dir: {root}/state
metrics: {{listen: "127.0.0.1:{metrics_port}"}}
stores:
  first: {{azure: {{{place}, prefix: first, sas: "file:{root}/sas"}}}}
  second: {{azure: {{{place}, prefix: second, account_key: "file:{root}/key"}}}}
clusters:
  demo:
    ssh: {{user: nobody, port: {closed_port}, identity: "file:{root}/id", known_hosts: {root}/known_hosts}}
    etcd: {{data_dir: /var/lib/etcd}}
    members: [{{name: a, host: 127.0.0.1, peer_urls: ["{peer_url}"], client_urls: ["{client_url}"]}}]
    backup:
      store: first
      copies: [second]
      recipients: [{key.recipient}]
      identities: ["{key.reference}"]
      retention: {{last: 1, min_verified: 1}}
"""


@pytest.fixture(autouse=True)
def loopback_only(monkeypatch: pytest.MonkeyPatch) -> None:
    confine_to_loopback(monkeypatch)


@pytest.fixture
def cli(tmp_path: Path, capsys: Capture) -> InProcessCli:
    """A command line whose store is in Azure, at a closed port."""
    cli = InProcessCli(tmp_path, capsys)
    fields = f'account: abc, container: abc, endpoint: "http://127.0.0.1:{find_free_port()}/abc", sas: "env:NO_SAS"'
    cli.config.write_text(re.sub("directory: [^}]+", f"azure: {{{fields}}}", cli.config.read_text()))
    return cli


def test_init_tries_the_store_and_moves_its_secret_into_a_file(
    azurite: Azurite, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("AZURE_STORAGE_SAS_TOKEN", sas := azurite.make_sas())
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", azurite.ca)
    store = build_store(StoreFlags(f"{ADDRESS}/init/", azure_endpoint=azurite.endpoint), {})
    assert store.rehearse("prod") is None
    settings, files = store.refer_to_key_files(tmp_path)
    assert (store.list_cluster_names(), files) == ((), {tmp_path / "azure-sas": sas})
    assert settings.model_dump(exclude_none=True, exclude_unset=True)["azure"] == {
        "account": ACCOUNT,
        "container": CONTAINER,
        "prefix": "init",
        "endpoint": azurite.endpoint,
        "ca": azurite.ca,
        "sas": f"file:{tmp_path}/azure-sas",
    }
    assert re.match(r"The SAS ends at \d{4}-", store.note)
    monkeypatch.delenv("AZURE_STORAGE_SAS_TOKEN")
    assert not build_store(StoreFlags(f"{ADDRESS}/init"), {"known": settings}).is_new


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (StoreFlags(ADDRESS), "needs a credential"),
        (StoreFlags("azure://account"), "container: expected 3 to 63"),
        (StoreFlags(f"{ADDRESS}/a/../b"), "prefix: expected"),
        (StoreFlags(f"{ADDRESS}?sig=SECRET"), "container: expected"),
        (StoreFlags(ADDRESS, azure_endpoint="https://127.0.0.1/?sig=SECRET"), "the URL of the account alone"),
        (StoreFlags(ADDRESS, azure_endpoint="http://127.0.0.1", azure_identity="system"), "https://"),
        (StoreFlags(ADDRESS, azure_identity="SECRET"), "the client id"),
        (StoreFlags("/backups", azure_identity="system"), "need --store azure://"),
        (StoreFlags("https://127.0.0.1/backups?sig=SECRET"), "azure://ACCOUNT/CONTAINER/PREFIX"),
    ],
)
def test_init_refuses_wrong_store_and_shows_no_secret(flags: StoreFlags, message: str) -> None:
    with pytest.raises(BadInput, match=message) as caught:
        build_store(flags, {})
    assert "SECRET" not in str(caught.value)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (', sas: "env:NO_SAS"', "", "exactly one of account_key, sas, managed_identity"),
        ("sas:", "managed_identity: system, sas:", "exactly one of account_key, sas, managed_identity"),
        ("env:NO_SAS", "sv=1&sig=SECRET", "not the secret itself"),
        ("account: abc", "account: AccountName=a;AccountKey=SECRET", "must match"),
        ('/abc"', '/abc?sig=SECRET"', "the URL of the account alone"),
    ],
)
def test_inventory_with_wrong_credential_is_refused_and_shows_no_secret(
    cli: InProcessCli, old: str, new: str, message: str
) -> None:
    cli.config.write_text(cli.config.read_text().replace(old, new))
    code, out, err = cli("config", "validate")
    assert (code, message in " ".join((out + err).split()), "SECRET" in out + err) == (2, True, False)


def test_payload_of_another_store_has_no_field_for_azure() -> None:
    assert Store(directory="/backups").model_dump() == {"s3": None, "directory": "/backups"}


def test_missing_extra_is_named_with_the_command_that_installs_it(
    cli: InProcessCli, monkeypatch: pytest.MonkeyPatch
) -> None:
    find_distribution = metadata.distribution
    monkeypatch.setattr(metadata, "distribution", lambda name: find_distribution(name.replace("azure", "absent")))
    code, _, err = cli("snapshots", "ls", "demo")
    assert code == Denied.exit_code
    assert re.search(r"the extra `azure`.*install .*'azure-storage-blob>=", " ".join(err.split()))


@pytest.mark.long
def test_other_stores_do_not_load_the_library(tmp_path: Path, capsys: Capture) -> None:
    words = ["--config", str(InProcessCli(tmp_path, capsys).config), "snapshots", "ls", "demo"]
    program = (
        "import sys, worker.daemon.main, worker.service.setup.store, worker.service.kit, worker.__main__\n"
        f"worker.__main__.run_command_line({words})\n"
        "assert not {'azure', 'msal'} & sys.modules.keys()"
    )
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0


@pytest.mark.long
def test_daemon_backs_up_copies_logs_and_prunes_and_the_kit_reads_the_store(azurite: Azurite, tmp_path: Path) -> None:
    sas, age_key, output = azurite.make_sas(), AgeKeyFile(tmp_path), []
    for name, text in {"sas": sas, "key": azurite.key, "known_hosts": ""}.items():
        (tmp_path / name).write_text(text)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(tmp_path / "id")], check=True)

    def run(*words: str, program: Path = QUORATE) -> Any:
        argv = [str(program), "--config", str(tmp_path / "quorate.yaml"), *words, "-o", "json"]
        done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=300, cwd=tmp_path)
        output.append(done.stdout + done.stderr)
        return json.loads(done.stdout)

    def list_manifests(prefix: str) -> list[str]:
        return [each.key for each in azurite.open_store(prefix).ls("demo/") if each.key.endswith("/manifest.json")]

    with run_etcd("3.6", tmp_path / "etcd") as cluster, cluster.first.at() as etcd:
        inventory = INVENTORY.format(
            root=tmp_path,
            place=f'account: {ACCOUNT}, container: {CONTAINER}, endpoint: "{azurite.endpoint}", ca: {azurite.ca}',
            metrics_port=find_free_port(),
            closed_port=find_free_port(),
            peer_url=cluster.first.argv[cluster.first.argv.index("--listen-peer-urls") + 1],
            client_url=cluster.first.target.url,
            key=age_key,
        )
        (tmp_path / "quorate.yaml").write_text(inventory)
        try:
            run("up", "--detach")
            for number in range(8):
                etcd.put(f"/large/{number}", os.urandom(1 << 20))
            for number in range(2):
                etcd.put("/key", str(number).encode())
                assert run("backup", "demo").get("snapshot"), output[-1]
            manifests = list_manifests("first")
            assert (len(manifests), list_manifests("second")) == (2, manifests)
            assert run("snapshots", "verify", "demo", "--all").get("outcome") == "sound", output[-1]
            run("snapshots", "prune", "demo", "--confirm", "demo")
            assert list_manifests("first") == manifests[1:], output[-1]
            run("down")
            (tmp_path / "quorate.yaml").write_text(f"{inventory}      continuous: on\n")
            run("up", "--detach")
            wait_until(lambda: bool(run("snapshots", "verify", "demo", "--at", "latest").get("moment")), 240)
            revision = etcd.put("/key", b"only in the log")
            wait_until(lambda: run("snapshots", "verify", "demo", "--at", "latest").get("revision") == revision, 240)
            checks = [each for each in run("doctor")["checks"] if each["id"] == "store"]
            assert [each["ok"] for each in checks] == [True] * 3, output[-1]  # both stores, and the SAS
            assert "the SAS ends at" in checks[-1]["said"]
        finally:
            run("down")

    run("kit", "export", "kit.zip")
    with zipfile.ZipFile(tmp_path / "kit.zip") as archive:
        archive.extractall(tmp_path / "kit")
    assert (tmp_path / "kit" / "files" / azurite.ca.lstrip("/")).is_file()
    install = f"{sys.executable} -m venv venv && venv/bin/pip install -q --no-index --no-compile kit/wheels/*.whl"
    subprocess.run(["sh", "-c", install], cwd=tmp_path, check=True)
    run("snapshots", "pull", "demo", "--at", "latest", "moment.db", program=tmp_path / "venv/bin/quorate")
    with run_restored_etcd("3.6", tmp_path / "moment.db", tmp_path) as restored:
        assert (restored.get("/key"), restored.count("/large/")) == (b"only in the log", 8)

    written = [path.read_bytes() for path in (tmp_path / "state").rglob("*") if path.is_file()]
    store = azurite.open_store("first")
    written += [b"".join(store.get(each.key)) for each in store.ls("")]
    for secret in (azurite.key, sas.partition("sig=")[2], unquote(sas.partition("sig=")[2])):
        assert not any(secret.encode() in data for data in (*written, "".join(output).encode()))


@pytest.mark.long
def test_functions_of_the_page_put_list_get_and_remove(azurite: Azurite, tmp_path: Path) -> None:
    page = read_page("azure")
    (functions,) = re.findall(r"```sh\n(blob_request.*?)```", page, re.DOTALL)
    (tmp_path / "sas").write_text(f"?{azurite.make_sas()}\n")
    script = (
        "echo first > file; blob_put file hand/a; blob_put file hand/b; echo second > file\n"
        "blob_put file hand/a || echo refused; blob_rm hand/b; blob_ls hand/; blob_get hand/a"
    )
    settings = {"CONTAINER_URL": f"{azurite.endpoint}/{CONTAINER}", "SAS_FILE": "sas", "CURL_CA_BUNDLE": azurite.ca}
    environment = {"PATH": os.environ["PATH"], **settings}
    done = subprocess.run(
        ["bash", "-c", functions + script], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
    )
    assert done.stdout.split() == ["refused", "hand/a", "first"], done.stderr


@pytest.mark.parametrize(
    ("sas", "evidence", "is_warning"),
    [
        ("?se=2030-03-01T12%3A00%3A00Z&sig=x", "the SAS ends at 2030-03-01 12:00Z", False),
        ("se=2030-01-10&sig=x", "the SAS ends at 2030-01-10 00:00Z: replace it", True),
        ("se=2029-01-10T08:00Z&sig=x", "the SAS has ended at 2029-01-10 08:00Z", True),
        ("si=policy&sig=x", "the SAS names no end", False),
    ],
)
def test_doctor_warns_two_weeks_before_the_sas_ends(sas: str, evidence: str, is_warning: bool) -> None:
    description = check_sas_end(sas, datetime(2030, 1, 1, tzinfo=UTC))
    assert (description.startswith(evidence), isinstance(description, WarningText)) == (True, is_warning)
