"""An error names the proxy of the environment through which its request went."""

import os

import pytest

from activities.adapters.http import download_file
from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.stores.kinds import StoreAdapters
from quorate.common.errors import Denied, Unreachable
from quorate.inventory.stores import Store
from tests.support.backup.s3_fault_proxy import Fault, run_fault_proxy
from worker.runtime.store_wiring import load_azure_stores

pytestmark = pytest.mark.slow

TARGET = "http://127.0.0.2:1"  # only the proxy is asked for it
SECRETS = LocalSecrets({"KEY": "key", "SAS": "sv=1&sig=hidden"})
S3 = {"bucket": "backups", "endpoint": TARGET, "path_style": True}
STORES = {
    "s3": {**S3, "access_key": "env:KEY", "secret_key": "env:KEY"},
    "azure": {"account": "account", "container": "backups", "endpoint": f"{TARGET}/account", "sas": "env:SAS"},
}


@pytest.fixture
def proxy(monkeypatch):
    """The address of a proxy that refuses everything."""
    for name in [each for each in os.environ if each.startswith("AWS_") or each.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with run_fault_proxy("http://127.0.0.1:1") as (url, traffic):
        traffic.faults = lambda _: Fault(403, text="<html>Forbidden</html>")
        monkeypatch.setenv("HTTP_PROXY", url.replace("//", "//ann:hidden@"))
        yield url.removeprefix("http://")


def list_objects(settings):
    return StoreAdapters(SECRETS, load_azure_stores).open_store(Store.model_validate(settings)).ls("")


def check_message(error, proxy):
    assert f"the proxy {proxy}, which HTTP_PROXY names. To connect directly, add 127.0.0.2 to NO_PROXY" in str(error)
    assert "hidden" not in str(error)


@pytest.mark.parametrize("kind", STORES)
def test_refusal_of_a_proxy_names_it_with_its_variable_and_the_way_around(proxy, kind):
    with pytest.raises(Denied, match="403") as error:
        list_objects({kind: STORES[kind]})
    check_message(error.value, proxy)


def test_advised_exception_leads_past_the_proxy(proxy, monkeypatch):
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    with pytest.raises(Denied, match="403") as error:
        list_objects({"s3": {**STORES["s3"], "endpoint": f"http://{proxy}"}})
    assert "proxy" not in str(error.value)


def test_missing_role_of_the_machine_names_the_proxy_before_its_metadata_service(proxy, monkeypatch, tmp_path):
    for name in ("AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE", "BOTO_CONFIG"):
        monkeypatch.setenv(name, str(tmp_path / "none"))
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", TARGET)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "false")
    with pytest.raises(Denied, match="Unable to locate credentials") as error:
        list_objects({"s3": {**S3, "endpoint": "http://127.0.0.1:1"}})
    check_message(error.value, proxy)


def test_refused_download_names_the_proxy(proxy):
    with pytest.raises(Unreachable, match="403") as error:
        list(download_file(f"{TARGET}/etcd.tar.gz", proxy=os.environ["HTTP_PROXY"]))
    check_message(error.value, proxy)
